"""Build the conditions to write for a kind with `health=True`, as `health_conditions.py` decides (rule 17.13)."""

from __future__ import annotations

import contextlib

from opkit._core.api.body import Raw, metadata
from opkit._core.api.conditions import Conditions, applied, is_changed, stored, without_changes
from opkit._core.api.health import (
    HEALTH_CONDITIONS,
    OBSERVED_GENERATION,
    READY,
    STALLED,
    is_observed,
    observed_generation,
)
from opkit._core.reconcile.report import Outcome, Report, Subject
from opkit._crd.objects import as_json
from opkit._runtime.controller.error_condition import ERROR_REASONS, RunResult, find_condition, put_condition
from opkit._runtime.controller.error_edit import ErrorEdit
from opkit._runtime.controller.error_tracker import ErrorTracker
from opkit._runtime.controller.failure_events import normalize_message
from opkit._runtime.controller.health_conditions import HealthFacts, State, decide_health
from opkit._runtime.scheduling.retry_policy import RetryPolicy, rerun
from opkit._runtime.writer.baseline import Baseline
from opkit._runtime.writer.patch_sender import UNSENDABLE
from opkit._workqueue.requests import RESYNC_ONLY, Request

# Seconds between runs while the CRD lacks `observedGeneration`. Adding that field causes no event for its objects.
_CRD_RECHECK = 60.0


def health_edit_for(
    tracker: ErrorTracker, request: Request, report: Report, policy: RetryPolicy, now: float, *, saw_failure: bool
) -> HealthEdit | None:
    """Return the edit that reports a finished reconcile in the object's health, or `None` if that does not apply."""
    if not tracker.group.with_health or report.is_skipped or report.outcome is Outcome.CANCELLED:
        return None
    if (raw := tracker.body_of(request.key)) is None:
        return None
    subject = report.subject or Subject(raw, tracker.resource.current, tracker.name)
    tracker.check_crd_for_health(subject)
    if not tracker.group.has_health(subject) or (tracker.is_pruned and not stored(raw)):
        return None
    return HealthEdit(tracker, request, report, subject, policy, now, saw_failure=saw_failure)


def remove_health_changes(patch: Raw, received: Raw) -> None:
    """Keep a handler's patch from changing the health fields, as a model's defaults or a copied status would."""
    if not isinstance(status := patch.get("status"), dict):
        return
    status.pop(OBSERVED_GENERATION, None)
    if "conditions" not in status:
        return
    with contextlib.suppress(*UNSENDABLE):  # sending the patch reports it
        listed = stored({"status": {"conditions": as_json(status["conditions"])}})
        if listed is not None:
            dict.update(status, conditions=_with_health_of(stored(received) or [], listed))


