"""
The map of a ring: which replica has which part of the objects.

Objects are put into slots by what can't change of them, and slots are given to members. Pure values: `slot_of` says
where an object belongs, `share` who has that slot for a resource, `balanced` how the next map looks when members come
and go.
"""

from __future__ import annotations

import dataclasses
import functools
import json
from collections.abc import Iterable, Mapping
from typing import Any

_FORMAT = 1

MOST_SLOTS = 1024
"""More would make maps long, and no ring more even."""

# FNV-1a with 64 bits, as API servers shard by it.
_OFFSET, _PRIME, _MASK = 0xCBF29CE484222325, 0x100000001B3, 0xFFFFFFFFFFFFFFFF


class InvalidShardMap(ValueError):
    """A map that somebody has edited by hand."""


class UnknownFormat(InvalidShardMap):
    """A map that another version of opkit has written."""


def slot_of(uid: str, slots: int) -> int:
    """The slot of an object, by its UID: the first bits of what the API server shards by. `slots` is a power of two."""
    return _fnv(uid) * slots >> 64


def slot_of_text(text: str, slots: int) -> int:
    """
    The slot of any text, such as a namespace.

    The last characters hardly move the first bits of FNV-1a, which is no matter for UIDs: `team-1` to `team-99` would
    all be in one half. So the bits are mixed once more.
    """
    value = _fnv(text)
    for factor in (0xFF51AFD7ED558CCD, 0xC4CEB9FE1A85EC53):
        value = ((value ^ value >> 33) * factor) & _MASK
    return (value ^ value >> 33) * slots >> 64


def _fnv(text: str) -> int:
    value = _OFFSET
    for byte in text.encode():
        value = ((value ^ byte) * _PRIME) & _MASK
    return value


@dataclasses.dataclass(frozen=True, slots=True)
class ShardMember:
    """One replica, as the map has it."""

    process: str
    """Its identity: a process that is started again under the same name is another one."""
    serves: frozenset[str] = frozenset()
    """The resources that it has handlers for, as in `webapps.example.com`."""
    slots: frozenset[int] = frozenset()
    address: str | None = None
    """Where it takes triggers for its objects, as in `10.1.2.3:8090`."""


@dataclasses.dataclass(frozen=True, slots=True)
class ShardLayout:
    """How objects are put into slots. Replicas that don't agree on it can't share a ring."""

    key: str = "uid"
    slots: int = 128

    def __str__(self) -> str:
        return f"{_FORMAT}/{self.key}/{self.slots}"


@dataclasses.dataclass(frozen=True, slots=True)
class ShardMap:
    """Who has what. Every slot is in it exactly once."""

    layout: ShardLayout
    members: Mapping[str, ShardMember]
    """By the names of their Leases."""
    epoch: int = 1
    """How many maps there were before it, and one more: for people."""

    def share(self, name: str, resource: str) -> frozenset[int]:
        """The slots of a resource that this member has: its own, and those whose owners don't serve the resource."""
        if resource not in self.members[name].serves:
            return frozenset()
        adopted = {
            slot
            for member in self.members.values()
            if resource not in member.serves
            for slot in member.slots
            if self._heir(slot, resource) == name
        }
        return self.members[name].slots | adopted

    def _heir(self, slot: int, resource: str) -> str:
        """Who has a slot that its owner does not serve. All members come to the same answer by themselves."""
        able = (name for name, member in self.members.items() if resource in member.serves)
        return max(able, key=lambda name: (slot_of_text(f"{slot} {resource} {name}", 1 << 32), name))

    def owner(self, slot: int, resource: str) -> str | None:
        """The member that has this slot for this resource; `None` if nobody serves it."""
        found = next((name for name, member in self.members.items() if slot in member.slots), None)
        if found is None or resource in self.members[found].serves:
            return found
        return self._heir(slot, resource) if any(resource in one.serves for one in self.members.values()) else None


def balanced(
    members: Mapping[str, ShardMember], layout: ShardLayout, leaving: Iterable[str] = (), epoch: int = 1
) -> ShardMap:
    """
    The map for these members, who come with the slots that they had, if any.

    Everybody gets as many slots as the others, but for one. Members keep what they have up to that, so that as few
    objects as possible change hands. Those that are `leaving` stay in the map, and have nothing.
    """
    leaving = set(leaving)
    staying = [name for name in members if name not in leaving] or list(members)
    least, odd = divmod(layout.slots, len(staying))
    # The fullest keep the odd ones.
    order = sorted(staying, key=lambda name: (-len(members[name].slots), name))
    shares = {name: least + (place < odd) for place, name in enumerate(order)}
    kept = {name: frozenset(sorted(members[name].slots)[:share]) for name, share in shares.items()}
    free = iter(sorted(set(range(layout.slots)).difference(*kept.values())))
    slots = {
        name: kept[name].union(next(free) for _ in range(share - len(kept[name]))) for name, share in shares.items()
    }
    return ShardMap(
        layout,
        {
            name: dataclasses.replace(member, slots=slots.get(name, frozenset()))
            for name, member in sorted(members.items())
        },
        epoch,
    )


# As text.


def written(map: ShardMap) -> str:
    """The map for an annotation, short and the same for all who write it."""
    members = {
        name: {
            "process": member.process,
            "slots": ranges(member.slots),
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
            "slots": map.layout.slots,
            "members": members,
        },
        separators=(",", ":"),
    )


@functools.lru_cache(maxsize=16)
def read(text: str) -> ShardMap:
    """A map from its text. Raises `InvalidShardMap` for one in which a slot is missing, or is there twice."""
    try:
        found = _parsed(json.loads(text))
    except (KeyError, TypeError, AttributeError, ValueError) as error:
        if isinstance(error, InvalidShardMap):
            raise
        raise InvalidShardMap(f"it can't be read: {type(error).__name__} {error}") from None
    slots = sorted(slot for member in found.members.values() for slot in member.slots)
    if len(slots) != found.layout.slots or slots != list(range(len(slots))):
        raise InvalidShardMap("a slot is missing, or has two owners")
    return found


def _parsed(given: dict[str, Any]) -> ShardMap:
    if given["format"] != _FORMAT:
        raise UnknownFormat(f"it has the format {given['format']}, and this version of opkit knows {_FORMAT}")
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


def ranges(slots: Iterable[int]) -> str:
    """Slots in a few words, as in `0-41,64`."""
    words: list[str] = []
    first = last = None
    for slot in sorted(slots):
        if last is not None and slot == last + 1:
            last = slot
            words[-1] = f"{first}-{last}"
        else:
            first = last = slot
            words.append(str(slot))
    return ",".join(words)


def parse_ranges(text: str) -> frozenset[int]:
    """The slots that `ranges` has written. Raises `ValueError`."""
    found: set[int] = set()
    for word in filter(None, text.split(",")):
        first, _, last = word.partition("-")
        start, end = int(first), int(last or first)
        if not 0 <= start <= end < MOST_SLOTS:
            raise ValueError(f"there are no slots {word}")
        found.update(range(start, end + 1))
    return frozenset(found)
