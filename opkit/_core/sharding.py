"""
Define the shard map, which assigns shards to replicas.

An object is hashed to a shard by an immutable key. `shard_of` finds its shard, `ShardMap.share` finds a member's
shards, and `balanced` computes the next map when members join or leave.
"""

import dataclasses
import functools
import json
from collections.abc import Iterable, Mapping
from typing import Any

_FORMAT = 1

MAX_SHARDS = 1024
"""More shards would enlarge the Lease annotation that assigns them, without improving the balance."""

# 64-bit FNV-1a, the hash that the API server uses for sharding.
_OFFSET, _PRIME, _MASK = 0xCBF29CE484222325, 0x100000001B3, 0xFFFFFFFFFFFFFFFF


class InvalidShardMap(ValueError):
    """Report a corrupt shard map, usually after a manual edit."""


class UnknownFormat(InvalidShardMap):
    """Report a shard map written by an incompatible version of opkit."""


def shard_of(uid: str, count: int) -> int:
    """
    Return the shard for a UID, from the top bits of its FNV-1a hash, as the API server computes it.

    `count` is the number of shards, and must be a power of two.
    """
    return _fnv(uid) * count >> 64


def shard_of_text(text: str, count: int) -> int:
    """
    Return the shard for an arbitrary string, such as a namespace.

    The last characters barely affect the top bits of FNV-1a, so `team-1` to `team-99` would all fall into one half of
    the shards. The hash is therefore mixed again.
    """
    value = _fnv(text)
    for factor in (0xFF51AFD7ED558CCD, 0xC4CEB9FE1A85EC53):
        value = ((value ^ value >> 33) * factor) & _MASK
    return (value ^ value >> 33) * count >> 64


def _fnv(text: str) -> int:
    value = _OFFSET
    for byte in text.encode():
        value = ((value ^ byte) * _PRIME) & _MASK
    return value


@dataclasses.dataclass(frozen=True, slots=True)
class ShardMember:
    process: str
    """The holder identity in the replica's Lease, which changes when the replica restarts under the same name."""
    serves: frozenset[str] = frozenset()
    """The resources that the replica has handlers for, such as `webapps.example.com`."""
    shards: frozenset[int] = frozenset()
    address: str | None = None
    """The address of the replica's HTTP endpoint for manual reconciles, such as `10.1.2.3:8090`."""


@dataclasses.dataclass(frozen=True, slots=True)
class ShardLayout:
    """Define how objects are hashed to shards. All replicas must use the same layout."""

    key: str = "uid"
    count: int = 128

    def __str__(self) -> str:
        return f"{_FORMAT}/{self.key}/{self.count}"


@dataclasses.dataclass(frozen=True, slots=True)
class ShardMap:
    """Assign each shard to exactly one replica."""

    layout: ShardLayout
    members: Mapping[str, ShardMember]
    """The replicas that share the objects, by the name of each replica's Lease."""
    epoch: int = 1
    """The shard map's sequence number, starting at 1. It is informational only."""

    def share(self, name: str, resource: str) -> frozenset[int]:
        """
        Return the shards of a resource that the replica `name` reconciles.

        These include the shards that it takes over from replicas that have no handlers for the resource.
        """
        if resource not in self.members[name].serves:
            return frozenset()
        adopted = {
            shard
            for member in self.members.values()
            if resource not in member.serves
            for shard in member.shards
            if self._fallback_owner(shard, resource) == name
        }
        return self.members[name].shards | adopted

    def _fallback_owner(self, shard: int, resource: str) -> str:
        """
        Return the replica that takes over a shard whose owner has no handlers for `resource`.

        The choice is deterministic, so all replicas agree on it.
        """
        able = (name for name, member in self.members.items() if resource in member.serves)
        return max(able, key=lambda name: (shard_of_text(f"{shard} {resource} {name}", 1 << 32), name))

    def owner(self, shard: int, resource: str) -> str | None:
        """Return the replica that reconciles a shard, or `None` if none has handlers for the resource."""
        found = next((name for name, member in self.members.items() if shard in member.shards), None)
        if found is None or resource in self.members[found].serves:
            return found
        return (
            self._fallback_owner(shard, resource)
            if any(resource in one.serves for one in self.members.values())
            else None
        )


