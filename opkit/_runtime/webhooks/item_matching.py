"""
Decide which stored list item each item in a mutating handler's patch replaces.

A name alone does not identify an item: two mounts of one volume share it, and so can two environment variables.
"""

from __future__ import annotations

import collections
import functools
import json
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from opkit._core.api.patches import same

Leaves = dict[tuple[str | int, ...], str]
"""The innermost values in a JSON document other than null, each as JSON text, by path."""


class OldItem:
    """Describe a list item as the request has it (`raw`), and as its model had it before and after the handler."""

    def __init__(self, raw: Any, declared: Any, current: Any) -> None:
        self.raw = raw
        self.declared = declared
        self.name = name_of(current)
        self.stored = leaves(raw)
        self.current = leaves(current)
        self.undeclared = undeclared_fields(raw, declared)


def match_items(new: Sequence[Any], old: Sequence[OldItem]) -> dict[int, OldItem]:
    """Return the stored item that each new one replaces, by the new one's index. Ambiguous items are left out."""
    groups: dict[str, tuple[dict[int, Any], dict[int, OldItem]]] = collections.defaultdict(lambda: ({}, {}))
    for index, item in enumerate(new):
        groups[repr(name_of(item))][0][index] = item
    for index, one in enumerate(old):
        groups[repr(one.name)][1][index] = one
    return {index: one for group in groups.values() for index, one in _match_same_name(*group)}


def _match_same_name(items: dict[int, Any], old: dict[int, OldItem]) -> Iterator[tuple[int, OldItem]]:
    """Match the items with one name, or without any. Each test gets the items that the stricter ones have left."""
    new, free = {index: leaves(item) for index, item in items.items()}, dict(old)
    for test in _tests(list(old.values())):
        rivals = collections.defaultdict(list)
        for index, item in new.items():
            rivals[tuple(number for number, one in free.items() if test(item, one))].append(index)
        uses = collections.Counter(number for numbers in rivals for number in numbers)
        for numbers, indexes in rivals.items():
            if not numbers or any(uses[number] > 1 for number in numbers):
                continue
            # The choice does not matter if either side consists of equal items, and the other has none to spare.
            if (len(indexes) <= len(numbers) and _all_equal([old[number].undeclared for number in numbers])) or (
                len(indexes) >= len(numbers) and _all_equal([new[index] for index in indexes])
            ):
                for index, number in _in_order(indexes, numbers):
                    del new[index]
                    yield index, free.pop(number)


def _tests(old: Sequence[OldItem]) -> Iterator[Callable[[Leaves, OldItem], bool]]:
    """Yield the tests for whether a new item replaces one of these stored ones, the strictest first."""
    yield lambda item, one: item == one.current
    yield lambda item, one: item == one.stored
    has_name = bool(old) and old[0].name is not None
    if has_name:
        # It may be an edited copy. A flag that two items have in common says too little about their identity.
        values = {one: {path for path, text in one.current.items() if text not in ("true", "false")} for one in old}
        yield lambda item, one: _agrees(item, one, values[one])
        paths = set().union(*values.values())
        if telling := {path for path in paths if not _all_equal([one.current.get(path) for one in old])}:
            yield functools.partial(_agrees, paths=telling)
    # It may be built from the untyped object.
    yield lambda item, one: bool(one.undeclared) and one.undeclared.items() <= item.items()
    if has_name and _all_equal([one.undeclared for one in old]):
        yield lambda item, one: True


def _agrees(item: Leaves, one: OldItem, paths: set[tuple[str | int, ...]]) -> bool:
    # `model_dump(exclude_unset=True)` omits the defaults.
    return all(item.get(path) == one.current.get(path) for path in paths if path in item or path in one.stored)


def _in_order(indexes: Sequence[int], numbers: Sequence[int]) -> Iterator[tuple[int, int]]:
    """Pair interchangeable items so that they keep their order, and if some are left over, their positions."""
    count = min(len(indexes), len(numbers))
    chosen = sorted(indexes, key=lambda index: index not in numbers)[:count]
    replaced = sorted(numbers, key=lambda number: number not in indexes)[:count]
    return zip(sorted(chosen), sorted(replaced), strict=True)


def _all_equal(values: Sequence[Any]) -> bool:
    return all(same(one, values[0]) for one in values[1:])


def name_of(item: Any) -> Any:
    """Return a list item's `name`, or `None`."""
    return item.get("name") if isinstance(item, dict) else None


def leaves(value: Any, path: tuple[str | int, ...] = ()) -> Leaves:
    """Flatten a JSON value. An object without values is a leaf, because `emptyDir: {}` has a meaning."""
    if isinstance(value, dict | list):
        entries = value.items() if isinstance(value, dict) else enumerate(value)
        found = {at: text for key, one in entries for at, text in leaves(one, (*path, key)).items()}
        return found or ({path: "{}"} if isinstance(value, dict) else {})
    return {} if value is None else {path: json.dumps(value, default=str)}


def undeclared_fields(raw: Any, declared: Any, path: tuple[str | int, ...] = ()) -> Leaves:
    """Return the values of `raw` that its model lacks."""
    found: Leaves = {}
    if isinstance(raw, dict) and isinstance(declared, dict):
        for key, one in raw.items():
            at = (*path, key)
            found |= undeclared_fields(one, declared[key], at) if key in declared else leaves(one, at)
    elif isinstance(raw, list) and isinstance(declared, list):
        for index, pair in enumerate(zip(raw, declared, strict=False)):
            found |= undeclared_fields(*pair, (*path, index))
    return found
