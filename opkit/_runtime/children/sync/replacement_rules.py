"""
Decide whether a child that can't be updated may be deleted and created again (rule 13.34). No I/O.

A digest tells a changed manifest from a child that admission has changed.
"""

import hashlib
import json
from collections.abc import Iterator
from typing import Any

from opkit._core.api.body import Raw, finalizers, metadata
from opkit._core.api.children import IN_USE_INFIX
from opkit._core.api.marks import DIGEST_ANNOTATION, annotation_of
from opkit._core.api.protocol import Propagation
from opkit._core.api.resource import Resource
from opkit._kubemodel.builtin_resources import is_builtin
from opkit._kubemodel.field_sets import path_of
from opkit._runtime.apply.field_record import content_of, record_key, with_record
from opkit._runtime.children.rules.decisions import ChildOptions, WriteAction, decide_write
from opkit._runtime.children.rules.marks import HELM_POLICY_ANNOTATION, RETAINED, Marks, Relation, has_keep_policy
from opkit._runtime.children.rules.ownership import Author
from opkit._runtime.writer.field_managers import is_only_applied_by
from opkit._runtime.writer.kind_schemas import omit_all
from opkit._runtime.writer.rejections import causes_of, is_parse_error, is_validation_error, places_of
from opkit.errors import ApiError

_CLAIM_POLICY = "persistentVolumeClaimRetentionPolicy"

# Hexadecimal digits. Like the content of the digest, this is a stored format.
_DIGEST_LENGTH = 16

_Path = tuple[str | int, ...]


def rejects_content(error: ApiError) -> bool:
    """Return whether the server has parsed a manifest, and found the resulting object invalid."""
    return error.status == 422 and not is_parse_error(error) and (is_validation_error(error) or not causes_of(error))


def why_kept(marks: Marks, options: ChildOptions, author: Author) -> str | None:
    """Return why an existing object must not be deleted for its owner, or `None` if it may."""
    if options.holds_data:
        return "deleting a claim, a volume, a Namespace or a CRD destroys the data in it"
    if options.is_retained or marks.keep == RETAINED:
        return "it is retained"
    action = decide_write(marks, options, is_terminating=False)
    is_recorded = marks.synced_for is Relation.OWNER
    has_lost_owner = is_recorded and marks.controller is Relation.NONE and not marks.is_restored
    if marks.keep is not None or has_lost_owner or action is WriteAction.RELEASE:
        return "it was released"
    # An adoption would also take an object that this owner has never had.
    is_child = is_recorded or marks.synced_for is Relation.PREDECESSOR or marks.controller is Relation.OWNER
    if not is_child or action not in (WriteAction.OWN, WriteAction.ADOPT):
        return "it is not on record as this owner's child"
    if marks.provenance is not None and marks.provenance.operator != author.operator:
        return "another operator has synced it"
    if marks.installation not in (None, author.installation):
        return "it belongs to another installation"
    if marks.has_second_owner:
        return "it has a second owner"
    return None


def why_risky(manifest: Raw, live: Raw, propagation: Propagation) -> str | None:
    """Return why a replacement could lose data, or fail in a way that a dry run does not show."""
    if metadata(manifest).keys() & {"uid", "resourceVersion"}:
        return "its manifest has a uid or a resourceVersion, which a new object can't have"
    if has_keep_policy(live):
        return f"it has the annotation {HELM_POLICY_ANNOTATION}: keep"
    if any(IN_USE_INFIX in name for name in finalizers(live)):
        return "it is protected while it is in use, so its deletion might never end"
    kind = (manifest["apiVersion"], manifest["kind"])
    if kind == ("apps/v1", "StatefulSet") and propagation != "orphan" and _deletes_claims(live):
        return 'its persistentVolumeClaimRetentionPolicy would delete its claims, unless propagation is "orphan"'
    if kind == ("v1", "Service") and _allocations(manifest) - _allocations(live):
        return "only a real request shows whether its new cluster IP or node port can be allocated"
    return None


def why_unintended(resource: Resource, manifest: Raw, live: Raw, rejection: ApiError, manager: str) -> str | None:
    """Return why a replacement would do more than change an immutable field, or `None` if nothing shows that."""
    # A custom kind's webhook may name the field only in its message.
    if is_builtin(*resource.kind_key) and not any(places_of(rejection)):
        return "the error names no field, so it may come from a policy that forbids this change"
    if resource.kind_key == ("apps", "statefulsets") and _scales_claims_away(manifest, live, manager):
        return (
            "its manifest omits replicas, so the new one would have 1, and whenScaled: Delete would delete the other "
            f"claims; set replicas to {live['spec']['replicas']}, or whenScaled to Retain"
        )
    return None


