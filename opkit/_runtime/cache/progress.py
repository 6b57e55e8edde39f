"""Track how far the watches of one resource have progressed."""

from __future__ import annotations

from typing import Any, Protocol

from opkit._core.api.protocol import Batch, Mark

Scope = str | None
"""The namespace of a watch, or `None` for a cluster-wide one."""


def version_number(raw: Any) -> int | None:
    """Return an object's resource version as a number. Aggregated API servers may use other strings."""
    try:
        return int(raw["metadata"]["resourceVersion"])
    except (TypeError, KeyError, ValueError):
        return None


class ProgressListener(Protocol):
    """Receive the progress of watches."""

    def on_synced(self) -> None:
        """Handle the completion of a list for a scope that was not synced."""

    def on_advanced(self, scope: Scope) -> None:
        """Handle the watch of a scope having delivered new events."""

    def on_reset(self, scope: Scope) -> None:
        """Discard the state of a scope that is no longer watched, or whose history was rolled back."""


class WatchProgress:
    """Record which scopes (a namespace, or the whole cluster) are listed, and the resource version of each watch."""

    def __init__(self) -> None:
        self.scopes: frozenset[Scope] = frozenset()
        self.synced: set[Scope] = set()
        self.versions: dict[Scope, int] = {}
        self.listeners: list[ProgressListener] = []

    def scope_of(self, namespace: str | None) -> Scope:
        """Return the scope whose watch would show an object in this namespace."""
        return None if None in self.scopes else namespace

    def set_scopes(self, scopes: frozenset[Scope]) -> None:
        """Set the scopes in which the resource is watched, and reset the state of the removed ones."""
        removed, self.scopes = self.scopes - scopes, scopes
        for scope in removed:
            self.synced.discard(scope)
            self._reset(scope)

    def set_synced(self, scope: Scope, is_synced: bool) -> None:
        """Record whether the cache holds a complete list of a scope."""
        if not is_synced:
            self.synced.discard(scope)
        elif scope not in self.synced:
            self.synced.add(scope)
            for listener in self.listeners:
                listener.on_synced()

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
