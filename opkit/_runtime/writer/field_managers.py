"""Name the operator's field managers, and recognize its own entries in `metadata.managedFields`."""

import hashlib
import json
from collections.abc import Collection, Iterator

from opkit._core.api.body import Raw, metadata
from opkit._core.api.marks import OWNER_LABEL
from opkit._core.api.owner_references import references_of
from opkit._kubemodel import field_sets
from opkit._kubemodel.field_sets import FieldPath, field, path_of, union

# The API server's limit.
_MAX_LENGTH = 128

_SELECTOR = "/selector-"

# The API server's name for the authors of an object without `managedFields`.
_UNKNOWN_MANAGER = "before-first-apply"


def field_manager(operator: str, controller: str) -> str:
    """Return the field manager name for a controller's writes: `<operator>/<controller>`."""
    return f"{operator}/{controller}"[:_MAX_LENGTH]


def finalizer_manager(operator: str, controller: str, labels: str | None, fields: str | None) -> str:
    """
    Return the field manager name with which a controller attaches finalizers.

    With a selector, the name contains a hash of it in place of the controller's name. That tells installations with
    different selectors apart, and survives a rename of the handler.
    """
    if not labels and not fields:
        return field_manager(operator, controller)
    terms = [sorted("".join((selector or "").split()).split(",")) for selector in (labels, fields)]
    suffix = f"{_SELECTOR}{hashlib.sha256(json.dumps(terms).encode()).hexdigest()[:10]}"
    return operator[: _MAX_LENGTH - len(suffix)] + suffix


def managers_of_finalizer(raw: Raw, name: str) -> set[str]:
    return managers_of(raw, finalizer_path(name))


def finalizer_path(name: str) -> FieldPath:
    return (*path_of("metadata", "finalizers"), field_sets.item_step(name))


def is_selector_manager(manager: str) -> bool:
    """Return whether a field manager attaches finalizers for a controller with a selector, in any installation."""
    return _SELECTOR in manager


def with_finalizers_moved(live: Raw, names: Collection[str], manager: str) -> list[Raw]:
    """Return an object's `managedFields`, in which `manager` owns these finalizers instead of other installations."""
    moved = field_sets.only({}, map(finalizer_path, names))
    own: Raw = {"manager": manager, "operation": "Update", "apiVersion": live["apiVersion"]}
    others = []
    for entry in entries_of(live):
        if own.items() <= entry.items():
            own = entry
        elif not is_selector_manager(entry.get("manager", "")):
            others.append(entry)
        elif remaining := field_sets.difference(field_sets.tree_of(entry), moved):
            others.append(field_sets.with_tree(entry, remaining))
    return [*others, field_sets.with_tree(own, union(field_sets.tree_of(own), moved))]


def managers_of_label(raw: Raw, key: str) -> set[str]:
    return managers_of(raw, path_of("metadata", "labels", key))


def managers_of_owner(raw: Raw, uid: str) -> set[str]:
    """Return the field managers that own an object's owner reference with this UID, or the label in its place."""
    found = managers_of(raw, owner_path(uid))
    # The cached entries of a child come without its labels.
    is_labeled = (metadata(raw).get("labels") or {}).get(OWNER_LABEL, uid) == uid
    return found | managers_of_label(raw, OWNER_LABEL) if is_labeled else found


def managers_of_annotation(raw: Raw, key: str) -> set[str]:
    return managers_of(raw, path_of("metadata", "annotations", key))


def is_last_writer(raw: Raw, manager: str | None) -> bool:
    """Return whether a field manager certainly changed an object last. Writes within one second can't be ordered."""
    newest = max((entry.get("time") or "" for entry in entries_of(raw)), default="")
    return {entry.get("manager") for entry in entries_of(raw) if (entry.get("time") or "") == newest} == {manager}


def may_be_former(name: str, operator: str, current: Collection[str]) -> bool:
    """Return whether a field manager has the operator's name, but is none of its `current` ones."""
    return name not in current and (name == operator or name.startswith(f"{operator}/"))


def former_managers(live: Raw, desired: Raw, owner: str, operator: str, current: Collection[str]) -> dict[str, bool]:
    """
    Return the field managers of a child object that may be earlier names of this operator's, each with whether that is
    certain.

    The operator's name alone proves nothing, because all operators have the same default name. A former manager must
    also have set the owner reference to the UID `owner`, and have applied some of the same fields.
    """
    names = {name for name in managers_of_owner(live, owner) if may_be_former(name, operator, current)}
    applied = {
        one["manager"]: _significant(field_sets.tree_of(one)) for one in entries_of(live) if _is_entry_of(one, names)
    }
    return {name: field_sets.sets_any(desired, fields) for name, fields in applied.items() if fields}


