"""
Reconcile one object once.

The reconciler gets the object's current state, attaches finalizers and calls the reconcile handler. For an object that
is being deleted, it calls the finalizer handlers instead. It returns a report, and leaves retries to the caller.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections.abc import Collection
from contextlib import AbstractAsyncContextManager
from typing import Any, Protocol

from opkit._core.api.body import Raw, is_deleting, metadata
from opkit._core.api.conditions import are_changed, were_read
from opkit._core.counters import ControllerCounters
from opkit._core.reconcile.report import Call, Outcome, Report, Subject, skipped
from opkit._core.reconcile.results import Result, success
from opkit._core.reconcile.triggers import DeleteReason
from opkit._core.timing.clock import Clock
from opkit._registry.plan.parts import Finalizer, Handler
from opkit._runtime.cache.predicates import PredicateChain
from opkit._runtime.cache.store import Store
from opkit._runtime.cache.view import View
from opkit._runtime.controller.current_state import CurrentState
from opkit._runtime.controller.finalizers import Finalizers
from opkit._runtime.controller.results import Results
from opkit._runtime.handlers.failures import describe_failure
from opkit._runtime.handlers.invoker import Invoker
from opkit._runtime.handlers.run import Run, typed_values
from opkit._runtime.observers.observer import Observer
from opkit._runtime.writer.writer import ObjectGone
from opkit._workqueue.requests import Request
from opkit.errors import ApiError, InvalidObject, describe


class SecondariesPreparer(Protocol):
    """Load an object's secondary objects before a handler call, so that the handler's `secondary()` can return them."""

    is_used: bool

    def prepared(self, primary: Raw, *handlers: Handler | None) -> AbstractAsyncContextManager[None]: ...


class ReconcilerOwner(Protocol):
    """Define the controller attributes and methods that `Reconciler` uses."""

    finalizer_manager: str

    @property
    def secondaries(self) -> SecondariesPreparer: ...

    async def may_finalize(self, raw: Raw) -> bool:
        """
        Return whether this operator installation attached the finalizers of an object that matches no selector.

        Raises `ApiError` if the object can't be read.
        """

    def make_run(self, raw: Raw, request: Request, reason: DeleteReason | None) -> Run:
        """
        Create the `Run`, which holds one handler call's arguments. Raises `CancelledError` if leadership was lost.
        """

    def is_wanted(self, raw: Raw) -> bool:
        """Return whether any controller of the resource handles an object."""


class CancellationTracker(Protocol):
    """Tell whether opkit cancelled a reconcile, or whether the handler raised `CancelledError` itself."""

    def is_cancelling(self, key: str) -> bool:
        """Return whether opkit, and not the handler itself, is cancelling the reconcile of the object with this UID."""


@dataclasses.dataclass(frozen=True, slots=True)
class ReconcilerConfig:
    """Hold a controller's handlers, and the options with which `Reconciler` calls them."""

    reconcile: Handler
    delete: Handler | None
    timeout: float | None
    manager: str
    auto_attach: bool = True
    auto_detach: bool = True
    has_condition: bool = False
    """Whether the controller has a `when=` condition."""
    has_error_condition: bool = False
    on_invalid: Handler | None = None
    """The handler that is called instead of `reconcile` if an object fails validation against the typed parameters."""


