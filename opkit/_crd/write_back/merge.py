"""
Merge three versions of a value: the stored JSON, the JSON of the model as it was read, and its JSON now.

Where the last two agree, the handler has edited nothing, and the stored JSON is written. Import this module lazily.
"""

import collections
import contextlib
import datetime
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from typing import Any

from opkit._core.api.body import Raw, clone
from opkit._core.api.patches import same
from opkit._crd import models
from opkit._crd.markers import LIST_KEYS
from opkit._crd.write_back.origins import Origin
from opkit._crd.write_back.readings import Reading
from opkit._crd.write_back.snapshots import (
    Leaves,
    Path,
    Snapshot,
    assigned_fields,
    is_pydantic,
    leaves,
    serial_of,
    undeclared,
)


class Merge:
    """
    Restore the unedited parts of the models in these readings.

    Each method takes the `snapshot` of a Python value, its JSON `now`, and the origin of what was read in its `place`.
    """

    def __init__(self, readings: Sequence[Reading], *, is_admission: bool = False, is_explicit: bool = False) -> None:
        """
        Create the merge. With `is_admission`, any list item may replace a stored one, and an ambiguous one is an error.

        With `is_explicit`, the handler has set the values as they are, including defaults and validators' results. Only
        undeclared fields and the notation of numbers and times are then restored. It does not apply to a kind
        with `crd=False`.
        """
        self._is_explicit = is_explicit and not any(reading.is_foreign for reading in readings)
        self._has_readings = bool(readings)
        self._by_id = collections.ChainMap(*(reading.origins_by_id for reading in readings))
        self._is_admission = is_admission and self._has_readings

    def origin_of(self, snapshot: Snapshot) -> Origin | None:
        """Return the origin of a Python object that the handler has received, wherever that object is now."""
        return self._by_id.get(id(snapshot.value))

    def whole(self, snapshot: Snapshot, now: Any, place: Origin | None) -> Any:
        """Return the JSON that replaces a stored value as a whole."""
        origin = self.origin_of(snapshot) or place
        if isinstance(now, dict):
            if origin is not None and origin.holds(dict) and self._may_replace(snapshot, now, origin):
                return self._fields(snapshot, now, origin)
            return {key: self.whole(field, now[key], None) for key, field in snapshot.fields(now).items()}
        if isinstance(now, list):
            return self._items(snapshot, now, origin)
        if origin is None:
            return now
        # In a TypedDict or a plain list, a time is not serialized, so it can't be compared as JSON.
        is_same_time = isinstance(snapshot.value, datetime.date) and repr(snapshot.value) == repr(origin.value)
        # An equal value stays, because its type may mark it as a secret.
        is_restored = (is_same_time or same(now, origin.read)) and not same(now, origin.stored)
        if is_restored and self._is_explicit:
            is_restored = is_same_time or _differs_only_in_notation(origin.stored, now)
        return clone(origin.stored) if is_restored else now

    def unedited_defaults(self, snapshot: Snapshot, now: Raw, origin: Origin) -> set[str]:
        """Return the fields that are not stored, and still have the value that the model has filled in."""
        absent = (now.keys() & origin.read.keys()) - origin.stored.keys() - assigned_fields(snapshot.value)
        if self._is_explicit:
            absent = {key for key in absent if now[key] is None}
        return {key for key in absent if leaves(now[key]) == leaves(origin.read[key])}

    def _may_replace(self, snapshot: Snapshot, now: Raw, origin: Origin) -> bool:
        """Return whether a value may be a model or a copy of one, unlike a dict from the untyped object."""
        if not isinstance(snapshot.value, dict) or snapshot.value is origin.value:
            return True
        is_untyped = any(key in origin.stored and key not in origin.read for key in now)
        return not is_untyped and (self._is_admission or isinstance(origin.value, dict | None))

    def _fields(self, snapshot: Snapshot, now: Raw, origin: Origin) -> Raw:
        # A field that the model has read, and no longer has, was removed.
        fields = {key: clone(value) for key, value in origin.stored.items() if origin.read.get(key) is None}
        omitted = self.unedited_defaults(snapshot, now, origin)
        if _writes_defaults(snapshot.value, origin):
            omitted = {key for key in omitted if now[key] is None}
        for key, field in snapshot.fields(now).items():
            if key not in omitted:
                fields[key] = self.whole(field, now[key], origin.fields.get(key))
        return fields

    def _items(self, snapshot: Snapshot, now: list[Any], origin: Origin | None) -> Any:
        items = snapshot.items(now)
        origins = {index: found for index, item in enumerate(items) if (found := self.origin_of(item))}
        if origin is not None and origin.holds(list):
            is_rearranged = [item.path[-1] for item in origin.items] != list(range(len(origin.stored)))
            if is_rearranged and not self._is_explicit and leaves(now) == leaves(origin.read):
                return clone(origin.stored)
            if len(origins) < len(now):
                origins |= self._match(items, now, origins, origin)
                if self._is_admission:
                    _check_unmatched(now, origins, origin)
        merged = [self.whole(item, now[index], origins.get(index)) for index, item in enumerate(items)]
        if origin is not None and origin.holds(list):
            merged += [clone(item) for item in origin.unread_items() if item not in merged]
        return merged

    def _match(
        self, items: list[Snapshot], now: list[Any], known: dict[int, Origin], origin: Origin
    ) -> dict[int, Origin]:
        """Return the origins of the items that are not `known` as the Python objects that were read."""
        taken = {item.path for item in known.values()}
        if all(item.path in taken for item in origin.items):
            return {}
        old = [OldItem(index, item) for index, item in enumerate(origin.items)]
        new = [Item(index, item.value, now[index]) for index, item in enumerate(items) if index not in known]
        matching = Matching(new, (item for item in old if item.origin.path not in taken))
        matching.match_copies(origin.schema.get(LIST_KEYS, ()))
        matching.match_names([index for index in matching.new if not self._is_new(items[index].value)], old)
        return matching.origins

    def _is_new(self, value: Any) -> bool:
        """Return whether the handler certainly created a list item, so that its name does not make it a stored item."""
        return self._has_readings and not self._is_admission and is_pydantic(value) and serial_of(value) is None


