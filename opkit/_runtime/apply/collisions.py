"""
Compare a rejected manifest with the stored fields that it does not contain (rule 7.33). No I/O.

An apply only adds to what others have written: port 80 to an edited port 81 of the same name, or `valueFrom` to a
`value`. Only the server knows which combinations are valid, so `repair.py` tries the suspects with dry runs.
"""

import collections
import functools
import json
from collections.abc import Collection, Iterator
from typing import Any, NamedTuple

from opkit._core.api.body import Raw, metadata
from opkit._kubemodel import field_sets
from opkit._kubemodel.field_sets import FieldPath
from opkit._runtime.writer.field_managers import applied_by, entries_of, with_applied
from opkit._runtime.writer.rejections import Place, causes_of, is_duplicate_node_port, places_of
from opkit.errors import ApiError

# The most fields to name in a message.
_MAX_NAMED = 5

_IMMUTABLE = field_sets.path_of("immutable")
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
    """
    Merge a manifest into a stored object without the `removed` fields, closely enough for a dry run's validation.

    The keys of lists come from `managedFields`, so no schema is needed.
    """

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


def persists(error: ApiError, later: ApiError | None) -> bool:
    """Return whether a later error has all causes of an earlier one."""
    causes = set(map(repr, causes_of(error)))
    return later is not None and bool(causes) and causes.issubset(map(repr, causes_of(later)))


def has_fewer_causes(error: ApiError, later: ApiError) -> bool:
    """Return whether the removal of a field has eliminated some causes of an error."""
    return 0 < len(places_of(later)) < len(places_of(error))


def is_step_back(error: ApiError, later: ApiError) -> bool:
    """Return whether a futile removal must be undone. If not, it stays, because a cause may have several culprits."""
    # The allocator's error hides those of the validation, so more causes are no step back.
    has_passed_allocator = is_duplicate_node_port(error) and later.status < 500
    return not (0 < len(places_of(later)) == len(places_of(error)) or has_passed_allocator)


class Causes:
    """Index the causes of a validation error, of which there may be one for each item of a long list."""

    def __init__(self, error: ApiError) -> None:
        self.places = places_of(error)
        reasons = [cause.get("reason") for cause in causes_of(error)]
        self._is_about_size = "FieldValueTooLong" in reasons or "FieldValueTooMany" in reasons
        self._reasons: dict[Place, set[str | None]] = {}
        """By list: the reasons about an item or its own fields, such as a duplicate name, but not a sidecar's mount."""
        for place, reason in zip(self.places, reasons or [None], strict=False):
            for items in (place[:-1], place[:-2]):
                self._reasons.setdefault(items, set()).add(reason)
        self._added: dict[Place, _AddedItems] = {}

    def allow_removal(self, extra: Extra) -> bool:
        """Return whether a field may be removed. A list item must have taken the place of one of ours."""
        if self._is_about_size:
            return False  # never delete other managers' data to meet a size limit
        if not is_item(extra.path):
            return True
        items = extra.place[:-1]
        if reasons := self._reasons.get(items):
            return bool(extra.changes) or "FieldValueDuplicate" in reasons
        if items not in self._added:
            self._added[items] = _AddedItems(extra.changes, field_sets.keys_of(extra.path[-1]))
        return self._added[items].has_renamed(extra.value)


class _AddedItems:
    """Index the items that an apply adds to a list by their rarest value, to avoid comparing all pairs."""

    def __init__(self, items: list[Any], keys: Collection[str]) -> None:
        contents = [{name: item[name] for name in item if name not in keys} for item in items if isinstance(item, dict)]
        distinct = {repr(content): content for content in contents if len(content) > 1}.values()
        counts = collections.Counter(value for content in distinct for value in _scalars(content))
        self._contents: dict[object, list[Raw]] = {}
        for content in distinct:
            rarest = min(_scalars(content), key=counts.__getitem__, default=None)
            self._contents.setdefault(rarest, []).append(content)

    def has_renamed(self, stored: Any) -> bool:
        """Return whether a stored item has several fields of an added one, all with the same values."""
        candidates = (content for value in {None, *_scalars(stored)} for content in self._contents.get(value, ()))
        return any(_contains(stored, content) for content in candidates)


def _scalars(value: Any) -> Iterator[object]:
    if isinstance(value, dict | list):
        for part in value.values() if isinstance(value, dict) else value:
            yield from _scalars(part)
    else:
        yield value


def _contains(stored: Any, wanted: Any) -> bool:
    """Return whether a stored value equals a manifest's, apart from additional fields such as defaults."""
    if isinstance(stored, dict) and isinstance(wanted, dict):
        return all(_contains(stored.get(name), value) for name, value in wanted.items())
    if isinstance(stored, list) and isinstance(wanted, list):
        return len(stored) == len(wanted) and all(map(_contains, stored, wanted, strict=True))
    return bool(stored == wanted)


def is_item(path: FieldPath) -> bool:
    return not field_sets.is_field(path[-1])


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
