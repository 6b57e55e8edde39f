"""
Find the fields that make a forced apply invalid, although its manifest does not contain them (guarantee 7.33).

An apply only adds to what others have written: port 80 to an edited port 81 of the same name, or `valueFrom` to a
`value`. Only the server knows which combinations are valid. So this module merges the manifest into the stored object,
and asks with dry runs which of the fields near the reported errors must go.
"""

from __future__ import annotations

import dataclasses
import functools
import json
import re
from collections.abc import Awaitable, Callable, Collection, Iterable
from typing import Any, NamedTuple

from opkit._core.api.body import Raw
from opkit._runtime.writer import field_sets
from opkit._runtime.writer.field_managers import applied_by, entries_of, with_applied
from opkit._runtime.writer.field_sets import FieldPath
from opkit.errors import ApiError

# The most fields to try to remove, each with up to two dry runs, and the most to name in an error.
_MAX_TRIED, _MAX_NAMED = 30, 3

_NOT_CONTENT = ("apiVersion", "kind", "metadata", "status")

_MISSING: Any = object()

_Place = tuple[str, ...]
"""A path as validation errors have it: field names and list indexes."""

DryRun = Callable[[Raw], Awaitable[ApiError | None]]
"""A function that returns the error of writing these top-level fields, or `None` if the server would accept them."""


class _Extra(NamedTuple):
    """Describe a field or a list item that the merged object has and the manifest lacks."""

    path: FieldPath
    place: _Place
    value: Any
    is_beside_change: bool
    """Whether the apply adds or changes something in the enclosing map or list."""


def may_be_collision(error: ApiError) -> bool:
    """Return whether an apply failed validation for a reason that may be another manager's field."""
    return error.status == 422 and bool(_places(error))


