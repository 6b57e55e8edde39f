"""
Queue and call one controller's delete handler.

The handler is called for each deletion that passes the filters, after any active reconcile of the object has ended (see
rule 9.3 in the specification). If the object reappears first, the call is dropped, because its cleanup would
undo the work of the next reconcile. An object that may still exist is never reported as deleted.
"""

import asyncio
import contextlib
import dataclasses
import random
from collections.abc import Callable

from opkit import _tracing
from opkit._core.api.body import Raw, reference
from opkit._core.api.resource import TrackedResource
from opkit._core.counters import ControllerCounters
from opkit._core.reconcile.report import Outcome
from opkit._core.reconcile.triggers import DeleteReason, Trigger
from opkit._leaderelection.leader_state import LeaderState
from opkit._logging import get_logger
from opkit._runtime.cache.store import Change
from opkit._runtime.controller.calls import HandlerCalls
from opkit._runtime.controller.reporter import Reporter
from opkit._runtime.controller.results import Results
from opkit._runtime.controller.run_spans import traced
from opkit._runtime.patching.facts import StalePatch
from opkit._runtime.writer.writer import ObjectGone, Writer
from opkit._workqueue.coordinator import ControllerQueue, Coordinator
from opkit._workqueue.queue import Added, InMemoryQueue
from opkit._workqueue.requests import Request
from opkit.errors import ApiError

logger = get_logger("opkit.objects")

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
    live: Raw | None = None
    """The object that left the selector. Its watch event has the new resource version, but the old content."""


class DeleteQueue:
    """Queue and run the pending calls of one controller's delete handler."""

    def __init__(
        self,
        name: str,
        *,
        resource: TrackedResource,
        checks_existence: bool,
        coordinator: Coordinator,
        calls: HandlerCalls,
        results: Results,
        reporter: Reporter,
        stats: ControllerCounters,
        on_done: Callable[[str], None],
        writer: Writer,
        leader_state: LeaderState,
        now: Callable[[], float],
        random: random.Random,
    ) -> None:
        """
        Create the queue of the controller with this name. `on_done` gets the UID of each finished or dropped call.

        `checks_existence` confirms each deletion with a GET, in case the object only stopped matching a selector.
        """
        self._name = name
        self._resource = resource
        self._checks_existence = checks_existence
        self._coordinator = coordinator
        self._calls = calls
        self._results = results
        self._reporter = reporter
        self._on_done = on_done
        self._writer = writer
        self._leader_state = leader_state
        self._now = now
        self._random = random
        self.pending: dict[str, _PendingCall] = {}
        serve = traced(self._serve, name, resource)
        # A separate, urgent queue, so that the call precedes the reconciles of a recreated object with the same name.
        self._queue = ControllerQueue(f"{name} (delete)", InMemoryQueue(), serve, urgent=True, stats=stats)
        coordinator.join(self._queue)

    def add(self, change: Change) -> None:
        """Queue a delete handler call for a deletion."""
        reason = (
            DeleteReason.LEFT_SELECTOR
            if change.left
            else DeleteReason.UNKNOWN
            if change.final_state_unknown
            else DeleteReason.DELETED
        )
        self.pending[change.uid] = _PendingCall(reason)
        # Bypass the conflict strategy, which applies only to changes of a running object.
        request = Request(change.uid, self._now(), _MODIFIED, body=change.body, reset_backoff=True)
        # This replica is a standby or is stopping.
        if self._coordinator.add(self._queue, request) is Added.REFUSED:
            self._drop(change.uid)

    def cancel(self, uid: str) -> None:
        """Cancel the pending delete handler call for an object that has reappeared."""
        if self.pending.pop(uid, None) is not None:
            self._queue.queue.cancel(uid)

    def drop_all(self) -> None:
        """Drop all pending delete handler calls, because this replica is no longer the leader."""
        for uid in list(self.pending):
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
        self.pending.pop(uid, None)
        self._on_done(uid)

    async def _serve(self, request: Request) -> Request | None:
        call = self.pending.get(request.key)
        if call is None:
            return None
        again: Request | None = None
        is_kept = False
        try:
            again = await self._call_handler(request, call)
        except asyncio.CancelledError:
            is_kept = self._leader_state.is_open  # leadership is uncertain: call it again once the Lease is renewed
            raise
        finally:
            # If the object reappeared meanwhile, this call is obsolete and is not retried.
            is_current = self.pending.get(request.key) is call
            if is_current and again is None and not is_kept:
                self._drop(request.key)
        return again if is_current else None

    async def _call_handler(self, request: Request, call: _PendingCall) -> Request | None:
        """Call the delete handler, and return a queue request for its retry, or `None` if no retry is needed."""
        policy = self._results.policy
        if not await self._confirm_deletion(request, call):
            return policy.after_failed_check(request, call.failed_checks, self._now(), self._random)
        if self.pending.get(request.key) is not call:
            return None
        period = self._leader_state.period
        report = await self._calls.delete(request, call.reason)
        if not self._leader_state.is_held_since(period):
            raise asyncio.CancelledError
        await self._results.send_last_patch(report, lives=call.reason is DeleteReason.LEFT_SELECTOR, live=call.live)
        again = policy.after_delete(request, report, self._now(), self._random)
        if again is not None and again.body is not None and isinstance(report.error, StalePatch):
            with contextlib.suppress(ApiError):  # with the old body, the retry only conflicts again
                again.body = await self._writer.get_or_list(self._resource.current, again.body)
                call.live = None
        self._reporter.on_run(request, report, again, self._now())
        return again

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
            call.live = await self._writer.get_live(self._resource.current, body)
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
            _tracing.note_outcome(Outcome.FAILURE, error)
            return False
        call.reason = DeleteReason.UNKNOWN
        logger.warning(
            "Cannot determine whether %s was deleted or only left the selector of %s: %s",
            reference(body),
            self._name,
            error,
        )
        return True
