"""Build the conditions to write after a reconcile, with the action that `error_condition.py` chooses."""

from __future__ import annotations

from opkit._core.api.body import Raw, identity, metadata
from opkit._core.api.conditions import Conditions, applied, is_changed, stored
from opkit._core.reconcile.report import Outcome, Report, Subject
from opkit._core.reconcile.triggers import Trigger
from opkit._crd.objects import as_json
from opkit._runtime.controller.error_condition import (
    REASON_INVALID,
    Action,
    Facts,
    RunResult,
    content_hash,
    decide,
    find_condition,
    is_error,
    is_false,
    put_condition,
)
from opkit._runtime.controller.error_tracker import ErrorTracker
from opkit._runtime.controller.failure_events import REASON, failure_key, normalize_message
from opkit._runtime.scheduling.retry_policy import is_free_retry, rerun
from opkit._runtime.writer.baseline import Baseline
from opkit._workqueue.requests import Request
from opkit.errors import is_permanent, is_temporary, shortened

# Characters of one controller's error.
_LONGEST_ERROR = 1024


def edit_for(tracker: ErrorTracker, request: Request, report: Report, *, saw_failure: bool) -> ErrorEdit | None:
    """
    Return the edit of the conditions that a finished reconcile needs, or `None` if its patch can be sent as it is.

    `saw_failure` says that the object's previous reconcile failed in this process.
    """
    if report.outcome not in (Outcome.SUCCESS, Outcome.FAILURE):
        return None
    if (raw := tracker.body_of(request.key)) is None:
        return None
    conditions = stored(raw) or []
    if tracker.is_pruned and not conditions:
        return None
    has_error = any(
        is_error(condition) or tracker.group.errors(condition, request.key)
        for condition in conditions
        if condition["type"] in tracker.group.by_type
    )
    if not has_error and (tracker.type is None or not _may_need_error(request, report, saw_failure=saw_failure)):
        tracker.forget(request.key)
        return None
    subject = report.subject or Subject(raw, tracker.resource.current, tracker.name)
    return ErrorEdit(tracker, request, report, subject, saw_failure=saw_failure)


def _may_need_error(request: Request, report: Report, *, saw_failure: bool) -> bool:
    """Return whether this reconcile or the previous one has failed, or a rejected write may still fail it."""
    has_failed = report.outcome is Outcome.FAILURE or report.validation_error or saw_failure or request.attempt > 1
    return bool(has_failed) or report.patch is not None or report.conditions is not None


