"""
Shards: a part of the objects, told by the hashes of their UIDs or namespaces.

Takes a `shardSelector` as clients send it; says of an object whether it is in that part.
"""

from __future__ import annotations

import dataclasses
import enum
import re

from opkit._apiserver.storage.records import Record
from opkit._core.sharding import slot_of
from opkit.errors import ApiError


class Sharding(enum.Enum):
    """What a server makes of a `shardSelector`."""

    OFF = "off"
    """It does not know it, and ignores it without a word: up to 1.37, unless a gate is opened."""

    SILENT = "silent"
    """It heeds it, and does not say so in the list: 1.36 and 1.37 with the gate open, for custom resources."""

    ON = "on"
    """It heeds it, and lists say so: 1.38 and newer."""


_RANGE = re.compile(r"shardRange\(object\.metadata\.(uid|namespace), *'0x([0-9a-f]{16})', *'0x(10{16}|[0-9a-f]{16})'\)")


@dataclasses.dataclass(frozen=True, slots=True)
class Shards:
    """Ranges of hashes, each from its start up to its end, which is not in it."""

    text: str
    is_told: bool
    """Lists say what they were narrowed by."""
    ranges: tuple[tuple[str, int, int], ...]

    @classmethod
    def parse(cls, text: str, *, is_told: bool = True) -> Shards:
        """Raises 500, as real servers do, for what is no such selector."""
        found = [_RANGE.fullmatch(part.strip()) for part in text.split("||")]
        if None in found:
            raise ApiError.of(500, message=f"invalid shard selector {text!r}")
        ranges = tuple((one[1], int(one[2], 16), int(one[3], 16)) for one in found if one is not None)
        return cls(text, is_told, ranges)

    def selects(self, record: Record) -> bool:
        """Whether the object is in one of the ranges."""
        hashes = {"uid": _hash(record.uid), "namespace": _hash(record.namespace)}
        return any(start <= hashes[field] < end for field, start, end in self.ranges)


def _hash(text: str) -> int:
    return slot_of(text, 1 << 64)  # so many slots that each hash has its own
