"""
Take a child's fields back from the client that restored it, so that an apply can remove them (rule 7.32). No I/O.

That client owns every field in `managedFields`: the operator's, other clients' and the server's defaults. It keeps only
those of the other clients.
"""

from collections.abc import Callable, Collection

from opkit._core.api.body import Raw
from opkit._core.api.children import group_of, installation_of
from opkit._core.api.marks import GROUP_LABEL, INSTALLATION_LABEL, PROVENANCE_ANNOTATION
from opkit._kubemodel import field_sets
from opkit._runtime.apply.field_record import record_key, recorded_part
from opkit._runtime.writer.field_managers import entries_of, managers_of_annotation, managers_of_label, with_applied

# It stays the restorer's until the child has its owner again. Otherwise, a kill in between would look like a release.
PROVENANCE_PATH = field_sets.path_of("metadata", "annotations", PROVENANCE_ANNOTATION)

# It becomes the operator's only with that apply, for the same reason.
_GROUP_PATH = field_sets.path_of("metadata", "labels", GROUP_LABEL)

# An outdated value stays the restorer's until the apply, or it would look like another running installation's.
_INSTALLATION_PATH = field_sets.path_of("metadata", "labels", INSTALLATION_LABEL)


def restorers_of(live: Raw, manifest: Raw, manager: str, operator: str) -> set[str]:
    """Return the other clients that own marks which only this manager's `sync` writes."""
    if group_of(manifest) is None:
        return set()
    # Another operator that syncs the same child applies the label too.
    labelers = managers_of_label(live, GROUP_LABEL) & updaters_of(live)
    managers = labelers | managers_of_annotation(live, record_key(manager))
    return {name for name in managers if not name.startswith(f"{operator}/")}


def updaters_of(live: Raw) -> set[str]:
    """Return the field managers that have created, patched or replaced an object."""
    entries = (entry for entry in entries_of(live) if not entry.get("subresource"))
    return {entry.get("manager", "") for entry in entries if entry.get("operation") == "Update"}


def without_restorers(
    live: Raw, manifest: Raw, manager: str, restorers: Collection[str], with_defaults: Callable[[Raw], Raw]
) -> list[Raw] | None:
    """Return `managedFields` in which a manager has its fields back, or `None` if the restorers have none of them."""
    bodies = [manifest, recorded_part(live, manager)]
    # Defaults that kept an owner would remain of a dropped probe or container.
    completed = [*bodies, *map(with_defaults, bodies)]
    left = [PROVENANCE_PATH]
    if installation_of(manifest) not in (None, installation_of(live)):
        left.append(_INSTALLATION_PATH)
    entries: list[Raw] = []
    taken: Raw = {}
    for entry in entries_of(live):
        if entry.get("manager") in restorers and not entry.get("subresource"):
            fields = field_sets.tree_of(entry)
            if ours := _set_by_any(bodies, fields, left):
                taken = field_sets.union(taken, ours)
                # A port's allocated `nodePort` is no default, and would keep the port too.
                dependent = field_sets.with_leaves_of_items(_set_by_any(completed, fields, left), fields)
                entry = field_sets.with_tree(entry, field_sets.difference(fields, dependent))
        entries.append(entry)
    granted = field_sets.difference(taken, field_sets.only({}, [_GROUP_PATH]))
    return with_applied(entries, manager, manifest["apiVersion"], granted) if taken else None


def _set_by_any(bodies: list[Raw], fields: Raw, left: list[field_sets.FieldPath]) -> Raw:
    found: Raw = {}
    for body in bodies:
        found = field_sets.union(found, field_sets.set_by(body, fields))
    return field_sets.difference(found, field_sets.only({}, left))
