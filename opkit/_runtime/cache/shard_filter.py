"""Decide which objects a replica caches, when the objects are sharded across replicas and each caches only its own."""

import functools
import urllib.parse
from collections.abc import Callable, Iterable

from opkit._core.api.body import Raw, identity, metadata
from opkit._core.api.marks import PROVENANCE_ANNOTATION, annotation_of, group_of, is_kept
from opkit._core.api.owner_references import controller_of
from opkit._core.sharding import shard_of

# Proxies reject longer URLs. Beyond these limits, the selector is omitted and the server sends all objects.
_MOST_RANGES, _LONGEST = 40, 4096


class ShardFilter:
    """
    Decide which objects of one resource belong to the shards that this replica caches.

    A primary object is selected by its own shard, and a secondary object by the shards of its owners. `shard_of`
    returns the shard of a primary object, and `count` is the number of shards.
    """

    def __init__(self, count: int, shard_of: Callable[[Raw], int], *, by_uid: bool) -> None:
        self._count = count
        self._shard_of = shard_of
        self.by_uid = by_uid
        self.wanted: frozenset[int] = frozenset()
        self.kinds: frozenset[str] = frozenset()
        """The primary kinds whose shards this resource is cached for. `wanted` holds those shards."""
        self.has_primaries = False
        self.has_owners = False
        """Whether the resource is in an `owns=`, so that objects are cached by the shards of their owners."""
        self.is_whole = False
        """Whether this replica must cache all objects of the resource, regardless of their shard."""

    def should_cache(self, raw: Raw) -> bool:
        """Return whether to cache an object. A malformed one is kept, so that the cache logs it."""
        if self.is_whole:
            return True
        try:
            if self.has_primaries and self._shard_of_primary(raw) in self.wanted:
                return True
            if not self.has_owners:
                return False
            owners = metadata(raw).get("ownerReferences") or ()
            is_marked = group_of(raw) is not None or annotation_of(raw, PROVENANCE_ANNOTATION) is not None
            if is_kept(raw) or (is_marked and controller_of(raw) is None):
                return True  # an owner with any UID may take it over
            return any(self._shard_of_uid(str(owner["uid"])) in self.wanted for owner in owners if owner.get("uid"))
        except TypeError, KeyError, AttributeError:
            return True

    def _shard_of_primary(self, raw: Raw) -> int:
        return self._shard_of_uid(identity(raw)) if self.by_uid else self._shard_of(raw)

    def _shard_of_uid(self, uid: str) -> int:
        return _cached_shard_of(uid, self._count)

    @property
    def selector(self) -> str | None:
        """Return the `shardSelector` parameter for list and watch requests, or `None` to request all objects."""
        if self.is_whole or self.has_owners or not self.by_uid or len(self.wanted) == self._count:
            return None
        return shard_selector(self.wanted, self._count)


# A small cache is enough, because lookups of a UID are consecutive. Other replicas' UIDs must not fill the memory.
_cached_shard_of = functools.lru_cache(1 << 12)(shard_of)


def shard_selector(shards: Iterable[int], count: int) -> str | None:
    """
    Return the `shardSelector` parameter that makes the API server send only the objects of these shards.

    `count` is the total number of shards. The selector's UID ranges use the same hash that assigns objects to shards.
    Return `None` if it would be empty or too long for a URL.
    """
    width, ranges = (1 << 64) // count, list[list[int]]()
    for shard in sorted(shards):
        start = shard * width
        if ranges and ranges[-1][1] == start:
            ranges[-1][1] += width
        else:
            ranges.append([start, start + width])
    text = " || ".join(f"shardRange(object.metadata.uid, '0x{start:016x}', '0x{end:016x}')" for start, end in ranges)
    is_short = len(ranges) <= _MOST_RANGES and len(urllib.parse.quote(text)) <= _LONGEST
    return text if text and is_short else None
