"""
Compare two concurrent edits of one list, and combine them (rules 7.34 and 7.40).

The stored list must be one that the two edits could have produced, one after the other. opkit does not know what
identifies an item, so a changed one looks like a removal and an insertion. Every doubt counts as a conflict.
"""

import collections
import dataclasses
import functools
import json
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from opkit._core.api.body import without_nulls
from opkit._core.api.patches import same

Value = tuple[tuple[str | int, ...], str]
"""The path of a scalar inside an item, and its JSON text."""

_ENCODER = json.JSONEncoder(sort_keys=True, default=repr)


class Item(str):
    """Represent an item of a list by its JSON text, and the number of equal items before it."""

    value: Any
    text: str

    @functools.cached_property
    def values(self) -> frozenset[Value]:
        return frozenset(_scalars(without_nulls(self.value), ()))


Items = Sequence[Item]


@dataclasses.dataclass(frozen=True)
class ListEdits:
    """Describe a list that a handler and another client have both edited."""

    known: Items
    """The list on which the handler's is based."""
    current: Items
    """The stored list, with the other client's edit."""
    wanted: Items
    """The handler's list."""
    reads: Sequence[Items] = ()
    """The lists on which the handler's may be based, if it has read the object."""

    @classmethod
    def of(cls, *values: Any) -> ListEdits | None:
        """Return the edits of a field with these values, or `None` unless each is a list or absent."""
        if not all(isinstance(value, list | None) for value in values):
            return None
        known, current, wanted, *reads = map(as_items, values)
        return cls(known, current, wanted, reads)

    @functools.cached_property
    def added(self) -> Items:
        """Return the items that the other client has added, and the new versions of those that it has changed."""
        return difference(self.current, self.known)

    @functools.cached_property
    def removed(self) -> Items:
        """Return the items that the other client has removed, and the old versions of those that it has changed."""
        return difference(self.known, self.current)

    @functools.cached_property
    def _missing(self) -> dict[Item, set[Value]]:
        """Return their items that the handler's list lacks, each with the values that identify it as a changed one."""
        old, theirs, ours = map(_by_unique_value, (self.removed, self.current, difference(self.wanted, self.current)))
        missing = {}
        for item in difference(self.added, self.wanted):
            # The handler may have edited a changed item further. Two new ones, however, can be alike by chance.
            keys = {value for value in item.values if value in old and value in theirs}
            versions = {(old[key], ours[key]) for key in keys if key in ours}
            # An old item that shares a unique value with another stored one may have become that one.
            versions = {pair for pair in versions if all(theirs.get(value, item) == item for value in pair[0].values)}
            if not any(has_change(before.value, item.value, after.value) for before, after in versions):
                missing[item] = keys
        return missing

    def undoes_nothing(self) -> bool:
        """Return whether the handler's list has all of the other client's changes."""
        return self._restores_nothing() and not self._missing and self._keeps_order()

    def follows_current(self) -> bool:
        """Return whether the handler's list shows that it was built from `current`, which the handler has read."""
        if not (self._restores_nothing() and self._keeps_order()):
            return False
        # It may drop an item that was changed in place.
        wanted = values_of(self.wanted)
        is_dropped = all(keys and wanted.isdisjoint(keys) for keys in self._missing.values())
        return not self._missing or (is_dropped and _moves_nothing(self.known, self.current))

    def on_likely_source(self) -> ListEdits | None:
        """Return the edits since a later list from which the handler's was built, unless they are alike by chance."""
        known, wanted = values_of(self.known), values_of(self.wanted)

        def is_explained(item: Item, keys: set[Value]) -> bool:
            new = item.values - known
            if self.reads:
                return wanted.isdisjoint(keys) or bool(new and new <= wanted)
            return bool(new) and item.values <= wanted  # it may have read the list with its own client

        for source in reversed(self.reads or [self.current]):
            edits = ListEdits(self.known, source, self.wanted)
            is_complete = all(keys and is_explained(item, keys) for item, keys in edits._missing.items())
            shows_their_edit = edits._has_their_moves() if _is_reordered(self.known, source) else bool(edits.added)
            if is_complete and edits._restores_nothing() and shows_their_edit:
                return ListEdits(source, self.current, self.wanted)
        return None

    def _restores_nothing(self) -> bool:
        """Return whether the handler's list has no version of an item that they have removed."""
        unstored = difference(self.wanted, self.current)
        if not set(self.removed).isdisjoint(unstored) or not self._keeps_positions(self.current, self.wanted):
            return False
        # Our edit of such an item looks just like a new item.
        outdated = values_of(self.removed) - values_of(self.added)
        return not unstored or (len(self.removed) <= len(self.added) and outdated.isdisjoint(values_of(unstored)))

    def _keeps_positions(self, first: Items, second: Items) -> bool:
        """Return whether one list only adds to the other, if some items are equal. Then positions have a meaning."""
        if all(len({item.text for item in items}) == len(items) for items in (self.known, self.current, self.wanted)):
            return True
        return _is_subsequence(first, second) or _is_subsequence(second, first)

    def _keeps_order(self) -> bool:
        """Return whether it is certain that they have moved nothing, or that the handler's list has their order."""
        is_plain = min(len(difference(self.current, self.wanted)), len(difference(self.wanted, self.current))) <= 1
        return _moves_nothing(self.known, self.current) or (is_plain and _moves_nothing(self.current, self.wanted))

    def _has_their_moves(self) -> bool:
        """Return whether the handler's list has the new order. Its changed items count by a value that is unique."""
        stored = _by_unique_value(self.current)
        versions = ([stored[value] for value in item.values if value in stored] or [item] for item in self.wanted)
        order = [min(items) for items in versions]
        return _is_reordered(self.known, order) and not _is_reordered(self.current, order)

    def combined(self) -> list[Any] | None:
        """Return the list with both edits, or `None` if they may concern the same item, or both move items."""
        if any(self._may_be_based_on(read) for read in self.reads):
            return None  # some of the handler's edit may be theirs
        for edited, other in ((self.wanted, self.current), (self.current, self.wanted)):
            result = _replayed(self.known, edited, other)
            if result is not None and all(self._keeps_positions(items, result) for items in (edited, other)):
                return [item.value for item in result]
        return None

    def _may_be_based_on(self, read: Items) -> bool:
        has_old_order = _is_reordered(read, self.wanted) and not _is_reordered(self.known, self.wanted)
        if has_old_order or not set(difference(self.known, read)).isdisjoint(self.wanted):
            return False
        added = difference(read, self.known)
        novel = values_of(added) - values_of(self.known) or values_of(added)
        return bool(novel & values_of(difference(self.wanted, self.known))) if added else read != self.known


