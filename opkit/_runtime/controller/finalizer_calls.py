"""
Allow an object's deletion: call the handler of each of this operator's finalizers, and then remove that finalizer.

A finalizer stays if its handler fails, requests a requeue or waits for the garbage collector, or if another
installation of the operator attached it. None is called while the object is in use.
"""

from collections.abc import Collection

from opkit._core.api.body import Raw, finalizers, is_deleting
from opkit._core.api.resource import TrackedResource
from opkit._core.api.watch import has_only_metadata
from opkit._core.reconcile.report import Outcome, Report, failed_request, skipped
from opkit._core.reconcile.results import success
from opkit._registry.plan.parts import Finalizer
from opkit._runtime.cache.predicates import ConditionError
from opkit._runtime.controller.calls import HandlerCalls
from opkit._runtime.controller.children_cleanup import ChildrenCleanup
from opkit._runtime.controller.results import Results
from opkit._runtime.patching.unsent import UnsentPatches
from opkit._runtime.protection.object_usage import ObjectUsage
from opkit._runtime.protection.usage_graph import Node
from opkit._runtime.protection.wait_reports import WaitReports
from opkit._runtime.resource.finalizers import Finalizers
from opkit._runtime.resource.selection import ControllerSelector, Selection
from opkit._runtime.writer.writer import ObjectGone, Writer
from opkit._workqueue.requests import Request
from opkit.errors import ApiError

# Seconds between checks of an object that waits: if no event may report the end of that, and if one should.
_RECHECK = 10.0
_FALLBACK_RECHECK = 60.0


class FinalizerCalls:
    """Run the finalizers of a resource on behalf of one of its controllers."""

    def __init__(
        self,
        finalizers: Finalizers,
        *,
        resource: TrackedResource,
        usage: ObjectUsage,
        wait_reports: WaitReports,
        selector: ControllerSelector,
        selection: Selection,
        calls: HandlerCalls,
        children_cleanup: ChildrenCleanup | None,
        results: Results,
        unsent: UnsentPatches,
        writer: Writer,
        auto_detach: bool,
        has_error_condition: bool,
    ) -> None:
        self._finalizers = finalizers
        self._resource = resource
        self._usage = usage
        self._wait_reports = wait_reports
        self._selector = selector
        self._selection = selection
        self._calls = calls
        self.children_cleanup = children_cleanup
        self._results = results
        self._unsent = unsent
        self._writer = writer
        self._auto_detach = auto_detach
        self._has_error_condition = has_error_condition

    async def finalize_if_ours(self, raw: Raw, request: Request) -> Report:
        """Finalize a terminating object, unless it is unselected and its finalizers are another installation's."""
        if self._selector.view.selects(raw) or self._selection.is_selected(raw):
            return await self.finalize(raw, request, is_settled=True)
        try:
            kept = await self._selection.kept_finalizers(raw, self._selector.store)
        except ApiError as error:
            return failed_request("reading the object", error, finalizing=True)
        if not kept:
            return skipped("its finalizers were not added by this deployment of the operator")
        return await self.finalize(raw, request, kept, is_settled=True)

    async def finalize(
        self, raw: Raw, request: Request, only: Collection[str] | None = None, *, is_settled: bool = False
    ) -> Report:
        """
        Call the handlers of this operator's finalizers (or those in `only`) in order, and remove each finalizer on
        success.

        `is_settled` says that the caller passes the report to `Results.settle`, which sends a failed handler's patch
        together with the error condition.
        """
        report = skipped("being deleted, and has none of our finalizers")
        received, pending = raw, self._finalizers.pending(raw)
        if pending and (waiting := await self._wait_if_in_use(raw)) is not None:
            return waiting
        for finalizer in pending:
            if only is not None and finalizer.name not in only:
                continue
            if finalizer.name not in finalizers(received):
                try:  # either body may have made it pending
                    self._selector.filters.requires(finalizer, received)
                    self._selector.filters.requires(finalizer, raw)
                except ConditionError as failure:
                    report = self._calls.failed_condition(failure, raw, request)
                    report.finalizing = True
                    return report
            if self._selector.store.metadata_only and has_only_metadata(raw):
                try:  # a cleanup must not take an uncached spec for an empty one
                    raw = await self._writer.refresh(self._resource.current, raw)
                except ObjectGone:
                    return skipped("the object is gone")
                except ApiError as error:
                    return failed_request("reading the object", error, finalizing=True)
            previous = report
            report = await self._finalize_one(finalizer, self._unsent.applied_to(raw), request, is_settled)
            report.finalizing = True
            if report.outcome not in (Outcome.SUCCESS, Outcome.SKIPPED) or report.requeue_after is not None:
                return report
            if finalizer.is_builtin and previous.outcome is Outcome.SUCCESS:
                report = previous  # the log and `opkit explain` name the last handler, which should be the user's
            if not (self._auto_detach or finalizer.is_builtin):
                raw = self._selector.store.get(request.key) or raw  # the next finalizer sees this one's patch
                continue
            try:
                left = await self._finalizers.detach(raw, finalizer.name, self._selector.field_manager)
            except ApiError as error:
                return failed_request(f"removing the finalizer {finalizer.name}", error, finalizing=True)
            if left is None:
                break
            raw = left  # the next finalizer sees spec changes made during the deletion
            # This handler's patch triggers no other run, but may have made another finalizer's `when=` true.
            pending += [one for one in self._finalizers.inherited(raw) if one not in pending]
        return report

    async def _wait_if_in_use(self, raw: Raw) -> Report | None:
        """Return the report that postpones an object's finalizers, unless nothing uses the object."""
        node = Node(self._resource.current, raw)
        try:
            use = await self._usage.find_use(node)
        except ApiError as error:
            return failed_request("checking whether the object is in use", error, finalizing=True)
        if use is None:
            return None
        self._wait_reports.report_finalizers(node, use.reason)
        report = skipped(f"its finalizers wait, because {self._usage.cycles.describe(node) or use.reason}")
        is_watched = is_deleting(raw) and self._selection.is_wanted(raw)
        report.result = success(_FALLBACK_RECHECK if use.ends_with_event and is_watched else _RECHECK)
        return report

    async def _finalize_one(self, finalizer: Finalizer, raw: Raw, request: Request, is_settled: bool) -> Report:
        if self._finalizers.has_succeeded(raw, finalizer.name):
            return skipped(f"{finalizer.name} has succeeded already")
        report = await self._calls.finalize(finalizer.handler, raw, request)
        if report.outcome is Outcome.SKIPPED:
            self._wait_reports.report_collector(Node(self._resource.current, raw), report.why)
            report.result = success(_FALLBACK_RECHECK if self._selection.is_wanted(raw) else _RECHECK)
        if not (is_settled and self._has_error_condition and report.outcome is Outcome.FAILURE):
            await self._results.send_now(report)
        return report
