"""
Compare a rejected manifest with the stored fields that it does not contain (rule 7.33). No I/O.

An apply only adds to what others have written: port 80 to an edited port 81 of the same name, or `valueFrom` to a
`value`. Only the server knows which combinations are valid, so `culprit_search.py` tries the suspects with dry runs.
"""

import functools
import json
from collections.abc import Collection

from opkit._core.api.body import Raw
from opkit._kubemodel import field_sets
from opkit._kubemodel.field_sets import FieldPath
from opkit._runtime.apply.merge_preview import Extra, MergePreview, Place
from opkit._runtime.apply.validation_causes import Causes, is_item, places_of
from opkit._runtime.writer.field_managers import applied_by, entries_of, with_applied
from opkit.errors import ApiError

# The most fields to name in a message.
_MAX_NAMED = 5

_IMMUTABLE = field_sets.path_of("immutable")


class Collisions:
    """Compare a manifest that the server has rejected with the stored object."""

    def __init__(self, live: Raw, manifest: Raw, manager: str) -> None:
        self._live = live
        self._manifest = manifest
        self._manager = manager
        self._own = applied_by(live, manager) or {}
        self._others = [
            entry
            for entry in entries_of(live)
            if (entry.get("manager"), entry.get("operation")) != (manager, "Apply") or entry.get("subresource")
        ]
        self._theirs = functools.reduce(field_sets.union, map(field_sets.tree_of, self._others), Raw())

    def preview(self, removed: Collection[FieldPath] = ()) -> MergePreview:
        """Return the result of the apply without some fields."""
        return MergePreview(self._live, self._manifest, self._own, self._theirs, set(removed))

    def immutability_by_others(self) -> list[FieldPath]:
        """Return the path of the field `immutable`, if it is stored although the manifest lacks it."""
        return [extra.path for extra in self.preview().extras if extra.path == _IMMUTABLE]

    def likely_culprits(self) -> list[FieldPath]:
        """Return the other managers' fields next to which the manifest changes something."""
        return [extra.path for extra in self.preview().extras if extra.changes and self._managers(extra.path)]

    def released(self, path: FieldPath) -> list[Raw]:
        """Return `managedFields` in which the manager does not own a field, so that its next apply leaves it."""
        kept = field_sets.difference(self._own, field_sets.only(self._own, [path]))
        return with_applied(self._others, self._manager, self._manifest["apiVersion"], kept)

    def is_only_ours(self, path: FieldPath) -> bool:
        """Return whether the manager has applied a field, and no other owns it."""
        return field_sets.node(self._own, path) is not None and not self.is_theirs(path)

    def is_theirs(self, path: FieldPath) -> bool:
        """Return whether another manager owns a field or a part of it."""
        return field_sets.node(self._theirs, path) is not None

    def unset_in(self, with_nulls: Raw) -> list[FieldPath]:
        """Return the stored fields that a manifest sets to `None`."""
        return MergePreview(self._live, with_nulls, self._own, self._theirs, ()).nulls

    def emptying_patch(self, error: ApiError) -> list[Raw]:
        """
        Return a JSON patch that removes the manager's dropped fields from the maps that an error reports as null.

        An apply that removes the last field of a map turns the map into null, which a custom resource rejects.
        """
        if 'must be of type object: "null"' not in error.message:
            return []
        maps = {_names(place) for place in places_of(error)}
        # With no fields of its own, the manager drops none, so the places are those of the stored object.
        stored = MergePreview(self._live, self._manifest, {}, field_sets.union(self._own, self._theirs), ())
        places = [
            extra.place[:-1] if is_item(extra.path) else extra.place
            for extra in stored.extras
            if self.is_only_ours(extra.path[:-1] if is_item(extra.path) else extra.path)
        ]
        emptied = [place for place in dict.fromkeys(places) if _names(place[:-1]) in maps]
        return [{"op": "remove", "path": _pointer(place)} for place in emptied]

    def explained(self, error: ApiError, paths: list[FieldPath]) -> ApiError:
        """Return a validation error that also names these fields, their managers and the remedy."""
        if not paths:
            return error
        remedy = "correct or remove that with kubectl edit, or change the manifest to fit"
        if paths == [_IMMUTABLE]:
            remedy = "keep its values in the manifest, or copy what you need to a child with another name"
        message = f"{error.message}. The manifest collides with {self.describe(paths)}; {remedy}"
        return ApiError.of(error.status, error.reason, message, details=error.details)

    def describe(self, paths: list[FieldPath]) -> str:
        """Name fields and their managers, as in `.spec.ports[port=81] (set by "kubectl-edit")`."""
        names = [
            f"{field_sets.show(path)} (set by {' and '.join(self._managers(path)) or 'a default or a webhook'})"
            for path in paths[:_MAX_NAMED]
        ]
        return ", ".join(names) + (f" and {len(paths) - _MAX_NAMED} more" if len(paths) > _MAX_NAMED else "")

    def _managers(self, path: FieldPath) -> list[str]:
        owners = (entry for entry in self._others if field_sets.node(field_sets.tree_of(entry), path) is not None)
        return sorted({json.dumps(entry.get("manager")) for entry in owners})

    def suspects(self, causes: Causes, removed: Collection[FieldPath]) -> list[Extra]:
        """Return the extra fields and items that may cause an error: removable ones first, then the nearest."""
        scopes = {_without_index(_without_index(place)[:-1]) for place in causes.places}
        parts = {place[:2] for place in causes.places}
        ranked = []
        for extra in self.preview(removed).extras:
            is_default = not self.is_theirs(extra.path)
            if extra.place[0] == "metadata":
                is_near = extra.place[:2] in parts
                is_suspect = is_near
            else:
                is_near = any(extra.place[:depth] in scopes for depth in range(len(extra.place) + 1))
                is_suspect = is_near or not is_default or is_item(extra.path)
            if is_suspect:
                rank = (not causes.allow_removal(extra), not is_near, not extra.changes, is_default, -len(extra.path))
                ranked.append((rank, extra))
        return [extra for _, extra in sorted(ranked, key=lambda pair: pair[0])]


def _names(place: Place) -> str:
    """Return a place without its list indexes, which a merge can shift."""
    return ".".join(step for step in place if not step.isdigit())


def _pointer(place: Place) -> str:
    return "".join("/" + step.replace("~", "~0").replace("/", "~1") for step in place)


def _without_index(place: Place) -> Place:
    return place[:-1] if place and place[-1].isdigit() else place