def transferred(live: Raw, former: Collection[str], manager: str) -> list[Raw]:
    moved = [entry for entry in entries_of(live) if _is_entry_of(entry, {*former, manager})]
    fields: Raw = {}
    for entry in moved:
        fields = union(fields, field_sets.tree_of(entry))
    kept = [entry for entry in entries_of(live) if entry not in moved]
    return [*kept, field_sets.with_tree({**moved[-1], "manager": manager}, fields)]


def applied_by(live: Raw, manager: str) -> Raw | None:
    """Return the fields that a manager has applied to an object, or `None` if it has no such entry."""
    return next((field_sets.tree_of(one) for one in entries_of(live) if _is_entry_of(one, [manager])), None)


def with_applied(
    entries: list[Raw], manager: str, api_version: str, fields: Raw, operation: str = "Apply"
) -> list[Raw]:
    """Return `managedFields` in which a manager also owns these fields, and which have no empty entry."""
    if not any(_is_entry_of(one, [manager], operation) for one in entries):
        entries = [*entries, {"manager": manager, "operation": operation, "apiVersion": api_version}]
    found = [
        field_sets.with_tree(one, union(field_sets.tree_of(one), fields))
        if _is_entry_of(one, [manager], operation)
        else one
        for one in entries
    ]
    return [one for one in found if field_sets.tree_of(one)]


def with_sole_owner(live: Raw, paths: Collection[FieldPath], manager: str, operation: str = "Apply") -> list[Raw]:
    """Return `managedFields` in which a manager owns these fields alone, so that its next apply can remove them."""
    entries = []
    for entry in entries_of(live):
        fields = field_sets.tree_of(entry)
        entries.append(field_sets.with_tree(entry, field_sets.difference(fields, field_sets.only(fields, paths))))
    return with_applied(entries, manager, live["apiVersion"], field_sets.only({}, paths), operation)


def with_untracked_owners(entries: list[Raw], live: Raw, manifest: Raw) -> list[Raw]:
    """
    Return the first `managedFields` of an object, plus a manager for the owners that neither they nor a manifest have.

    The server gives them one at the first apply, but not once any entry exists. An apply that drops its own owner
    reference would then remove the whole list.
    """
    owners = field_sets.only({}, (owner_path(owner["uid"]) for owner in references_of(live)))
    for ours in (field_sets.set_by(manifest, owners), *map(field_sets.tree_of, entries)):
        owners = field_sets.difference(owners, ours)
    return with_applied(entries, _UNKNOWN_MANAGER, live["apiVersion"], owners, "Update")


def is_only_applied_by(live: Raw, path: FieldPath, manager: str) -> bool:
    """Return whether a manager has applied a field, and no other entry owns it."""
    owners = [entry for entry in entries_of(live) if field_sets.node(field_sets.tree_of(entry), path) is not None]
    return len(owners) == 1 and _is_entry_of(owners[0], [manager])


def is_about_same_fields(fields: Raw, manifest: Raw) -> bool:
    """Return whether a manifest sets some of a manager's fields, other than those that unrelated managers share."""
    return field_sets.sets_any(manifest, _significant(fields))


def entries_of(raw: Raw) -> Iterator[Raw]:
    return (entry for entry in metadata(raw).get("managedFields") or () if isinstance(entry, dict))


def _is_entry_of(entry: Raw, names: Collection[str], operation: str = "Apply") -> bool:
    return entry.get("manager") in names and entry.get("operation") == operation and not entry.get("subresource")


def managers_of(raw: Raw, path: FieldPath) -> set[str]:
    entries = (entry for entry in entries_of(raw) if field_sets.node(field_sets.tree_of(entry), path) is not None)
    return {entry.get("manager", "") for entry in entries}


def owner_path(uid: str) -> FieldPath:
    return (*path_of("metadata", "ownerReferences"), field_sets.item_step({"uid": uid}, ["uid"]))


def _significant(fields: Raw) -> Raw:
    """
    Reduce a `managedFields` entry to the fields that help to recognize its manager as a former name of this operator's.

    Metadata counts only if the manager owns nothing else, because unrelated managers often set the same labels.
    """
    content = dict(fields)
    meta = dict(content.pop(field("metadata"), {}))
    meta.pop(field("ownerReferences"), None)
    if any(field(name) in content for name in ("data", "stringData", "binaryData")):
        # All writers of a Secret or ConfigMap set these to the same values.
        content.pop(field("type"), None)
        content.pop(field("immutable"), None)
    if field("stringData") in content:  # applied as `data` now
        content[field("data")] = {**content.get(field("data"), {}), **content[field("stringData")]}
    return content or ({field("metadata"): meta} if meta else {})
