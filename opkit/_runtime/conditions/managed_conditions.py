"""Combine a handler's conditions with those that opkit maintains for `error_condition=` and `health=True`."""

from __future__ import annotations

from opkit._core.api.body import Raw, metadata
from opkit._core.api.conditions import Conditions, applied, is_changed, stored
from opkit._core.api.health import HEALTH_CONDITIONS, READY
from opkit._core.reconcile.report import Outcome, Report, Subject
from opkit._core.reconcile.triggers import Trigger
from opkit._crd.objects import as_json
from opkit._runtime.conditions.error_condition import Action, content_hash, find_condition, is_error, is_false
from opkit._runtime.conditions.error_edit import ErrorDecision, ErrorEdit
from opkit._runtime.conditions.error_tracker import ErrorTracker
from opkit._runtime.conditions.finished_run import FinishedRun
from opkit._runtime.conditions.health_edit import HealthEdit
from opkit._runtime.scheduling.retry_policy import RetryPolicy, rerun
from opkit._runtime.writer.baseline import Baseline
from opkit._workqueue.requests import Request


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
    tracker.forget(request.key)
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
    """Turn an object's stored conditions into those to write: the handler's changes, the errors and the health."""

    def __init__(self, run: FinishedRun, health: HealthEdit | None = None) -> None:
        self.subject = run.subject
        self._run = run
        self._tracker = run.tracker
        self._errors = ErrorEdit(run)
        self._health = health
        self._changes: Conditions | None = None
        self._listed: list[Raw] | None = None
        """The whole list, if the handler has put it into its patch."""
        self._baseline = Baseline(run.subject.body)
        self._needs_more_runs = False
        self.has_error = False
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

    def take(self, patch: Raw, changes: Conditions | None, baseline: Baseline) -> tuple[Raw, Raw]:
        """Take over a handler's condition changes. Return the rest of its patch: the other parts, and the status."""
        self._changes = changes if changes is None or self._health is None else self._health.allowed(changes)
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
        wanted = self._with_handlers_changes(before)
        decisions = [
            self._errors.decide(type_, before, wanted, is_set=type_ == self._tracker.type and self._is_set(type_))
            for type_ in self._tracker.group.by_type
        ]
        self.has_error |= self._tracker.type is not None and self._run.has_failed
        self._needs_more_runs = self._calls_for_more_runs(decisions, before)
        if self._health is None:
            return self._errors.carry_out(decisions, wanted)
        # An error in a health condition is only one of the facts from which the health is decided.
        for_health = [decision for decision in decisions if decision.type in HEALTH_CONDITIONS]
        for_others = [decision for decision in decisions if decision.type not in HEALTH_CONDITIONS]
        ready = find_condition(self._errors.carry_out(for_health, wanted), READY)
        return self._health.complete(self._errors.carry_out(for_others, wanted), before, ready, self._changes)

    def _with_handlers_changes(self, before: list[Raw]) -> list[Raw]:
        conditions = before
        if self._listed is not None:
            conditions = self._baseline.list_to_store(("status", "conditions"), self._listed, before)
        return conditions if self._changes is None else applied(self._changes, conditions)

    def _is_set(self, type_: str) -> bool:
        """Return whether the handler set or removed a condition. A copy of the one that it received does not count."""
        if self._listed is None:
            return self._changes is not None and is_changed(self._changes, type_)
        received = find_condition(stored(self.subject.body) or [], type_)
        return content_hash(find_condition(self._listed, type_)) != content_hash(received)

    def _calls_for_more_runs(self, decisions: list[ErrorDecision], before: list[Raw]) -> bool:
        """Return whether a cleared error may have replaced a handler's condition, or kept one from being set."""
        is_cleared = any(decision.action is Action.REMOVE for decision in decisions)
        return is_cleared and (self._health is None or self._health.needs_runs_after_error(before))

    def follow_up(self, again: Request | None, now: float) -> Request | None:
        """Return the object's next request, given the one that the retry policy chose. Call this after the write."""
        if self._health is None:
            return self._follow_errors(again, now)
        outdated_runs = self._tracker.outdated_runs.pop(self._run.uid, 0)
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
        tracker.forget(run.uid)
        if not self._needs_more_runs or run.report.finalizing:
            return again
        for other in tracker.group.members:
            if other is not tracker:
                other.scheduler.schedule(run.uid, 0.0, Trigger.MODIFIED)
        return rerun(run.request, raw, now) if run.report.saw_conditions else again