class Collisions:
    """Compare a manifest that the server has rejected with the stored object, and find the colliding fields."""

    def __init__(self, live: Raw, manifest: Raw, manager: str) -> None:
        self._live, self._manifest, self._manager = live, manifest, manager
        self._own = applied_by(live, manager) or {}
        self._others = [
            entry
            for entry in entries_of(live)
            if (entry.get("manager"), entry.get("operation")) != (manager, "Apply") or entry.get("subresource")
        ]
        self._theirs = functools.reduce(field_sets.union, (one.get("fieldsV1") or {} for one in self._others), Raw())

    async def find(self, dry_run: DryRun) -> list[FieldPath]:
        """Return fields whose removal makes the apply valid, of which none is needless. Raises `ApiError`."""

        async def error_without(paths: Collection[FieldPath]) -> ApiError | None:
            return await dry_run(self._merged(paths).content)

        removed: dict[FieldPath, Any] = {}
        tried: set[FieldPath] = set()
        error = await error_without(removed)
        while error is not None:
            suspects = (one for one in self._suspects(error, removed) if one.path not in tried)
            if len(tried) == _MAX_TRIED or (suspect := next(suspects, None)) is None:
                return []
            tried.add(suspect.path)
            # One error may have several culprits, so a removal that changes nothing stays for now.
            after = await error_without([*removed, suspect.path])
            if after is None or (after.status == 422 and len(_causes(after)) <= len(_causes(error))):
                removed[suspect.path], error = suspect.value, after
        unchecked = list(removed)
        while unchecked:
            path = unchecked.pop()
            value = removed.pop(path)
            if await error_without(removed) is None:
                continue
            # One key of a map may be enough, as among resource limits.
            parts = {(*path, f"f:{key}"): one for key, one in value.items()} if _is_divisible(path, value) else {}
            if parts and await error_without([*removed, *parts]) is None:
                removed |= parts
                unchecked += parts
            else:
                removed[path] = value
        return list(removed)

    def transferred(self, paths: Collection[FieldPath]) -> list[Raw]:
        """Return `managedFields` in which the manager owns these fields alone, so that its next apply removes them."""
        entries = [
            {**one, "fieldsV1": field_sets.difference(fields, field_sets.only(fields, paths))}
            for one in entries_of(self._live)
            for fields in [one.get("fieldsV1") or {}]
        ]
        return with_applied(entries, self._manager, self._manifest["apiVersion"], field_sets.only({}, paths))

    def explained(self, error: ApiError) -> ApiError:
        """Return a validation error that also names the fields of other managers that it may be about, if any."""
        places, extras = _places(error), self._merged(()).extras
        around = [one for one in extras if any(_is_within(place, one.place) for place in places)]
        beside = [one for one in self._suspects(error, ()) if one.is_beside_change]
        found = around + [one for one in beside if self._managers(one.path)]
        if not (paths := list(dict.fromkeys(one.path for one in found))[:_MAX_NAMED]):
            return error
        advice = (
            f"The stored object also has {self.describe(paths)}. If that is the cause, correct or remove it with "
            "kubectl edit, or change the manifest to fit"
        )
        return ApiError.of(error.status, error.reason, f"{error.message}. {advice}", details=error.details)

    def describe(self, paths: Iterable[FieldPath]) -> str:
        """Name fields and their managers, as in `.spec.ports[port=81] (set by "kubectl-edit")`."""
        return ", ".join(
            f"{''.join(map(_show, path))} (set by {' and '.join(self._managers(path)) or 'a default or a webhook'})"
            for path in paths
        )

    def _managers(self, path: FieldPath) -> list[str]:
        owners = (one for one in self._others if field_sets.node(one.get("fieldsV1") or {}, path) is not None)
        return sorted({json.dumps(one.get("manager")) for one in owners})

    def _suspects(self, error: ApiError, removed: Collection[FieldPath]) -> list[_Extra]:
        """Return the extra fields and items that may cause an error, the likeliest first."""
        places = _places(error)
        scopes = [_without_index(_without_index(place)[:-1]) for place in places]
        ranked = []
        for one in self._merged(removed).extras:
            is_near = any(_is_within(one.place, scope) for scope in scopes)
            is_default = not self._managers(one.path)
            if one.path[-1][0] == "f":
                is_suspect = is_near or not is_default
            else:  # a sidecar must not be removed for an error elsewhere, or in one of its mounts
                is_suspect = is_near and not any(_is_within(place[:-2], one.place) for place in places)
            if is_suspect:
                ranked.append(((not is_near, not one.is_beside_change, is_default, -len(one.path)), one))
        return [one for _, one in sorted(ranked, key=lambda pair: pair[0])]

    def _merged(self, removed: Collection[FieldPath]) -> _Merge:
        merge = _Merge(self._own, self._theirs, removed)
        live, wanted = (
            {key: value for key, value in raw.items() if key not in _NOT_CONTENT}
            for raw in (self._live, self._manifest)
        )
        merge.content = dict.fromkeys(live) | merge.value(live, wanted, (), ())
        return merge


