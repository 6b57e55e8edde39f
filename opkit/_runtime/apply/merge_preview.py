"""
Imitate the merge of an apply closely enough for validation, and list what it keeps beyond the manifest.

The keys of lists come from `managedFields`, so no schema is needed. The result is only ever sent in a dry run.
"""

from collections.abc import Collection
from typing import Any, NamedTuple

from opkit._core.api.body import Raw, metadata
from opkit._kubemodel import field_sets
from opkit._kubemodel.field_sets import FieldPath

Place = tuple[str, ...]
"""A path as validation errors have it: field names and list indexes."""

_NOT_CONTENT = ("apiVersion", "kind", "metadata", "status")
_METADATA = ("labels", "annotations")
_MISSING = sentinel("_MISSING")


class Extra(NamedTuple):
    """Describe a field or a list item that the merged object has and the manifest lacks."""

    path: FieldPath
    place: Place
    value: Any
    changes: list[Any]
    """The values that the apply adds to the enclosing map or list, or replaces there."""


class MergePreview:
    """Merge a manifest into a stored object, without the `removed` fields."""

    def __init__(self, live: Raw, manifest: Raw, own: Raw, theirs: Raw, removed: Collection[FieldPath]) -> None:
        """Merge the bodies. `own` is the FieldsV1 tree of the apply's manager, and `theirs` that of all others."""
        self._own, self._theirs, self._removed = own, theirs, removed
        self.extras: list[Extra] = []
        self.nulls: list[FieldPath] = []
        """The stored fields that the manifest sets to null."""
        stored = _content(live)
        merged = dict.fromkeys(stored) | self._value(stored, _content(manifest), (), ())
        meta = merged.pop("metadata") or {}
        parts = {**merged, **{f"metadata/{name}": meta.get(name) for name in _METADATA}}
        self.patch = [{"op": "add", "path": f"/{path}", "value": value} for path, value in parts.items()]
        """A JSON patch that gives the stored object the merged content."""

    def _value(self, live: Any, wanted: Any, path: FieldPath, place: Place) -> Any:
        """Return a merged value. `wanted` is `_MISSING` inside a field that the manifest lacks."""
        if (parts := self._parts(live, wanted, path)) is None:
            return live if wanted is _MISSING else wanted
        is_list, merged = isinstance(live, list), dict[str, Any]()
        changes = [
            new
            for old, new in parts.values()
            if new is not _MISSING and (old is _MISSING or (new != old and not isinstance(new, dict | list)))
        ]
        for step, (old, new) in parts.items():
            here, name = (*path, step), str(len(merged)) if is_list else field_sets.name_of(step)
            if new is None and old is not _MISSING:
                self.nulls.append(here)
            if new is _MISSING and self._is_gone(here):
                continue
            if new is _MISSING and wanted is not _MISSING:
                if isinstance(old, list) and self._key_names(here) is not None:
                    new = []  # its items are judged one by one
                else:
                    self.extras.append(Extra(here, (*place, name), old, changes))
            merged[name] = self._value(old, new, here, (*place, name))
        return list(merged.values()) if is_list else merged

    def _is_gone(self, path: FieldPath) -> bool:
        is_dropped = field_sets.node(self._own, path) is not None and field_sets.node(self._theirs, path) is None
        return path in self._removed or (is_dropped and not _is_key(path))

    def _parts(self, live: Any, wanted: Any, path: FieldPath) -> dict[str, tuple[Any, Any]] | None:
        """Return the stored and the wanted value of each field or list item, or `None` for an atomic value."""
        if wanted is _MISSING or wanted is None:
            wanted = type(live)() if isinstance(live, dict | list) else None
        if isinstance(live, dict) and isinstance(wanted, dict):
            return {
                field_sets.field(key): (live.get(key, _MISSING), wanted.get(key, _MISSING)) for key in live | wanted
            }
        if not (isinstance(live, list) and isinstance(wanted, list)) or (names := self._key_names(path)) is None:
            return None
        parts = {field_sets.item_step(item, names): (item, _MISSING) for item in live}
        index = field_sets.ItemIndex(parts)
        for item in wanted:
            step = next(index.steps_to(item), None) or field_sets.item_step(item, names)
            parts[step] = (parts.get(step, [_MISSING])[0], item)
        return parts

    def _key_names(self, path: FieldPath) -> set[str] | None:
        """Return the names of a list's keys, which are none for a set, or `None` if it is not known to have items."""
        trees = (self._own, self._theirs)
        steps = [step for tree in trees for step in field_sets.node(tree, path) or () if step != field_sets.ITSELF]
        return {name for step in steps for name in field_sets.keys_of(step)} if steps else None


def _content(raw: Raw) -> Raw:
    """Return the parts of a body that may collide. Finalizers and owner references never count."""
    content = {key: value for key, value in raw.items() if key not in _NOT_CONTENT}
    return {**content, "metadata": {name: metadata(raw).get(name) or {} for name in _METADATA}}


def _is_key(path: FieldPath) -> bool:
    return len(path) > 1 and field_sets.name_of(path[-1]) in field_sets.keys_of(path[-2])
