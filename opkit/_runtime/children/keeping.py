"""Decide what a stored child needs in order to survive, without its handler (rule 7.39). No I/O."""

from opkit._core.api.body import Raw, identity, is_deleting, metadata
from opkit._core.api.marks import KEEP_ANNOTATION, OWNER_KIND_ANNOTATION, OWNER_LABEL, PROVENANCE_ANNOTATION
from opkit._core.api.owner_references import qualified_kind, references_of
from opkit._core.api.resource import Resource
from opkit._core.api.tool_marks import APPLY_SET_LABEL
from opkit._runtime.children.rules.decisions import PruneAction
from opkit._runtime.children.rules.inherited import with_repairs
from opkit._runtime.children.rules.marks import (
    RETAINED,
    Marks,
    Relation,
    is_set_by_user,
    named_owner,
    origin_of,
    recorded_owner,
)
from opkit._runtime.children.rules.ownership import detaching_changes
from opkit._runtime.children.state import ChildrenState
from opkit._runtime.writer.field_managers import applied_by, managers_of, owner_path


def owners_of(child: Raw, operator: str, resource: Resource) -> list[Raw]:
    """Return bodies that identify a child's owners of one kind. These need not exist."""
    namespace = metadata(child).get("namespace")
    owners = []
    for found in references_of(child):
        owner = named_owner(resource, found.get("name", ""), namespace, found.get("uid", ""))
        if qualified_kind(found) == qualified_kind(owner):
            owners.append(owner)
    return owners or list(filter(None, [recorded_owner(child, operator, resource)]))


def presumed_owner(child: Raw) -> Raw:
    """Return the metadata of an owner that is gone, as far as a child shows it. No handler invents an ApplySet."""
    return {"metadata": {"labels": {APPLY_SET_LABEL: (metadata(child).get("labels") or {}).get(APPLY_SET_LABEL)}}}


def is_on_record(marks: Marks, operator: str) -> bool:
    """Return whether an operator has written a child for its owner, which may take `managedFields` to show."""
    is_attached = any(manager.startswith(f"{operator}/") for manager in marks.attached_by)
    return marks.synced_for in (Relation.OWNER, Relation.PREDECESSOR) or (is_attached and marks.has_reference)


def needed_changes(
    child: Raw, owner: Raw, marks: Marks, state: ChildrenState, *, is_cached: bool, has_retaining_policy: bool
) -> Raw:
    """Return the merge patch of a child's metadata, if it needs one. For a cached child, that is only a proposal."""
    changes = {}
    if marks.keep is not None and marks.has_reference and not is_deleting(child):
        changes = _releasing_changes(child, owner, marks, state.author.operator)
    elif marks.installation not in (None, state.author.installation):
        return {}  # that installation may undo a repair
    elif has_retaining_policy and _is_attached_by_sync(marks) and not is_deleting(child):
        others = [other for other in references_of(child) if other["uid"] != identity(owner)]
        changes = {
            "ownerReferences": others or None,
            "labels": {OWNER_LABEL: identity(owner)},
            "annotations": {KEEP_ANNOTATION: RETAINED},
        }
    if is_set_by_user(marks.keep) and not is_deleting(child):
        remaining = changes.get("ownerReferences", references_of(child)) or ()
        foreign = [other for other in remaining if not _is_written_by(state.author.operator, child, other)]
        if is_cached and "managedFields" not in metadata(child):
            foreign = []  # only the live child shows who has written them
        if len(foreign) < len(remaining):
            changes["ownerReferences"] = foreign or None
    return with_repairs(changes, child, owner, state.finalizers.stuck(child, owner))


def _is_attached_by_sync(marks: Marks) -> bool:
    return marks.has_reference and marks.group is not None and marks.synced_for is Relation.OWNER


def _is_written_by(operator: str, child: Raw, reference: Raw) -> bool:
    managers = managers_of(child, owner_path(reference["uid"]))
    return bool(managers) and all(manager.startswith(f"{operator}/") for manager in managers)


def _releasing_changes(child: Raw, owner: Raw, marks: Marks, operator: str) -> Raw:
    changes = detaching_changes(child, owner, PruneAction.RELEASE, marks)
    if marks.synced_for is Relation.NONE and all(applied_by(child, name) is None for name in marks.attached_by):
        # A handler that uses `cluster.create` must still find the child in `secondary()`, or it would create another.
        changes["labels"][OWNER_LABEL] = identity(owner)
        changes["annotations"][PROVENANCE_ANNOTATION] = origin_of(child, operator, owner, identity(owner))
        changes["annotations"][OWNER_KIND_ANNOTATION] = qualified_kind(owner)
    return changes