def has_change(old: Any, theirs: Any, ours: Any) -> bool:
    """Return whether our version of a value has the change from the old version to theirs."""
    if same(theirs, old) or _text(theirs) in (_text(old), _text(ours)):
        return True
    if all(isinstance(value, dict) for value in (old or {}, theirs, ours)):
        return all(has_change((old or {}).get(key), theirs.get(key), ours.get(key)) for key in (old or {}) | theirs)
    edits = ListEdits.of(old, theirs, ours)
    return edits is not None and edits.undoes_nothing()


def _replayed(known: Items, edited: Items, other: Items) -> list[Item] | None:
    """Return the `other` list with the edit from `known` to `edited`, or `None` if that moves items or has no place."""
    if _is_reordered(known, edited):
        return None
    places = {item: place for place, item in enumerate(other)}
    ranks = {item: rank for rank, item in enumerate(difference(other, difference(other, known)))}
    inserted: dict[int, list[Item]] = collections.defaultdict(list)
    for before, old, new, after in _changes(known, edited):
        at = [places[item] for item in old if item in places]
        if len(at) < len(old) or not places.keys().isdisjoint(new):
            return None
        if old and at == list(range(at[0], at[0] + len(old))):
            inserted[at[0]] += new
        elif old and _are_versions(old, new):
            for place, item in zip(at, new, strict=True):
                inserted[place].append(item)
        elif not old and (before is None or after is None):
            inserted[len(other) if after is None else 0] += new
        elif not old and after in ranks and ranks.get(before, ranks[after] - 1) == ranks[after] - 1:
            inserted[places[after]] += new
        elif not old and before in ranks and after not in ranks:
            inserted[places[before] + 1] += new
        else:
            return None
    removed, result = set(difference(known, edited)), []
    for place in range(len(other) + 1):
        result += [*inserted.get(place, ()), *(item for item in other[place : place + 1] if item not in removed)]
    return result


def _changes(known: Items, edited: Items) -> Iterator[tuple[Any, Items, Items, Any]]:
    """Yield each changed part of a list without moves: the item before it, its old and new items, and the next item."""
    places = {item: place for place, item in enumerate(edited)}
    before, old, start = None, [], 0
    for item in (*known, None):
        if item is not None and item not in places:
            old.append(item)
            continue
        end = len(edited) if item is None else places[item]
        if old or start < end:
            yield before, old, edited[start:end], item
        before, old, start = item, [], end + 1


def _moves_nothing(before: Items, after: Items) -> bool:
    """Return whether an edit only inserts items, only removes them, or only changes them in place."""
    if _is_subsequence(before, after) or _is_subsequence(after, before):
        return True
    old, new = difference(before, after), difference(after, before)
    changed = [pair for pair in zip(before, after, strict=False) if pair[0] != pair[1]]
    return len(before) == len(after) and len(changed) == len(old) and _are_versions(old, new)


def _are_versions(old: Items, new: Items) -> bool:
    """Return whether some fields tell the old items apart, and are the same in the new items, in the same order."""
    if len(old) != len(new):
        return False
    kept = [dict(first.values & second.values) for first, second in zip(old, new, strict=True)]
    paths = set(kept[0]).intersection(*kept)
    return len({tuple(values[path] for path in paths) for values in kept}) == len(kept)


def _is_reordered(before: Items, after: Items) -> bool:
    return difference(before, difference(before, after)) != difference(after, difference(after, before))


def _is_subsequence(part: Items, whole: Items) -> bool:
    remaining = (item.text for item in whole)
    return all(item.text in remaining for item in part)


def as_items(value: Any) -> list[Item]:
    """Return the items of a field. An absent one has none, and any other value than a list is a single item."""
    items, counts = [], collections.Counter[str]()
    for element in value if isinstance(value, list) else [] if value is None else [value]:
        text = _text(element)
        items.append(item := Item(f"{text} {counts[text]}"))
        item.value, item.text = element, text
        counts[text] += 1
    return items


def difference(items: Items, others: Items) -> list[Item]:
    """Return the items that are not among `others`."""
    excluded = set(others)
    return [item for item in items if item not in excluded]


def values_of(items: Iterable[Item]) -> frozenset[Value]:
    """Return the scalars in some items, each with its path inside its item."""
    return frozenset(value for item in items for value in item.values)


def _by_unique_value(items: Items) -> dict[Value, Item]:
    counts = collections.Counter(value for item in items for value in item.values)
    return {value: item for item in items for value in item.values if counts[value] == 1}


def _scalars(value: Any, path: tuple[str | int, ...]) -> Iterator[Value]:
    if isinstance(value, dict | list) and value:
        for key, inner in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _scalars(inner, (*path, key))
    else:
        yield path, _text(value)


def _text(item: Any) -> str:
    return _ENCODER.encode(without_nulls(item))