class ErrorEdit:
    """
    Apply a handler's condition changes, and then its error condition, to an object's stored conditions.

    Each call reads the report again, because a rejected patch turns a success into a failure.
    """

    def __init__(
        self, tracker: ErrorTracker, request: Request, report: Report, subject: Subject, *, saw_failure: bool
    ) -> None:
        self.subject = subject
        self._tracker = tracker
        self._request = request
        self._report = report
        self._uid = identity(subject.body)
        self._follows_failure = saw_failure or request.attempt > 1
        # A shared-queue worker keeps no state, and knows of the previous failure only from the attempt number.
        self._failed_elsewhere = request.attempt > 1 and not saw_failure and not report.finalizing
        self._changes: Conditions | None = None
        self._listed: list[Raw] | None = None
        self._baseline = Baseline(subject.body)
        self._has_removed = False
        self.has_error = False
        """Whether the conditions that the last call returned report this controller's failure."""

    @property
    def observed_generation(self) -> int | None:
        """Return the `status.observedGeneration` to store with the conditions, if opkit maintains that field."""
        return None

    @property
    def needs_read(self) -> bool:
        """Return whether the cache may lack the previous failure's error, which a success must not leave behind."""
        if self._tracker.type is None or not self._follows_failure or self._report.outcome is not Outcome.SUCCESS:
            return False
        return not is_false(find_condition(stored(self._tracker.body_of(self._uid) or {}) or [], self._tracker.type))

    def take(self, patch: Raw, changes: Conditions | None, baseline: Baseline) -> tuple[Raw, Raw]:
        """Take over a handler's condition changes. Return the rest of its patch: the other parts, and the status."""
        self._changes = changes
        self._baseline = baseline
        rest = dict(patch)
        status = rest.get("status")
        if not isinstance(status, dict):
            return rest, {}
        if "conditions" in status:
            self._listed = stored({"status": {"conditions": as_json(status["conditions"])}})
            if self._listed is None:
                return rest, {}  # not a list of conditions, which is for the server to judge
        del rest["status"]
        return rest, {key: value for key, value in status.items() if key != "conditions"}

    def drop_changes(self) -> bool:
        """Discard the handler's condition changes, and return whether there were any."""
        had_changes = self._changes is not None or self._listed is not None
        self._changes = None
        self._listed = None
        return had_changes

    def __call__(self, before: list[Raw]) -> list[Raw]:
        after = before
        if self._listed is not None:
            after = self._baseline.list_to_store(("status", "conditions"), self._listed, before)
        if self._changes is not None:
            after = applied(self._changes, after)
        for type_ in self._tracker.group.by_type:
            held = find_condition(before, type_)
            errors = self._tracker.group.errors(held, self._uid)
            others = self._of_others(errors)
            if type_ == self._tracker.type:
                after = self._with_own(after, type_, held, others, is_claimed=bool(errors))
            elif others:
                after = put_condition(after, type_, held)
        return after

    def _of_others(self, errors: dict[ErrorTracker, str]) -> dict[str, str]:
        """Return the errors of the other controllers, by name."""
        # A controller that no longer reconciles the object could never clear its error.
        return {
            tracker.name: text
            for tracker, text in errors.items()
            if tracker is not self._tracker and tracker.selector.may_reconcile(self.subject.body)
        }

    def _with_own(
        self, after: list[Raw], type_: str, held: Raw | None, others: dict[str, str], *, is_claimed: bool
    ) -> list[Raw]:
        """Return the conditions with this controller's error set or cleared. `held` is the stored condition."""
        has_failed = self._has_failed()
        facts = Facts(
            self._result(),
            stored=held,
            wanted=find_condition(after, type_),
            is_set=self._is_set(type_),
            is_deliberate=self._is_deliberate(),
            is_finalizing=self._report.finalizing,
            is_stored_error=is_claimed or is_error(held) or (self._failed_elsewhere and is_false(held)),
            other_errors=len(others),
            repeats_failure=has_failed and self._repeats_failure(held),
            avoids_rewording=has_failed and self._avoids_rewording(held, self._message(type_, others)),
        )
        action = decide(facts)
        self.has_error |= has_failed
        self._has_removed = action is Action.REMOVE
        return self._carry_out(action, after, type_, held, others)

    def _carry_out(
        self, action: Action, after: list[Raw], type_: str, held: Raw | None, others: dict[str, str]
    ) -> list[Raw]:
        match action:
            case Action.KEEP_STORED:
                return put_condition(after, type_, held)
            case Action.USE_HANDLERS:
                return after
            case Action.REMEMBER_HANDLERS:
                self._tracker.kept[self._uid] = self._fingerprint(find_condition(after, type_))
                return after
            case Action.SET_ERROR:
                reason = self._reason(held, others)
                return self._set(put_condition(after, type_, held), type_, reason, self._message(type_, others))
            case Action.REMOVE_OWN_LINE:
                assert held is not None
                message = self._tracker.group.message_of(type_, others)
                return self._set(put_condition(after, type_, held), type_, held["reason"], message)
            case Action.REMOVE:
                return put_condition(after, type_, None)

    def _has_failed(self) -> bool:
        return self._result() in (RunResult.FAILURE, RunResult.INVALID)

    def _result(self) -> RunResult:
        if self._report.outcome is Outcome.THROTTLED:
            return RunResult.FREE_RETRY
        if self._report.outcome is Outcome.FAILURE:
            return RunResult.FREE_RETRY if is_free_retry(self._request, self._report) else RunResult.FAILURE
        return RunResult.INVALID if self._report.validation_error else RunResult.SUCCESS

    def _is_set(self, type_: str) -> bool:
        """Return whether the handler set or removed a condition. A copy of the one that it received does not count."""
        if self._listed is None:
            return self._changes is not None and is_changed(self._changes, type_)
        return content_hash(find_condition(self._listed, type_)) != content_hash(
            find_condition(stored(self.subject.body) or [], type_)
        )

    def _is_deliberate(self) -> bool:
        """Return whether the outcome is the one that the handler chose."""
        report = self._report
        if report.outcome is Outcome.SUCCESS or (report.result is not None and not report.result.ok):
            return True
        return is_temporary(report.error) or is_permanent(report.error)

    def _fingerprint(self, condition: Raw | None) -> tuple[int, int]:
        """Return hashes of a handler's own condition, and of the failure that it describes."""
        return content_hash(condition), hash(failure_key(self._report))

    def _repeats_failure(self, held: Raw | None) -> bool:
        """Return whether the handler failed as before, and may have left its own condition alone for that reason."""
        if not self._report.saw_conditions or not self._is_deliberate():
            return False
        if (kept := self._tracker.kept.get(self._uid)) is not None:
            return kept == self._fingerprint(held)
        return not is_error(held)

    def _reason(self, held: Raw | None, others: dict[str, str]) -> str:
        if others and held is not None and is_error(held):
            return str(held["reason"])  # or the controllers would take turns
        return self._own_reason()

    def _own_reason(self) -> str:
        return REASON_INVALID if self._report.is_invalid or self._report.validation_error else REASON

    def _message(self, type_: str, others: dict[str, str]) -> str:
        return self._tracker.group.message_of(type_, {**others, self._tracker.name: self._own_message()})

    def _own_message(self) -> str:
        return shortened(self._report.validation_error or self._report.why, _LONGEST_ERROR)

    def _avoids_rewording(self, held: Raw | None, message: str) -> bool:
        """Return whether to keep a similar error: without a status subresource, a write looks like a spec change."""
        if held is None or not is_error(held) or self._request.attempt <= 1 or self._has_subresource():
            return False
        return normalize_message(str(held.get("message"))) == normalize_message(message)

    def _set(self, conditions: list[Raw], type_: str, reason: str, message: str) -> list[Raw]:
        change = Conditions(self.subject.body, self._tracker.now, has_generation=self._has_subresource())
        change.set(type_, False, reason, message)
        return applied(change, conditions)

    def _has_subresource(self) -> bool:
        return "status" in self.subject.resource.subresources

    def follow_up(self, again: Request | None, now: float) -> Request | None:
        """Return the object's next request, given the one that the retry policy chose. Call this after the write."""
        tracker = self._tracker
        report = self._report
        if (raw := tracker.body_of(self._uid)) is None:
            return again
        if again is not None and tracker.is_echo(raw, self.subject.body):
            # Without a status subresource, the write made a new generation, which must not end the backoff.
            again.generation = metadata(raw).get("generation")
        if report.outcome is not Outcome.SUCCESS or report.validation_error:
            return again
        tracker.forget(self._uid)
        if not self._has_removed or report.finalizing:
            return again
        # The error may have replaced another controller's condition, or kept this handler from setting its own.
        for other in tracker.group.members:
            if other is not tracker:
                other.scheduler.schedule(self._uid, 0.0, Trigger.MODIFIED)
        return rerun(self._request, raw, now) if report.saw_conditions else again
