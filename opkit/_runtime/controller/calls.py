"""Call one controller's reconcile, finalizer and delete handlers, and describe each outcome in a report."""

import asyncio
import contextlib
from collections.abc import Iterator
from typing import Any

from opkit._core.api.body import Raw, is_deleting, metadata
from opkit._core.api.conditions import are_changed, were_read
from opkit._core.api.resource import TrackedResource
from opkit._core.api.watch import MetadataBody, cached_metadata
from opkit._core.config.settings import ReconcileSettings, Settings
from opkit._core.counters import ControllerCounters
from opkit._core.reconcile.report import Call, Outcome, Report, Subject, failed_request, skipped
from opkit._core.reconcile.results import LONGEST_DELAY, Result, success
from opkit._core.reconcile.triggers import DeleteReason
from opkit._core.timing.clock import Clock
from opkit._leaderelection.leader_state import LeaderState
from opkit._redaction.text import handling, redact
from opkit._registry.declarations.declarations import FromSettings
from opkit._registry.plan.parts import ControllerPlan, Handler
from opkit._runtime.cache.predicates import ConditionError, FilterEvaluator
from opkit._runtime.children.collector_wait import CollectorWait
from opkit._runtime.controller.results import Results
from opkit._runtime.handlers.failures import describe_failure, describe_failure_for_users, split_throttled
from opkit._runtime.handlers.invoker import Invoker
from opkit._runtime.handlers.run import Run, typed_values
from opkit._runtime.handlers.secondaries import Secondaries
from opkit._runtime.handlers.status_warnings import StatusWarnings
from opkit._runtime.handlers.tools import HandlerTools
from opkit._runtime.observers.observer import Observer
from opkit._runtime.protection.protected_references import Protections
from opkit._runtime.scheduling.min_interval import MinInterval
from opkit._runtime.scheduling.throttle import Throttle
from opkit._workqueue.coordinator import Coordinator
from opkit._workqueue.requests import Request
from opkit.errors import ApiError, InvalidObject, NotSynced, PermanentError, Throttled, describe, describe_for_users


