"""
Process a finished reconcile: send the handler's patch (even after a failure), log the outcome, and plan any retry.
"""

from __future__ import annotations

import asyncio
import functools
import logging
import random
from collections.abc import Awaitable, Callable
from typing import Any

from opkit._core.api.body import Raw, identity
from opkit._core.api.conditions import applied, are_changed, without_changes
from opkit._core.api.health import HEALTH_CONDITIONS
from opkit._core.api.resource import Resource, TrackedResource
from opkit._core.config.defaults import DefaultsInEffect
from opkit._core.reconcile.report import Outcome, Report, Subject
from opkit._runtime.conditions.error_tracker import ErrorTracker
from opkit._runtime.conditions.health_edit import remove_health_changes
from opkit._runtime.conditions.managed_conditions import ManagedConditions, managed_conditions
from opkit._runtime.handlers.patch import Patch
from opkit._runtime.handlers.run import Run
from opkit._runtime.recorder.failure_events import FailureEvents
from opkit._runtime.scheduling.retry_policy import RetryPolicy, is_free_retry
from opkit._runtime.scheduling.throttle import Throttle
from opkit._runtime.writer.baseline import Baseline, StalePatch
from opkit._runtime.writer.patch_sender import UNSENDABLE, ConditionsEdit, PatchSender
from opkit._runtime.writer.rejected_status import is_about_values
from opkit._runtime.writer.repeated_conflicts import CallConflicts, RepeatedConflicts
from opkit._runtime.writer.unsent import UnsentPatch, UnsentPatches
from opkit._runtime.writer.writer import ObjectGone, Writer
from opkit._workqueue.requests import Request
from opkit.errors import (
    ApiError,
    Invalid,
    NotFound,
    describe,
    errors_in,
    is_not_leading,
    is_permanent,
    is_temporary,
    shortened,
)

logger = logging.getLogger("opkit.objects")


