"""Parse and evaluate a `shardSelector`, which selects objects by the hash of their UID or namespace."""

import dataclasses
import enum
import re

from opkit._apiserver.storage.records import Record
from opkit._core.sharding import shard_of
from opkit.errors import ApiError


class Sharding(enum.Enum):
    """Select which Kubernetes version's `shardSelector` support to simulate."""

    OFF = "off"
    """The `shardSelector` parameter is silently ignored, as in Kubernetes 1.37 and earlier without the feature gate."""

    SILENT = "silent"
    """
    The `shardSelector` parameter is applied, but list responses omit `shardInfo`.

    Kubernetes 1.36 and 1.37 behave like this for custom resources when the feature gate is on.
    """

    ON = "on"
    """The `shardSelector` parameter is applied, and list responses report it in `shardInfo`, as in Kubernetes 1.38."""


_RANGE = re.compile(r"shardRange\(object\.metadata\.(uid|namespace), *'0x([0-9a-f]{16})', *'0x(10{16}|[0-9a-f]{16})'\)")


@dataclasses.dataclass(frozen=True, slots=True)
class ShardSelector:
    """Hold a parsed `shardSelector`: the ranges of UID or namespace hashes to select, each excluding its end."""

    text: str
    is_reported: bool
    """Whether list responses echo the selector in `metadata.shardInfo`."""
    ranges: tuple[tuple[str, int, int], ...]

    @classmethod
    def parse(cls, text: str, *, is_reported: bool = True) -> ShardSelector:
        """Parse a `shardSelector` parameter. Like kube-apiserver, this raises HTTP 500 for an invalid one."""
        found = [_RANGE.fullmatch(part.strip()) for part in text.split("||")]
        if None in found:
            raise ApiError.of(500, message=f"invalid shard selector {text!r}")
        ranges = tuple((one[1], int(one[2], 16), int(one[3], 16)) for one in found if one is not None)
        return cls(text, is_reported, ranges)

    def selects(self, record: Record) -> bool:
        """Return whether the hash of an object's UID or namespace is in one of the selected ranges."""
        hashes = {"uid": _hash(record.uid), "namespace": _hash(record.namespace)}
        return any(start <= hashes[field] < end for field, start, end in self.ranges)


def _hash(text: str) -> int:
    return shard_of(text, 1 << 64)  # with this many shards, the shard is the full hash
