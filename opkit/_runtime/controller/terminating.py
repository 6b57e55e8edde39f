"""
Reconcile a terminating object for a controller with `terminating=True`.

The handler goes first, because the object may be gone after the finalizers. Its outcome never holds them back.
"""

from opkit._core.api.body import Raw
from opkit._core.reconcile.report import Outcome, Report, failed_request, skipped
from opkit._core.reconcile.results import success
from opkit._runtime.children.collector_wait import CollectorWait
from opkit._runtime.controller import calls, current_state, finalizers, results
from opkit._runtime.controller.controller import Controller
from opkit._runtime.handlers.failures import with_all_lines
from opkit._runtime.writer.writer import ObjectGone, Writer
from opkit._workqueue.requests import Request
from opkit.errors import ApiError

# Seconds until a postponed handler is called again, in case a filter rejects the event that ends the wait.
_RECHECK = 60.0


class _NoDependents(CollectorWait):
    """Keep a reconcile handler from recreating what a finalizer deletes and then waits for."""

    async def find_reason(self, writer: Writer, dependent: Raw) -> str | None:
        return f"a new {dependent['kind']} could undo the cleanup of its terminating owner"


async def run(c: Controller, raw: Raw, request: Request) -> Report:
    """Handle a selected, terminating object, and return the report that decides on its next run."""
    handled = await _call_handler(c, raw, request)
    if not c.finalizers.pending(raw):
        return handled
    await results.send_now(c, handled)
    finalized = await _finalize(c, raw, request)
    is_done = finalized.outcome in (Outcome.SUCCESS, Outcome.SKIPPED) and finalized.requeue_after is None
    if is_done and (not handled.is_skipped or handled.requeue_after is not None):
        return handled
    if handled.outcome is Outcome.FAILURE:
        results.warn(handled, "%s failed: %s", handled.handler, with_all_lines(handled.why, handled.error))
    delays = [report.requeue_after for report in (handled, finalized) if report.requeue_after is not None]
    if delays and finalized.outcome in (Outcome.SUCCESS, Outcome.SKIPPED):
        finalized.result = success(min(delays))
    return finalized


async def _call_handler(c: Controller, raw: Raw, request: Request) -> Report:
    if (report := calls.unmet_condition(c, raw, request)) is not None:
        return report
    wait = (_NoDependents if c.finalizers.declared else CollectorWait)(c.resource.current, raw)
    report = await calls.reconcile(c, raw, request, wait)
    if wait.reason:
        report.result = success(_RECHECK)
    elif isinstance(report.error, ObjectGone) and request.key not in c.store:
        report.outcome = Outcome.SKIPPED  # nothing holds the object for this handler
    return report


async def _finalize(c: Controller, raw: Raw, request: Request) -> Report:
    try:
        raw = await current_state.read(c, c.store.get(request.key) or raw)  # with the handler's writes
    except ObjectGone:
        return skipped("the object is gone")
    except ApiError as error:
        return failed_request("getting the object's current state", error, finalizing=True)
    return await finalizers.finalize(c, raw, request, is_settled=True)
