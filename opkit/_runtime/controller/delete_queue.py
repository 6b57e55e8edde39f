"""
The delete lane: the delete handler of one controller, and the objects that it is still to be told of.

Takes the deletions that the sieve let through; calls the delete handler for each, after the run of that object that
is under way (semantics: 9.3). It is not told any more of an object that comes back: that would undo what the next run
does. Never says that an object is deleted which may live on.
"""

from __future__ import annotations

import asyncio
import dataclasses
import logging
from collections.abc import Callable
from typing import Protocol

from opkit._core.api.body import Raw, reference
from opkit._core.api.resource import ServedAs
from opkit._core.counters import ControllerCounters
from opkit._core.reconcile.report import Outcome, Report
from opkit._core.reconcile.triggers import DeleteReason, Trigger
from opkit._runtime.cache.store import Change
from opkit._runtime.controller.reconciler import Reconciler
from opkit._runtime.controller.results import Results
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.writer.writer import ObjectGone
from opkit._workqueue.coordinator import ControllerQueue, Coordinator
from opkit._workqueue.queue import Added, InMemoryQueue
from opkit._workqueue.requests import Request
from opkit.errors import ApiError

logger = logging.getLogger("opkit.objects")

# Times that a failed delete handler is called again: it is told for information (semantics: 9.2).
_RETRIES = 2

# Times that it is asked whether an object lives on that a watch with a selector shows no more. Without an answer the
# handler waits; in the end it is told that nobody knows.
_DOUBTS = 5

# There is no trigger for a deletion: a delete handler is told the reason instead.
_MODIFIED = frozenset({Trigger.MODIFIED})


@dataclasses.dataclass(eq=False, slots=True)
class _Owed:
    """The delete handler is still to be told of an object."""

    reason: DeleteReason
    doubts: int = 0


class Controller(Protocol):
    """The controller whose delete handler it is."""

    name: str
    stats: ControllerCounters

    def note_run(self, request: Request, report: Report, again: Request | None, now: float) -> None:
        """The delete handler has been called by now, and is to be called again for this request."""

    def note_told(self, uid: str) -> None:
        """It has been told of this object, or is not to be any more."""


class DeleteQueue:
    """What one controller's delete handler is still to be told."""

    def __init__(
        self,
        controller: Controller,
        *,
        resource: ServedAs,
        runtime: Runtime,
        coordinator: Coordinator,
        reconciler: Reconciler,
        results: Results,
        asks: bool,
    ) -> None:
        """`asks` tells that a deletion in the stream may only mean that the object has left the selector."""
        self._controller = controller
        self._resource = resource
        self._runtime = runtime
        self._coordinator = coordinator
        self._reconciler = reconciler
        self._results = results
        self._asks = asks
        self._pending: dict[str, _Owed] = {}
        # A lane of its own, which comes first: what it tells never mixes with requests of another object of the name.
        self._lane = ControllerQueue(
            f"{controller.name} (delete)", InMemoryQueue(), self._serve, urgent=True, stats=controller.stats
        )
        coordinator.join(self._lane)

    def __contains__(self, uid: str) -> bool:
        return uid in self._pending

    def add(self, change: Change) -> None:
        """Tell the delete handler of this deletion, when its turn has come."""
        reason = (
            DeleteReason.LEFT_SELECTOR
            if change.left
            else DeleteReason.UNKNOWN
            if change.final_state_unknown
            else DeleteReason.DELETED
        )
        self._pending[change.uid] = _Owed(reason)
        # No conflict strategy concerns it: this is no change of what is being run.
        request = Request(change.uid, self._runtime.clock.now(), _MODIFIED, body=change.body, afresh=True)
        # Another process leads, or we stop: nobody is going to be told by us.
        if self._coordinator.add(self._lane, request) is Added.REFUSED:
            self._drop(change.uid)

    def cancel(self, uid: str) -> None:
        """The object is back."""
        if self._pending.pop(uid, None) is not None:
            self._lane.queue.cancel(uid)

    def drop_all(self) -> None:
        """Another process leads, and tells its own delete handlers."""
        for uid in list(self._pending):
            self._drop(uid)

    def let_go(self, is_ours: Callable[[Raw], bool]) -> None:
        """Forget what another replica has by now. Nobody may be told of these then (a finalizer never fails to be)."""
        for request in list(self._lane.queue.waiting()):
            if request.body is not None and not is_ours(request.body):
                self._lane.queue.cancel(request.key)
                self._drop(request.key)

    def _drop(self, uid: str) -> None:
        self._pending.pop(uid, None)
        self._controller.note_told(uid)

    async def _serve(self, request: Request) -> Request | None:
        owed = self._pending.get(request.key)
        if owed is None:
            return None
        again: Request | None = None
        is_kept = False
        try:
            again = await self._tell(request, owed)
        except asyncio.CancelledError:
            is_kept = self._runtime.lead.is_open  # the lead was in doubt: it is told as soon as that is over
            raise
        finally:
            # Another one, or none, if the object came back meanwhile: what follows from this one is nothing then.
            is_current = self._pending.get(request.key) is owed
            if is_current and again is None and not is_kept:
                self._drop(request.key)
        return again if is_current else None

    async def _tell(self, request: Request, owed: _Owed) -> Request | None:
        """Tell the delete handler; the request that comes next, if it is to be told again."""
        if not await self._is_sure(request, owed):
            return self._again(request, owed.doubts, request.attempt)
        if self._pending.get(request.key) is not owed:
            return None
        # Through the same reconciler: its limits of time, and what observers see, hold here too.
        turn = self._runtime.lead.turn
        report = await self._reconciler.run_delete(request, owed.reason)
        if not self._runtime.lead.is_held_since(turn):
            raise asyncio.CancelledError
        await self._results.send_last_patch(report, lives=owed.reason is DeleteReason.LEFT_SELECTOR)
        again: Request | None = None
        if report.outcome is Outcome.FAILURE:
            if request.attempt <= _RETRIES:
                again = self._again(request, request.attempt, request.attempt + 1)
            else:
                logger.warning("The delete handler failed and is not called again: %s", report.why)
        self._controller.note_run(request, report, again, self._runtime.clock.now())
        return again

    def _again(self, request: Request, failures: int, attempt: int) -> Request:
        due = self._runtime.clock.now() + self._results.delay(failures)
        return dataclasses.replace(request, due=due, attempt=attempt, entry=None)

    async def _is_sure(self, request: Request, owed: _Owed) -> bool:
        """
        Find out why the object is gone for this controller; whether it could be told.

        The server tells a watch with a selector nothing but that: whether the object lives on has to be asked for.
        """
        body = request.body
        assert body is not None
        if owed.reason is DeleteReason.LEFT_SELECTOR or not self._asks:
            return True
        try:
            await self._runtime.writer.fresh(self._resource.now, body)
        except ObjectGone:
            return True
        except ApiError as error:
            return self._gives_up(body, owed, error)
        owed.reason = DeleteReason.LEFT_SELECTOR
        return True

    def _gives_up(self, body: Raw, owed: _Owed, error: ApiError) -> bool:
        """The server could not be asked; whether that is the end of asking."""
        owed.doubts += 1
        if owed.doubts < _DOUBTS:
            return False
        owed.reason = DeleteReason.UNKNOWN
        logger.warning(
            "Can't find out whether %s was deleted or only left the selector of %s: %s",
            reference(body),
            self._controller.name,
            error,
        )
        return True
