"""
The bodies of a store: packed, but for those that were used last.

Takes bodies, and gives them back as they were. Decoded, an object takes several times the memory of its JSON; packed,
it takes about as much, and none of the garbage collector's time. What happens to the same few objects again and again
costs nothing more. Never changes a body, and nobody else may: what was changed would be there or not by chance.
"""

from __future__ import annotations

import collections
import marshal
from collections.abc import Iterator

from opkit._core.api.body import Raw

OPEN = 1_000
"""How many bodies stay decoded: few beside those of a large cluster, and more than run at once."""


class Bodies:
    """Bodies by UID, in the order in which the objects came."""

    def __init__(self) -> None:
        self._kept: dict[str, Raw | bytes] = {}
        self._open: collections.OrderedDict[str, bytes | None] = collections.OrderedDict()
        """The UIDs of those that are decoded and can be packed, each with its packed form, if it has had one."""

    def get(self, uid: str) -> Raw | None:
        """A body that is about to be used."""
        kept = self._kept.get(uid)
        if isinstance(kept, bytes):
            raw = _unpacked(kept)
            self._hold(uid, raw, kept)
            return raw
        return kept

    def add(self, uid: str, raw: Raw) -> None:
        """Keep the body of an object that is not known yet."""
        self._hold(uid, raw, None)

    def replace(self, uid: str, raw: Raw) -> Raw:
        """Keep a newer body; gives the one before it. Raises `KeyError`."""
        before = self._kept[uid]
        self._hold(uid, raw, None)
        return _unpacked(before) if isinstance(before, bytes) else before

    def pop(self, uid: str) -> Raw:
        """Forget a body, and give it for the last time. Raises `KeyError`."""
        self._open.pop(uid, None)
        kept = self._kept.pop(uid)
        return _unpacked(kept) if isinstance(kept, bytes) else kept

    def __iter__(self) -> Iterator[str]:
        return iter(self._kept)

    def __len__(self) -> int:
        return len(self._kept)

    def __contains__(self, uid: object) -> bool:
        return uid in self._kept

    def _hold(self, uid: str, raw: Raw, packed: bytes | None) -> None:
        self._kept[uid] = raw
        self._open[uid] = packed
        self._open.move_to_end(uid)
        if len(self._open) > OPEN:
            self._pack_one()

    def _pack_one(self) -> None:
        """Pack the body that has been decoded for longest. One for each use: nobody ever waits for many."""
        uid, packed = self._open.popitem(last=False)
        self._kept[uid] = packed or _packed(self._kept[uid])


# `marshal` takes a fraction of the time that JSON and pickle take. Only this very process reads what it has written.


def _packed(raw: Raw | bytes) -> Raw | bytes:
    try:
        return marshal.dumps(raw)
    except ValueError:
        return raw  # more than plain JSON, or nested too deeply: it stays as it is


def _unpacked(packed: bytes) -> Raw:
    raw: Raw = marshal.loads(packed)
    return raw