class HealthEdit(ErrorEdit):
    """
    Add an object's health to the edit of its error conditions.

    One controller reports the health. Any other can only add its failures, if its error condition is `Ready`.
    """

    def __init__(
        self,
        tracker: ErrorTracker,
        request: Request,
        report: Report,
        subject: Subject,
        policy: RetryPolicy,
        now: float,
        *,
        saw_failure: bool,
    ) -> None:
        super().__init__(tracker, request, report, subject, saw_failure=saw_failure)
        self._policy = policy
        self._ended = now
        self._generation: int | None = metadata(subject.body).get("generation")
        self._reports_health = tracker.group.health_reporter(subject.body) is tracker

    @property
    def observed_generation(self) -> int | None:
        return self._generation if self._reports_health and self._affects_health() else None

    def take(self, patch: Raw, changes: Conditions | None, baseline: Baseline) -> tuple[Raw, Raw]:
        if changes is not None and not self._reports_health:
            if any(is_changed(changes, type_) for type_ in HEALTH_CONDITIONS):
                self._tracker.note_ignored_health(self.subject)
            changes = without_changes(changes, HEALTH_CONDITIONS)
        return super().take(patch, changes, baseline)

    def __call__(self, before: list[Raw]) -> list[Raw]:
        after = super().__call__(before)
        # The reporting handler sets Ready in every run, so only the end of another's error calls for more runs.
        if self._tracker.type == READY and (self._reports_health or not self._has_error_in(before)):
            self._has_removed = False
        with_old_health = _with_health_of(before, after)
        if not self._affects_health():
            return with_old_health
        facts = self._facts(before, after)
        if not (self._reports_health or facts.error or find_condition(before, READY)):
            return with_old_health  # the first report is still to come
        changes = Conditions(self.subject.body, self._tracker.now)
        for type_, state in decide_health(facts).items():
            if state is None:
                changes.remove(type_)
            # Setting a condition renews its generation, which must not happen to what another controller has said.
            elif self._reports_health or state not in facts.reported.values():
                changes.set(type_, *state)
        return applied(changes, with_old_health)

    def follow_up(self, again: Request | None, now: float) -> Request | None:
        """Also repeat a run that has left the observed generation behind, if no event might do so."""
        earlier_runs = self._tracker.outdated_runs.pop(self._uid, 0)
        again = super().follow_up(again, now)
        raw = self._tracker.body_of(self._uid)
        if raw is None or not self._reports_health or is_observed(raw):
            return again
        self._tracker.outdated_runs[self._uid] = earlier_runs + 1
        if self._report.outcome is not Outcome.SUCCESS and not (self._has_failed() and self._is_final()):
            return again  # it is retried anyway
        if metadata(raw).get("generation") != self._generation:
            # Back off, because a handler may change the spec in every run.
            delay = self._policy.retry.delay(earlier_runs, 0.5) if earlier_runs else 0
            repeat = rerun(self._request, raw, now + delay)
        else:
            repeat = Request(self._uid, now + _CRD_RECHECK, RESYNC_ONLY, generation=self._generation, low_priority=True)
        return again if again is not None and again.due <= repeat.due else repeat

    def _has_error_in(self, conditions: list[Raw]) -> bool:
        return self._tracker in self._tracker.group.errors(find_condition(conditions, READY), self._uid)

    def _errors_in(self, condition: Raw) -> dict[ErrorTracker, str]:
        """Return the errors that opkit has put into `Ready` or `Stalled`. A handler may use the same reasons."""
        state = _state(condition)
        return self._tracker.group.errors_in(READY, state.message) if state.reason in ERROR_REASONS else {}

    def _affects_health(self) -> bool:
        if self._report.outcome is Outcome.THROTTLED:
            return self._reports_health
        return self._tracker.type == READY and self._result() is not RunResult.FREE_RETRY

    def _facts(self, before: list[Raw], after: list[Raw]) -> HealthFacts:
        ready = find_condition(after, READY)
        others = self._of_others(self._tracker.group.errors(find_condition(before, READY), self._uid))
        error = None
        if ready is not None and ready.get("status") == "False" and (others or self._has_failed()):
            error = _state(ready)
        return HealthFacts(
            reported=self._reported(before),
            error=error,
            final_error=self._final_error(find_condition(before, STALLED)),
            is_throttled=self._report.outcome is Outcome.THROTTLED,
        )

    def _reported(self, conditions: list[Raw]) -> dict[str, State]:
        """Return what the handler with `health=True` has set: in this run, or else in the stored conditions."""
        if self._reports_health:
            reported = applied(self._changes, []) if self._changes is not None else []
        else:
            reported = [condition for condition in conditions if not self._errors_in(condition)]
        return {
            condition["type"]: _state(condition) for condition in reported if condition["type"] in HEALTH_CONDITIONS
        }

    def _final_error(self, stalled: Raw | None) -> State | None:
        """Return the `Stalled` condition for the failures at this generation that are not retried, if there are any."""
        earlier = self._errors_in(stalled) if stalled is not None and self._is_current(stalled) else {}
        errors = self._of_others(earlier)
        # Keep another controller's reason, or they would take turns.
        reason = stalled["reason"] if stalled is not None and errors else self._own_reason()
        if self._has_failed() and (self._is_final() or self._repeats(earlier.get(self._tracker))):
            errors[self._tracker.name] = self._own_message()
        return State("True", reason, self._tracker.group.message_of(READY, errors)) if errors else None

    def _is_current(self, condition: Raw) -> bool:
        generation: object = condition.get(OBSERVED_GENERATION, observed_generation(self.subject.body))
        return generation == self._generation

    def _is_final(self) -> bool:
        return bool(self._report.validation_error) or self._policy.is_final(self._request, self._report, self._ended)

    def _repeats(self, final_error: str | None) -> bool:
        """Return whether the run failed as the last attempt did. A restart or a resync resets the attempt count."""
        if final_error is None:
            return False
        return normalize_message(final_error).split() == normalize_message(self._own_message()).split()


def _state(condition: Raw) -> State:
    return State(*(str(condition.get(field) or "") for field in State._fields))


def _with_health_of(source: list[Raw], conditions: list[Raw]) -> list[Raw]:
    """Return the conditions with `Ready`, `Reconciling` and `Stalled` as `source` has them, and in its order."""
    for type_ in HEALTH_CONDITIONS:
        conditions = put_condition(conditions, type_, find_condition(source, type_))
    positions = {condition["type"]: index for index, condition in enumerate(source)}
    return sorted(conditions, key=lambda condition: positions.get(condition["type"], len(source)))
