"""
A kind: what all versions of a resource share, since they show the same objects.

An object has one lock, one journal and one memo, whatever version it is looked at through, and a cleanup that one
version has done is done for all. Made with the first resource of the kind; never knows which versions there are.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol

from opkit._runtime.cache.store import Store
from opkit._runtime.controller.finalizers import Cleanups
from opkit._runtime.controller.foreign_finalizers import UnknownFinalizers
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.handlers.values import Memo
from opkit._runtime.observers.decision_log import DecisionLog
from opkit._runtime.observers.observer import Observers
from opkit._workqueue.coordinator import Coordinator


class Member(Protocol):
    """A resource of the kind."""

    @property
    def stores(self) -> dict[tuple[str | None, str | None], Store]: ...

    def owes_delete(self, uid: str) -> bool: ...


class Kind:
    """The shared rooms of one kind."""

    def __init__(self, runtime: Runtime) -> None:
        settings = runtime.settings
        self.decision_log = DecisionLog(runtime.clock.now)
        self.observer = Observers(self.decision_log, runtime.observer)
        """Who is told what happens to objects of the kind."""
        self.coordinator = Coordinator(
            clock=runtime.clock,
            limit=settings.parallel.limit,
            conflict=settings.parallel.conflict,
            requeue_delay=settings.parallel.requeue_delay,
            lead=runtime.lead,
            on_bug=runtime.observer.on_bug,
        )
        self.memos: dict[str, Memo] = {}
        self.cleanups = Cleanups()
        self.unknown_finalizers = UnknownFinalizers()
        self._members: list[Member] = []

    def join(self, member: Member) -> None:
        """One more resource shows the objects of this kind."""
        self._members.append(member)

    def forget(self, uid: str, name: str) -> None:
        """Nothing of an object that no store knows any more is kept, but what explains its end."""
        if any(uid in store for store in self._stores()):
            return
        self.cleanups.forget(uid)
        self.decision_log.close(uid, name)
        self.drop_memo(uid)

    def drop_memo(self, uid: str) -> None:
        """Forget the author's values about an object that nobody knows any more, or is still to be told of."""
        if any(uid in store for store in self._stores()):
            return
        if not any(member.owes_delete(uid) for member in self._members):
            self.memos.pop(uid, None)

    def _stores(self) -> Iterable[Store]:
        return (store for member in self._members for store in member.stores.values())
