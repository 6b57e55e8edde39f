"""
Compute the retry, requeue or resync that follows a finished reconcile, delete handler call or finalizer removal.

The caller passes in the time and the random generator, so the policy is deterministic.
"""

import dataclasses
import random
import types

from opkit._core.api.body import Raw, metadata
from opkit._core.reconcile.missing_evidence import MissingEvidence
from opkit._core.reconcile.report import Outcome, Report, counts_as_success
from opkit._core.reconcile.results import seconds
from opkit._core.reconcile.retry import Retry
from opkit._core.reconcile.triggers import Trigger
from opkit._logging import get_logger
from opkit._workqueue.requests import RESYNC_ONLY, Request
from opkit.errors import AlreadyOwned, ApiError, NotSynced, OutcomeUnknown, errors_in, is_permanent, is_temporary

logger = get_logger("opkit.objects")

# A 409 usually means that the handler read a stale body. This many are retried quickly, without counting as attempts.
_FREE_CONFLICTS = 2

# The jitter of resyncs, as a fraction of the interval.
_RESYNC_JITTER = 0.1

# Retries of a failed delete handler, which is best effort.
_DELETE_RETRIES = 2

_TRIGGERS = {trigger: frozenset({trigger}) for trigger in Trigger}


@dataclasses.dataclass(frozen=True, slots=True)
class RetryPolicy:
    """Schedule one controller's retries, requeues and resyncs. `resync` is in seconds, and `None` disables it."""

    retry: Retry
    resync: float | None

    def after(self, request: Request, report: Report, now: float, rng: random.Random) -> Request | None:
        """Return the request for the retry, requeue or resync that follows a reconcile, or `None`."""
        if report.filtered_by:
            return self._resync(request, now, rng)  # so that `when=` is evaluated again
        if report.outcome is Outcome.SKIPPED and report.requeue_after is not None:
            return _request(request, now + report.requeue_after, Trigger.RESYNC)  # its finalizers wait
        if report.outcome in (Outcome.CANCELLED, Outcome.SKIPPED):
            return None
        if report.outcome is Outcome.THROTTLED:
            return _postponed(request, now + report.throttled_for)
        if counts_as_success(report):
            if report.result is not None and (delay := report.result.requeue_after) is not None:
                return _request(request, now + delay, Trigger.REQUEUE)
            # After our finalizers are done, the watch reports the deletion.
            return None if report.finalizing else self._resync(request, now, rng)
        if report.subject is not None:
            # Tie the failure to the generation that ran, so that a new generation resets the backoff.
            request.generation = metadata(report.subject.body).get("generation")
        again = _after_conflict(request, report, now, rng) or self._after_failure(request, report, now, rng)
        # A requested delay may protect an overloaded service, so further edits don't shorten it.
        if again is not None and again.in_backoff and not _requests_delay(report):
            again.failed_at = now
            again.edited_runs = 0 if request.edit_delay is None else request.edited_runs + 1
        return again

    def after_delete(self, request: Request, report: Report, now: float, rng: random.Random) -> Request | None:
        if report.outcome is Outcome.THROTTLED:
            return _postponed(request, now + report.throttled_for)
        if report.outcome is not Outcome.FAILURE or counts_as_success(report):
            return None
        if request.attempt > _DELETE_RETRIES and not _has_error(report, MissingEvidence):
            logger.warning("The delete handler failed and will not be retried: %s", report.why)
            return None
        again = self.after_failed_check(request, request.attempt, now, rng)
        again.attempt += 1
        return again

    def after_failed_check(self, request: Request, failures: int, now: float, rng: random.Random) -> Request:
        """Return a request again, with the backoff for this many failures, and without counting an attempt."""
        return _postponed(request, now + self.retry.delay(failures, rng.random()))

    def after_selector_exit(
        self, request: Request, report: Report | None, now: float, rng: random.Random
    ) -> Request | None:
        """Return the next request to remove an unselected object's finalizers. No `report` means an API error."""
        if report is not None and report.outcome is Outcome.THROTTLED:
            return _postponed(request, now + report.throttled_for)
        delay = report.requeue_after if report is not None else None
        has_failed = report is None or report.outcome not in (Outcome.SUCCESS, Outcome.SKIPPED)
        if delay is None:
            if not has_failed:
                return None
            delay = self.retry.delay(request.attempt, rng.random())
        is_waiting = report is not None and report.outcome is Outcome.SKIPPED
        again = _request(request, now + delay, Trigger.RESYNC if is_waiting else Trigger.FINALIZER)
        again.attempt, again.body = request.attempt + 1 if has_failed else 1, request.body
        return again

    def is_final(self, request: Request, report: Report, now: float) -> bool:
        """Return whether a reconcile's failure is permanent, or its last attempt."""
        # Finalizers are retried forever, or the object could never be deleted.
        if report.finalizing or counts_as_success(report) or _has_error(report, NotSynced | OutcomeUnknown):
            return False
        if report.is_invalid or is_permanent(report.error):
            return True
        is_early = request.retry_due is not None and request.retry_due > now
        # After an early run, the scheduled retry still takes place, unless the handler requests its own delay.
        return self.retry.exhausted(request.attempt) and not (is_early and _requested_delay(report, None) is None)

    def _after_failure(self, request: Request, report: Report, now: float, rng: random.Random) -> Request | None:
        failures = request.attempt
        delay = _requested_delay(report, rng)
        if delay is None and request.retry_due is not None and request.retry_due > now:
            return _restore_retry(request, request.retry_due)
        if self.is_final(request, report, now) and not report.is_unsaved:
            return self._give_up(request, report, now, rng)
        if delay is None:
            delay = self.retry.delay(failures, rng.random())
        elif report.result is not None and report.result.ok and report.result.requeue_after is not None:
            delay = min(delay, self.retry.delay(failures, rng.random()))  # the handler assumed that its patch is stored
        elif report.requeue_after is None and _needs_backoff(report):
            delay = max(delay, self.retry.delay(failures, rng.random()))
        again = _request(request, now + delay, Trigger.RETRY)
        again.attempt = failures if is_throttled(report) else failures + 1
        # Only one event may cut a backoff short. A requested delay does not renew that allowance.
        again.backoff_shortened = request.retry_due is not None and request.retry_due > now
        return again

    def _give_up(self, request: Request, report: Report, now: float, rng: random.Random) -> Request | None:
        logger.error(
            "Gave up after attempt %d, until the object changes, is triggered or is resynced: %s",
            request.attempt,
            report.why,
            extra=report.log_fields(),
        )
        again = self._resync(request, now, rng)
        if again is not None:
            again.attempt = request.attempt + 1
        return again

    def _resync(self, request: Request, now: float, rng: random.Random) -> Request | None:
        if self.resync is None:
            return None
        # Jitter spreads out objects that ran together, as all do at startup.
        share = 1 + _RESYNC_JITTER * (2 * rng.random() - 1)
        return Request(
            request.key, now + self.resync * share, RESYNC_ONLY, generation=request.generation, low_priority=True
        )


