"""Combine a handler's conditions with those that opkit maintains for `error_condition=` and `health=True`."""

from opkit._core.api.body import Raw, metadata
from opkit._core.api.conditions import Conditions, is_changed, stored
from opkit._core.api.health import HEALTH_CONDITIONS, READY, observed_generation
from opkit._core.reconcile.report import Outcome, Report, Subject
from opkit._core.reconcile.triggers import Trigger
from opkit._runtime.conditions.error_condition import Action, content_hash, find_condition, is_error, is_false
from opkit._runtime.conditions.error_edit import ErrorDecision, ErrorEdit
from opkit._runtime.conditions.error_tracker import ErrorTracker
from opkit._runtime.conditions.finished_run import FinishedRun
from opkit._runtime.conditions.health_edit import HealthEdit
from opkit._runtime.patching.conditions_edit import ConditionsEdit
from opkit._runtime.scheduling.retry_policy import RetryPolicy, rerun
from opkit._workqueue.requests import Request
from opkit.errors import ApiError


def managed_conditions(
    tracker: ErrorTracker, request: Request, report: Report, policy: RetryPolicy, now: float, *, saw_failure: bool
) -> ManagedConditions | None:
    """
    Return the edit of the conditions that a finished reconcile needs, or `None` if its patch can be sent as it is.

    `saw_failure` says that the object's previous reconcile failed in this process.
    """
    if report.outcome is Outcome.CANCELLED or (raw := tracker.body_of(request.key)) is None:
        return None
    subject = report.subject or Subject(raw, tracker.resource.current, tracker.name)
    run = FinishedRun(tracker, request, report, subject, saw_failure)
    may_affect_health = bool(tracker.group.with_health) and not report.is_skipped
    if may_affect_health:
        tracker.check_crd_for_health(subject)
    if tracker.is_pruned and not stored(raw):
        return None
    if may_affect_health and tracker.group.has_health(subject):
        return ManagedConditions(run, HealthEdit(run, policy, now))
    if report.outcome not in (Outcome.SUCCESS, Outcome.FAILURE):
        return None
    if _has_stored_error(run, raw) or _may_need_error(run):
        return ManagedConditions(run)
    tracker.note_recovery(request.key)
    return None


def _has_stored_error(run: FinishedRun, raw: Raw) -> bool:
    group = run.tracker.group
    return any(
        is_error(condition) or group.errors(condition, run.request.key)
        for condition in stored(raw) or []
        if condition["type"] in group.by_type
    )


def _may_need_error(run: FinishedRun) -> bool:
    """Return whether this reconcile or the previous one has failed, or a rejected write may still fail it."""
    report = run.report
    has_failed = report.outcome is Outcome.FAILURE or bool(report.validation_error)
    has_write = report.patch is not None or report.conditions is not None
    return run.tracker.type is not None and (has_failed or run.follows_failure or has_write)


class ManagedConditions:
    """Add the errors and the health to the conditions that a handler wants."""

    def __init__(self, run: FinishedRun, health: HealthEdit | None = None) -> None:
        self.subject = run.subject
        self._run = run
        self._tracker = run.tracker
        self._errors = ErrorEdit(run)
        self._health = health
        self._needs_more_runs = False
        self._has_error = False
        """Whether any call has returned conditions that report this controller's failure."""

    @property
    def observed_generation(self) -> int | None:
        """Return the `status.observedGeneration` to store with the conditions, if opkit maintains that field."""
        return None if self._health is None else self._health.observed_generation

    @property
    def needs_read(self) -> bool:
        """Return whether the cache may lack the previous failure's error, which a success must not leave behind."""
        run = self._run
        if self._tracker.type is None or not run.follows_failure or run.report.outcome is not Outcome.SUCCESS:
            return False
        return not is_false(find_condition(stored(self._tracker.body_of(run.uid) or {}) or [], self._tracker.type))

    @property
    def has_failed(self) -> bool:
        return self._run.report.outcome is Outcome.FAILURE

    def allowed(self, changes: Conditions | None) -> Conditions | None:
        """Return those of a handler's changes that its controller may make."""
        return changes if changes is None or self._health is None else self._health.allowed(changes)

    def note_rejected(self, error: ApiError) -> None:
        """Explain why the API server rejects conditions that were sent without other fields."""
        if self._has_error:
            self._tracker.note_rejected(self.subject, error)

    def note_stored(self, sent: Raw, response: Raw) -> None:
        """Warn if the API server has dropped a field that opkit maintains."""
        if self._has_error and stored(sent) and not stored(response):
            self._tracker.note_pruned(self.subject)
        elif self._health is not None and observed_generation(sent) and observed_generation(response) is None:
            self._tracker.note_pruned_generation(self.subject)

    def complete(self, before: list[Raw], wanted: list[Raw], edit: ConditionsEdit) -> list[Raw]:
        """Return the conditions that the handler wants, with the errors and the health. `before` is stored."""
        decisions = [
            self._errors.decide(type_, before, wanted, is_set=self._is_set(edit, type_))
            for type_ in self._tracker.group.by_type
        ]
        self._has_error |= self._tracker.type is not None and self._run.has_failed
        self._needs_more_runs = self._calls_for_more_runs(decisions, before)
        if self._health is None:
            return self._errors.carry_out(decisions, wanted)
        # An error in a health condition is only one of the facts from which the health is decided.
        for_health = [decision for decision in decisions if decision.type in HEALTH_CONDITIONS]
        for_others = [decision for decision in decisions if decision.type not in HEALTH_CONDITIONS]
        ready = find_condition(self._errors.carry_out(for_health, wanted), READY)
        return self._health.complete(self._errors.carry_out(for_others, wanted), before, ready, edit.changes)

    def _is_set(self, edit: ConditionsEdit, type_: str) -> bool:
        """Return whether the handler set or removed a condition. A copy of the one that it received does not count."""
        if edit.listed is None:
            return edit.changes is not None and is_changed(edit.changes, type_)
        received = find_condition(stored(self.subject.body) or [], type_)
        return content_hash(find_condition(edit.listed, type_)) != content_hash(received)

    def _calls_for_more_runs(self, decisions: list[ErrorDecision], before: list[Raw]) -> bool:
        """Return whether a cleared error may have replaced a handler's condition, or kept one from being set."""
        is_cleared = any(decision.action is Action.REMOVE for decision in decisions)
        return is_cleared and (self._health is None or self._health.needs_runs_after_error(before))

    def follow_up(self, again: Request | None, now: float) -> Request | None:
        """Return the object's next request, given the one that the retry policy chose. Call this after the write."""
        if self._health is None:
            return self._follow_errors(again, now)
        state = self._tracker.objects[self._run.uid]
        outdated_runs, state.outdated_runs = state.outdated_runs, 0
        return self._health.follow_up(self._follow_errors(again, now), now, outdated_runs=outdated_runs)

    def _follow_errors(self, again: Request | None, now: float) -> Request | None:
        tracker = self._tracker
        run = self._run
        if (raw := tracker.body_of(run.uid)) is None:
            return again
        if again is not None and tracker.is_echo(raw, self.subject.body):
            # Without a status subresource, the write made a new generation, which must not end the backoff.
            again.generation = metadata(raw).get("generation")
        if run.report.outcome is not Outcome.SUCCESS or run.report.validation_error:
            return again
        tracker.note_recovery(run.uid)
        if not self._needs_more_runs or run.report.finalizing:
            return again
        for other in tracker.group.members:
            if other is not tracker:
                other.scheduler.schedule(run.uid, 0.0, Trigger.MODIFIED)
        return rerun(run.request, raw, now) if run.report.saw_conditions else again