def balanced(
    members: Mapping[str, ShardMember], layout: ShardLayout, leaving: Iterable[str] = (), epoch: int = 1
) -> ShardMap:
    """
    Return a shard map that spreads the shards evenly over these replicas, starting from their current shards.

    Shard counts differ by at most one, and as few shards as possible move. Replicas in `leaving` stay in the map
    without shards.
    """
    leaving = set(leaving)
    staying = [name for name in members if name not in leaving] or list(members)
    least, odd = divmod(layout.count, len(staying))
    # The members with the most shards keep the remainder.
    order = sorted(staying, key=lambda name: (-len(members[name].shards), name))
    shares = {name: least + (place < odd) for place, name in enumerate(order)}
    kept = {name: frozenset(sorted(members[name].shards)[:share]) for name, share in shares.items()}
    free = iter(sorted(set(range(layout.count)).difference(*kept.values())))
    shards = {
        name: kept[name].union(next(free) for _ in range(share - len(kept[name]))) for name, share in shares.items()
    }
    return ShardMap(
        layout,
        {
            name: dataclasses.replace(member, shards=shards.get(name, frozenset()))
            for name, member in sorted(members.items())
        },
        epoch,
    )


def written(map: ShardMap) -> str:
    """Serialize a shard map compactly and deterministically, for an annotation."""
    members = {
        name: {
            "process": member.process,
            "slots": ranges(member.shards),
            "serves": sorted(member.serves),
            **({"address": member.address} if member.address is not None else {}),
        }
        for name, member in map.members.items()
    }
    return json.dumps(
        {
            "format": _FORMAT,
            "epoch": map.epoch,
            "key": map.layout.key,
            "slots": map.layout.count,
            "members": members,
        },
        separators=(",", ":"),
    )


@functools.lru_cache(maxsize=16)
def read(text: str) -> ShardMap:
    """Parse a shard map. Raises `InvalidShardMap` if it is malformed, or a shard is missing or duplicated."""
    try:
        found = _parsed(json.loads(text))
    except (KeyError, TypeError, AttributeError, ValueError) as error:
        if isinstance(error, InvalidShardMap):
            raise
        raise InvalidShardMap(f"the shard map annotation can't be read: {type(error).__name__} {error}") from None
    shards = sorted(shard for member in found.members.values() for shard in member.shards)
    if len(shards) != found.layout.count or shards != list(range(len(shards))):
        raise InvalidShardMap("a shard has no owner or has two owners")
    return found


def _parsed(given: dict[str, Any]) -> ShardMap:
    if given["format"] != _FORMAT:
        raise UnknownFormat(
            f"the shard map has the format {given['format']}, but this version of opkit supports only {_FORMAT}"
        )
    members = {
        name: ShardMember(
            str(member["process"]),
            frozenset(map(str, member["serves"])),
            parse_ranges(member["slots"]),
            member.get("address"),
        )
        for name, member in given["members"].items()
    }
    return ShardMap(ShardLayout(str(given["key"]), int(given["slots"])), members, int(given["epoch"]))


def ranges(shards: Iterable[int]) -> str:
    """Format shard numbers as ranges, such as `0-41,64`."""
    words: list[str] = []
    first = last = None
    for shard in sorted(shards):
        if last is not None and shard == last + 1:
            last = shard
            words[-1] = f"{first}-{last}"
        else:
            first = last = shard
            words.append(str(shard))
    return ",".join(words)


def parse_ranges(text: str) -> frozenset[int]:
    """Parse shard number ranges such as `0-41,64`. Raises `ValueError`."""
    found: set[int] = set()
    for word in filter(None, text.split(",")):
        first, _, last = word.partition("-")
        start, end = int(first), int(last or first)
        if not 0 <= start <= end < MAX_SHARDS:
            raise ValueError(f"invalid shard range {word}")
        found.update(range(start, end + 1))
    return frozenset(found)
