"""Reconcile a kind's owners, and the objects whose handlers found it missing, once its CRD is installed."""

from collections.abc import Iterable

from opkit._core.api.body import metadata
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.reconcile.triggers import Trigger
from opkit._runtime.cache.store import Store
from opkit._runtime.scheduling.scheduler import Scheduler


class MissingKinds:
    """Track which of one controller's objects wait for which kinds."""

    def __init__(self, store: Store, scheduler: Scheduler, owns: Iterable[ResourceSelector]) -> None:
        self._store = store
        self._scheduler = scheduler
        self._owns = frozenset(owns)
        self._waiting: dict[ResourceSelector, dict[str, None]] = {}
        self._awaited_by_all: set[ResourceSelector] = set()
        """The missing kinds in `owns`. A handler may depend on one without a request for it, as by reading its CRD."""

    def add(self, uid: str, selector: ResourceSelector) -> None:
        """Record that an object's handler has found a kind missing."""
        if self._scheduler.runs_here:
            self._waiting.setdefault(selector, {})[uid] = None

    def note_unserved(self, selectors: Iterable[ResourceSelector]) -> None:
        """Record kinds that discovery lacks. With a shared queue, any object may have needed them in some process."""
        for selector in selectors:
            self._waiting.setdefault(selector, {})
            if selector in self._owns:
                self._awaited_by_all.add(selector)

    def on_removed(self, resource: Resource) -> None:
        """Record that a watch has found its resource missing."""
        self.note_unserved(selector for selector in self._owns if selector.select([resource]))

    def forget(self, uid: str) -> None:
        for uids in self._waiting.values():
            uids.pop(uid, None)

    def on_served(self, resource: Resource, namespace: str | None) -> None:
        """Reconcile the waiting objects regardless of their backoff, because a watch of the resource works."""
        for selector in [selector for selector in self._waiting if selector.select([resource])]:
            waiting = self._waiting.pop(selector)
            if selector in self._awaited_by_all and self._scheduler.runs_here:
                self._awaited_by_all.remove(selector)
                waiting = dict.fromkeys(self._store)
            for uid in waiting if self._scheduler.runs_here else self._store:
                if uid in waiting and not self._is_in(uid, namespace):
                    self.add(uid, selector)  # `secondary()` would raise until its own namespace is listed
                else:
                    self._scheduler.schedule(uid, 0.0, Trigger.SECONDARY, reset_backoff=True)

    def _is_in(self, uid: str, namespace: str | None) -> bool:
        return namespace is None or metadata(self._store.get(uid) or {}).get("namespace") in (None, namespace)