def rerun(request: Request, raw: Raw, now: float) -> Request:
    """Return a request to repeat a successful reconcile at once, for an object that its own write has changed."""
    again = _request(request, now, Trigger.MODIFIED)
    again.generation = metadata(raw).get("generation")
    return again


def follow_up(request: Request, now: float) -> Request:
    """Return a request to repeat a successful reconcile at once, because it has created a child."""
    return _request(request, now, Trigger.SECONDARY)


def is_throttled(report: Report) -> bool:
    """Return whether a request of opkit's, not of the handler's, got HTTP 429. That costs no attempt."""
    return report.by_runtime and isinstance(report.error, ApiError) and report.error.status == 429


def is_free_retry(request: Request, report: Report) -> bool:
    """Return whether a failed reconcile is retried without counting as an attempt, and so is not worth reporting."""
    return _is_free_conflict(request, report) or is_throttled(report)


def _is_free_conflict(request: Request, report: Report) -> bool:
    errors = errors_in(report.error)
    return bool(errors) and all(map(_is_conflict, errors)) and request.conflicts < _FREE_CONFLICTS


def _is_conflict(error: BaseException) -> bool:
    is_conflict = isinstance(error, ApiError) and error.status == 409 and not isinstance(error, AlreadyOwned)
    return is_conflict and not _has_delay(error)


def _has_error(report: Report, classes: type | types.UnionType) -> bool:
    return any(isinstance(error, classes) for error in errors_in(report.error))


def _after_conflict(request: Request, report: Report, now: float, rng: random.Random) -> Request | None:
    if not _is_free_conflict(request, report):
        return None
    again = _request(request, now + 0.1 + 0.8 * rng.random(), Trigger.RETRY)
    again.attempt, again.conflicts = request.attempt, request.conflicts + 1
    again.retry_due, again.backoff_shortened = request.retry_due, request.backoff_shortened
    return again


def _has_delay(error: BaseException) -> bool:
    if isinstance(error, ApiError) and error.retry_after is not None:
        return True
    return is_temporary(error) and getattr(error, "delay", None) is not None


def _needs_backoff(report: Report) -> bool:
    """Return whether a reconcile has an error that would be retried with backoff if it were the only one."""
    return not all(_has_delay(error) or is_permanent(error) for error in errors_in(report.error))


def _requests_delay(report: Report) -> bool:
    is_timed_failure = report.result is not None and not report.result.ok and report.requeue_after is not None
    return is_timed_failure or any(map(_has_delay, errors_in(report.error)))


def _requested_delay(report: Report, rng: random.Random | None) -> float | None:
    """Return the longest delay that the handler or a Retry-After header requested, if any. `rng` adds jitter."""
    if report.result is not None and report.result.requeue_after is not None:
        return report.result.requeue_after
    delays = [_delay_of(error, rng) for error in errors_in(report.error)]
    return max((delay for delay in delays if delay is not None), default=None)


def _delay_of(error: BaseException, rng: random.Random | None) -> float | None:
    delay = getattr(error, "delay", None) if is_temporary(error) else None
    if delay is not None:
        try:
            return seconds(delay, "the delay of a TemporaryError")
        except (TypeError, ValueError) as problem:
            logger.error("%s; using the retry policy's delay", problem)
    if isinstance(error, ApiError) and error.retry_after is not None:
        return max(0.0, float(error.retry_after)) * (1 + 0.1 * rng.random() if rng else 1)
    return None


def _restore_retry(request: Request, retry_due: float) -> Request:
    """Return the retry as it was scheduled, after an early reconcile during the backoff has failed too."""
    again = _request(request, retry_due, Trigger.RETRY)
    again.attempt, again.backoff_shortened = request.attempt, True
    return again


def _postponed(request: Request, due: float) -> Request:
    return dataclasses.replace(request, due=due, entry=None)


def _request(request: Request, due: float, trigger: Trigger) -> Request:
    return Request(
        request.key, due, _TRIGGERS[trigger], generation=request.generation, low_priority=request.low_priority
    )