@dataclasses.dataclass(eq=False, slots=True)
class _Merge:
    """Imitate an apply closely enough for validation. The keys of lists come from `managedFields`."""

    own: Raw
    theirs: Raw
    removed: Collection[FieldPath]
    content: Raw = dataclasses.field(default_factory=dict)
    extras: list[_Extra] = dataclasses.field(default_factory=list)

    def value(self, live: Any, wanted: Any, path: FieldPath, place: _Place) -> Any:
        """Return a merged value. `wanted` is `_MISSING` inside a field that the manifest lacks."""
        if (parts := self._parts(live, wanted, path)) is None:
            return live if wanted is _MISSING else wanted
        is_list, merged = isinstance(live, list), dict[str, Any]()
        is_changed = wanted is not _MISSING and any(
            new is not _MISSING and new != old and (old is _MISSING or not isinstance(new, dict | list))
            for old, new in parts.values()
        )
        for step, (old, new) in parts.items():
            here, name = (*path, step), str(len(merged)) if is_list else step[2:]
            if new is _MISSING and self._is_gone(here):
                continue
            is_extra = new is _MISSING and wanted is not _MISSING
            # The items of a keyed list are judged one by one, even if the manifest lacks the whole list.
            is_keyed = is_extra and isinstance(old, list) and self._key_names(here) is not None
            merged[name] = self.value(old, [] if is_keyed else new, here, (*place, name))
            if is_extra and not is_keyed:
                self.extras.append(_Extra(here, (*place, name), old, is_changed))
        return list(merged.values()) if is_list else merged

    def _is_gone(self, path: FieldPath) -> bool:
        is_dropped = field_sets.node(self.own, path) is not None and field_sets.node(self.theirs, path) is None
        return path in self.removed or (is_dropped and not _is_key(path))

    def _parts(self, live: Any, wanted: Any, path: FieldPath) -> dict[str, tuple[Any, Any]] | None:
        """Return the stored and the wanted value of each field or list item, or `None` for an atomic value."""
        if wanted is _MISSING or wanted is None:
            wanted = type(live)() if isinstance(live, dict | list) else None
        if isinstance(live, dict) and isinstance(wanted, dict):
            return {f"f:{key}": (live.get(key, _MISSING), wanted.get(key, _MISSING)) for key in live | wanted}
        if not (isinstance(live, list) and isinstance(wanted, list)) or (names := self._key_names(path)) is None:
            return None
        parts = {_step(item, names): (item, _MISSING) for item in live}
        for item in wanted:
            step = next((step for step in parts if _is_item(step, item)), _step(item, names))
            parts[step] = (parts.get(step, [_MISSING])[0], item)
        return parts

    def _key_names(self, path: FieldPath) -> set[str] | None:
        """Return the names of a list's keys, which are none for a set, or `None` if it is not known to have items."""
        steps = [step for tree in (self.own, self.theirs) for step in field_sets.node(tree, path) or () if step != "."]
        return {name for step in steps if step[0] == "k" for name in json.loads(step[2:])} if steps else None


def _step(item: Any, names: Collection[str]) -> str:
    is_keyed = names and isinstance(item, dict)
    key = {name: item[name] for name in names if name in item} if is_keyed else item
    return ("k:" if is_keyed else "v:") + json.dumps(key, separators=(",", ":"), sort_keys=True, ensure_ascii=False)


def _is_item(step: str, item: Any) -> bool:
    key = json.loads(step[2:])
    if step[0] == "k" and isinstance(item, dict):
        # The server adds defaults to keys. Only that of a port's protocol is known.
        return bool(key.items() <= (key | {"protocol": "TCP"} | item).items())
    return bool(key == item)


def _is_key(path: FieldPath) -> bool:
    return len(path) > 1 and path[-2][0] == "k" and path[-1][2:] in json.loads(path[-2][2:])


def _is_divisible(path: FieldPath, value: Any) -> bool:
    return path[-1][0] == "f" and isinstance(value, dict) and 1 < len(value) <= _MAX_TRIED


def _causes(error: ApiError) -> list[Raw]:
    return [one for one in error.details.get("causes") or () if isinstance(one, dict)]


def _places(error: ApiError) -> list[_Place]:
    """Return the fields that a validation error names, or none if removing others' fields is no way to correct it."""
    places = []
    for cause in _causes(error):
        field = str(cause.get("field") or "").removeprefix("<nil>")
        place = tuple(index or name for index, name in re.findall(r"\[([^\]]+)\]|([^.\[\]]+)", field))
        # Making room by deleting what others have stored is never right.
        is_size = cause.get("reason") in ("FieldValueTooLong", "FieldValueTooMany")
        if is_size or "immutable" in str(cause.get("message")) or (place and place[0] in _NOT_CONTENT):
            return []
        places.append(place)
    return places


def _without_index(place: _Place) -> _Place:
    return place[:-1] if place and place[-1].isdigit() else place


def _is_within(place: _Place, outer: _Place) -> bool:
    return place[: len(outer)] == outer


def _show(step: str) -> str:
    if step[0] == "k":
        return f"[{','.join(f'{name}={json.dumps(value)}' for name, value in json.loads(step[2:]).items())}]"
    return f".{step[2:]}" if step[0] == "f" else f"[={step[2:]}]"
