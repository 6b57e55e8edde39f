"""
Find the fields that make an apply invalid, although its manifest does not contain them (rule 7.33).

An apply only adds to what others have written: port 80 to an edited port 81 of the same name, or `valueFrom` to a
`value`. Only the server knows which combinations are valid, so this module asks with dry runs which fields must go.
"""

from __future__ import annotations

import collections
import functools
import json
import re
from collections.abc import Awaitable, Callable, Collection, Iterator
from typing import Any, NamedTuple

from opkit._core.api.body import Raw
from opkit._kubemodel import field_sets
from opkit._kubemodel.field_sets import FieldPath
from opkit._runtime.apply.merge_preview import Extra, MergePreview, Place
from opkit._runtime.writer.field_managers import applied_by, entries_of, with_applied
from opkit._runtime.writer.parse_errors import causes_of
from opkit.errors import ApiError

# The most fields to try without eliminating a cause of the error, and the most to name in a message.
_MAX_TRIED = 30
_MAX_NAMED = 5

# After this many futile tries, one dry run checks whether any removal can help.
_TRIES_BEFORE_CHECK = 2

_IMMUTABLE = field_sets.path_of("immutable")

_FREE_FORM = (("labels",), ("annotations",))

DryRun = Callable[[list[Raw]], Awaitable[ApiError | None]]
"""A function that returns the error of a JSON patch of the stored object, or `None` if the server would accept it."""


class Culprits(NamedTuple):
    """List the fields without which an apply is valid."""

    paths: list[FieldPath]
    are_removable: bool = False
    """Whether they all conflict with the manifest's fields, rather than refer to them or exceed a size limit."""


