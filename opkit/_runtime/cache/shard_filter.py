"""
The portion: what a replica keeps of the objects of one resource, if it does not keep those of the others.

Takes the slots that are wanted; says of an object whether it is to be kept. Never decides who has what.
"""

from __future__ import annotations

import functools
import urllib.parse
from collections.abc import Callable, Iterable

from opkit._core.api.body import Raw, identity, metadata
from opkit._core.sharding import slot_of

# More would make URLs that proxies refuse. Then the server sends everything.
_MOST_RANGES, _LONGEST = 40, 4096


class ShardFilter:
    """
    One resource's.

    Primary objects are kept by their own slot, and secondary ones by those of the owners that they name. `slot` tells
    that of a primary object; `slots` is how many there are.
    """

    def __init__(self, slots: int, slot: Callable[[Raw], int], *, by_uid: bool) -> None:
        self._count = slots
        self._slot = slot
        self.by_uid = by_uid
        self.wanted: frozenset[int] = frozenset()
        self.kinds: frozenset[str] = frozenset()
        """The kinds of primary objects whose slots are meant."""
        self.has_primaries = False
        self.has_owners = False
        """Whether its objects are secondary ones of their owners."""
        self.is_whole = False
        """Whether somebody needs all of its objects."""

    def keeps(self, raw: Raw) -> bool:
        """Whether an object is to be kept. What is no object is left to the store, which complains of it."""
        if self.is_whole:
            return True
        try:
            if self.has_primaries and self._slot_of_primary(raw) in self.wanted:
                return True
            owners = metadata(raw).get("ownerReferences") or () if self.has_owners else ()
            return any(self._slot_of(str(owner["uid"])) in self.wanted for owner in owners if owner.get("uid"))
        except (TypeError, KeyError, AttributeError):
            return True

    def _slot_of_primary(self, raw: Raw) -> int:
        return self._slot_of(identity(raw)) if self.by_uid else self._slot(raw)

    def _slot_of(self, uid: str) -> int:
        return _slot_of_uid(uid, self._count)

    @property
    def selector(self) -> str | None:
        """What to ask the server for; `None` for everything."""
        if self.is_whole or self.has_owners or not self.by_uid or len(self.wanted) == self._count:
            return None
        return shard_selector(self.wanted, self._count)


# Few: each object is asked about several times in a row, and those of others are not to fill the memory.
_slot_of_uid = functools.lru_cache(1 << 12)(slot_of)


def shard_selector(slots: Iterable[int], count: int) -> str | None:
    """
    The `shardSelector` for some of `count` slots; `None` if it would be too long, or if there are none.

    Its ranges are of the hashes by which slots are told, too.
    """
    width, ranges = (1 << 64) // count, list[list[int]]()
    for slot in sorted(slots):
        start = slot * width
        if ranges and ranges[-1][1] == start:
            ranges[-1][1] += width
        else:
            ranges.append([start, start + width])
    text = " || ".join(f"shardRange(object.metadata.uid, '0x{start:016x}', '0x{end:016x}')" for start, end in ranges)
    is_short = len(ranges) <= _MOST_RANGES and len(urllib.parse.quote(text)) <= _LONGEST
    return text if text and is_short else None