class HandlerCalls:
    """Call the handlers of one controller. Their errors are returned in the report, not raised."""

    def __init__(
        self,
        plan: ControllerPlan,
        *,
        resource: TrackedResource,
        settings: Settings,
        tools: HandlerTools,
        secondaries: Secondaries,
        protections: Protections,
        invoker: Invoker,
        results: Results,
        throttle: Throttle,
        min_interval: MinInterval | None,
        coordinator: Coordinator,
        leader_state: LeaderState,
        run_numbers: Iterator[int],
        observer: Observer,
        stats: ControllerCounters,
        clock: Clock,
    ) -> None:
        self._plan = plan
        self._resource = resource
        self._settings = settings
        self._tools = tools
        self._secondaries = secondaries
        self._protections = protections
        self._invoker = invoker
        self._results = results
        self._throttle = throttle
        self._min_interval = min_interval
        self._coordinator = coordinator
        self._leader_state = leader_state
        self._run_numbers = run_numbers
        self._stats = stats
        self._clock = clock
        self._status_warnings = StatusWarnings()
        self._timeout = settings.reconcile.timeout if isinstance(plan.timeout, FromSettings) else plan.timeout
        self._has_default_timeout = self._timeout == ReconcileSettings.timeout
        self._on_call = observer.on_call if observer.wants("on_call") else None

    async def reconcile(self, raw: Raw, request: Request, collector_wait: CollectorWait | None = None) -> Report:
        """Call the reconcile handler, or `on_invalid` if the object fails validation against its typed parameters."""
        raw = self._visible(raw)
        if wait := self._throttle.wait(raw):
            return _waiting(wait)
        handler = self._plan.reconcile
        call = self._call_typed if handler.typed else self._call
        if not (self._secondaries.is_used or self._protections.hops):
            return await call(handler, self._make_run(raw, request, collector_wait=collector_wait), request.key)
        try:
            await self._secondaries.prepare(raw, handler, self._plan.on_invalid)
            try:
                if not is_deleting(raw):  # its references may be released already
                    await self._protections.protect(raw)
            except ApiError as error:
                return failed_request("protecting the referenced objects", error)
            report = await call(handler, self._make_run(raw, request, collector_wait=collector_wait), request.key)
            if self._secondaries.dynamic is not None and not is_deleting(raw):
                await self._finish_dynamic_kinds(raw, report)
            return report
        finally:
            self._secondaries.release(raw, handler)

    async def _finish_dynamic_kinds(self, raw: Raw, report: Report) -> None:
        if report.outcome is Outcome.SUCCESS and not report.validation_error:
            try:
                await self._secondaries.finish(raw)
            except (ApiError, NotSynced, PermanentError, LookupError, ValueError) as error:
                report.fail(describe_failure(error, raw), error)

    def _visible(self, raw: Raw) -> Raw:
        """Return the part of an object that the controller watches, even if this body is from an API response."""
        return MetadataBody(cached_metadata(raw)) if self._plan.metadata_only else raw

    def unmet_condition(self, filters: FilterEvaluator, raw: Raw, request: Request) -> Report | None:
        """Return the report of a reconcile whose `when=` condition is false or has raised, or `None` if it is met."""
        if (result := filters.admits(raw)).accepted:
            return None
        if (error := result.error) is None:
            return Report(Outcome.SKIPPED, why=f"filtered out by {result.by}", filtered_by=result.by)
        return self.failed_condition(ConditionError(f"when={result.by}", error), raw, request)

    def would_call_on_invalid(self, raw: Raw, request: Request) -> bool:
        """Return whether a run would call `on_invalid` instead of the reconcile handler."""
        if self._plan.on_invalid is None:
            return False
        try:
            typed_values(self._plan.reconcile, self._make_run(self._visible(raw), request))
        except InvalidObject:
            return True
        return False

    def failed_condition(self, failure: ConditionError, raw: Raw, request: Request) -> Report:
        """Return the report of a run that calls no handler, because a `when=` condition has raised an exception."""
        why, public_why = (
            f"{failure.condition} raised {description(failure.error, raw)}; the handler was not called"
            for description in (describe_failure, describe_failure_for_users)
        )
        report = _failed(failure.error, why, public_why)
        report.handler = self._plan.reconcile.name
        report.subject = _subject(self._make_run(raw, request))
        return report

    async def finalize(self, handler: Handler, raw: Raw, request: Request) -> Report:
        """
        Call the handler of a finalizer. If it calls `requeue()`, the report asks for another call.

        The outcome is `SKIPPED` if the handler must wait for the garbage collector.
        """
        if wait := self._throttle.wait(raw):
            return _waiting(wait)
        try:
            await self._secondaries.prepare(raw, handler)
            run = self._make_run(raw, request)
            if is_deleting(raw):
                run.collector_wait = CollectorWait(self._resource.current, raw)
            report = await self._call(handler, run, request.key)
        finally:
            self._secondaries.release(raw, handler)
        delay = run.requeue_after
        if delay is None and not is_deleting(raw):
            delay = min(run.pruning_delays, default=None)  # an unselected object gets no other run
        if report.outcome is Outcome.SUCCESS and report.requeue_after is None and delay is not None:
            report.result = success(delay)
        return report

    async def delete(self, request: Request, reason: DeleteReason) -> Report:
        """Call the delete handler."""
        assert self._plan.delete is not None and request.body is not None
        if wait := self._throttle.wait(request.body):
            return _waiting(wait)
        raw = self._visible(request.body)
        handler = self._plan.delete
        try:
            await self._secondaries.prepare(raw, handler)
            return await self._call(handler, self._make_run(raw, request, reason), request.key)
        finally:
            self._secondaries.release(raw, handler)

    def _make_run(
        self,
        raw: Raw,
        request: Request,
        reason: DeleteReason | None = None,
        collector_wait: CollectorWait | None = None,
    ) -> Run:
        """Create the `Run`, which holds one call's arguments. Raises `CancelledError` if leadership was lost."""
        if not self._leader_state.is_held_since(self._leader_state.period_of(request.key)):
            raise asyncio.CancelledError  # the process was suspended while this request awaited a response
        # The `resource` argument must have the same API version as the body.
        resource, before = self._resource.current, self._resource.before
        if before is not None and raw.get("apiVersion") == before.api_version:
            resource = before  # during a version change, the store may still hold the old version
        self._tools.own_finalizers.mark(raw)
        return Run(
            raw=raw,
            resource=resource,
            controller=self._plan.name,
            settings=self._settings,
            number=next(self._run_numbers),
            attempt=request.attempt,
            trigger=request.triggers,
            tools=self._tools,
            reason=reason,
            collector_wait=collector_wait,
            has_default_timeout=self._has_default_timeout,
        )

    async def _call_typed(self, handler: Handler, run: Run, uid: str) -> Report:
        try:
            run.typed = typed_values(handler, run)
        except InvalidObject as error:
            if self._plan.on_invalid is not None:
                run.errors = error.errors
                with handling(error):
                    report = await self._call(self._plan.on_invalid, run, uid)
                report.validation_error = redact(str(error))
                if error.__cause__ is not None:
                    self._results.warn(report, "A validator raised %s", describe(error.__cause__))
                return report
            report = _failed(error, redact(str(error)))
            report.is_invalid, report.handler, report.subject = True, handler.name, _subject(run)
            return report
        return await self._call(handler, run, uid)

    async def _call(self, handler: Handler, run: Run, uid: str) -> Report:
        period = self._leader_state.period_of(uid)
        self._leader_state.begin_call(period)
        subject = _subject(run)
        failure = await self._hide_foreign_ids(handler, run) if self._tools.external_fields.is_used else None
        if wait := self._throttle.pause(subject.body):  # the requests that prepare a call take time
            return _waiting(wait)
        if self._min_interval is not None and handler in (self._plan.reconcile, self._plan.on_invalid):
            self._min_interval.note_call(uid)
        started = self._clock.now()
        call: Call | None = None
        refusals: list[Throttled] = []
        if self._on_call is not None:
            call = _call_of(handler, run, uid, started)
            self._on_call(call)
        try:
            try:
                if failure is not None:
                    raise failure
                returned = await self._invoker.call(handler, run, self._timeout)
            finally:
                # Deliver a pending cancellation here, not in the code that follows.
                if (task := asyncio.current_task()) is not None and task.cancelling():
                    await asyncio.sleep(0)
                elif "patch" in run.received:  # an invalid model must not replace a cancellation
                    self._results.complete_patch(run)
            report = Report(Outcome.SUCCESS) if returned is None else _report_of(returned, handler)
        except asyncio.CancelledError as error:
            if self._coordinator.is_cancelling(uid):
                self._note_cancelled(handler, run, call, started)
                raise
            _withdraw_cancellation()
            report = _failed(error, "the handler was cancelled, but not by opkit")
        except TimeoutError as error:
            report = _timed_out(error, run, self._timeout, self._clock.now() - started)
        except BaseException as error:
            # No exception may stop the operator. Even SystemExit only fails this reconcile.
            refusals, others = split_throttled(error)
            cause = BaseExceptionGroup("", others) if refusals and others else error
            report = _failed(error, describe_failure(cause, run.raw), describe_failure_for_users(cause, run.raw))
            if refusals:
                throttled = self._note_refused(run.raw, refusals, started)
                report = report if others else throttled
        finally:
            if "_readings" in run.__dict__:
                run.readings.is_closed = True
            if run.reason is None:  # a delete handler's object is gone, or no longer ours
                self._results.keep(run, subject)
        if not refusals:
            self._throttle.note_accepted(run.raw, started)
        if run.collector_wait is not None and run.collector_wait.reason:
            report = skipped(f"{handler.name} waits, because {run.collector_wait.reason}")
        report.subject = subject
        self._complete(report, handler, run, call, started)
        if period.has_ended:
            raise asyncio.CancelledError  # the handler ignored its cancellation, and its result is outdated
        return report

    async def _hide_foreign_ids(self, handler: Handler, run: Run) -> Exception | None:
        """Remove other objects' external IDs from a run's body, or return the error with which the call must fail."""
        try:
            await self._tools.hide_foreign_ids(run, handler)
        except Exception as error:
            return error
        return None

    def _note_cancelled(self, handler: Handler, run: Run, call: Call | None, started: float) -> None:
        """Count a call that opkit has cancelled, and complete its patch, which is kept."""
        duration = self._clock.now() - started
        self._count(handler, Outcome.CANCELLED, duration)
        if call is not None:
            call.outcome = Outcome.CANCELLED
            call.duration = duration
        with contextlib.suppress(Exception):  # an invalid model must not replace the cancellation
            self._results.complete_patch(run)

    def _complete(self, report: Report, handler: Handler, run: Run, call: Call | None, started: float) -> None:
        """Add the duration and the handler's writes to the report of a finished call, and count the call."""
        if run.reason is None:
            self._status_warnings.check(run)
            self._tools.warn_of_removed_finalizers(run)
        report.handler = handler.name
        report.duration = self._clock.now() - started
        self._count(handler, report.outcome, report.duration)
        report.patch = run.patch or None if "patch" in run.received else None
        if "conditions" in run.received and are_changed(run.conditions):
            report.conditions = run.conditions
        if self._plan.error_condition is not None:
            report.saw_conditions = _saw_conditions(handler, run)
        if call is not None:
            call.duration = report.duration
            call.outcome = report.outcome
            call.result = report.result
            call.error = report.error
            report.call = call

    def _count(self, handler: Handler, outcome: Outcome, duration: float) -> None:
        calls = self._stats.calls[handler.name, outcome]
        calls[0] += 1
        calls[1] += duration

    def _note_refused(self, raw: Raw, refusals: list[Throttled], started: float) -> Report:
        """Pause for the longest of the requested delays, and return the report of a throttled call."""
        for refusal in refusals:
            refusal._resolve(self._clock.wall())
        longest = max(refusals, key=lambda refusal: refusal.delay)
        wait = self._throttle.note_refused(raw, min(longest.delay, LONGEST_DELAY), started)
        return Report(Outcome.THROTTLED, why=str(longest), error=longest, throttled_for=wait)