class Results:
    """
    Process one controller's finished reconciles: send their patches, log their outcomes, and plan retries and resyncs.
    """

    def __init__(
        self,
        *,
        controller: str,
        resource: TrackedResource,
        policy: RetryPolicy,
        writer: Writer,
        manager: str,
        now: Callable[[], float],
        random: random.Random,
        failures: FailureEvents | None = None,
        errors: ErrorTracker | None = None,
        unsent: UnsentPatches | None = None,
        throttle: Throttle | None = None,
        defaults: DefaultsInEffect | None = None,
    ) -> None:
        """
        Create the result processor. Without `failures`, failed reconciles are logged but no Kubernetes Events are
        posted.
        """
        self.policy = policy
        self._controller = controller
        self._resource = resource
        self._writer = writer
        self._manager = manager
        self._now = now
        self._random = random
        self._failures = failures
        self._errors = errors
        self._throttle = throttle
        self._unsent = unsent or UnsentPatches(writer)
        self._conflicts = RepeatedConflicts(defaults or DefaultsInEffect())
        self.last_run: dict[str, float] = {}
        """The time when each object's last reconcile ended, by UID."""
        self.failing: dict[str, str] = {}
        """The error message of each object whose last reconcile failed, by UID."""
        self.invalid: set[str] = set()
        """The UIDs of the failing objects that fail validation against the handler's models."""
        self._has_warned_of_drop = False

    def complete_patch(self, run: Run) -> None:
        """Add the edits of models to the patch of a finished handler call. Raises `ValueError` for a bad value."""
        try:
            if run.patch._edit is not None:
                run.patch._finish_edit(self._writer.newest(run.resource, run.raw))
            run.patch._follow_models()
        except ValueError:
            run.patch._lacks_edits = True
            raise

    def keep(self, run: Run, subject: Subject) -> None:
        """Keep the patch and the conditions of a handler call that has just ended, until they are delivered."""
        made = run.__dict__  # holds only the arguments that the handler used
        conditions = run.conditions if "conditions" in made and are_changed(run.conditions) else None
        if self._errors is not None and self._errors.group.has_health(subject):
            # The health depends on how the run ends, so only `settle` writes it.
            remove_health_changes(made.get("patch", {}), subject.body)
            conditions = conditions and without_changes(conditions, HEALTH_CONDITIONS)
        if made.get("patch") or conditions is not None:
            written_by = (self._controller, identity(run.raw))
            patch = made.get("patch", {})
            baseline = _new_baseline(subject, patch) if "patch" in made else Baseline(subject.body, run.own_writes)
            if reads := run.own_reads:
                baseline.note_reads([*reads, *(response for _, response in run.own_writes)], _unseen_parts(run))
            self._unsent.add(
                UnsentPatch(
                    subject, baseline, patch, conditions, written_by, self._manager, is_incomplete=baseline.is_partial
                )
            )

    async def settle(self, request: Request, report: Report) -> Request | None:
        """
        Send a finished reconcile's patch, record its outcome, and return the retry, requeue or resync to queue, if any.
        """
        edit = self._edit_for(request, report)
        if edit is not None:
            await self._write_with_error(report, edit)
        elif (report.patch is not None or report.conditions is not None) and report.outcome is not Outcome.CANCELLED:
            await self._write(report, self.deliver(report))
        self._unsent.release(report.subject)
        if report.outcome is Outcome.SUCCESS:
            if self.failing:
                self.clear_failure(request.key)
        elif report.outcome is Outcome.FAILURE:
            self.failing[request.key] = report.why = shortened(report.why)
            (self.invalid.add if report.is_invalid else self.invalid.discard)(request.key)
        if self._throttle is not None and report.outcome is not Outcome.THROTTLED:
            self._throttle.waiting.discard(request.key)  # it may have been paused or unselected while it waited
            if report.is_skipped:
                self._throttle.forget(request.key)
        self._log(request, report)
        now = self._now()
        if not report.is_skipped:
            self.last_run[request.key] = now
        again = self.policy.after(request, report, now, self._random)
        if report.outcome is Outcome.FAILURE and self._failures is not None and not is_free_retry(request, report):
            self._failures.post(request.key, report)
        return again if edit is None else edit.follow_up(again, now)

    def _edit_for(self, request: Request, report: Report) -> ManagedConditions | None:
        """Return the edit of the conditions that opkit maintains, if a finished reconcile needs one."""
        if self._errors is None or not self._errors.group.by_type:
            return None
        saw_failure = request.key in self.failing
        return managed_conditions(self._errors, request, report, self.policy, self._now(), saw_failure=saw_failure)

    def clear_failure(self, uid: str) -> None:
        """Stop counting an object as failing."""
        self.invalid.discard(uid)
        if self.failing.pop(uid, None) is not None and self._failures is not None:
            self._failures.forget(uid)

    async def _write_with_error(self, report: Report, edit: ManagedConditions) -> None:
        """
        Send a handler's patch, and set or clear the error condition.

        The conditions go last, so that a rejected patch does not make the object look ready for a moment.
        """
        patch, conditions, subject = report.patch or {}, report.conditions, edit.subject
        report.patch = report.conditions = None
        status: dict[str, Any] = {}
        is_rejected = False
        baseline = self._baseline(report, subject, patch)

        async def send_rest() -> None:
            nonlocal status
            if conditions is not None:
                _check_status(patch)
            rest, status = edit.take(patch, conditions, baseline)
            if rest:
                self._warn_of_drop(subject, await self._send(subject, baseline, rest, None))

        async def send_status(fields: dict[str, Any]) -> None:
            nonlocal is_rejected
            assert self._errors is not None
            try:
                lost = await self._send(subject, baseline, {"status": fields}, edit, reads_live=edit.needs_read)
            except ApiError as error:
                is_rejected = is_about_values(error) or isinstance(error, StalePatch)
                if isinstance(error, Invalid) and edit.has_error and not fields:
                    self._errors.note_rejected(subject, error)
                raise
            if edit.has_error and not {"status", "status.conditions"}.isdisjoint(lost):
                self._errors.note_pruned(subject)
            else:
                self._warn_of_drop(subject, lost)

        conflicts = baseline.conflicts
        await self._write(report, send_rest())
        outcome = report.outcome
        is_stored = await self._write(report, send_status(status))
        if not is_stored and is_rejected and status:
            is_stored = await self._write(report, send_status({}))
        # The handler's conditions may be what the server rejects, so send the error alone.
        if not is_stored and (
            edit.drop_changes() or status or report.outcome is not outcome or baseline.version is not None
        ):
            baseline = Baseline(baseline.newest(), is_partial=True)  # without the handler's resource version
            await self._write(report, send_status({}))
        if conflicts is not None:
            conflicts.note_written(self._writer.newest(subject.resource, subject.body))

    async def _write(self, report: Report, sending: Awaitable[None]) -> bool:
        """
        Await a write, and return `False` if it failed. That fails the reconcile, but does not replace an earlier error.
        """
        try:
            await sending
        except ApiError as error:
            if isinstance(error, NotFound) and error.is_about_an_object:
                return True  # the object was deleted, and the watch will report it
            if is_not_leading(error):
                raise asyncio.CancelledError from error  # the next leader repeats this reconcile
            if report.outcome is Outcome.FAILURE:
                is_stale = isinstance(error, StalePatch)
                if not (is_stale and isinstance(report.error, StalePatch)):
                    self.warn(report, "The patch of the failed reconcile also failed: %s", error)
                may_succeed_later = is_stale or error.status in (0, 429) or error.status >= 500
                report.is_unsaved |= may_succeed_later and not report.by_runtime
            else:
                report.by_runtime = True
                report.fail(f"the patch failed: {error}", error)
            return False
        except UNSENDABLE as error:
            if report.outcome is not Outcome.FAILURE:
                report.fail(f"the patch can't be sent: {describe(error)}", error)
            else:
                self.warn(report, "The patch of the failed reconcile can't be sent: %s", describe(error))
            return False
        return True

    async def send_now(self, report: Report) -> None:
        """Send a finalizer's patch. A failure must not block the deletion, so only a new conflict fails the call."""
        kept = self._unsent.of(report.subject) if report.subject is not None else None
        has_written = kept is not None and bool(kept.baseline.own_writes)
        try:
            await self.deliver(report)
        except (ApiError, *UNSENDABLE) as error:
            conflict = None
            # A handler's own write outdates the resource version that it has received, in every call.
            if kept is not None and not (has_written and kept.baseline.version is not None):
                conflict = None if self._unsent.follows_another(kept) else kept.baseline.conflict
            if conflict is not None and kept is not None and kept.baseline.conflicts is not None:
                conflict = None if kept.baseline.conflicts.abandons(conflict.paths) else conflict
            if conflict is not None and report.outcome is Outcome.SUCCESS:
                report.fail(f"the patch failed: {conflict}", conflict)
            else:
                self.warn(report, "The patch of %s failed: %s", report.handler, error)
        self._unsent.release(report.subject)

    async def deliver(self, report: Report, live: Raw | None = None) -> None:
        """
        Send a handler's patch: the status to the status subresource if there is one, and the rest to the object.

        Each part is a separate API request, and is sent even if the other fails. Raises `ApiError`, or `ValueError` if
        the handler has set conditions through both `patch` and `conditions`. For `live`, see `Baseline`.
        """
        patch, conditions, subject = report.patch or {}, report.conditions, report.subject
        report.patch = report.conditions = None
        if subject is None or not (patch or conditions is not None):
            return
        if conditions is not None:
            _check_status(patch)
        edit = functools.partial(applied, conditions) if conditions is not None else None
        baseline = self._baseline(report, subject, patch)
        baseline.live = live
        self._warn_of_drop(subject, await self._send(subject, baseline, patch, edit))

    def _baseline(self, report: Report, subject: Subject, patch: dict[str, Any]) -> Baseline:
        if (kept := self._unsent.of(subject)) is None:
            return _new_baseline(subject, patch)
        if kept.baseline.conflicts is None:
            now = self._now()
            kept.baseline.conflicts = CallConflicts(
                self._conflicts, subject, report.handler, now - report.duration, now
            )
        return kept.baseline

    def _warn_of_drop(self, subject: Subject, lost: list[str]) -> None:
        if lost and not self._has_warned_of_drop:
            self._has_warned_of_drop = True
            logger.warning(
                "The API server drops %s from writes to %s, because the kind has no such field.",
                " and ".join(lost),
                self._resource.current.kind_name,
                extra=subject.log_fields(),
            )

    async def _send(
        self,
        subject: Subject,
        baseline: Baseline,
        patch: dict[str, Any],
        conditions: ConditionsEdit | None,
        *,
        reads_live: bool = False,
    ) -> list[str]:
        """Send a patch to the API version that it was made for, and return the fields that the server dropped."""
        served = self._resource.current
        if subject.resource.namespaced != served.namespaced:
            # A CRD's scope is immutable, so the CRD was recreated and its old objects were deleted.
            raise ObjectGone.was(subject.body)

        managed = conditions if isinstance(conditions, ManagedConditions) else None

        def send(resource: Resource) -> Awaitable[list[str]]:
            sender = PatchSender(
                self._writer,
                resource,
                baseline,
                written_by=(self._controller, identity(subject.body)),
                manager=self._manager,
                on_error=functools.partial(self._unsent.note_failure, subject),
                defers_conditions=managed is not None,
                observed_generation=None if managed is None else managed.observed_generation,
            )
            return sender.send(patch, conditions, reads_live=reads_live)

        if subject.resource == served:
            return await send(served)
        was_partial = baseline.is_partial
        try:
            # Prefer the reconcile's API version. If that is no longer served, fall back to the current one.
            return await send(subject.resource)
        except NotFound as error:
            if error.is_about_an_object:
                raise
            baseline.is_partial = was_partial
            return await send(self._resource.current)

    async def send_last_patch(self, report: Report, *, lives: bool, live: Raw | None = None) -> None:
        """
        Send a delete handler's patch if the object still exists and only stopped matching the selector. Otherwise,
        warn.
        """
        if report.patch is None and report.conditions is None:
            return
        if lives:
            await self._write(report, self.deliver(report, live))
        else:
            self.warn(
                report,
                "The patch of %s was not sent, because the object is deleted. Use a finalizer to write "
                "to an object before its deletion.",
                report.handler,
            )

    def forget(self, uid: str, *, may_return: bool = False) -> None:
        """Forget an object's last reconcile time and error. With `may_return`, it is not deleted, but evicted."""
        if not may_return:
            self._conflicts.forget(uid)
        self.last_run.pop(uid, None)
        self.clear_failure(uid)
        if self._errors is not None:
            self._errors.forget(uid)
        if self._throttle is not None:
            self._throttle.waiting.discard(uid)  # it keeps its turn, because a worker forgets it after every request

    def warn(self, report: Report, message: str, *details: Any) -> None:
        """
        Log a warning with the structured fields (object, controller, attempt) of the reconcile that `report` describes.
        """
        logger.warning(message, *details, extra=report.log_fields())

    def _log(self, request: Request, report: Report) -> None:
        if report.outcome is Outcome.SUCCESS:
            if report.finalizing and report.requeue_after is not None:
                logger.info(
                    "Finalizer %s requested a requeue, and will be called again in %g s.",
                    report.handler,
                    report.requeue_after,
                    extra=report.log_fields(),
                )
            elif logger.isEnabledFor(logging.INFO):
                triggers = ", ".join(sorted(request.triggers))
                logger.info(
                    "%s succeeded in %.3f s (%s).", report.handler, report.duration, triggers, extra=report.log_fields()
                )
        elif report.outcome is Outcome.FAILURE:
            # Deliberate errors and API errors need no traceback.
            expected = (
                report.by_runtime
                or report.error is None
                or all(map(_is_expected, errors_in(report.error)))
                or (report.is_invalid and report.error.__cause__ is None)
            )
            logger.log(
                logging.WARNING if expected else logging.ERROR,
                "%s failed (attempt %d): %s",
                report.handler,
                request.attempt,
                report.why,
                exc_info=None if expected else report.error,
                extra=report.log_fields(),
            )