def is_validation_error(error: ApiError) -> bool:
    """Return whether the server has rejected the content of an object, rather than a precondition."""
    places = _places(error)
    return bool(places) and not any(one[:1] == ("metadata",) and one[1:2] not in _FREE_FORM for one in places)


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
        self._theirs = functools.reduce(field_sets.union, (field_sets.tree_of(one) for one in self._others), Raw())

    def preview(self, removed: Collection[FieldPath] = ()) -> MergePreview:
        """Return the result of the apply without some fields."""
        return MergePreview(self._live, self._manifest, self._own, self._theirs, set(removed))

    async def find(self, rejection: ApiError, dry_run: DryRun) -> Culprits:
        """Return fields whose removal makes the apply valid, of which none is needless. Raises `ApiError`."""

        async def error_without(paths: Collection[FieldPath]) -> ApiError | None:
            return await dry_run(self.preview(paths).patch)

        if "field is immutable" in rejection.message:  # no removal helps, but another manager may have set `immutable`
            return Culprits([one.path for one in self.preview().extras if one.path == _IMMUTABLE])
        removed: dict[FieldPath, Any] = {}
        tried: dict[FieldPath, bool] = {}
        if (error := await error_without(removed)) is not None and not _places(error):
            # A webhook with side effects forbids dry runs, so only guess.
            return Culprits([one.path for one in self.preview().extras if one.changes and self._managers(one.path)])
        futile = 0
        is_checked = False
        while error is not None:
            causes = _Causes(error)
            suspects = [extra for extra in self._suspects(causes, removed) if extra.path not in tried]
            if futile > _MAX_TRIED or not suspects:
                return Culprits([])
            if futile == _TRIES_BEFORE_CHECK and not is_checked and len(suspects) > 1:
                is_checked = True
                if _persists(error, await error_without([*removed, *(extra.path for extra in suspects)])):
                    return Culprits([])
            suspect = suspects[0]
            tried[suspect.path] = causes.allow_removal(suspect)
            # One error may have several culprits, so a removal that changes nothing stays for now.
            after = await error_without([*removed, suspect.path])
            remaining = 0 if after is None else len(_places(after))
            futile += not 0 < remaining < len(causes.places)
            if after is None or 0 < remaining <= len(causes.places) or after.status < error.status == 500:
                removed[suspect.path] = suspect.value
                error = after
        paths, are_removable = list(removed), True
        for path in reversed(removed):
            rest = [one for one in paths if one != path]
            needed = await _needed(path, removed[path], rest, error_without)
            paths, are_removable = rest + needed, are_removable and (tried[path] or not needed)
        # If the stored object is rejected by itself, as by a new policy, the fields don't collide with the manifest.
        return Culprits(paths, are_removable and bool(paths) and await dry_run([]) is None)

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
        maps = {_names(place) for place in _places(error)}
        # With no fields of its own, the manager drops none, so the places are those of the stored object.
        stored = MergePreview(self._live, self._manifest, {}, field_sets.union(self._own, self._theirs), ())
        places = [
            extra.place[:-1] if _is_item(extra.path) else extra.place
            for extra in stored.extras
            if self.is_only_ours(extra.path[:-1] if _is_item(extra.path) else extra.path)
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
        owners = (one for one in self._others if field_sets.node(field_sets.tree_of(one), path) is not None)
        return sorted({json.dumps(one.get("manager")) for one in owners})

    def _suspects(self, causes: _Causes, removed: Collection[FieldPath]) -> list[Extra]:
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
                is_suspect = is_near or not is_default or _is_item(extra.path)
            if is_suspect:
                rank = (not causes.allow_removal(extra), not is_near, not extra.changes, is_default, -len(extra.path))
                ranked.append((rank, extra))
        return [extra for _, extra in sorted(ranked, key=lambda pair: pair[0])]


async def _needed(
    path: FieldPath,
    value: Any,
    rest: list[FieldPath],
    error_without: Callable[[list[FieldPath]], Awaitable[ApiError | None]],
) -> list[FieldPath]:
    """Return what must be removed of a field, besides `rest`: nothing, some keys as among limits, or all of it."""
    if await error_without(rest) is None:
        return []
    is_map = not _is_item(path) and isinstance(value, dict) and 0 < len(value) <= _MAX_TRIED
    parts = {(*path, field_sets.field(key)): one for key, one in value.items()} if is_map else {}
    if not parts or await error_without([*rest, *parts]) is not None:
        return [path]
    paths = list(parts)
    for part, inner in parts.items():
        paths.remove(part)
        paths += await _needed(part, inner, rest + paths, error_without)
    return [path] if paths == list(parts) else paths


def _persists(error: ApiError, later: ApiError | None) -> bool:
    """Return whether a later error has all causes of an earlier one."""
    causes = set(map(repr, causes_of(error)))
    return later is not None and bool(causes) and causes.issubset(map(repr, causes_of(later)))


class _Causes:
    """Index the causes of a validation error, of which there may be one for each item of a long list."""

    def __init__(self, error: ApiError) -> None:
        self.places = _places(error)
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
        if not _is_item(extra.path):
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
        return len(stored) == len(wanted) and all(map(_contains, stored, wanted))
    return bool(stored == wanted)


def _is_item(path: FieldPath) -> bool:
    return not field_sets.is_field(path[-1])


def _places(error: ApiError) -> list[Place]:
    """Return the field that each cause of a validation error names, or nothing for another error."""
    if error.status == 500 and "duplicate nodePort" in error.message:  # the allocator runs before the validation
        return [("spec", "ports", "0", "nodePort")]
    fields = (str(one.get("field") or "").removeprefix("<nil>") for one in causes_of(error) if error.status == 422)
    return [tuple(index or name for index, name in re.findall(r"\[([^\]]+)\]|([^.\[\]]+)", one)) for one in fields]


def _names(place: Place) -> str:
    """Return a place without its list indexes, which a merge can shift."""
    return ".".join(step for step in place if not step.isdigit())


def _pointer(place: Place) -> str:
    return "".join("/" + step.replace("~", "~0").replace("/", "~1") for step in place)


def _without_index(place: Place) -> Place:
    return place[:-1] if place and place[-1].isdigit() else place
