"""Parse and evaluate a `shardSelector`, which selects objects by the hash of their UID or namespace."""

from __future__ import annotations

import dataclasses
import enum
import re

from opkit._apiserver.storage.records import Record
from opkit._core.sharding import slot_of
from opkit.errors import ApiError


class Sharding(enum.Enum):
    """Select which Kubernetes version's `shardSelector` support to simulate."""

    OFF = "off"
    """Silently ignored, as in 1.37 and earlier without the feature gate."""

    SILENT = "silent"
    """Applied but not reported in lists, as for custom resources in 1.36 and 1.37 with the feature gate."""

    ON = "on"
    """Applied and reported in lists, as in 1.38 and later."""


_RANGE = re.compile(r"shardRange\(object\.metadata\.(uid|namespace), *'0x([0-9a-f]{16})', *'0x(10{16}|[0-9a-f]{16})'\)")


@dataclasses.dataclass(frozen=True, slots=True)
class ShardSelector:
    """Store the half-open hash ranges of a shard selector."""

    text: str
    is_reported: bool
    """Whether lists report the selector in `shardInfo`."""
    ranges: tuple[tuple[str, int, int], ...]

    @classmethod
    def parse(cls, text: str, *, is_reported: bool = True) -> ShardSelector:
        """Parse a selector. Like kube-apiserver, this raises 500 for an invalid one."""
        found = [_RANGE.fullmatch(part.strip()) for part in text.split("||")]
        if None in found:
            raise ApiError.of(500, message=f"invalid shard selector {text!r}")
        ranges = tuple((one[1], int(one[2], 16), int(one[3], 16)) for one in found if one is not None)
        return cls(text, is_reported, ranges)

    def selects(self, record: Record) -> bool:
        """Return whether an object is in one of the ranges."""
        hashes = {"uid": _hash(record.uid), "namespace": _hash(record.namespace)}
        return any(start <= hashes[field] < end for field, start, end in self.ranges)


def _hash(text: str) -> int:
    return slot_of(text, 1 << 64)  # with this many shards, the shard is the full hash