def _differs_only_in_notation(stored: Any, now: Any) -> bool:
    """Return whether a model's text stands for the stored number or time."""
    if not isinstance(now, str):
        return False
    try:
        if isinstance(stored, str):
            return datetime.datetime.fromisoformat(stored) == datetime.datetime.fromisoformat(now)
        return type(stored) in (int, float) and float(now) == stored
    except ValueError:
        return False


def _writes_defaults(value: Any, origin: Origin) -> bool:
    """Return whether the defaults in a value are the handler's own, and not a result of reading."""
    if value is origin.value or serial_of(value) is not None:
        return False
    if origin.value is None or is_pydantic(value):
        # The server fills in no defaults under `status`.
        return origin.path[0] == "status" or type(origin.value) not in (type(value), type(None))
    return type(value) is not type(origin.value)


def _check_unmatched(now: list[Any], origins: dict[int, Origin], origin: Origin) -> None:
    """Raise `ValueError` if an unidentified item may be a stored one, whose undeclared fields would then be lost."""
    taken = {item.path for item in origins.values()}
    lost = [item.stored for item in origin.items if item.path not in taken and undeclared(item.stored, item.read)]
    is_unaligned = len(origin.items) < len(origin.read) and undeclared(origin.stored, origin.read)
    unmatched = (item for index, item in enumerate(now) if index not in origins)
    if (lost or is_unaligned) and _may_have_model(unmatched, origin.read, lost):
        path = "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in origin.path).lstrip(".")
        raise ValueError(
            f"the patch could mix up or delete fields from the items of {path} that their model does not declare, "
            "because it is ambiguous which item each one replaces; edit the items in place, declare the fields, allow "
            "extra fields in the model, or copy the items from the untyped object"
        )


def _may_have_model(items: Iterable[Any], read: list[Any], lost: list[Any]) -> bool:
    """Return whether any of these items may come from a model, and not from the untyped object."""
    declared = {key for item in read if isinstance(item, dict) for key in item}
    lost_fields: dict[str, set[str]] = {}
    for item in lost:
        if isinstance(item, dict) and "name" in item and "name" in declared:
            lost_fields.setdefault(repr(item["name"]), set()).update(item.keys() - declared)
    for item in items:
        if isinstance(item, dict):
            fields = lost_fields.get(repr(item.get("name")))
            if item.keys() <= declared or (fields is not None and fields.isdisjoint(item)):
                return True
        elif isinstance(item, list):
            return True
    return False


class Item:
    """Describe a list item by its position, its Python object and its JSON."""

    def __init__(self, index: int, value: Any, dumped: Any) -> None:
        self.index = index
        self.serial = serial_of(value)
        self.fields = dumped if isinstance(dumped, dict) else {}
        self.leaves = leaves(dumped)
        self.name = leaves(self.fields.get("name")) or None


