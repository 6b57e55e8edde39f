"""Read the causes of a validation error, and judge which stored fields may be removed because of them."""

import collections
import re
from collections.abc import Collection, Iterator
from typing import Any

from opkit._core.api.body import Raw
from opkit._kubemodel import field_sets
from opkit._kubemodel.field_sets import FieldPath
from opkit._runtime.apply.merge_preview import Extra, Place
from opkit._runtime.writer.parse_errors import causes_of
from opkit.errors import ApiError

_FREE_FORM = (("labels",), ("annotations",))


def is_validation_error(error: ApiError) -> bool:
    """Return whether the server has rejected the content of an object, rather than a precondition."""
    places = places_of(error)
    return bool(places) and not any(place[:1] == ("metadata",) and place[1:2] not in _FREE_FORM for place in places)


def places_of(error: ApiError) -> list[Place]:
    """Return the field that each cause of a validation error names, or nothing for another error."""
    if is_duplicate_node_port(error):
        return [("spec", "ports", "0", "nodePort")]
    causes = causes_of(error) if error.status == 422 else []
    fields = (str(cause.get("field") or "").removeprefix("<nil>") for cause in causes)
    steps = (re.findall(r"\[([^\]]+)\]|([^.\[\]]+)", field) for field in fields)
    return [tuple(index or name for index, name in found) for found in steps]


def is_duplicate_node_port(error: ApiError) -> bool:
    """Return whether the port allocator has failed, which runs before the validation and reports a server error."""
    return error.status == 500 and "duplicate nodePort" in error.message


def persists(error: ApiError, later: ApiError | None) -> bool:
    """Return whether a later error has all causes of an earlier one."""
    causes = set(map(repr, causes_of(error)))
    return later is not None and bool(causes) and causes.issubset(map(repr, causes_of(later)))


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
    """Return whether a path ends in an item of a list."""
    return not field_sets.is_field(path[-1])
