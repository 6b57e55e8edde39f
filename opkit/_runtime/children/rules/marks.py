"""
Read the marks by which opkit recognizes a child (invariant 6).

`read_marks` interprets them for each write and deletion, in every stored format. The annotation
`opkit/origin` identifies a child by names, which a restore keeps. UIDs and `managedFields` only add to that.
"""

import dataclasses
import enum
import re
from typing import NamedTuple

from opkit._core.api.body import Raw, identity, metadata, reference
from opkit._core.api.children import DATA_KINDS
from opkit._core.api.marks import (
    GROUP_LABEL,
    INSTALLATION_LABEL,
    KEEP_ANNOTATION,
    OWNER_KIND_ANNOTATION,
    PROVENANCE_ANNOTATION,
    annotation_of,
    group_of,
    installation_of,
    labeled_owner_of,
)
from opkit._core.api.owner_references import controller_of, has_same_name, qualified_kind, reference_to, references_of
from opkit._core.api.resource import Resource
from opkit._kubemodel import field_sets
from opkit._runtime.apply.predecessors import PROVENANCE_PATH
from opkit._runtime.writer.field_managers import (
    applied_by,
    managers_of,
    managers_of_annotation,
    managers_of_label,
    managers_of_owner,
    owner_path,
)

RETAINED = "retained"
RELEASED = "released"
KEPT = "true"
"""A value of `opkit/keep` that no handler can undo, unlike the two above."""

HELM_POLICY_ANNOTATION = "helm.sh/resource-policy"


class Relation(enum.Enum):
    """Name the object that a mark points to, relative to one owner."""

    NONE = enum.auto()
    OWNER = enum.auto()
    PREDECESSOR = enum.auto()
    """An object with the owner's API group, kind, namespace and name but not its UID, or a cloned owner's original."""
    OTHER = enum.auto()


class Provenance(NamedTuple):
    operator: str
    child: str
    owner: str
    """`Kind/name`, or `Kind/namespace/name` for a cross-namespace child."""
    uid: str
    """The owner's UID. A released child has none, so that undoing the release does not look like a new one."""

    def __str__(self) -> str:
        return ":".join(self)


@dataclasses.dataclass(slots=True)
class Marks:
    """Describe what an existing object shows about its relation to one operator and one owner."""

    controller: Relation = Relation.NONE
    """Its controlling owner, by owner reference or by the label `opkit/owner`."""
    may_be_other_kind: bool = False
    """Whether that label is from an operator with another name, which has not recorded its owner's API group."""
    has_reference: bool = False
    """Whether it has any owner reference to the owner."""
    synced_for: Relation = Relation.NONE
    """The object for which an operator with this name has synced it."""
    is_restored: bool = False
    """Whether another client has put the marks there, and `sync` has not written the object since."""
    is_from_other_namespace: bool = False
    """Whether it was synced as a cross-namespace child."""
    keep: str | None = None
    """`RETAINED`, `RELEASED`, or a user's own value of the annotation `opkit/keep`."""
    has_foreign_keep: bool = False
    """Whether a client has set that annotation without the other marks, unlike an operator or a restore."""
    group: str | None = None
    installation: str | None = None
    is_installation_restored: bool = False
    """Whether a client other than an operator with this name has set the installation."""
    provenance: Provenance | None = None
    synced_by: frozenset[str] = frozenset()
    """The operator's field managers that have set its group label."""
    attached_by: frozenset[str] = frozenset()
    """The field managers that have set its owner."""
    has_second_owner: bool = False
    """Whether another client has given it another owner."""
    is_origin_reverted: bool = False
    """Whether another client has changed `opkit/origin` since the operator's write, as `kubectl rollout undo` does."""
    is_origin_applied: bool = False
    """Whether the last apply of this field manager had `opkit/origin`."""
    is_applied_without_marks: bool = False
    """Whether the operator has applied it before, without recording an owner."""


