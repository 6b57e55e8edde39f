"""Describe a finished reconcile, for the edits of its object's error and health conditions."""

import dataclasses

from opkit._core.api.body import identity
from opkit._core.reconcile.report import Outcome, Report, Subject
from opkit._runtime.conditions.error_condition import REASON_INVALID, RunResult
from opkit._runtime.conditions.error_tracker import ErrorTracker
from opkit._runtime.recorder.failure_events import REASON
from opkit._runtime.scheduling.retry_policy import is_free_retry
from opkit._workqueue.requests import Request
from opkit.errors import shortened

# Characters of one controller's error.
_LONGEST_ERROR = 1024


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class FinishedRun:
    """Read a reconcile's report again on each use, because a rejected patch turns a success into a failure."""

    tracker: ErrorTracker
    request: Request
    report: Report
    subject: Subject
    saw_failure: bool
    """Whether the object's previous reconcile failed in this process."""

    @property
    def uid(self) -> str:
        return identity(self.subject.body)

    @property
    def follows_failure(self) -> bool:
        return self.saw_failure or self.request.attempt > 1

    @property
    def result(self) -> RunResult:
        if self.report.outcome is Outcome.THROTTLED:
            return RunResult.FREE_RETRY
        if self.report.outcome is Outcome.FAILURE:
            return RunResult.FREE_RETRY if is_free_retry(self.request, self.report) else RunResult.FAILURE
        return RunResult.INVALID if self.report.validation_error else RunResult.SUCCESS

    @property
    def has_failed(self) -> bool:
        return self.result in (RunResult.FAILURE, RunResult.INVALID)

    @property
    def error_reason(self) -> str:
        return REASON_INVALID if self.report.is_invalid or self.report.validation_error else REASON

    @property
    def error_message(self) -> str:
        return shortened(self.report.validation_error or self.report.public_why, _LONGEST_ERROR)

    def of_other_controllers(self, errors: dict[ErrorTracker, str]) -> dict[str, str]:
        # A controller that no longer reconciles the object could never clear its error.
        return {
            tracker.name: text
            for tracker, text in errors.items()
            if tracker is not self.tracker and tracker.selector.may_reconcile(self.subject.body)
        }
