"""
Store the state that all API versions of a resource share.

An object has one lock, one history for `opkit explain` and one `memo`, regardless of the version through which it is
watched. A finalizer that has succeeded in one version counts for all.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol

from opkit._runtime.cache.store import Store
from opkit._runtime.controller.error_condition import ErrorConditions
from opkit._runtime.controller.finalizers import FinalizerResults
from opkit._runtime.controller.foreign_finalizers import UnknownFinalizers
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.handlers.values import Memo
from opkit._runtime.observers.decision_log import DecisionLog
from opkit._runtime.observers.observer import Observers
from opkit._workqueue.coordinator import Coordinator


class WatchedKindVersion(Protocol):
    """Expose the caches and pending delete handler calls of one watched API version of a kind."""

    @property
    def stores(self) -> dict[tuple[str | None, str | None], Store]: ...

    def has_pending_delete(self, uid: str) -> bool: ...


class KindState:
    """
    Store the state that all API versions of one kind share: object locks, reconcile history, `memo`s and finalizer
    results.
    """

    def __init__(self, runtime: Runtime) -> None:
        settings = runtime.settings
        self.decision_log = DecisionLog(runtime.clock.now)
        self.observer = Observers(self.decision_log, runtime.observer)
        """
        The observer that forwards this kind's events to the history for `opkit explain`, and to the operator's
        observers.
        """
        self.coordinator = Coordinator(
            clock=runtime.clock,
            limit=settings.parallel.limit,
            conflict=settings.parallel.conflict,
            requeue_delay=settings.parallel.requeue_delay,
            lead=runtime.lead,
            on_bug=runtime.observer.on_bug,
        )
        self.memos: dict[str, Memo] = {}
        self.cleanups = FinalizerResults()
        self.unknown_finalizers = UnknownFinalizers()
        self.error_conditions = ErrorConditions()
        self._members: list[WatchedKindVersion] = []

    def join(self, member: WatchedKindVersion) -> None:
        """Register a watched API version of this kind."""
        self._members.append(member)

    def forget(self, uid: str, name: str) -> None:
        """
        Drop the `memo` and finalizer results of an object that is no longer cached, and archive its `opkit explain`
        history.
        """
        if any(uid in store for store in self._stores()):
            return
        self.cleanups.forget(uid)
        self.decision_log.close(uid, name)
        self.drop_memo(uid)

    def drop_memo(self, uid: str) -> None:
        """
        Drop an object's `memo` (its handlers' in-memory data), unless it is still cached or awaits a delete handler
        call.
        """
        if any(uid in store for store in self._stores()):
            return
        if not any(member.has_pending_delete(uid) for member in self._members):
            self.memos.pop(uid, None)

    def _stores(self) -> Iterable[Store]:
        return (store for member in self._members for store in member.stores.values())
