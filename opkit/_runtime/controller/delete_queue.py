"""
Queue and call one controller's delete handler.

The handler is called for each deletion that passes the filters, after any active reconcile of the object has ended (see
rule 9.3 in docs/reference/guarantees.md). If the object reappears first, the call is dropped, because its cleanup would
undo the work of the next reconcile. An object that may still exist is never reported as deleted.
"""

from __future__ import annotations

import asyncio
import dataclasses
import logging
from collections.abc import Callable
from typing import Protocol

from opkit._core.api.body import Raw, reference
from opkit._core.api.resource import TrackedResource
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

# Retries of a failed delete handler, which is best effort.
_RETRIES = 2

# Attempts to check whether an object that vanished from a watch with a selector still exists. If all fail, the handler
# gets `DeleteReason.UNKNOWN`.
_MAX_CHECKS = 5

# Deletions have no trigger of their own. The handler gets a `reason` instead.
_MODIFIED = frozenset({Trigger.MODIFIED})


@dataclasses.dataclass(eq=False, slots=True)
class _PendingCall:
    """Represent a pending delete handler call."""

    reason: DeleteReason
    failed_checks: int = 0


class DeleteQueueOwner(Protocol):
    """Define the controller attributes and callbacks that the queue of delete handler calls uses."""

    name: str
    stats: ControllerCounters

    def note_run(self, request: Request, report: Report, again: Request | None, now: float) -> None:
        """Record a finished delete handler call. `again` is the request for its retry, if any."""

    def note_delete_done(self, uid: str) -> None:
        """Record that the delete handler call for an object has finished or was dropped."""


class DeleteQueue:
    """Queue and run the pending calls of one controller's delete handler."""

    def __init__(
        self,
        controller: DeleteQueueOwner,
        *,
        resource: TrackedResource,
        runtime: Runtime,
        coordinator: Coordinator,
        reconciler: Reconciler,
        results: Results,
        checks_existence: bool,
    ) -> None:
        """
        Create the queue. `checks_existence` confirms each deletion with a GET, in case the object only stopped matching
        a selector.
        """
        self._controller = controller
        self._resource = resource
        self._runtime = runtime
        self._coordinator = coordinator
        self._reconciler = reconciler
        self._results = results
        self._checks_existence = checks_existence
        self._pending: dict[str, _PendingCall] = {}
        # A separate, urgent queue, so that the call precedes the reconciles of a recreated object with the same name.
        self._queue = ControllerQueue(
            f"{controller.name} (delete)", InMemoryQueue(), self._serve, urgent=True, stats=controller.stats
        )
        coordinator.join(self._queue)

    def __contains__(self, uid: str) -> bool:
        return uid in self._pending

    @property
    def has_pending(self) -> bool:
        """Return whether any delete handler call is pending."""
        return bool(self._pending)

    def add(self, change: Change) -> None:
        """Queue a delete handler call for a deletion."""
        reason = (
            DeleteReason.LEFT_SELECTOR
            if change.left
            else DeleteReason.UNKNOWN
            if change.final_state_unknown
            else DeleteReason.DELETED
        )
        self._pending[change.uid] = _PendingCall(reason)
        # Bypass the conflict strategy, which applies only to changes of a running object.
        request = Request(change.uid, self._runtime.clock.now(), _MODIFIED, body=change.body, afresh=True)
        # This replica is a standby or is stopping.
        if self._coordinator.add(self._queue, request) is Added.REFUSED:
            self._drop(change.uid)

    def cancel(self, uid: str) -> None:
        """Cancel the pending delete handler call for an object that has reappeared."""
        if self._pending.pop(uid, None) is not None:
            self._queue.queue.cancel(uid)

    def drop_all(self) -> None:
        """Drop all pending delete handler calls, because this replica is no longer the leader."""
        for uid in list(self._pending):
            self._drop(uid)

    def drop_reassigned(self, is_ours: Callable[[Raw], bool]) -> None:
        """
        Drop the delete handler calls for objects whose shard moved to another replica. Such calls are best effort.
        """
        for request in list(self._queue.queue.waiting()):
            if request.body is not None and not is_ours(request.body):
                self._queue.queue.cancel(request.key)
                self._drop(request.key)

    def _drop(self, uid: str) -> None:
        self._pending.pop(uid, None)
        self._controller.note_delete_done(uid)

    async def _serve(self, request: Request) -> Request | None:
        call = self._pending.get(request.key)
        if call is None:
            return None
        again: Request | None = None
        is_kept = False
        try:
            again = await self._call_handler(request, call)
        except asyncio.CancelledError:
            is_kept = self._runtime.lead.is_open  # leadership is uncertain: call it again once the Lease is renewed
            raise
        finally:
            # If the object reappeared meanwhile, this call is obsolete and is not retried.
            is_current = self._pending.get(request.key) is call
            if is_current and again is None and not is_kept:
                self._drop(request.key)
        return again if is_current else None

    async def _call_handler(self, request: Request, call: _PendingCall) -> Request | None:
        """Call the delete handler, and return a queue request for its retry, or `None` if no retry is needed."""
        if not await self._confirm_deletion(request, call):
            return self._again(request, call.failed_checks, request.attempt)
        if self._pending.get(request.key) is not call:
            return None
        # Use the reconciler, so that its timeout and observers apply.
        epoch = self._runtime.lead.epoch
        report = await self._reconciler.run_delete(request, call.reason)
        if not self._runtime.lead.is_held_since(epoch):
            raise asyncio.CancelledError
        await self._results.send_last_patch(report, lives=call.reason is DeleteReason.LEFT_SELECTOR)
        again: Request | None = None
        if report.outcome is Outcome.FAILURE:
            if request.attempt <= _RETRIES:
                again = self._again(request, request.attempt, request.attempt + 1)
            else:
                logger.warning("The delete handler failed and will not be retried: %s", report.why)
        self._controller.note_run(request, report, again, self._runtime.clock.now())
        return again

    def _again(self, request: Request, failures: int, attempt: int) -> Request:
        due = self._runtime.clock.now() + self._results.delay(failures)
        return dataclasses.replace(request, due=due, attempt=attempt, entry=None)

    async def _confirm_deletion(self, request: Request, call: _PendingCall) -> bool:
        """
        Find out whether an object was really deleted, and return whether the delete handler can be called now.

        A watch with a selector also sends DELETED for an object that stopped matching. Only a GET distinguishes the
        two.
        """
        body = request.body
        assert body is not None
        if call.reason is DeleteReason.LEFT_SELECTOR or not self._checks_existence:
            return True
        try:
            await self._runtime.writer.fresh(self._resource.now, body)
        except ObjectGone:
            return True
        except ApiError as error:
            return self._count_failed_check(body, call, error)
        call.reason = DeleteReason.LEFT_SELECTOR
        return True

    def _count_failed_check(self, body: Raw, call: _PendingCall, error: ApiError) -> bool:
        """
        Count a failed GET that was to confirm an object's deletion, and return whether to give up on confirming it.
        """
        call.failed_checks += 1
        if call.failed_checks < _MAX_CHECKS:
            return False
        call.reason = DeleteReason.UNKNOWN
        logger.warning(
            "Cannot determine whether %s was deleted or only left the selector of %s: %s",
            reference(body),
            self._controller.name,
            error,
        )
        return True
