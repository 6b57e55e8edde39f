"""
Reconcile one object once.

The reconciler gets the object's current state, attaches finalizers and calls the reconcile handler. For an object that
is being deleted, it runs the finalizers instead. It returns a report, and leaves retries to the caller.
"""

from collections.abc import Awaitable, Callable

from opkit._core.api.body import Raw, is_deleting
from opkit._core.api.watch import keeps_metadata
from opkit._core.reconcile.report import Report, failed_request, skipped
from opkit._runtime.cache.predicates import ConditionError
from opkit._runtime.controller.calls import HandlerCalls
from opkit._runtime.controller.current_state import CurrentState
from opkit._runtime.controller.finalizer_calls import FinalizerCalls
from opkit._runtime.controller.terminating import TerminatingRuns
from opkit._runtime.resource.finalizers import Finalizers
from opkit._runtime.resource.selection import ControllerSelector, Selection
from opkit._runtime.writer.writer import ObjectGone
from opkit._workqueue.requests import Request
from opkit.errors import ApiError


class Reconciler:
    """Decide which of one controller's handlers an object needs."""

    def __init__(
        self,
        *,
        selector: ControllerSelector,
        selection: Selection,
        current: CurrentState,
        finalizers: Finalizers,
        calls: HandlerCalls,
        finalizer_calls: FinalizerCalls,
        terminating: TerminatingRuns | None,
        restore_record: Callable[[Raw], Awaitable[Raw]] | None,
        auto_attach: bool,
    ) -> None:
        """Create the reconciler. `restore_record` repairs the record of kinds, if the controller has a `"*"`."""
        self._selector = selector
        self._selection = selection
        self._current = current
        self._finalizers = finalizers
        self._calls = calls
        self._finalizer_calls = finalizer_calls
        self._terminating = terminating
        self._restore_record = restore_record
        self._attaches = auto_attach and bool(finalizers.declared)  # most controllers have none

    async def reconcile(self, request: Request) -> Report:
        """Reconcile or finalize an object. Handler errors are returned in the report, not raised."""
        store, view, filters = self._selector.store, self._selector.view, self._selector.filters
        if (raw := store.get(request.key)) is None:
            return skipped("the object is gone")
        if (reason := store.outdated.get(request.key)) is not None:
            # The cached state may lack a new spec or the start of a deletion.
            return undecodable(reason)
        try:
            if self._selection.kept.names and view.selects(raw):
                await self._selection.claim(raw, self._selector.finalizer_manager)
                if (newest := store.get(request.key)) is None:
                    raise ObjectGone.was(raw)
                raw = newest
            raw = await self._current.of(raw)
            if self._restore_record is not None and not is_deleting(raw):
                raw = await self._restore_record(raw)
        except ObjectGone:
            return skipped("the object is gone")
        except ApiError as error:
            return failed_request("getting the object's current state", error, finalizing=is_deleting(raw))
        if not view.matches_all and not view.matches(raw):
            return skipped("the selector does not match any more")
        if raw["metadata"].get("deletionTimestamp"):
            return await self._handle_deletion(raw, request)
        if filters.when is not None and (unmet := self._calls.unmet_condition(filters, raw, request)) is not None:
            return unmet
        if self._attaches:
            attached = await self._attach(raw, request)
            if isinstance(attached, Report):
                return attached
            raw = attached
            if is_deleting(raw):
                return await self._handle_deletion(raw, request)
        report = await self._calls.reconcile(raw, request)
        # The writer compares a patch only with whole objects.
        if store.metadata_only and report.patch and keeps_metadata(report.patch, store.get(request.key) or {}):
            report.patch = None
        return report

    async def _handle_deletion(self, raw: Raw, request: Request) -> Report:
        if self._terminating is not None and self._selector.view.selects(raw):
            return await self._terminating.run(raw, request)
        return await self._finalizer_calls.finalize_if_ours(raw, request)

    async def _attach(self, raw: Raw, request: Request) -> Raw | Report:
        """
        Attach this operator's finalizers to an object. Return its newest body, or a `Report` if the reconcile must end
        here.
        """
        filters = self._selector.filters

        def missing(body: Raw) -> list[str]:
            # Check each newer body: if the object left the selector during the patch, the finalizer would never be
            # removed.
            return self._finalizers.missing(body, filters.requires) if self._selection.is_wanted(body) else []

        try:
            attached = await self._finalizers.attach(raw, missing, self._selector.finalizer_manager)
            if self._selection.kept.names and attached is not raw:
                await self._selection.claim(attached, self._selector.finalizer_manager)
                attached = self._selector.store.get(request.key) or attached
        except ObjectGone:
            return skipped("the object was deleted before its finalizer was attached")
        except ConditionError as failure:
            if self._calls.would_call_on_invalid(raw, request):
                return raw  # otherwise the status would keep saying that the object is valid
            return self._calls.failed_condition(failure, raw, request)
        except ApiError as error:
            return failed_request(f"attaching {', '.join(self._finalizers.missing(raw, filters.may_require))}", error)
        return attached if self._selector.view.matches(attached) else skipped("the selector does not match any more")


def undecodable(reason: str) -> Report:
    """Return the failure report for a reconcile whose object can't be decoded."""
    error = ApiError(f"{reason}; edit the object", status=422, reason="Undecodable")
    return failed_request("reading the object", error)