class Reconciler:
    """Reconcile objects for one controller, by calling its reconcile, finalizer and delete handlers."""

    def __init__(
        self,
        controller: ReconcilerOwner,
        *,
        steps: ReconcilerConfig,
        store: Store,
        current: CurrentState,
        view: View,
        predicates: PredicateChain,
        finalizers: Finalizers,
        results: Results,
        interrupts: CancellationTracker,
        invoker: Invoker,
        observer: Observer,
        stats: ControllerCounters,
        clock: Clock,
    ) -> None:
        self._controller = controller
        self._steps = steps
        self._store = store
        self._current = current
        self._view = view
        self._predicates = predicates
        self._finalizers = finalizers
        self._results = results
        self._interrupts = interrupts
        self._invoker = invoker
        self._stats = stats
        self._clock = clock
        self._on_call = observer.on_call if observer.wants("on_call") else None
        self._attaches = steps.auto_attach and bool(finalizers.declared)  # most controllers have none

    async def run(self, request: Request) -> Report:
        """Reconcile or finalize an object. Handler errors are returned in the report, not raised."""
        raw = self._store.get(request.key)
        if raw is None:
            return skipped("the object is gone")
        if (reason := self._store.outdated.get(request.key)) is not None:
            # The cached state may lack a new spec or the start of a deletion.
            return undecodable(reason)
        try:
            raw = await self._current.of(raw)
        except ObjectGone:
            return skipped("the object is gone")
        except ApiError as error:
            refused = _refused("getting the object's current state", error)
            refused.finalizing = is_deleting(raw)
            return refused
        if not self._view.matches_all and not self._view.matches(raw):
            return skipped("the selector does not match any more")
        if raw["metadata"].get("deletionTimestamp"):
            try:
                if not self._view.selects(raw) and not await self._controller.may_finalize(raw):
                    return skipped("its finalizers were not added by this deployment of the operator")
            except ApiError as error:
                refused = _refused("reading the object", error)
                refused.finalizing = True
                return refused
            return await self.finalize(raw, request, is_settled=True)
        if self._steps.has_condition and not (result := self._predicates.admits(raw)).accepted:
            return Report(Outcome.SKIPPED, why=f"filtered out by {result.by}", refused_by=result.by)
        if self._attaches:
            attached = await self._attach(raw)
            if isinstance(attached, Report):
                return attached
            raw = attached
            if is_deleting(raw):
                return await self.finalize(raw, request, is_settled=True)
        handler = self._steps.reconcile
        call = self._call_typed if handler.typed else self._call
        if not self._controller.secondaries.is_used:
            return await call(handler, raw, request)
        async with self._controller.secondaries.prepared(raw, handler, self._steps.on_invalid):
            return await call(handler, raw, request)

    async def _attach(self, raw: Raw) -> Raw | Report:
        """
        Attach this operator's finalizers to an object. Return its newest body, or a `Report` if the reconcile must end
        here.
        """
        try:
            # Check each newer body: if the object left the selector during the patch, the finalizer would never be
            # removed.
            attached = await self._finalizers.attach(
                raw,
                lambda body: self._missing(body) if self._controller.is_wanted(body) else [],
                self._controller.finalizer_manager,
            )
        except ObjectGone:
            return skipped("the object was deleted before its finalizer was attached")
        except ApiError as error:
            return _refused(f"attaching {', '.join(self._missing(raw))}", error)
        return attached if self._view.matches(attached) else skipped("the selector does not match any more")

    def _missing(self, raw: Raw) -> list[str]:
        return self._finalizers.missing(raw, self._predicates.wants)

    async def run_delete(self, request: Request, reason: DeleteReason) -> Report:
        """Call the delete handler for an object."""
        assert self._steps.delete is not None and request.body is not None
        async with self._controller.secondaries.prepared(request.body, self._steps.delete):
            return await self._call(self._steps.delete, request.body, request, reason)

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
        pending = self._finalizers.pending(raw)
        for finalizer in pending:
            if only is not None and finalizer.name not in only:
                continue
            report = await self._finalize_one(finalizer, self._current.with_unsent(raw), request, is_settled)
            report.finalizing = True
            if report.outcome not in (Outcome.SUCCESS, Outcome.SKIPPED) or report.requeue_after is not None:
                return report
            if not self._steps.auto_detach:
                continue
            try:
                left = await self._finalizers.detach(raw, finalizer.name, self._steps.manager)
            except ApiError as error:
                refused = _refused(f"removing the finalizer {finalizer.name}", error)
                refused.finalizing = True
                return refused
            if left is None:
                break
            raw = left  # the next finalizer sees spec changes made during the deletion
            # This handler's patch triggers no other run, but may have made another finalizer's `when=` true.
            pending += [one for one in self._finalizers.inherited(raw) if one not in pending]
        return report

    async def _finalize_one(self, finalizer: Finalizer, raw: Raw, request: Request, is_settled: bool) -> Report:
        if self._finalizers.has_succeeded(raw, finalizer.name):
            return skipped(f"{finalizer.name} has succeeded already")
        async with self._controller.secondaries.prepared(raw, finalizer.handler):
            run = self._controller.make_run(raw, request, None)
            report = await self._call(finalizer.handler, raw, request, run=run)
        if report.outcome is Outcome.SUCCESS and report.requeue_after is None and run.requeue_after is not None:
            report.result = success(run.requeue_after)
        if is_settled and self._steps.has_error_condition and report.outcome is Outcome.FAILURE:
            return report
        await self._results.send_now(report)
        return report

    async def _call_typed(self, handler: Handler, raw: Raw, request: Request) -> Report:
        """Call the reconcile handler with its typed arguments, or `on_invalid` if the object fails validation."""
        run = self._controller.make_run(raw, request, None)
        try:
            run.typed = typed_values(handler, run)
        except InvalidObject as error:
            if self._steps.on_invalid is not None:
                run.errors = error.errors
                report = await self._call(self._steps.on_invalid, raw, request, run=run)
                report.validation_error = str(error)
                return report
            report = _failed(error, str(error))
            report.is_invalid, report.handler, report.subject = True, handler.name, _subject(run)
            return report
        return await self._call(handler, raw, request, run=run)

    async def _call(
        self, handler: Handler, raw: Raw, request: Request, reason: DeleteReason | None = None, run: Run | None = None
    ) -> Report:
        run = run or self._controller.make_run(raw, request, reason)
        timeout, started, subject = self._steps.timeout, self._clock.now(), _subject(run)
        call: Call | None = None
        if self._on_call is not None:
            call = _call_of(handler, run, request.key, started)
            self._on_call(call)
        try:
            try:
                returned = await self._invoker.call(handler, run, timeout)
            finally:
                # Deliver a pending cancellation here, not in the code that follows.
                if (task := asyncio.current_task()) is not None and task.cancelling():
                    await asyncio.sleep(0)
                elif "patch" in run.__dict__:  # an invalid model must not replace a cancellation
                    run.patch._follow_models()
            report = Report(Outcome.SUCCESS) if returned is None else _report_of(returned, handler)
        except asyncio.CancelledError as error:
            if self._interrupts.is_cancelling(request.key):
                calls = self._stats.calls[handler.name, Outcome.CANCELLED]
                calls[0] += 1
                calls[1] += self._clock.now() - started
                if call is not None:
                    call.outcome, call.duration = Outcome.CANCELLED, self._clock.now() - started
                with contextlib.suppress(Exception):  # an invalid model must not replace the cancellation
                    run.patch._follow_models()
                raise
            _withdraw_cancellation()
            report = _failed(error, "the handler was cancelled, but not by opkit")
        except TimeoutError as error:
            expired = timeout is not None and self._clock.now() - started >= timeout
            # asyncio's TimeoutError has no message. One with a message came from the handler.
            ours = expired and not str(error)
            report = _failed(error, f"took longer than {timeout} s" if ours else describe(error))
            report.timed_out = expired
        except BaseException as error:
            # No exception may stop the operator. Even SystemExit only fails this reconcile.
            report = _failed(error, describe_failure(error))
        finally:
            if reason is None:  # a delete handler's object is gone, or no longer ours
                self._results.keep(run, subject)
        report.handler, report.duration = handler.name, self._clock.now() - started
        made = run.__dict__  # holds only the arguments that the handler used
        report.subject = subject
        calls = self._stats.calls[handler.name, report.outcome]
        calls[0] += 1
        calls[1] += report.duration
        report.patch = made.get("patch") or None
        if "conditions" in made and are_changed(run.conditions):
            report.conditions = run.conditions
        if self._steps.has_error_condition:
            report.saw_conditions = _saw_conditions(handler, run)
        if call is not None:
            call.duration = report.duration
            call.outcome, call.result, call.error = report.outcome, report.result, report.error
            report.call = call
        return report


