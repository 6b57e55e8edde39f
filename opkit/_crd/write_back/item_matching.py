"""
Decide which stored list item a copied or newly built item replaces. Each step is linear in the length of the list.

A name alone does not identify an item: two mounts of one volume share it, and so can two environment variables.
"""

import collections
import contextlib
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from typing import Any

from opkit._crd import models
from opkit._crd.write_back.leaves import Leaves, Path, leaves, undeclared
from opkit._crd.write_back.origins import Origin
from opkit._crd.write_back.snapshots import serial_of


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
    """Pair new items with old ones. Each step gets the items that the stricter ones have left."""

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
