"""Define the *marks*: the labels and annotations that opkit writes or reads as its own. All are stored formats."""

import dataclasses
import enum
from typing import Literal

from opkit._core.api.body import Raw, metadata, reference

GROUP_LABEL = "opkit/group"
"""The `cluster.sync` call that manages a child."""
INSTALLATION_LABEL = "opkit/installation"
"""The installation that manages a child, if its operator has the default name."""
OWNER_LABEL = "opkit/owner"
"""The owner's UID, in place of the owner reference of a retained or cross-namespace child."""
ANCHOR_LABEL = "opkit/anchor"
"""On the child whose owner reference shows whether its owner's deletion is an orphan deletion."""
PROVENANCE_ANNOTATION = "opkit/origin"
"""The operator that synced a child, and the owner."""
OWNER_KIND_ANNOTATION = "opkit/owner-kind"
"""That owner's kind and API group. The format of `opkit/origin` has no place for a group."""
KEEP_ANNOTATION = "opkit/keep"
"""On a child that is neither pruned nor deleted with its owner."""
FIELDS_PREFIX = "opkit/fields-"
"""The fields that a field manager has applied to a child."""
DIGEST_ANNOTATION = "opkit/digest"
"""A digest of the last manifest that was applied to a child in `opkit.recreate`."""

EXTERNAL_PREFIX = "opkit/external-"
"""The record of an external resource."""
OWNS_PREFIX = "opkit/owns-"
"""The object's own UID, with which an administrator gives it the right to delete its external resource."""
KINDS_PREFIX = "opkit/kinds-"
"""The kinds of an object's children, with `owns="*"`."""
CLEANUPS_ANNOTATION = "opkit/cleanups"
"""The cleanups that have succeeded while kopf's finalizer holds an object."""
USED_FROM_ANNOTATION = "opkit/used-from"
"""The other namespaces in which a protected object has had a referrer."""

HOLDER_ANNOTATION = "opkit/holder"
"""The Pod UID and container name of a Lease's holder."""
UNREADY_ANNOTATION = "opkit/unready-holder"
"""The identity of a holder that is not ready."""
SUCCESSOR_ANNOTATION = "opkit/successor"
"""The identity of a ready standby, which asks an unready holder to let the Lease expire."""
RING_LABEL = "opkit/ring"
"""The name of the election's Lease, on all Leases of one sharded operator."""
SHARD_MAP_ANNOTATION = "opkit/map"
"""The assignment of shards to replicas. No single leader acquires a Lease that has it."""
LAYOUT_ANNOTATION = "opkit/layout"
"""A replica's shard layout."""
SERVES_ANNOTATION = "opkit/serves"
"""The resources that a replica reconciles."""
SEEN_MAP_ANNOTATION = "opkit/seen-map"
"""The version of the shard map that a replica has acknowledged."""
DRAINING_ANNOTATION = "opkit/keeps"
"""The lost shards that a replica is still reconciling."""
ADDRESS_ANNOTATION = "opkit/address"
"""A replica's address for HTTP triggers."""
LEAVING_ANNOTATION = "opkit/leaving"
"""On the Lease of a replica that is shutting down."""

CERTIFICATES_ANNOTATION = "opkit/webhook-certificates"
"""On a Secret that opkit may overwrite with the webhook's certificates."""
STORED_VERSION_ANNOTATION = "opkit/stored-version"
"""In the simulated server's state file only: a custom object's version, if that is not its CRD's storage version."""

Part = Literal["labels", "annotations"]
PARTS: tuple[Part, ...] = ("labels", "annotations")


class InManifest(enum.Enum):
    """Say whether a handler's manifest may carry a mark."""

    NEVER = enum.auto()
    """Only `cluster.replace` and `cluster.patch` can write it, unless it is copied."""
    WITH_USER_VALUE = enum.auto()
    """Only with a value that opkit does not write itself."""
    UNLESS_COPIED = enum.auto()
    """Not from the owner or the handled object. Any other may be part of a restore or a clone."""


@dataclasses.dataclass(frozen=True, slots=True)
class Mark:
    part: Part
    key: str
    """The key or, if it ends with its only dash, the prefix of several."""
    in_manifest: InManifest = InManifest.UNLESS_COPIED
    is_compared: bool = True
    """Whether the test tools include it when they compare states. They skip Leases and anchors altogether."""
    shows_ownership: bool = False
    """Whether `cluster.sync` records in it whose child an object is."""


