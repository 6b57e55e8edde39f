"""
Delay the first reconciles in each namespace until the caches of its secondary resources are synced.

A failed or slow list delays a namespace only for a limited time, and never delays other namespaces. Once its reconciles
have started, a namespace is delayed again only for the list of its primary objects that follows a takeover.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping

from opkit._core.api.protocol import WatchScope
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.manager.grouping import ResourceKey
from opkit._runtime.manager.served_resource import ServedResource

# Seconds to wait for a list to finish or fail. After that, the first reconciles start without it.
_SYNC_TIMEOUT = 30.0

_CacheKey = tuple[ResourceKey, str | None]
"""The key of one cache that can be synced: a resource, and a namespace or `None` for all namespaces."""


class CacheSync:
    """
    Delay the first reconciles of each primary resource and namespace until the caches of its secondary resources sync.
    """

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._sources: dict[ResourceKey, set[ResourceKey]] = {}
        self._expected: dict[tuple[ResourceKey, WatchScope], asyncio.TimerHandle] = {}
        self._relisting: set[tuple[ResourceKey, WatchScope]] = set()
        self._settled: set[_CacheKey] = set()
        self._opened: set[_CacheKey] = set()
        self._served: Mapping[ResourceKey, ServedResource] = {}
        self._watched: set[ResourceKey] = set()
        self._namespaces: frozenset[str | None] = frozenset()

    def add_source(self, primary: ResourceKey, source: ResourceKey) -> None:
        """
        Make the first reconciles of a primary resource wait until the cache of the secondary resource `source` is
        synced.
        """
        self._sources.setdefault(primary, set()).add(source)

    def expect(self, resource_key: ResourceKey, scope: WatchScope) -> None:
        """
        Record that reconciles must wait, up to a timeout, for a new watch's initial list, unless its objects are
        already cached.
        """
        if (resource_key, scope.namespace) not in self._settled:
            due = self._runtime.clock.now() + _SYNC_TIMEOUT
            self._expected[resource_key, scope] = self._runtime.clock.call_at(due, self.settle, resource_key, scope)

    def expect_again(self, resource_key: ResourceKey, scope: WatchScope) -> None:
        """Make the reconciles of a primary resource wait, up to a timeout, until one of its watches has relisted."""
        if (resource_key, scope) not in self._expected:
            due = self._runtime.clock.now() + _SYNC_TIMEOUT
            self._expected[resource_key, scope] = self._runtime.clock.call_at(due, self.settle, resource_key, scope)
        self._relisting.add((resource_key, scope))
        self._adjust()

    def settle(self, resource_key: ResourceKey, scope: WatchScope) -> None:
        """Stop waiting for a watch's initial list, because it has finished, failed or timed out."""
        timer = self._expected.pop((resource_key, scope), None)
        if timer is not None:
            timer.cancel()
            if not any(
                watch_key[0] == resource_key and watch_key[1].namespace == scope.namespace
                for watch_key in self._expected
            ):
                self._settled.add((resource_key, scope.namespace))
            self._adjust()

    def forget(self, resource_key: ResourceKey, scope: WatchScope) -> None:
        """Forget that a stopped watch was synced, so that reconciles wait for its list again if it restarts."""
        timer = self._expected.pop((resource_key, scope), None)
        if timer is not None:
            timer.cancel()
        self._settled.discard((resource_key, scope.namespace))
        self._opened.discard((resource_key, scope.namespace))

    def set(
        self,
        served: Mapping[ResourceKey, ServedResource],
        watch_keys: Iterable[tuple[ResourceKey, WatchScope]],
        namespaces: frozenset[str | None],
    ) -> None:
        """Update the watched resources, their watches and the namespaces after API discovery."""
        wanted = set(watch_keys)
        for watch_key in [watch_key for watch_key in self._expected if watch_key not in wanted]:
            self._expected.pop(watch_key).cancel()
        self._served, self._namespaces = served, namespaces
        self._watched = {resource_key for resource_key, _ in wanted}
        self._adjust()

    def _adjust(self) -> None:
        """
        Unblock reconciles in the namespaces whose secondary resources are synced. All API versions of a kind wait
        together.
        """
        closed: dict[int, set[str | None]] = {}
        self._relisting &= self._expected.keys()
        for primary, served in self._served.items():
            gates = closed.setdefault(id(served.coordinator), set())
            gates.update(scope.namespace for resource_key, scope in self._relisting if resource_key == primary)
            if primary not in self._watched:
                continue  # not served now; its first reconciles wait again when it returns
            for namespace in self._namespaces if served.resource.namespaced else (None,):
                if (primary, namespace) not in self._opened:
                    if self._is_missing(primary, namespace):
                        gates.add(namespace)
                    else:
                        self._opened.add((primary, namespace))
        for served in self._served.values():
            served.coordinator.set_gates(frozenset(closed[id(served.coordinator)]))

    def _is_missing(self, primary: ResourceKey, namespace: str | None) -> bool:
        """Return whether a secondary resource is still being listed in `namespace`, or anywhere if that is `None`."""
        return any(
            resource_key in self._sources.get(primary, ())
            and (None in (namespace, scope.namespace) or scope.namespace == namespace)
            for resource_key, scope in self._expected
        )

    def stop_waiting(self) -> None:
        """Cancel the timers that limit how long reconciles wait for a cache sync. This is for shutdown."""
        for timer in self._expected.values():
            timer.cancel()
        self._expected.clear()
