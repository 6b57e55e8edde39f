"""
Compare two concurrent edits of one list, and combine them (rules 7.34 and 7.40).

opkit does not know which field identifies an item, so it compares whole items, and the values inside them. Every doubt
counts as a conflict.
"""

from __future__ import annotations

import collections
import dataclasses
import functools
import itertools
import json
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from opkit._core.api.body import without_nulls

Items = Sequence[Any]

Value = tuple[tuple[str | int, ...], str]
"""The path of a scalar inside an item, and its JSON text."""


@dataclasses.dataclass(frozen=True)
class ListEdits:
    """Describe a list that a handler and another client have both edited."""

    known: Items
    """The list on which the handler's is based."""
    current: Items
    """The stored list, with the other client's edit."""
    wanted: Items
    """The handler's list."""

    @classmethod
    def of(cls, known: Any, current: Any, wanted: Any) -> ListEdits | None:
        """Return the edits of a field with these values, or `None` unless each is a list or absent."""
        known, current, wanted = map(as_items, (known, current, wanted))
        return None if None in (known, current, wanted) else cls(known, current, wanted)

    @functools.cached_property
    def added(self) -> Items:
        """Return the items that the other client has added, and the new versions of those that it has changed."""
        return difference(self.current, self.known)

    @functools.cached_property
    def removed(self) -> Items:
        """Return the items that the other client has removed, and the old versions of those that it has changed."""
        return difference(self.known, self.current)

    @functools.cached_property
    def _unstored(self) -> Items:
        return difference(self.wanted, self.current)

    @functools.cached_property
    def _identifying(self) -> frozenset[Value]:
        """Return the values that a single stored item shares with its old version. A new item has none of them."""
        counts = collections.Counter(value for values in _values_by_item(self.current) for value in values)
        return frozenset(value for value in values_of(self.removed) if counts[value] == 1)

    def undoes_nothing(self) -> bool:
        """Return whether the handler's list has all of the other client's changes."""
        unstored = _values_by_item(self._unstored)
        for missing in _values_by_item(common(self.added, difference(self.current, self.wanted))):
            # The handler may have extended a changed item. Two new items, however, can be alike by chance.
            if missing.isdisjoint(self._identifying) or not any(missing < values for values in unstored):
                return False
        return not self._restores_old_content() and self._keeps_order()

    def _restores_old_content(self) -> bool:
        """Return whether the handler's list has an item or a value that the other client has removed."""
        outdated = values_of(self.removed) - values_of(self.current)
        if common(self.removed, self._unstored) or outdated & values_of(self._unstored):
            return True
        # A removed value may also be in other items, so look for whole old versions that were extended.
        successors = _values_by_item(self.added)
        pairs = itertools.product(_values_by_item(self.removed), _values_by_item(self._unstored))
        return any(not any(old <= values <= new for values in successors) for old, new in pairs if old <= new)

    def _keeps_order(self) -> bool:
        known, current, wanted = (list(map(_text, items)) for items in (self.known, self.current, self.wanted))
        if any(len(set(texts)) < len(texts) for texts in (known, current, wanted)):
            # With equal items, positions may have a meaning.
            return _is_subsequence(current, wanted) or _is_subsequence(wanted, current)
        shared = set(known) & set(current) & set(wanted)
        known, current, wanted = ([text for text in texts if text in shared] for texts in (known, current, wanted))
        return current in (known, wanted)

    def follows_current(self) -> bool:
        """Return whether the handler's list shows that it was built from `current`, which the handler has read."""
        if self._restores_old_content() or not self._keeps_order():
            return False
        known = values_of(self.known)
        wanted = values_of(self.wanted)
        # It may lack a changed item, or edit it further. Lacking a new one looks just like an outdated list.
        for values in _values_by_item(common(self.added, difference(self.current, self.wanted))):
            identifying = values & self._identifying
            is_dropped = identifying.isdisjoint(wanted)
            has_new_values = not values <= known and values - known <= wanted
            if not identifying or not (is_dropped or has_new_values):
                return False
        return True

    def combined(self) -> list[Any] | None:
        """Return the stored list with the handler's edit, or `None` unless both edits survive in it."""
        dropped = difference(self.known, self.wanted)
        if difference(dropped, self.current):
            return None  # both have changed the same item
        new_items = difference(difference(self.wanted, self.known), self.added)
        result = _inserted(difference(self.current, dropped), new_items, self.wanted)
        edits = (ListEdits(self.known, edited, result) for edited in (self.current, self.wanted))
        return result if all(edit.undoes_nothing() for edit in edits) else None


def _inserted(items: Items, new_items: Items, order: Items) -> list[Any]:
    """Return a list in which each new item precedes the same item as in `order`, or else comes last."""
    present = set(map(_text, items))
    unplaced = collections.Counter(map(_text, new_items))
    preceding: dict[str, list[Any]] = {}
    waiting: list[Any] = []
    for item in order:
        text = _text(item)
        if unplaced[text]:
            unplaced[text] -= 1
            waiting.append(item)
        elif text in present:
            preceding.setdefault(text, []).extend(waiting)
            waiting = []
    return [placed for item in items for placed in (*preceding.pop(_text(item), ()), item)] + waiting


def as_items(value: Any) -> Items | None:
    """Return a field's value as a list, which is empty if the field is absent, or `None` if it is something else."""
    if value is None:
        return []
    return value if isinstance(value, list) else None


def difference(items: Items, others: Items) -> list[Any]:
    """Return the items that are left after removing an equal item for each of `others`."""
    unmatched = collections.Counter(map(_text, others))
    left = []
    for item in items:
        text = _text(item)
        if unmatched[text]:
            unmatched[text] -= 1
        else:
            left.append(item)
    return left


def common(items: Items, others: Items) -> list[Any]:
    """Return the items that have an equal among `others`."""
    return difference(items, difference(items, others))


def values_of(items: Iterable[Any]) -> frozenset[Value]:
    """Return the scalars in some items, each with its path inside its item."""
    return frozenset(value for item in items for value in _scalars(without_nulls(item), ()))


def _values_by_item(items: Items) -> list[frozenset[Value]]:
    return [values_of([item]) for item in items]


def _scalars(value: Any, path: tuple[str | int, ...]) -> Iterator[Value]:
    if isinstance(value, dict | list) and value:
        for key, inner in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _scalars(inner, (*path, key))
    else:
        yield path, _text(value)


def _text(item: Any) -> str:
    return json.dumps(without_nulls(item), sort_keys=True, default=repr)


def _is_subsequence(part: Sequence[str], whole: Sequence[str]) -> bool:
    remaining = iter(whole)
    return all(text in remaining for text in part)
