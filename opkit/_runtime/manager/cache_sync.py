"""
Delay the first reconciles in each namespace until the caches of its secondary resources are synced.

A failed or slow list delays a namespace only for a limited time, and never delays other namespaces. Once its reconciles
have started, a namespace is delayed again only for the list of its primary objects that follows a takeover.
"""

import asyncio
from collections.abc import Collection, Iterable, Mapping

from opkit._core.api.protocol import WatchScope
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.manager.grouping import ResourceKey
from opkit._runtime.manager.served_resource import ServedResource

# Seconds to wait for a list to finish or fail. After that, the first reconciles start without it.
_SYNC_TIMEOUT = 30.0

_CacheKey = tuple[ResourceKey, str | None]
"""The key of one cache that can be synced: a resource, and a namespace or `None` for all namespaces."""


class CacheSync:
    """Delay the first reconciles in each namespace until the caches of the secondary resources have synced."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._sources: dict[ResourceKey, set[ResourceKey]] = {}
        self._expected: dict[ResourceKey, dict[str | None, dict[WatchScope, asyncio.TimerHandle]]] = {}
        """By resource and namespace: the watches whose lists are awaited, with their timeouts."""
        self._relisting: set[tuple[ResourceKey, WatchScope]] = set()
        self._settled: set[_CacheKey] = set()
        self._opened: set[_CacheKey] = set()
        self._served: Mapping[ResourceKey, ServedResource] = {}
        self._watched: frozenset[ResourceKey] = frozenset()
        self._namespaces: frozenset[str | None] = frozenset()

    def add_source(self, primary: ResourceKey, source: ResourceKey) -> None:
        """Make the first reconciles of a primary resource wait for the cache of `source`."""
        self._sources.setdefault(primary, set()).add(source)

    def remove(self, primary: ResourceKey) -> None:
        """Forget a resource whose watches have stopped, and whose controllers are removed."""
        self._sources.pop(primary, None)
        self._expected.pop(primary, None)

    def expect(self, resource_key: ResourceKey, scope: WatchScope) -> None:
        """Make reconciles wait for a new watch's list, up to a timeout, unless its objects are cached."""
        if (resource_key, scope.namespace) not in self._settled:
            self._start_timer(resource_key, scope)

    def expect_again(self, resource_key: ResourceKey, scope: WatchScope) -> None:
        """Make the reconciles of a primary resource wait, up to a timeout, until one of its watches has relisted."""
        self._start_timer(resource_key, scope)
        self._relisting.add((resource_key, scope))
        self._adjust({scope.namespace})

    def settle(self, resource_key: ResourceKey, scope: WatchScope) -> None:
        """Stop waiting for a watch's initial list, because it has finished, failed or timed out."""
        if self._cancel_timer(resource_key, scope):
            if scope.namespace not in self._expected[resource_key]:
                self._settled.add((resource_key, scope.namespace))
            self._adjust({scope.namespace})

    def forget(self, resource_key: ResourceKey, scope: WatchScope) -> None:
        """Forget that a stopped watch was synced, so that reconciles wait for its list again if it restarts."""
        self._cancel_timer(resource_key, scope)
        self._settled.discard((resource_key, scope.namespace))
        self._opened.discard((resource_key, scope.namespace))

    def set(
        self,
        served: Mapping[ResourceKey, ServedResource],
        watched: frozenset[ResourceKey],
        namespaces: frozenset[str | None],
        stopped: Iterable[tuple[ResourceKey, WatchScope]] = (),
    ) -> None:
        """Update the watched resources and namespaces after API discovery, and stop waiting for stopped watches."""
        changed = set(namespaces ^ self._namespaces)
        if watched != self._watched:
            changed.add(None)
        for resource_key, scope in stopped:
            self._cancel_timer(resource_key, scope)
            changed.add(scope.namespace)
        self._served = served
        self._watched = watched
        self._namespaces = namespaces
        self._adjust(changed)

    def _start_timer(self, resource_key: ResourceKey, scope: WatchScope) -> None:
        timers = self._expected.setdefault(resource_key, {}).setdefault(scope.namespace, {})
        if scope not in timers:
            clock = self._runtime.clock
            timers[scope] = clock.call_at(clock.now() + _SYNC_TIMEOUT, self.settle, resource_key, scope)

    def _cancel_timer(self, resource_key: ResourceKey, scope: WatchScope) -> bool:
        """Stop waiting for a watch's list, and return whether it was awaited."""
        timers = self._expected.get(resource_key, {}).get(scope.namespace, {})
        if scope not in timers:
            return False
        timers.pop(scope).cancel()
        if not timers:
            del self._expected[resource_key][scope.namespace]
        self._relisting.discard((resource_key, scope))
        return True

    def _adjust(self, changed: Collection[str | None]) -> None:
        """Block or unblock the reconciles that depend on the watches of these namespaces (`None` for cluster-wide)."""
        affected = {None, *changed, *(self._namespaces if None in changed else ())}
        for namespace in sorted(affected, key=str):  # set order varies between processes
            # All API versions of a kind share a coordinator, and wait together.
            closed = set()
            for primary, served in self._served.items():
                if self._awaits_first_sync(primary, namespace):
                    if self._is_missing(primary, namespace):
                        closed.add(id(served.coordinator))
                    else:
                        self._opened.add((primary, namespace))
                if self._is_relisting(primary, namespace):
                    closed.add(id(served.coordinator))
            for served in self._served.values():
                served.coordinator.set_gate(namespace, is_closed=id(served.coordinator) in closed)

    def _awaits_first_sync(self, primary: ResourceKey, namespace: str | None) -> bool:
        """Return whether a resource is watched in a namespace, and its reconciles there have yet to be unblocked."""
        namespaces = self._namespaces if self._served[primary].resource.namespaced else (None,)
        return primary in self._watched and namespace in namespaces and (primary, namespace) not in self._opened

    def _is_relisting(self, primary: ResourceKey, namespace: str | None) -> bool:
        return any((primary, scope) in self._relisting for scope in self._expected.get(primary, {}).get(namespace, ()))

    def _is_missing(self, primary: ResourceKey, namespace: str | None) -> bool:
        """Return whether a secondary resource is still being listed in `namespace`, or anywhere if that is `None`."""
        return any(
            namespace is None or None in unlisted or namespace in unlisted
            for source in self._sources.get(primary, ())
            if (unlisted := self._expected.get(source))
        )

    def stop_waiting(self) -> None:
        """Cancel the timers that limit how long reconciles wait for a cache sync. This is for shutdown."""
        for by_namespace in self._expected.values():
            for timers in by_namespace.values():
                for timer in timers.values():
                    timer.cancel()
        self._expected.clear()
