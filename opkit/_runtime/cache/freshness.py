"""Record which cached objects may be older than a state that this operator has acted on (guarantee 1.17)."""

from __future__ import annotations

import math

from opkit._core.api.body import Raw
from opkit._runtime.cache.progress import version_number

UNKNOWN = math.inf
"""The resource version of an object after a write whose result this process has not seen."""


class Freshness:
    """Store, by UID, why the objects of one cache must be read from the API server before a handler gets them."""

    def __init__(self) -> None:
        self._required: dict[str, float] = {}
        self.taken_over: set[str] = set()
        """The objects that another replica may have handled, and that have not been listed or read since."""

    def require(self, uid: str, cached: Raw, version: float) -> None:
        """Record that an object has reached a resource version, which its cached body may lack."""
        if version > (version_number(cached) or 0):
            self._required[uid] = max(version, self._required.get(uid, 0))

    def is_outdated(self, uid: str, cached: Raw) -> bool:
        """Return whether a cached body may be older than a state that this operator has acted on."""
        if uid in self._required and self._required[uid] <= (version_number(cached) or 0):
            del self._required[uid]
        return uid in self._required or uid in self.taken_over

    def forget(self, uid: str) -> None:
        """Forget an object, because a response has shown its current state or it has left the cache."""
        self._required.pop(uid, None)
        self.taken_over.discard(uid)
