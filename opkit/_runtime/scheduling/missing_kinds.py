"""Reconcile the objects whose handlers found a kind missing, once its CRD is installed (rule 13.6)."""

from __future__ import annotations

from collections.abc import Iterable

from opkit._core.api.body import metadata
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.reconcile.triggers import Trigger
from opkit._runtime.cache.store import Store
from opkit._runtime.scheduling.scheduler import Scheduler


class MissingKinds:
    """Track which of one controller's objects wait for which kinds."""

    def __init__(self, store: Store, scheduler: Scheduler) -> None:
        self._store = store
        self._scheduler = scheduler
        self._waiting: dict[ResourceSelector, dict[str, None]] = {}

    def add(self, uid: str, selector: ResourceSelector) -> None:
        """Record that an object's handler has found a kind missing."""
        if self._scheduler.runs_here:
            self._waiting.setdefault(selector, {})[uid] = None

    def note_unserved(self, selectors: Iterable[ResourceSelector]) -> None:
        """Record kinds that discovery lacks. With a shared queue, any object may have needed them in some process."""
        for selector in selectors:
            self._waiting.setdefault(selector, {})

    def forget(self, uid: str) -> None:
        """Stop an object from waiting."""
        for uids in self._waiting.values():
            uids.pop(uid, None)

    def on_served(self, resource: Resource, namespace: str | None) -> None:
        """Reconcile the waiting objects regardless of their backoff, because a watch of the resource works."""
        for selector in [selector for selector in self._waiting if selector.select([resource])]:
            waiting = self._waiting.pop(selector)
            for uid in waiting if self._scheduler.runs_here else self._store:
                if uid in waiting and not self._is_in(uid, namespace):
                    self.add(uid, selector)  # `secondary()` would raise until its own namespace is listed
                else:
                    self._scheduler.schedule(uid, 0.0, Trigger.SECONDARY, reset_backoff=True)

    def _is_in(self, uid: str, namespace: str | None) -> bool:
        return namespace is None or metadata(self._store.get(uid) or {}).get("namespace") in (None, namespace)
