"""Record which cached objects may be older than a state that this operator has acted on (rule 1.17)."""

import math
from collections.abc import Sized

from opkit._core.api.body import Raw, identity, metadata
from opkit._core.bounded_dict import BoundedDict
from opkit._runtime.cache.progress import version_number

UNKNOWN = math.inf
"""The resource version of an object after a write whose result this process has not seen."""

# Names to remember beyond the cache's size. An object outside the watch's selector never arrives.
_MAX_UNCACHED = 10_000

_Name = tuple[str | None, str]


class Freshness:
    """Store why the objects of one cache must be read from the API server before a handler gets them."""

    def __init__(self, cached: Sized) -> None:
        self._cached = cached
        self._required: BoundedDict[_Name, float] = BoundedDict(_MAX_UNCACHED)
        """Versions by name, not by UID, because a lagging cache may lack the object or hold its predecessor."""
        self.taken_over: set[str] = set()
        """The UIDs of the objects that another replica may have handled, and that were not listed or read since."""

    def require(self, name: _Name, cached: Raw | None, version: float) -> None:
        """Record that the object with this name has reached a resource version, which the cache may lack."""
        if version > (version_number(cached) or 0):
            # The limit never shrinks, because dropping a version would let a handler get an outdated body.
            self._required.limit = max(self._required.limit, len(self._cached) + _MAX_UNCACHED)
            self._required[name] = max(version, self._required.pop(name, 0))

    def is_outdated(self, cached: Raw) -> bool:
        """Return whether a cached body may be older than a state that this operator has acted on."""
        if self._required and (name := _name_of(cached)) in self._required:
            if self._required[name] > (version_number(cached) or 0):
                return True
            del self._required[name]
        return bool(self.taken_over) and identity(cached) in self.taken_over

    def confirm(self, response: Raw) -> None:
        """Record that the cache holds a response, which shows the object's current state."""
        self._required.pop(_name_of(response), None)
        self.taken_over.discard(identity(response))


def _name_of(raw: Raw) -> _Name:
    return metadata(raw).get("namespace"), metadata(raw).get("name", "")
