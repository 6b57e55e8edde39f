"""Process one request from a controller's queue: reconcile the object, settle the result, and return what follows."""

import asyncio
from collections.abc import Callable, Sequence

from opkit._leaderelection.leader_state import LeaderState
from opkit._runtime.controller.children_cleanup import ChildrenCleanup
from opkit._runtime.controller.current_state import LAST_PATCH, CurrentState
from opkit._runtime.controller.reconciler import Reconciler, undecodable
from opkit._runtime.controller.reporter import Reporter
from opkit._runtime.controller.results import Results
from opkit._runtime.resource.selection import ControllerSelector, Selection
from opkit._runtime.scheduling.follow_ups import FollowUps
from opkit._runtime.scheduling.retry_policy import follow_up
from opkit._runtime.scheduling.scheduler import Scheduler
from opkit._runtime.sources.polling import Poller
from opkit._workqueue.requests import RESYNC_ONLY, Request

# Seconds between attempts to deliver a patch to an object that only others' finalizers keep.
_PATCH_RETRY = 10.0


class Runner:
    """Run the reconciles that the coordinator starts for one controller."""

    def __init__(
        self,
        *,
        selector: ControllerSelector,
        selection: Selection,
        scheduler: Scheduler,
        reconciler: Reconciler,
        current: CurrentState,
        results: Results,
        follow_ups: FollowUps,
        children_cleanup: ChildrenCleanup | None,
        pollers: Sequence[Poller],
        reporter: Reporter,
        on_finalizer_error: Callable[[str], None],
        leader_state: LeaderState,
        flush_client_writes: Callable[[], None],
        now: Callable[[], float],
    ) -> None:
        self._selector = selector
        self._selection = selection
        self._scheduler = scheduler
        self._reconciler = reconciler
        self._current = current
        self._results = results
        self._follow_ups = follow_ups
        self._children_cleanup = children_cleanup
        self._pollers = pollers
        self._reporter = reporter
        self._on_finalizer_error = on_finalizer_error
        self._leader_state = leader_state
        self._flush_client_writes = flush_client_writes
        self._now = now
        scheduler.secondary_listeners.append(follow_ups.note_change)

    async def serve(self, request: Request) -> Request | None:
        """Reconcile an object. Before another process may take it over, try to deliver its unsent patches."""
        try:
            again = await self._run(request)
        except asyncio.CancelledError:
            await self._current.flush(request.key, LAST_PATCH)
            raise
        if request.key in self._current.unsent:
            await self._current.flush_if_leaving(request.key)
            if again is None and self._current.has_only_patches_left(request.key):
                return Request(request.key, self._now() + _PATCH_RETRY, RESYNC_ONLY, low_priority=True)
        return again

    async def _run(self, request: Request) -> Request | None:
        uid, store, leader = request.key, self._selector.store, self._leader_state
        if request.triggers == RESYNC_ONLY:
            request.attempt, request.conflicts = 1, 0  # a resync restarts the attempts
        if self._selection.is_sharded and (raw := store.get(uid)) is not None and not self._selection.is_ours(raw):
            return None
        self._scheduler.note_start(request)
        self._reporter.child_loops.note_start(uid, request.triggers)
        period = leader.period_of(uid)
        try:
            report = await self._reconciler.reconcile(request)
        except RecursionError:
            report = undecodable("it is nested too deeply")
        if not leader.is_held_since(period):
            raise asyncio.CancelledError  # the failure would only reflect the lost leadership
        self._flush_client_writes()  # so that the history lists them before this reconcile's result
        again = await self._results.settle(request, report)
        if report.finalizing and report.by_runtime:
            self._on_finalizer_error(str(report.error))
        if self._children_cleanup is not None and (raw := store.get(uid)) is not None:
            await self._children_cleanup.after_run(raw, request, report)
        now = self._now()
        if self._follow_ups.is_used and self._follow_ups.finish(request, report):
            again = follow_up(request, now)
        self._reporter.on_run(request, report, again, now)
        if (body := store.get(uid)) is None:
            self._results.forget(uid)
            self._reporter.forget(uid)
            return None  # the object was deleted meanwhile, which is handled as a separate change
        if uid in self._results.failing and self._selector.paused_by(body):
            self._results.clear_failure(uid)
        if report.filtered_by:
            self._reporter.on_paused(request, report.filtered_by, body)
        if not report.is_skipped:
            for poller in self._pollers:
                poller.note_run(uid)
        if again is not None:
            self._reporter.on_next(again, now)
        return again