MARKS = (
    Mark("labels", GROUP_LABEL, InManifest.NEVER, shows_ownership=True),
    Mark("labels", INSTALLATION_LABEL, InManifest.NEVER, shows_ownership=True),
    Mark("labels", OWNER_LABEL, shows_ownership=True),
    Mark("labels", ANCHOR_LABEL),
    Mark("annotations", PROVENANCE_ANNOTATION, shows_ownership=True),
    Mark("annotations", OWNER_KIND_ANNOTATION, shows_ownership=True),
    Mark("annotations", KEEP_ANNOTATION, InManifest.WITH_USER_VALUE, shows_ownership=True),
    Mark("annotations", FIELDS_PREFIX, InManifest.NEVER, is_compared=False),
    Mark("annotations", DIGEST_ANNOTATION, InManifest.NEVER, is_compared=False),
    Mark("annotations", EXTERNAL_PREFIX, is_compared=False),
    Mark("annotations", OWNS_PREFIX),
    Mark("annotations", KINDS_PREFIX, is_compared=False),  # may still name a dropped kind
    Mark("annotations", CLEANUPS_ANNOTATION),
    Mark("annotations", USED_FROM_ANNOTATION, InManifest.NEVER, is_compared=False),  # depends on past referrers
    Mark("annotations", HOLDER_ANNOTATION),
    Mark("annotations", UNREADY_ANNOTATION),
    Mark("annotations", SUCCESSOR_ANNOTATION),
    Mark("labels", RING_LABEL),
    Mark("annotations", SHARD_MAP_ANNOTATION),
    Mark("annotations", LAYOUT_ANNOTATION),
    Mark("annotations", SERVES_ANNOTATION),
    Mark("annotations", SEEN_MAP_ANNOTATION),
    Mark("annotations", DRAINING_ANNOTATION),
    Mark("annotations", ADDRESS_ANNOTATION),
    Mark("annotations", LEAVING_ANNOTATION),
    Mark("annotations", CERTIFICATES_ANNOTATION),
    Mark("annotations", STORED_VERSION_ANNOTATION),
)

OWNERSHIP_MARKS = tuple((mark.part, mark.key) for mark in MARKS if mark.shows_ownership)

_BY_KEY: dict[tuple[str, str], Mark] = {(mark.part, mark.key): mark for mark in MARKS}


def find_mark(part: str, key: object) -> Mark | None:
    """Return the mark for a key in `metadata.labels` or `metadata.annotations`, or `None` if it is not opkit's."""
    if not (isinstance(key, str) and key.startswith("opkit/")):
        return None
    return _BY_KEY.get((part, key)) or _BY_KEY.get((part, key[: key.find("-") + 1]))


def group_of(raw: Raw) -> str | None:
    labels = (raw.get("metadata") or {}).get("labels")
    return labels.get(GROUP_LABEL) if isinstance(labels, dict) else None


def installation_of(raw: Raw) -> str | None:
    labels = (raw.get("metadata") or {}).get("labels")
    return labels.get(INSTALLATION_LABEL) if isinstance(labels, dict) else None


def labeled_owner_of(raw: Raw) -> str | None:
    """Return the UID in an object's owner label, unless the label was copied from an object with another name."""
    labels = (raw.get("metadata") or {}).get("labels")
    if not isinstance(labels, dict) or not (uid := labels.get(OWNER_LABEL)):
        return None
    provenance = annotation_of(raw, PROVENANCE_ANNOTATION) or ""
    return str(uid) if f":{reference(raw)}:" in provenance and provenance.endswith(f":{uid}") else None


def annotation_of(raw: Raw, key: str) -> str | None:
    annotations = (raw.get("metadata") or {}).get("annotations")
    return annotations.get(key) if isinstance(annotations, dict) else None


def is_kept(raw: Raw) -> bool:
    """Return whether a child is marked to outlive its owner."""
    return annotation_of(raw, KEEP_ANNOTATION) is not None


def is_anchor(raw: Raw) -> bool:
    return ANCHOR_LABEL in (metadata(raw).get("labels") or ())
