"""
The retry policy: what a finished run is followed by.

Takes a request that was served and the report of its run; gives the request that is to wait for the object next, or
nothing (semantics: 6.2, 6.3). Pure: it is told the time, and given the chance for jitter.
"""

from __future__ import annotations

import dataclasses
import logging
import random

from opkit._core.api.body import metadata
from opkit._core.reconcile.report import Outcome, Report
from opkit._core.reconcile.results import seconds
from opkit._core.reconcile.retry import Retry
from opkit._core.reconcile.triggers import Trigger
from opkit._workqueue.requests import RESYNC_ONLY, Request
from opkit.errors import AlreadyOwned, ApiError, NotSynced, is_permanent, is_temporary

logger = logging.getLogger("opkit.objects")

# A 409 means that the handler read something old: the fresh body is on its way, so it is tried again soon and
# for free, until it looks like more than a race.
_FREE_CONFLICTS = 2

# The share of the resync interval over which resyncs are spread around it.
_RESYNC_JITTER = 0.1

_TRIGGERS = {trigger: frozenset({trigger}) for trigger in Trigger}


@dataclasses.dataclass(frozen=True, slots=True)
class RetryPolicy:
    """What one controller's runs are followed by. Times are seconds; a `resync` of `None` is off."""

    retry: Retry
    resync: float | None

    def after(self, request: Request, report: Report, now: float, chance: random.Random) -> Request | None:
        """The request that comes next: the whole policy in one place."""
        if report.refused_by:
            return self._resync(request, now, chance)  # else nothing would ever look again at what `when=` holds up
        if report.outcome in (Outcome.CANCELLED, Outcome.SKIPPED):
            return None
        if report.outcome is Outcome.SUCCESS:
            return self._after_success(request, report, now, chance)
        if report.subject is not None:
            # What the failure stands for is the state that was run: a change of another generation starts afresh.
            request.generation = metadata(report.subject.body).get("generation")
        if (again := _after_conflict(request, report, now, chance)) is not None:
            return again
        return self._after_failure(request, report, now, chance)

    def _after_success(self, request: Request, report: Report, now: float, chance: random.Random) -> Request | None:
        after = report.result.requeue_after if report.result is not None else None
        if after is not None:
            return _request(request, now + after, Trigger.REQUEUE)
        if report.finalizing:
            return None  # nothing of ours is left to do on it, and its end will be told
        return self._resync(request, now, chance)

    def _after_failure(self, request: Request, report: Report, now: float, chance: random.Random) -> Request | None:
        failures = request.attempt
        delay = _delay_asked_for(report, chance)
        if delay is None and request.retry_due is not None and request.retry_due > now:
            return _back_to_backoff(request, request.retry_due)
        # A finalizer is never given up: its object could not go any more.
        is_final = report.is_invalid or is_permanent(report.error) or self.retry.exhausted(failures)
        if is_final and not report.finalizing and not isinstance(report.error, NotSynced):
            return self._give_up(request, report, now, chance)
        if delay is None:
            delay = self.retry.delay(failures, chance.random())
        again = _request(request, now + delay, Trigger.RETRY)
        again.attempt = failures if is_throttled(report) else failures + 1
        # One event may bring a failed object forward; a delay that it is asked to keep makes no new right to that.
        again.overtaken = request.retry_due is not None and request.retry_due > now
        return again

    def _give_up(self, request: Request, report: Report, now: float, chance: random.Random) -> Request | None:
        logger.error(
            "Gave up after attempt %d, until the object changes, is triggered or is resynced: %s",
            request.attempt,
            report.why,
            extra=report.log_fields(),
        )
        again = self._resync(request, now, chance)
        if again is not None:
            again.attempt = request.attempt + 1
        return again

    def _resync(self, request: Request, now: float, chance: random.Random) -> Request | None:
        if self.resync is None:
            return None
        # Objects that were run together, as all are at the start, don't come back together.
        share = 1 + _RESYNC_JITTER * (2 * chance.random() - 1)
        return Request(request.key, now + self.resync * share, RESYNC_ONLY, generation=request.generation, listed=True)


def is_throttled(report: Report) -> bool:
    """Whether the server has asked opkit itself to slow down, which says nothing about the object."""
    return report.by_runtime and isinstance(report.error, ApiError) and report.error.status == 429


def _after_conflict(request: Request, report: Report, now: float, chance: random.Random) -> Request | None:
    if not isinstance(report.error, ApiError) or report.error.status != 409 or isinstance(report.error, AlreadyOwned):
        return None
    if request.conflicts >= _FREE_CONFLICTS:
        return None
    again = _request(request, now + 0.1 + 0.8 * chance.random(), Trigger.RETRY)
    again.attempt, again.conflicts = request.attempt, request.conflicts + 1
    again.retry_due, again.overtaken = request.retry_due, request.overtaken
    return again


def _delay_asked_for(report: Report, chance: random.Random) -> float | None:
    """The seconds that the author, or a server that wants us to slow down, asks for."""
    if report.result is not None and report.result.requeue_after is not None:
        return report.result.requeue_after
    delay = getattr(report.error, "delay", None) if is_temporary(report.error) else None
    if delay is not None:
        try:
            return seconds(delay, "the delay of a TemporaryError")
        except (TypeError, ValueError) as error:
            logger.error("%s; using the retry policy's delay", error)
    if isinstance(report.error, ApiError) and report.error.retry_after is not None:
        return max(0.0, float(report.error.retry_after)) * (1 + 0.1 * chance.random())
    return None


def _back_to_backoff(request: Request, retry_due: float) -> Request:
    """The run that an event had brought forward failed: the retry comes when it was due, as if nothing was."""
    again = _request(request, retry_due, Trigger.RETRY)
    again.attempt, again.overtaken = request.attempt, True
    return again


def _request(request: Request, due: float, trigger: Trigger) -> Request:
    return Request(request.key, due, _TRIGGERS[trigger], generation=request.generation)
