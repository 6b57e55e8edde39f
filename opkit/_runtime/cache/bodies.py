"""
Keep cached bodies decoded within a memory budget, and serialize the rest.

A serialized body is about as large as its JSON and costs no garbage collection time; a decoded one is several times
larger. Never modify a cached body: the change would be lost or kept at random.
"""

import collections
import marshal  # much faster than JSON, and safe because only this process reads the data
import threading
import weakref

import msgspec

from opkit._core.api.body import Raw

MIN_DECODED = 4
"""The number of bodies that each cache keeps decoded even beyond the budget, because a run reads them repeatedly."""

# The number of a cache's newest bodies that are serialized last. Active reconciles probably use them.
_RECENT = 100

# The share of the budget that is freed at once: enough to choose a cache rarely, and too little to block the loop.
_FREED_SHARE = 1 / 256

# CPython's overhead for a key or value, with its slot in the container, and the further overhead of a dict.
_ITEM_BYTES = 72
_DICT_BYTES = 112

# The size assumed for a body that can't be measured, which is above etcd's default limit for an object.
_UNKNOWN_BYTES = 2 * 2**20

_ALL_BUT_DELIMITERS = bytes(set(range(256)) - set(b"{[,:"))
_encode = msgspec.json.Encoder().encode

_Decoded = tuple[int, bytes]
"""The estimated size of a decoded body, and its serialized form, which is empty if it has never been serialized."""

_NOT_DECODED: _Decoded = (0, b"")


def estimate_size(raw: Raw) -> int:
    """Return an upper estimate of a decoded body's bytes, which assumes that it shares no keys with other bodies."""
    try:
        text = _encode(raw)
    except TypeError, ValueError, RecursionError:
        return _UNKNOWN_BYTES  # not plain JSON, nested too deeply, or with a lone surrogate
    delimiters = text.translate(None, _ALL_BUT_DELIMITERS)  # one precedes each key and each value
    width = 1 if text.isascii() else 4  # one wide character widens its whole string
    return width * len(text) + _ITEM_BYTES * len(delimiters) + _DICT_BYTES * delimiters.count(b"{")


class Budget:
    """Limit the memory of the decoded bodies in several caches together."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.caches = weakref.WeakSet[Bodies]()
        self.used = 0
        """The size of the decoded bodies."""
        self.lock = threading.Lock()
        """The lock for all of the caches, because even a read of one can serialize bodies of another."""

    def has_room_for(self, cache: Bodies) -> bool:
        """Return whether a cache may grow, because the budget is not used up or it has less than an equal share."""
        return self.used <= self.limit or cache.decoded_size * len(self.caches) <= self.limit

    def enforce(self) -> None:
        """Serialize bodies until the rest fit. The largest cache goes first, so that it can't crowd out the others."""
        goal = self.limit * (1 - _FREED_SHARE)
        for cache in sorted(self.caches, key=lambda cache: cache.decoded_size, reverse=True):
            cache.shrink(goal)


class Bodies:
    """Store object bodies by UID, in insertion order, and serialize those that exceed the budget."""

    def __init__(self, budget: Budget) -> None:
        self.decoded_size = 0
        self.kept: dict[str, Raw | bytes] = {}
        """Each body, or its serialized form, for which a reader calls `get`. Only this class modifies it."""
        self._recent = collections.OrderedDict[str, _Decoded]()
        """The bodies that were stored or decoded last, oldest first."""
        self._older: dict[str, _Decoded] = {}
        """The other decoded bodies, oldest first."""
        self._budget = budget
        with self._budget.lock:
            self._budget.caches.add(self)

    def __del__(self) -> None:
        self._charge(-self.decoded_size)  # without the lock, because garbage collection can start while it is held

    def get(self, uid: str) -> Raw | None:
        """Return a cached object's body, deserializing it if necessary and keeping it decoded for further use."""
        kept = self.kept.get(uid)
        if not isinstance(kept, bytes):
            return kept
        loaded: tuple[Raw, int] = marshal.loads(kept)
        raw, size = loaded
        with self._budget.lock:
            if self.kept.get(uid) is kept:
                self._hold(uid, raw, (size, kept))
        return raw

    def put(self, uid: str, raw: Raw) -> Raw | None:
        """Store a body, and return the one that it replaces, if any."""
        with self._budget.lock:
            before = self.kept.get(uid)
            self._hold(uid, raw, (estimate_size(raw), b""))
        return _decoded(before) if isinstance(before, bytes) else before

    def pop(self, uid: str) -> Raw:
        """Remove a body and return it. Raises `KeyError`."""
        with self._budget.lock:
            size, packed = self._recent.pop(uid, self._older.pop(uid, _NOT_DECODED))
            self._charge(-size - len(packed))
            kept = self.kept.pop(uid)
        return _decoded(kept) if isinstance(kept, bytes) else kept

    def shrink(self, goal: float) -> None:
        """Serialize bodies until all caches together use at most `goal` bytes. The caller holds the budget's lock."""
        while self._budget.used > goal and (self._older or len(self._recent) > MIN_DECODED):
            self._serialize(*(self._older.popitem() if self._older else self._recent.popitem(last=False)))

    def _hold(self, uid: str, raw: Raw, held: _Decoded) -> None:
        size, packed = held
        former_size, former_packed = self._recent.pop(uid, self._older.pop(uid, _NOT_DECODED))
        self.kept[uid] = raw
        self._recent[uid] = held
        self._charge(size + len(packed) - former_size - len(former_packed))
        if len(self._recent) > _RECENT:
            previous, entry = self._recent.popitem(last=False)
            if self._budget.has_room_for(self):
                self._older[previous] = entry
            else:
                # The older bodies stay. Otherwise, a pass over all objects would evict each one before reaching it.
                self._serialize(previous, entry)
        if self._budget.used > self._budget.limit:
            self._budget.enforce()

    def _serialize(self, uid: str, entry: _Decoded) -> None:
        size, packed = entry
        self._charge(-size - len(packed))
        self.kept[uid] = packed or _packed(self.kept[uid], size)

    def _charge(self, size: int) -> None:
        self.decoded_size += size
        self._budget.used += size


def _packed(raw: Raw | bytes, size: int) -> Raw | bytes:
    try:
        return marshal.dumps((raw, size))
    except ValueError:
        return raw  # not plain JSON, or nested too deeply


def _decoded(packed: bytes) -> Raw:
    raw: Raw = marshal.loads(packed)[0]
    return raw
