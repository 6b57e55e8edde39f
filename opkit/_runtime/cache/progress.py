"""Track whether the watches of one resource have synced, and which resource version each has reached."""

from collections.abc import Callable, Collection
from typing import Any, Protocol

from opkit._core.api.namespace_patterns import matches
from opkit._core.api.protocol import Batch, Mark
from opkit.errors import ApiError

Scope = str | None
"""The namespace of a watch, or `None` for a cluster-wide one."""


def version_number(raw: Any) -> int | None:
    """
    Return an object's resource version as an integer, or `None` if it is not one, as with some aggregated API servers.
    """
    try:
        return int(raw["metadata"]["resourceVersion"])
    except TypeError, KeyError, ValueError:
        return None


class ProgressListener(Protocol):
    """Receive a call when a watch syncs, delivers events or is reset."""

    def on_synced(self, scope: Scope) -> None:
        """Receive notice that the cache of a namespace, or of the whole cluster, has synced or was denied."""

    def on_advanced(self, scope: Scope) -> None:
        """
        Receive notice that new watch events were applied to the cache of a namespace (`None` for the whole cluster).
        """

    def on_reset(self, scope: Scope) -> None:
        """
        Discard all data about a namespace (`None` for all), because its watch has stopped or etcd was restored from a
        backup.
        """


class WatchProgress:
    """
    Record which namespaces of a resource have a synced cache, and the resource version that each watch has reached.
    """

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
        self.health_checks: dict[Scope, Callable[[], bool]] = {}
        """The functions that return whether each watch is working."""
        self.errors: dict[Scope, ApiError | None] = {}
        """The current error of each watch, with advice."""
        self.on_change: list[Callable[[], None]] = []
        """The functions to call after a watch has listed, failed or recovered."""

    def scope_of(self, namespace: str | None) -> Scope:
        """
        Return the key of the watch that covers a namespace: `None` if there is a cluster-wide watch, or else the
        namespace.
        """
        return None if None in self.scopes else namespace

    def is_missing(self, unwatched: str) -> bool:
        """Return whether an unwatched namespace is known to be empty, because it would be watched if it existed."""
        return any(matches(unwatched, pattern) for pattern in self.complete_patterns)

    def is_watching(self, namespace: str | None) -> bool:
        """Return whether the cache of a namespace is complete, and its watch has not failed since it last connected."""
        check = self.health_checks.get(self.scope_of(namespace))
        return check is not None and check()

    def set_scopes(self, scopes: frozenset[Scope]) -> None:
        """
        Set the watched namespaces (`None` for the whole cluster), and forget the progress of those no longer watched.
        """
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
        for listener in self.listeners:
            listener.on_advanced(scope)

    def _reset(self, scope: Scope) -> None:
        self.versions.pop(scope, None)
        for listener in self.listeners:
            listener.on_reset(scope)