def _is_expected(error: BaseException) -> bool:
    return is_temporary(error) or is_permanent(error) or isinstance(error, ApiError)


def _new_baseline(subject: Subject, patch: dict[str, Any]) -> Baseline:
    if isinstance(patch, Patch):
        return Baseline(subject.body, patch._own_writes, patch._unedited_fields, is_partial=patch._lacks_edits)
    return Baseline(subject.body)


def _unseen_parts(run: Run) -> list[str]:
    """Return the top-level fields of the object that a finished handler call has not been given in any form."""
    made = run.__dict__  # holds only the arguments that the handler used
    has_status_model = "patch" in made and run.patch._edit is not None
    if has_status_model or run.handler.typed or run.handler.clients or "body" in made or "secondary" in made:
        return []
    arguments = {"spec": ["spec"], "status": ["status", "conditions"], "metadata": ["meta"]}
    return [part for part, names in arguments.items() if made.keys().isdisjoint(names)]


def _check_status(patch: dict[str, Any]) -> None:
    """Raise `ValueError` if a patch conflicts with the conditions that the same handler has set."""
    status = patch.get("status", {})
    if not isinstance(status, dict):
        raise ValueError("the handler has set both `patch.status` as a whole and `conditions`; set its fields instead")
    if "conditions" in status:
        raise ValueError('the handler has set both `patch.status["conditions"]` and `conditions`; use one of them')