def read_marks(live: Raw, operator: str, owner: Raw, manager: str = "", *, recognizes_clones: bool = False) -> Marks:
    """
    Read an object's marks. Those of a cached body, which lacks `managedFields`, never justify a deletion.

    The field manager and `recognizes_clones` matter only for a write. Pruning relies on nothing that they add.
    """
    provenance = _provenance_of(live)
    is_copy = provenance is None and annotation_of(live, PROVENANCE_ANNOTATION) is not None
    if is_copy and recognizes_clones:
        provenance = _provenance_of_clone(live, operator, owner)
    marks = Marks(
        controller=_relation_of_reference(controller_of(live), owner),
        has_reference=reference_to(live, identity(owner)) is not None,
        keep=annotation_of(live, KEEP_ANNOTATION),
        group=group_of(live),
        installation=installation_of(live),
        provenance=provenance,
    )
    if marks.keep == RETAINED and marks.has_reference:
        marks.keep = KEPT  # `sync` never writes both, so a user wants to keep the child
    if "managedFields" in live["metadata"]:
        _add_managed_fields(marks, live, operator, manager, identity(owner))
        if provenance is not None or not is_copy:
            _add_own_applies(marks, live, operator, manager)
    if provenance is None:
        if not (is_copy and marks.controller is Relation.NONE):
            marks.synced_for = _relation_of_group_label(marks, live, owner)
        return marks
    recorded = _relation_of_provenance(provenance, live, owner)
    marks.is_from_other_namespace = provenance.owner.count("/") > 1
    if labeled_owner_of(live) is not None:
        if marks.is_from_other_namespace or marks.controller is Relation.NONE:
            marks.controller = recorded
            has_kind = annotation_of(live, OWNER_KIND_ANNOTATION) is not None
            marks.may_be_other_kind = (
                recorded is Relation.PREDECESSOR and provenance.operator != operator and not has_kind
            )
        if not marks.is_from_other_namespace and marks.keep is None:
            marks.keep = RETAINED  # nothing else has the label where a reference is possible
    if provenance.operator == operator:
        marks.synced_for = recorded
    return marks


def is_set_by_user(keep: str | None) -> bool:
    """Return whether a value of `opkit/keep` is a user's, which no handler can undo."""
    return keep not in (None, RETAINED, RELEASED)


def is_cross_namespace(owner: Raw, child: Raw) -> bool:
    """Return whether a child can't have a reference to its owner, because of its namespace."""
    return owner["metadata"].get("namespace") not in (None, child["metadata"].get("namespace"))


def owner_name(owner: Raw, child: Raw) -> str:
    return f"{owner.get('kind')}/{reference(owner) if is_cross_namespace(owner, child) else owner['metadata']['name']}"


def origin_of(child: Raw, operator: str, owner: Raw, uid: str) -> str:
    return f"{operator}:{reference(child)}:{owner_name(owner, child)}:{uid}"


def recorded_owner(child: Raw, operator: str, resource: Resource) -> Raw | None:
    """Return the name and the UID that an operator has recorded for a child's owner, if that has a certain kind."""
    if (provenance := _provenance_of(child)) is None or provenance.operator != operator:
        return None
    kind, _, path = provenance.owner.partition("/")
    namespace, _, name = path.rpartition("/")
    owner = named_owner(resource, name, namespace or metadata(child).get("namespace"), provenance.uid)
    is_same_group = annotation_of(child, OWNER_KIND_ANNOTATION) in (None, qualified_kind(owner))
    return owner if kind == resource.kind and is_same_group else None


def owner_in_origin(child: Raw, resource: Resource) -> tuple[str | None, str] | None:
    """Return the namespace and name of the object of a kind for which a child, or its original, was written."""
    meta = metadata(child)
    origin = annotation_of(child, PROVENANCE_ANNOTATION) or ""
    _, found, rest = origin.partition(f"{meta.get('name')}:{resource.kind}/")
    namespace, _, name = rest.rpartition(":")[0].rpartition("/")
    return ((namespace or meta.get("namespace")) if resource.namespaced else None, name) if found else None


