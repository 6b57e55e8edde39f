"""
Attach this operator's finalizers, and allow an object's deletion: call each handler, and then remove its finalizer.

A finalizer stays if its handler fails, requests a requeue or waits for the garbage collector, or if another
installation of the operator attached it. None is called while the object is in use.
"""

from collections.abc import Collection

from opkit._core.api.body import Raw, finalizers, is_deleting
from opkit._core.api.watch import has_only_metadata
from opkit._core.reconcile.report import Outcome, Report, failed_request, skipped
from opkit._core.reconcile.results import success
from opkit._registry.plan.parts import Finalizer
from opkit._runtime.cache.predicates import ConditionError
from opkit._runtime.controller import calls, results
from opkit._runtime.controller.controller import Controller
from opkit._runtime.protection.usage_graph import Node
from opkit._runtime.writer.writer import ObjectGone
from opkit._workqueue.requests import Request
from opkit.errors import ApiError

# Seconds between checks of an object that waits: if no event may report the end of that, and if one should.
_RECHECK = 10.0
_FALLBACK_RECHECK = 60.0


async def attach(c: Controller, raw: Raw, request: Request) -> Raw | Report:
    """Attach the finalizers to an object. Return its newest body, or a `Report` if the reconcile must end here."""
    filters = c.selector.filters

    def missing(body: Raw) -> list[str]:
        # Check each newer body: if the object left the selector during the patch, the finalizer would never be
        # removed.
        return c.finalizers.missing(body, filters.requires) if c.selection.is_wanted(body) else []

    try:
        attached = await c.finalizers.attach(raw, missing, c.selector.finalizer_manager)
        if c.selection.kept.names and attached is not raw:
            await c.selection.claim(attached, c.selector.finalizer_manager)
            attached = c.store.get(request.key) or attached
    except ObjectGone:
        return skipped("the object was deleted before its finalizer was attached")
    except ConditionError as failure:
        if calls.would_call_on_invalid(c, raw, request):
            return raw  # otherwise the status would keep saying that the object is valid
        return calls.failed_condition(c, failure, raw, request)
    except ApiError as error:
        return failed_request(f"attaching {', '.join(c.finalizers.missing(raw, filters.may_require))}", error)
    return attached if c.selector.view.matches(attached) else skipped("the selector does not match any more")


async def finalize_if_ours(c: Controller, raw: Raw, request: Request) -> Report:
    """Finalize a terminating object, unless it is unselected and its finalizers are another installation's."""
    if c.selector.view.selects(raw) or c.selection.is_selected(raw):
        return await finalize(c, raw, request, is_settled=True)
    try:
        kept = await c.selection.kept_finalizers(raw, c.store)
    except ApiError as error:
        return failed_request("reading the object", error, finalizing=True)
    if not kept:
        return skipped("its finalizers were not added by this deployment of the operator")
    return await finalize(c, raw, request, kept, is_settled=True)


async def finalize(
    c: Controller, raw: Raw, request: Request, only: Collection[str] | None = None, *, is_settled: bool = False
) -> Report:
    """
    Call the handlers of this operator's finalizers (or those in `only`) in order, and remove each finalizer on
    success.

    `is_settled` says that the caller passes the report to `results.settle`, which sends a failed handler's patch
    together with the error condition.
    """
    report = skipped("being deleted, and has none of our finalizers")
    received, pending = raw, c.finalizers.pending(raw)
    if pending and (waiting := await _wait_if_in_use(c, raw)) is not None:
        waiting.finalizer = pending[0].name
        return waiting
    for finalizer in pending:
        if only is not None and finalizer.name not in only:
            continue
        if finalizer.name not in finalizers(received):
            try:  # either body may have made it pending
                c.selector.filters.requires(finalizer, received)
                c.selector.filters.requires(finalizer, raw)
            except ConditionError as failure:
                report = calls.failed_condition(c, failure, raw, request)
                report.finalizing, report.finalizer = True, finalizer.name
                return report
        if c.store.metadata_only and has_only_metadata(raw):
            try:  # a cleanup must not take an uncached spec for an empty one
                raw = await c.writer.refresh(c.resource.current, raw)
            except ObjectGone:
                return skipped("the object is gone")
            except ApiError as error:
                return failed_request("reading the object", error, finalizing=True)
        previous = report
        report = await _finalize_one(c, finalizer, c.kind.unsent.applied_to(raw), request, is_settled)
        report.finalizing, report.finalizer = True, finalizer.name
        if report.outcome not in (Outcome.SUCCESS, Outcome.SKIPPED) or report.requeue_after is not None:
            return report
        if finalizer.is_builtin and previous.outcome is Outcome.SUCCESS:
            report = previous  # the log and `opkit explain` name the last handler, which should be the user's
        if not (c.settings.finalizers.auto_detach or finalizer.is_builtin):
            raw = c.store.get(request.key) or raw  # the next finalizer sees this one's patch
            continue
        try:
            left = await c.finalizers.detach(raw, finalizer.name, c.selector.field_manager)
        except ApiError as error:
            report = failed_request(f"removing the finalizer {finalizer.name}", error, finalizing=True)
            report.finalizer = finalizer.name
            return report
        if left is None:
            break
        raw = left  # the next finalizer sees spec changes made during the deletion
        # This handler's patch triggers no other run, but may have made another finalizer's `when=` true.
        pending += [one for one in c.finalizers.inherited(raw) if one not in pending]
    return report


async def _wait_if_in_use(c: Controller, raw: Raw) -> Report | None:
    """Return the report that postpones an object's finalizers, unless nothing uses the object."""
    node = Node(c.resource.current, raw)
    try:
        use = await c.operator.usage.find_use(node)
    except ApiError as error:
        return failed_request("checking whether the object is in use", error, finalizing=True)
    if use is None:
        return None
    c.operator.wait_reports.report_finalizers(node, use.reason)
    report = skipped(f"its finalizers wait, because {c.operator.usage.cycles.describe(node) or use.reason}")
    is_watched = is_deleting(raw) and c.selection.is_wanted(raw)
    report.result = success(_FALLBACK_RECHECK if use.ends_with_event and is_watched else _RECHECK)
    return report


async def _finalize_one(c: Controller, finalizer: Finalizer, raw: Raw, request: Request, is_settled: bool) -> Report:
    if c.finalizers.has_succeeded(raw, finalizer.name):
        return skipped(f"{finalizer.name} has succeeded already")
    report = await calls.finalize(c, finalizer.handler, raw, request)
    if report.outcome is Outcome.SKIPPED:
        c.operator.wait_reports.report_collector(Node(c.resource.current, raw), report.why)
        report.result = success(_FALLBACK_RECHECK if c.selection.is_wanted(raw) else _RECHECK)
    if not (is_settled and c.plan.error_condition is not None and report.outcome is Outcome.FAILURE):
        await results.send_now(c, report)
    return report
