"""
Delay the first runs in each namespace until its secondary resources are listed.

A namespace is *gated* while it waits. A failed or slow list delays it only for a limited time, and never delays other
namespaces. An opened gate stays open while the namespace is watched.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping

from opkit._core.api.protocol import WatchScope
from opkit._runtime.controller.grouping import Naming
from opkit._runtime.controller.served_resource import ServedResource
from opkit._runtime.handlers.runtime import Runtime

# Seconds to wait for a list to finish or fail. After that, the first runs start without it.
_SYNC_TIMEOUT = 30.0

_Part = tuple[Naming, str | None]
"""The unit that is synced: a resource and a namespace, or `None` for all namespaces."""


class CacheSync:
    """Track which namespaces of the primary resources wait for a cache sync."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._sources: dict[Naming, set[Naming]] = {}
        self._expected: dict[tuple[Naming, WatchScope], asyncio.TimerHandle] = {}
        self._settled: set[_Part] = set()
        self._opened: set[_Part] = set()
        self._served: Mapping[Naming, ServedResource] = {}
        self._watched: set[Naming] = set()
        self._namespaces: frozenset[str | None] = frozenset()

    def add_source(self, primary: Naming, source: Naming) -> None:
        """Make the first runs of a primary resource wait for a secondary resource."""
        self._sources.setdefault(primary, set()).add(source)

    def expect(self, naming: Naming, scope: WatchScope) -> None:
        """Wait for the list of a new watch, unless its objects are already cached."""
        if (naming, scope.namespace) not in self._settled:
            due = self._runtime.clock.now() + _SYNC_TIMEOUT
            self._expected[naming, scope] = self._runtime.clock.call_at(due, self.settle, naming, scope)

    def settle(self, naming: Naming, scope: WatchScope) -> None:
        """Stop waiting for a watch's initial list, because it has finished, failed or timed out."""
        timer = self._expected.pop((naming, scope), None)
        if timer is not None:
            timer.cancel()
            if not any(place[0] == naming and place[1].namespace == scope.namespace for place in self._expected):
                self._settled.add((naming, scope.namespace))
            self._adjust()

    def forget(self, naming: Naming, scope: WatchScope) -> None:
        """Reset the state of a watch that has stopped and whose objects were dropped."""
        timer = self._expected.pop((naming, scope), None)
        if timer is not None:
            timer.cancel()
        self._settled.discard((naming, scope.namespace))
        self._opened.discard((naming, scope.namespace))

    def set(
        self,
        served: Mapping[Naming, ServedResource],
        places: Iterable[tuple[Naming, WatchScope]],
        namespaces: frozenset[str | None],
    ) -> None:
        """Update the watched resources, their watches and the namespaces after API discovery."""
        wanted = set(places)
        for place in [place for place in self._expected if place not in wanted]:
            self._expected.pop(place).cancel()
        self._served, self._namespaces = served, namespaces
        self._watched = {naming for naming, _ in wanted}
        self._adjust()

    def _adjust(self) -> None:
        """
        Let runs start in the namespaces whose secondary resources are listed. API versions of a kind wait together.
        """
        closed: dict[int, set[str | None]] = {}
        for primary, served in self._served.items():
            gates = closed.setdefault(id(served.coordinator), set())
            if primary not in self._watched:
                continue  # not served now; its first runs wait again when it returns
            for namespace in self._namespaces if served.resource.namespaced else (None,):
                if (primary, namespace) not in self._opened:
                    if self._is_missing(primary, namespace):
                        gates.add(namespace)
                    else:
                        self._opened.add((primary, namespace))
        for served in self._served.values():
            served.coordinator.set_gates(frozenset(closed[id(served.coordinator)]))

    def _is_missing(self, primary: Naming, namespace: str | None) -> bool:
        """Return whether a secondary resource is still being listed in `namespace`, or anywhere if that is `None`."""
        return any(
            naming in self._sources.get(primary, ())
            and (None in (namespace, scope.namespace) or scope.namespace == namespace)
            for naming, scope in self._expected
        )

    def stop_waiting(self) -> None:
        """Cancel all sync timeouts."""
        for timer in self._expected.values():
            timer.cancel()
        self._expected.clear()
