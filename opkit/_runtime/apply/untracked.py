"""
Give a manager to other clients' fields in a child whose `managedFields` were cleared (rule 7.32). No I/O.

The server does that at the first apply, but not once any entry exists. An apply that drops its last item of a list or
map would then remove all of it, such as another client's owner reference.
"""

from __future__ import annotations

from opkit._core.api.body import Raw, metadata
from opkit._core.api.owner_references import references_of
from opkit._kubemodel import field_sets
from opkit._kubemodel.field_sets import FieldPath, path_of
from opkit._runtime.apply.field_record import content_of
from opkit._runtime.writer.field_managers import finalizer_path, owner_path, with_applied

# The server's name for the unknown authors of such fields.
_MANAGER = "before-first-apply"


def with_untracked_fields(entries: list[Raw], live: Raw, manifest: Raw) -> list[Raw]:
    """Return a child's first `managedFields`, plus the independent items that neither they nor the manifest have."""
    fields = field_sets.only({}, _independent_items(live))
    for ours in (field_sets.set_by(manifest, fields), *map(field_sets.tree_of, entries)):
        fields = field_sets.difference(fields, ours)
    return with_applied(entries, _MANAGER, live["apiVersion"], fields, "Update")


def _independent_items(live: Raw) -> list[FieldPath]:
    """Return the owners, finalizers and keys of a child. Other fields may be defaults, which must get no manager."""
    content = content_of(live)
    paths = [owner_path(owner["uid"]) for owner in references_of(live)]
    paths += map(finalizer_path, metadata(live).get("finalizers") or ())
    paths += [path_of("metadata", part, key) for part, keys in metadata(content).items() for key in keys]
    for part in ("data", "binaryData"):
        if isinstance(content.get(part), dict):
            paths += [path_of(part, key) for key in content[part]]
    return paths
