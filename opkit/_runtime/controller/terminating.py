"""
Reconcile a terminating object for a controller with `terminating=True`.

The handler goes first, because the object may be gone after the finalizers. Its outcome never holds them back.
"""

from opkit._core.api.body import Raw
from opkit._core.api.resource import TrackedResource
from opkit._core.reconcile.report import Outcome, Report, failed_request, skipped
from opkit._core.reconcile.results import success
from opkit._runtime.children.collector_wait import CollectorWait
from opkit._runtime.controller.calls import HandlerCalls
from opkit._runtime.controller.current_state import CurrentState
from opkit._runtime.controller.finalizer_calls import FinalizerCalls
from opkit._runtime.controller.results import Results
from opkit._runtime.resource.finalizers import Finalizers
from opkit._runtime.resource.selection import ControllerSelector
from opkit._runtime.writer.writer import ObjectGone, Writer
from opkit._workqueue.requests import Request
from opkit.errors import ApiError

# Seconds until a postponed handler is called again, in case a filter rejects the event that ends the wait.
_RECHECK = 60.0


class _NoDependents(CollectorWait):
    """Keep a reconcile handler from recreating what a finalizer deletes and then waits for."""

    async def find_reason(self, writer: Writer, dependent: Raw) -> str | None:
        return f"a new {dependent['kind']} could undo the cleanup of its terminating owner"


class TerminatingRuns:
    """Call one controller's reconcile handler for a terminating object, and then the finalizers."""

    def __init__(
        self,
        resource: TrackedResource,
        *,
        selector: ControllerSelector,
        current: CurrentState,
        finalizers: Finalizers,
        calls: HandlerCalls,
        finalizer_calls: FinalizerCalls,
        results: Results,
    ) -> None:
        self._resource = resource
        self._selector = selector
        self._current = current
        self._finalizers = finalizers
        self._calls = calls
        self._finalizer_calls = finalizer_calls
        self._results = results

    async def run(self, raw: Raw, request: Request) -> Report:
        """Handle a selected, terminating object, and return the report that decides on its next run."""
        handled = await self._call_handler(raw, request)
        if not self._finalizers.pending(raw):
            return handled
        await self._results.send_now(handled)
        finalized = await self._finalize(raw, request)
        is_done = finalized.outcome in (Outcome.SUCCESS, Outcome.SKIPPED) and finalized.requeue_after is None
        if is_done and (not handled.is_skipped or handled.requeue_after is not None):
            return handled
        if handled.outcome is Outcome.FAILURE:
            self._results.warn(handled, "%s failed: %s", handled.handler, handled.why)
        delays = [report.requeue_after for report in (handled, finalized) if report.requeue_after is not None]
        if delays and finalized.outcome in (Outcome.SUCCESS, Outcome.SKIPPED):
            finalized.result = success(min(delays))
        return finalized

    async def _call_handler(self, raw: Raw, request: Request) -> Report:
        if (report := self._calls.unmet_condition(self._selector.filters, raw, request)) is not None:
            return report
        wait = (_NoDependents if self._finalizers.declared else CollectorWait)(self._resource.current, raw)
        report = await self._calls.reconcile(raw, request, wait)
        if wait.reason:
            report.result = success(_RECHECK)
        elif isinstance(report.error, ObjectGone) and request.key not in self._selector.store:
            report.outcome = Outcome.SKIPPED  # nothing holds the object for this handler
        return report

    async def _finalize(self, raw: Raw, request: Request) -> Report:
        try:
            raw = await self._current.of(self._selector.store.get(request.key) or raw)  # with the handler's writes
        except ObjectGone:
            return skipped("the object is gone")
        except ApiError as error:
            return failed_request("getting the object's current state", error, finalizing=True)
        return await self._finalizer_calls.finalize(raw, request, is_settled=True)
