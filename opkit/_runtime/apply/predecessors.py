"""
Take a child's fields from its creator and its restorers, so that an apply can remove them (rule 7.32). No I/O.

A create leaves an `Update` entry in `managedFields`. It shares the fields of later applies, even under the same name,
and the server removes no field that still has an owner. A restorer owns every field: the operator's, other clients' and
the server's defaults. It keeps only those of the other clients.
"""

from collections.abc import Callable, Collection

from opkit._core.api.body import Raw, metadata
from opkit._core.api.marks import GROUP_LABEL, INSTALLATION_LABEL, PROVENANCE_ANNOTATION, group_of, installation_of
from opkit._kubemodel import field_sets
from opkit._kubemodel.field_sets import FieldPath
from opkit._runtime.apply.field_record import record_key, recorded_part
from opkit._runtime.writer.field_managers import (
    applied_by,
    entries_of,
    is_about_same_fields,
    managers_of_annotation,
    managers_of_label,
    managers_of_owner,
    with_applied,
)

# The server names a manager after the User-Agent, so these stand for a kopf operator's requests.
_PYTHON_CLIENTS = frozenset({"kopf", "OpenAPI-Generator", "Swagger-Codegen", "pykube-ng", "kr8s", "python-httpx"})

# Maps of independent keys, such as a generated password. Unlike defaults, those must outlive the keys around them.
_INDEPENDENT = tuple(map(field_sets.field, ("metadata", "data", "binaryData")))

# It stays the restorer's until the child has its owner again. Otherwise, a kill in between would look like a release.
PROVENANCE_PATH = field_sets.path_of("metadata", "annotations", PROVENANCE_ANNOTATION)

# It becomes the operator's only with that apply, for the same reason.
_GROUP_PATH = field_sets.path_of("metadata", "labels", GROUP_LABEL)

# An outdated value stays the restorer's until the apply, or it would look like another running installation's.
_INSTALLATION_PATH = field_sets.path_of("metadata", "labels", INSTALLATION_LABEL)


def without_creators(
    live: Raw, manifest: Raw, manager: str, owner: str | None, is_ours: Callable[[str], bool], *, inherits: bool
) -> list[Raw] | None:
    """
    Return a child's `managedFields` in which its creators share nothing with `manager`, or `None` if that holds now.

    `owner` is the UID of the handled object, and `is_ours` tells the operator's own field managers. With `inherits`,
    the first apply gets the creator's other fields too, and so removes those that the manifest lacks.
    """
    own = applied_by(live, manager)
    referrers = managers_of_owner(live, owner) if owner is not None else ()
    entries: list[Raw] = []
    inherited: Raw = {}
    is_changed = False
    for entry in entries_of(live):
        if entry.get("operation") == "Update" and not entry.get("subresource"):
            fields = field_sets.tree_of(entry)
            name = entry.get("manager") or ""
            # Another operator may have the same default name, so only the manager itself needs no further evidence.
            is_creator = name in referrers and (name == manager or is_about_same_fields(fields, manifest))
            if own is None:
                if inherits and is_creator and _is_replaced(entry, live, is_ours):
                    content = _content(fields)
                    inherited = field_sets.union(inherited, content)
                    fields = field_sets.difference(fields, content)
            elif is_creator or is_ours(name) or name in _PYTHON_CLIENTS:
                fields = _unshared(fields, own)
            if fields != field_sets.tree_of(entry):
                entry = field_sets.with_tree(entry, fields)
                is_changed = True
        entries.append(entry)
    return with_applied(entries, manager, manifest["apiVersion"], inherited) if is_changed else None


def _is_replaced(entry: Raw, live: Raw, is_ours: Callable[[str], bool]) -> bool:
    """Return whether a creator's entry holds only the creation, by code that the apply replaces."""
    # Later writes join the entry: a handler's patches, or those of any tool with the same client library.
    if (entry.get("time") or "") > (metadata(live).get("creationTimestamp") or ""):
        return False
    name = entry.get("manager") or ""
    # Unlike `create_only`, `cluster.create` may set initial values for a `sync` in the same handler.
    return name in _PYTHON_CLIENTS or (is_ours(name) and name in managers_of_label(live, GROUP_LABEL))


def _unshared(fields: Raw, applied: Raw) -> Raw:
    """Return the fields that a creator keeps beside an apply."""
    if not field_sets.overlaps(fields, applied):
        return fields
    # The creator also owns the defaults, which would remain of a dropped probe or container.
    return field_sets.difference({step: fields[step] for step in _INDEPENDENT if step in fields}, applied)


def _content(fields: Raw) -> Raw:
    """Return the fields that a manifest describes. Finalizers and owners may come from other code of the creator."""
    paths: list[FieldPath] = [(step,) for step in fields if field_sets.name_of(step) not in ("metadata", "status")]
    paths += [field_sets.path_of("metadata", part) for part in ("labels", "annotations")]
    return field_sets.only(fields, [path for path in paths if field_sets.node(fields, path) is not None])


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
