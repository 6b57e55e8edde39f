"""Track how current a cache is: how far its watches have got, and which objects may be outdated (rule 1.17)."""

import math
from collections.abc import Callable, Collection, Sized
from typing import Any, Protocol

from opkit._core.api.body import Raw, identity, name_of
from opkit._core.api.namespace_patterns import matches
from opkit._core.api.protocol import Batch, Mark
from opkit._core.bounded_dict import BoundedDict
from opkit.errors import ApiError

Scope = str | None
"""The namespace of a watch, or `None` for a cluster-wide one."""

UNKNOWN = math.inf
"""The resource version of an object after a write whose result this process has not seen."""

# Names to remember beyond the cache's size. An object outside the watch's selector never arrives.
_MAX_UNCACHED = 10_000

_Name = tuple[str | None, str]


def version_number(raw: Any) -> int | None:
    """Return the resource version as an integer, which it need not be on an aggregated API server."""
    try:
        return int(raw["metadata"]["resourceVersion"])
    except TypeError, KeyError, ValueError:
        return None


class ProgressListener(Protocol):
    """Receive a call when a watch syncs, delivers events or is reset."""

    def on_synced(self, scope: Scope) -> None:
        """Receive notice that the cache of a namespace, or of the whole cluster, has synced or was denied."""

    def on_advanced(self, scope: Scope) -> None:
        """Receive notice that new events were applied to the cache, while the listener is in `ahead`."""

    def on_reset(self, scope: Scope) -> None:
        """Discard all data about a scope, because its watch has stopped or etcd was restored."""


class WatchProgress:
    """Record which namespaces of a resource are synced, and the version that each watch has reached."""

    def __init__(self) -> None:
        self.scopes: frozenset[Scope] = frozenset()
        self.complete_patterns: Collection[str] = ()
        """The patterns that match no namespace with objects, apart from those in `scopes`."""
        self.synced: set[Scope] = set()
        self.unsynced: set[Scope] = set()
        """The watched namespaces that are not in `synced`."""
        self.denied: set[Scope] = set()
        """The namespaces whose last list the API server has denied."""
        self.versions: dict[Scope, int] = {}
        self.listeners: list[ProgressListener] = []
        self.ahead: dict[ProgressListener, None] = {}
        """The listeners that hold responses which the watch has yet to deliver."""
        self.health_checks: dict[Scope, Callable[[], bool]] = {}
        """The functions that return whether each watch is working."""
        self.errors: dict[Scope, ApiError | None] = {}
        """The current error of each watch, with advice."""
        self.on_change: list[Callable[[], None]] = []
        """The functions to call after a watch has listed, failed or recovered."""

    def scope_of(self, namespace: str | None) -> Scope:
        """Return the scope of the watch that covers a namespace."""
        return None if None in self.scopes else namespace

    def is_missing(self, unwatched: str) -> bool:
        """Return whether an unwatched namespace is known to be empty, because it would be watched if it existed."""
        return any(matches(unwatched, pattern) for pattern in self.complete_patterns)

    def is_watching(self, namespace: str | None) -> bool:
        """Return whether the cache of a namespace is complete, and its watch has not failed since it last connected."""
        check = self.health_checks.get(None if None in self.scopes else namespace)
        return check is not None and check()

    def set_scopes(self, scopes: frozenset[Scope]) -> None:
        """Set the watched scopes, and forget the progress of the others."""
        removed, self.scopes = self.scopes - scopes, scopes
        self.unsynced = set(scopes - self.synced)
        for scope in removed:
            self.synced.discard(scope)
            self.denied.discard(scope)
            self.health_checks.pop(scope, None)
            self.errors.pop(scope, None)
            self._reset(scope)

    def set_synced(self, scope: Scope, is_synced: bool) -> None:
        """Record whether the cache holds a complete list of a namespace (`None` for the whole cluster)."""
        if not is_synced:
            self.synced.discard(scope)
            self.unsynced |= self.scopes & {scope}
        elif scope not in self.synced:
            self.synced.add(scope)
            self.unsynced.discard(scope)
            for listener in self.listeners:
                listener.on_synced(scope)

    def set_denied(self, namespace: str, is_denied: bool) -> None:
        """Record whether the list of a namespace is denied, so that other namespaces need not wait for it."""
        if not is_denied:
            self.denied.discard(namespace)
        elif namespace not in self.denied:
            self.denied.add(namespace)
            for listener in self.listeners:
                listener.on_synced(namespace)

    def set_error(self, scope: Scope, error: ApiError | None) -> None:
        """Record the error of a watch, if any, as the last part of its new state."""
        self.errors[scope] = error
        for listener in self.on_change:
            listener()

    def advance(self, scope: Scope, batch: Batch) -> None:
        """Record the resource version of a batch of events that has been applied to the cache."""
        # Lists are not ordered by version. The bookmark that follows a list has its version.
        if not self.listeners or isinstance(batch, Mark) or not batch or batch[-1][0] == "LISTED":
            return
        type_, raw = batch[-1]
        if (version := version_number(raw)) is not None:
            if type_ == "BOOKMARK" and version < self.versions.get(scope, 0):
                self._reset(scope)  # etcd was restored from a backup
            self.versions[scope] = version
        for listener in [*self.ahead]:
            listener.on_advanced(scope)

    def _reset(self, scope: Scope) -> None:
        self.versions.pop(scope, None)
        for listener in self.listeners:
            listener.on_reset(scope)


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
        if self._required and (name := name_of(cached)) in self._required:
            if self._required[name] > (version_number(cached) or 0):
                return True
            del self._required[name]
        return bool(self.taken_over) and identity(cached) in self.taken_over

    def confirm(self, name: _Name, uid: str) -> None:
        """Record that the cache holds a response, which shows the object's current state."""
        self._required.pop(name, None)
        self.taken_over.discard(uid)