def _saw_conditions(handler: Handler, run: Run) -> bool:
    """Return whether a handler may have left a condition alone because of its stored value."""
    made = run.__dict__
    if "conditions" in made and were_read(run.conditions):
        return True
    if "patch" not in made:
        return False
    if "status" in made or "status" in run.patch._models or any(one.part == "status" for one in handler.typed):
        return True
    return isinstance(status := run.patch.get("status"), dict) and "conditions" in status


def _subject(run: Run) -> Subject:
    return Subject(run.raw, run.resource, run.controller, run.number, run.attempt)


def _call_of(handler: Handler, run: Run, uid: str, started: float) -> Call:
    return Call(
        handler=handler.name,
        name=metadata(run.raw).get("name"),
        namespace=run.namespace,
        uid=uid,
        attempt=run.attempt,
        trigger=run.trigger,
        at=started,
        controller=run.controller,
    )


def _report_of(returned: Any, handler: Handler) -> Report:
    if not isinstance(returned, Result):
        error = TypeError(
            f"{handler.name} returned {type(returned).__name__}; return None, opkit.success(...) or opkit.failure(...)"
        )
        return _failed(error, str(error))
    if returned.ok:
        return Report(Outcome.SUCCESS, result=returned)
    return Report(Outcome.FAILURE, why=returned.message, result=returned, error=returned.error)


def _failed(error: BaseException, why: str) -> Report:
    return Report(Outcome.FAILURE, why=why, error=error)


def undecodable(reason: str) -> Report:
    """Return the failure report for a reconcile whose object can't be decoded."""
    return _refused("reading the object", ApiError(f"{reason}; edit the object", status=422, reason="Undecodable"))


def _refused(what: str, error: ApiError) -> Report:
    return Report(Outcome.FAILURE, why=f"{what}: {error}", error=error, by_runtime=True, handler=what)


def _withdraw_cancellation() -> None:
    """Undo a handler's cancellation of its own task, so that the surrounding code can finish."""
    task = asyncio.current_task()
    while task is not None and task.cancelling():
        task.uncancel()