def binds(binding: Raw, user: Raw) -> bool:
    """Return whether a role binding applies to a user, other than as one of all authenticated users."""
    names = {("User", user.get("username"))} | {("Group", group) for group in user.get("groups") or ()}
    names.discard(("Group", "system:authenticated"))
    for subject in binding.get("subjects") or ():
        name = (subject["kind"], subject["name"])
        if subject["kind"] == "ServiceAccount":
            namespace = subject.get("namespace") or metadata(binding).get("namespace")
            name = ("User", f"system:serviceaccount:{namespace}:{subject['name']}")
        if name in names:
            return True
    return False


def _deletes_claims(stateful_set: Raw) -> bool:
    spec = stateful_set["spec"]
    return bool(spec.get("volumeClaimTemplates")) and _claim_policy(spec, "whenDeleted") == "Delete"


def _scales_claims_away(manifest: Raw, live: Raw, manager: str) -> bool:
    spec = manifest.get("spec") or {}
    is_scaled_down = spec.get("replicas") is None and live["spec"].get("replicas", 1) > 1
    policy = _claim_policy(spec, "whenScaled")
    if policy is None and not is_only_applied_by(live, path_of("spec", _CLAIM_POLICY, "whenScaled"), manager):
        policy = _claim_policy(live["spec"], "whenScaled")  # admission or another client may set it again
    return is_scaled_down and bool(spec.get("volumeClaimTemplates")) and policy == "Delete"


def _claim_policy(spec: Raw, event: str) -> str | None:
    return (spec.get(_CLAIM_POLICY) or {}).get(event)


def _allocations(service: Raw) -> set[object]:
    """Return the cluster IPs and node ports that a Service names."""
    spec = service.get("spec") or {}
    node_ports = [port.get("nodePort") for port in spec.get("ports") or () if port]
    named = {spec.get("clusterIP"), *(spec.get("clusterIPs") or ()), spec.get("healthCheckNodePort"), *node_ports}
    return named - {None, 0, "", "None"}


def with_digest(manifest: Raw) -> Raw:
    """Return a manifest with a digest of its fields. That omits what a restore changes: the namespace and owners."""
    # The write reports a value that is not JSON, with its field.
    text = json.dumps(content_of(omit_all(manifest)), sort_keys=True, default=repr)
    digest = hashlib.sha256(text.encode()).hexdigest()[:_DIGEST_LENGTH]
    meta = manifest["metadata"]
    annotations = {**(meta.get("annotations") or {}), DIGEST_ANNOTATION: digest}
    return {**manifest, "metadata": {**meta, "annotations": annotations}}


def has_same_digest(manifest: Raw, live: Raw) -> bool | None:
    """Return whether a child was last written from a manifest, or `None` if it has no record of that."""
    recorded = annotation_of(live, DIGEST_ANNOTATION)
    return None if recorded is None else recorded == annotation_of(manifest, DIGEST_ANNOTATION)


def differs_only_by_admission(manifest: Raw, live: Raw, admitted: Raw) -> bool:
    """Return whether a child differs from its manifest only in fields in which a new, `admitted` object does too."""
    return _changes(manifest, live).keys() <= _changes(manifest, admitted).keys()


def would_be_recreated_as_it_is(manifest: Raw, live: Raw, admitted: Raw, manager: str) -> bool:
    """Return whether admission turns a manifest into a child's present fields, so that a replacement is pointless."""
    key = record_key(manager)
    has_same_fields = annotation_of(live, key) in (None, annotation_of(with_record(manifest, manager), key))
    changes = _changes(manifest, admitted)
    return has_same_fields and bool(changes) and changes == _changes(manifest, live)


def _changes(manifest: Raw, stored: Raw) -> dict[_Path, Any]:
    """Return the stored value of each field that the manifest sets to another one."""
    return dict(_differences(content_of(manifest), content_of(stored), ()))


def _differences(wanted: Any, stored: Any, path: _Path) -> Iterator[tuple[_Path, Any]]:
    if isinstance(wanted, dict) and isinstance(stored, dict):
        for name, value in wanted.items():
            yield from _differences(value, stored.get(name), (*path, name))
    elif isinstance(wanted, list) and isinstance(stored, list) and len(wanted) == len(stored):
        for index, item in enumerate(wanted):
            yield from _differences(item, stored[index], (*path, index))
    elif wanted != stored and (wanted or stored):  # the server omits empty values
        yield path, stored