def _saw_conditions(handler: Handler, run: Run) -> bool:
    """Return whether a handler may have left a condition alone because of its stored value."""
    made = run.__dict__
    if "conditions" in made and were_read(run.conditions):
        return True
    if "patch" not in made:
        return False
    if run.patch._edit is not None or "status" in run.patch._models:
        return True
    if "status" in made or any(argument.part == "status" for argument in handler.typed):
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
            f"{handler.name} returned {type(returned).__name__}; return None or opkit.success(...), or raise an "
            "exception"
        )
        return _failed(error, str(error))
    if returned.ok:
        return Report(Outcome.SUCCESS, result=returned)
    return Report(Outcome.FAILURE, why=returned.message, result=returned, error=returned.error)


def _waiting(seconds: float) -> Report:
    why = "the controller is throttled, because an external service has refused requests"
    return Report(Outcome.THROTTLED, why=why, throttled_for=seconds)


def _failed(error: BaseException, why: str, public_why: str = "") -> Report:
    report = Report(Outcome.FAILURE)
    report.fail(why, error, public_why)
    return report


def _timed_out(error: TimeoutError, run: Run, timeout: float | None, duration: float) -> Report:
    is_expired = run.has_timed_out or (timeout is not None and duration >= timeout)
    remedy = "; to allow more, set timeout= in @opkit.reconcile" if run.has_default_timeout else ""
    public_why = f"took longer than {timeout} s{remedy}" if is_expired else describe_for_users(error)
    # asyncio's TimeoutError has no message. One with a message came from the handler.
    report = _failed(error, public_why if is_expired and not str(error) else describe(error), public_why)
    report.timed_out = is_expired
    return report


def _withdraw_cancellation() -> None:
    """Undo a handler's cancellation of its own task, so that the surrounding code can finish."""
    task = asyncio.current_task()
    while task is not None and task.cancelling():
        task.uncancel()