def named_owner(resource: Resource, name: str, namespace: str | None, uid: str) -> Raw:
    meta = {"name": name, "namespace": namespace if resource.namespaced else None, "uid": uid}
    return {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": meta}


def _provenance_of(live: Raw) -> Provenance | None:
    """Parse an object's provenance annotation, unless it was copied from an object with another name."""
    child = reference(live)
    operator, found, rest = (annotation_of(live, PROVENANCE_ANNOTATION) or "").partition(f":{child}:")
    owner, _, uid = rest.rpartition(":")
    return Provenance(operator, child, owner, uid) if found else None


def _provenance_of_clone(live: Raw, operator: str, owner: Raw) -> Provenance | None:
    """Return a child's provenance in terms of an owner, if both were restored from other namespaces."""
    meta = metadata(owner)
    child_pattern = rf"{re.escape(operator)}:[^:/]+/{re.escape(metadata(live)['name'])}"
    owner_pattern = rf"{re.escape(str(owner.get('kind')))}/(?:(?P<namespace>[^:/]+)/)?{re.escape(meta['name'])}"
    origin = annotation_of(live, PROVENANCE_ANNOTATION) or ""
    found = re.fullmatch(rf"{child_pattern}:{owner_pattern}:(?P<uid>[^:]*)", origin)
    if found is None or found["uid"] == identity(owner) or meta.get("namespace") in (None, found["namespace"]):
        return None  # at most the child was copied
    if is_cross_namespace(owner, live) != (found["namespace"] is not None):
        return None
    return Provenance(operator, reference(live), owner_name(owner, live), found["uid"])


def _relation_of_reference(found: Raw | None, owner: Raw) -> Relation:
    if found is None:
        return Relation.NONE
    if found.get("uid") == identity(owner):
        return Relation.OWNER
    return Relation.PREDECESSOR if has_same_name(found, {**owner, "name": metadata(owner)["name"]}) else Relation.OTHER


def _relation_of_provenance(provenance: Provenance, live: Raw, owner: Raw) -> Relation:
    if provenance.owner != owner_name(owner, live):
        return Relation.OTHER
    if provenance.uid == identity(owner):
        return Relation.OWNER
    is_same_kind = annotation_of(live, OWNER_KIND_ANNOTATION) in (None, qualified_kind(owner))
    return Relation.PREDECESSOR if is_same_kind else Relation.OTHER


def _add_managed_fields(marks: Marks, live: Raw, operator: str, manager: str, uid: str) -> None:
    def ours(managers: set[str]) -> frozenset[str]:
        return _ours(managers, operator, manager)

    labelers = managers_of_label(live, GROUP_LABEL)
    authors = managers_of_annotation(live, PROVENANCE_ANNOTATION) if marks.provenance else labelers
    # Some backup tools restore `managedFields`. Unlike an edit, that leaves a dropped reference in them.
    has_dropped_reference = not marks.has_reference and bool(managers_of(live, owner_path(uid)))
    marks.is_restored = has_dropped_reference or (bool(authors) and not ours(authors))
    installers = managers_of_label(live, INSTALLATION_LABEL)
    marks.is_installation_restored = bool(installers) and not ours(installers)
    marks.synced_by = ours(labelers)
    if marks.group is not None and (keepers := managers_of_annotation(live, KEEP_ANNOTATION)):
        # A restore or a renamed operator has lost some of these to the operator's later writes, but not all.
        markers = labelers | authors | managers_of_annotation(live, OWNER_KIND_ANNOTATION)
        marks.has_foreign_keep = bool(markers and keepers - markers - ours(keepers))
    marks.attached_by = frozenset(managers_of_owner(live, uid))
    setters = [managers_of(live, owner_path(other["uid"])) for other in references_of(live) if other["uid"] != uid]
    marks.has_second_owner = any(names and names.isdisjoint(marks.synced_by | ours(authors)) for names in setters)


def _add_own_applies(marks: Marks, live: Raw, operator: str, manager: str) -> None:
    """Add what follows if the operator has written this very object, and not only the one in a backup."""
    applied = applied_by(live, manager)
    has_applied = applied is not None
    marks.is_origin_applied = field_sets.node(applied or {}, PROVENANCE_PATH) is not None
    if marks.provenance is None:
        marks.is_applied_without_marks = has_applied
    elif marks.synced_by or (has_applied and marks.group is None):
        authors = managers_of_annotation(live, PROVENANCE_ANNOTATION)
        marks.is_origin_reverted = bool(authors) and not _ours(authors, operator, manager)


def _ours(managers: set[str], operator: str, manager: str) -> frozenset[str]:
    return frozenset(name for name in managers if name.startswith(f"{operator}/") or (manager and name == manager))


def _relation_of_group_label(marks: Marks, live: Raw, owner: Raw) -> Relation:
    """Return the owner of a child that is stored with `opkit/group`, but without `opkit/origin`."""
    is_copy = marks.is_restored or annotation_of(live, PROVENANCE_ANNOTATION) is not None
    if marks.group is None or (is_copy and not marks.synced_by):
        return Relation.NONE
    if marks.controller is not Relation.NONE:
        return marks.controller
    # Nothing else tells a released child from an orphan of an earlier owner.
    is_older = (metadata(live).get("creationTimestamp") or "") < (metadata(owner).get("creationTimestamp") or "")
    return Relation.PREDECESSOR if is_older else Relation.OWNER


def has_keep_policy(raw: Raw) -> bool:
    """Return whether Helm would keep an object. `helm uninstall` ignores the value's case and surrounding spaces."""
    policy = annotation_of(raw, HELM_POLICY_ANNOTATION)
    return isinstance(policy, str) and policy.strip().lower() == "keep"


def is_retained_by_policy(resource: Resource, child: Raw, owner: Raw) -> bool:
    """Return whether a child's resource policy retains it. A copy of the owner's must not keep a revoked binding."""
    return has_keep_policy(child) and (resource.kind_key in DATA_KINDS or not has_keep_policy(owner))