class OldItem(Item):
    """Describe an item that was read, with the edits that its model has received since. A copy may have those too."""

    def __init__(self, index: int, origin: Origin) -> None:
        current = origin.read
        if isinstance(origin.snapshot.children, dict):
            # The model may depend on its parent's configuration, or a removed one may have been left invalid.
            with contextlib.suppress(Exception):
                current = models.written(type(origin.value), origin.value)
        super().__init__(index, origin.value, current)
        self.origin = origin
        self.stored = leaves(origin.stored)
        self.undeclared = undeclared(origin.stored, origin.read)


class Matching:
    """
    Decide which stored list item a copied or newly built item replaces.

    Each step gets the items that the stricter ones have left, and is linear in the length of the list. A name alone
    does not identify an item: two mounts of one volume share it, and so can two environment variables.
    """

    def __init__(self, new: Iterable[Item], old: Iterable[OldItem]) -> None:
        self.new = {item.index: item for item in new}
        self.old = {item.index: item for item in old}
        self.origins: dict[int, Origin] = {}
        """The result, by the new item's index. Ambiguous items are left out."""

    def match_copies(self, list_keys: Sequence[str]) -> None:
        """Pair the items that are recorded as copies, are equal, or have the same keys in a `list_map`."""
        self._match(lambda item: None if item.serial is None else (item.serial, item.leaves))
        self._match(lambda item: item.serial)
        self._match(lambda item: item.leaves)
        self._match(lambda item: item.leaves, lambda item: leaves(item.origin.read))
        self._match(lambda item: item.leaves, lambda item: item.stored)
        if list_keys:
            self._match(lambda item: leaves([item.fields.get(key) for key in list_keys]))

    def match_names(self, indexes: Iterable[int], all_old: Iterable[OldItem]) -> None:
        """Pair these new items by name, and by the values that tell apart all the old items with that name."""
        old_by_name = _grouped(all_old, lambda item: item.name)
        for name, new in _grouped((self.new[index] for index in indexes), lambda item: item.name).items():
            old = old_by_name.get(name, [])
            group = Matching(new, (item for item in old if item.index in self.old))
            for key in _keys_within_name(old):
                group._match(key)
            self.origins |= group.origins

    def _match(self, key: Callable[[Item], Hashable], old_key: Callable[[OldItem], Hashable] | None = None) -> None:
        if not self.new:
            return
        candidates = _grouped(self.old.values(), old_key or key)
        for value, new in _grouped(self.new.values(), key).items():
            old = candidates.get(value, [])
            # The choice does not matter if either side consists of equal items, and the other has none to spare.
            if (len(new) <= len(old) and len({item.undeclared for item in old}) == 1) or (
                len(new) >= len(old) and len({item.leaves for item in new}) == 1
            ):
                for index, old_index in _in_order({item.index for item in new}, {item.index for item in old}):
                    del self.new[index]
                    self.origins[index] = self.old.pop(old_index).origin


def _keys_within_name(old: Sequence[OldItem]) -> Iterator[Callable[[Item], Hashable]]:
    """Yield the keys by which an edited copy may equal one of the old items with its name, the strictest first."""
    # A flag that two items have in common says too little about their identity.
    uses = collections.Counter(leaf for item in old for leaf in item.leaves if leaf[1] not in ("True", "False"))
    # `model_dump(exclude_unset=True)` omits the defaults.
    defaults = {leaf for item in old for leaf in _defaults(item)}

    def values_at(paths: set[Path]) -> Callable[[Item], Leaves]:
        return lambda item: frozenset(leaf for leaf in item.leaves if leaf[0] in paths and leaf not in defaults)

    yield values_at({path for path, _ in uses})
    if differing := {path for (path, _), count in uses.items() if count < len(old)}:
        yield values_at(differing)
    if len({item.undeclared for item in old}) == 1:
        yield values_at(set())


def _defaults(item: OldItem) -> Iterator[tuple[Path, str]]:
    stored_paths = {path for path, _ in item.stored}
    return (leaf for leaf in leaves(item.origin.read) if leaf[0] not in stored_paths)


def _grouped(items: Iterable[Any], key: Callable[[Any], Hashable]) -> dict[Hashable, list[Any]]:
    """Group items by a key, leaving out those whose key is `None`."""
    groups = collections.defaultdict(list)
    for item in items:
        groups[key(item)].append(item)
    groups.pop(None, None)
    return groups


def _in_order(new: set[int], old: set[int]) -> Iterator[tuple[int, int]]:
    """Pair interchangeable items so that they keep their order, and if some are left over, their positions."""
    count = min(len(new), len(old))
    chosen = sorted(new, key=lambda index: (index not in old, index))[:count]
    replaced = sorted(old, key=lambda index: (index not in new, index))[:count]
    return zip(sorted(chosen), sorted(replaced), strict=True)
