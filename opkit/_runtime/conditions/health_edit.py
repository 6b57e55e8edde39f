"""Collect the facts for `health_conditions.py`, and build the conditions that it chooses."""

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
from opkit._core.reconcile.report import Outcome, counts_as_success
from opkit._crd.objects import as_json
from opkit._runtime.conditions.error_condition import (
    ERROR_REASONS,
    RunResult,
    find_condition,
    is_false,
    put_condition,
)
from opkit._runtime.conditions.error_tracker import ErrorTracker
from opkit._runtime.conditions.finished_run import FinishedRun
from opkit._runtime.conditions.health_conditions import HealthFacts, State, decide_health
from opkit._runtime.patching.facts import UNSENDABLE
from opkit._runtime.recorder.failure_events import normalize_message
from opkit._runtime.scheduling.retry_policy import RetryPolicy, rerun
from opkit._workqueue.requests import RESYNC_ONLY, Request

# Seconds between runs while the CRD lacks `observedGeneration`. Adding that field causes no event for its objects.
_CRD_RECHECK = 60.0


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


class HealthEdit:
    """
    Build `Ready`, `Reconciling` and `Stalled` for a kind with `health=True`.

    One controller reports the health. Any other can only add its failures, if its error condition is `Ready`.
    """

    def __init__(self, run: FinishedRun, policy: RetryPolicy, now: float) -> None:
        self._run = run
        self._tracker = run.tracker
        self._policy = policy
        self._ended = now
        self._generation: int | None = metadata(run.subject.body).get("generation")
        self._is_reporter = run.tracker.group.health_reporter(run.subject.body) is run.tracker

    @property
    def observed_generation(self) -> int | None:
        """Return the `status.observedGeneration` to store with the conditions, if any."""
        return self._generation if self._is_reporter and self._affects_health() else None

    def allowed(self, changes: Conditions) -> Conditions:
        """Return those of a handler's changes that its controller may make, and warn of the others."""
        if self._is_reporter:
            return changes
        if any(is_changed(changes, type_) for type_ in HEALTH_CONDITIONS):
            self._tracker.note_ignored_health(self._run.subject)
        return without_changes(changes, HEALTH_CONDITIONS)

    def complete(
        self, others: list[Raw], before: list[Raw], ready: Raw | None, changes: Conditions | None
    ) -> list[Raw]:
        """
        Return the `others` with the object's health conditions.

        `before` has the stored conditions, `ready` any error, and `changes` what the handler has set.
        """
        conditions = _with_health_of(before, others)
        if not self._affects_health():
            return conditions
        facts = self._facts(before, ready, changes)
        if not (self._is_reporter or facts.error or find_condition(before, READY)):
            return conditions  # the first report is still to come
        health = Conditions(self._run.subject.body, self._tracker.now)
        for type_, state in decide_health(facts).items():
            if state is None:
                health.remove(type_)
            # Setting a condition renews its generation, which must not happen to what another controller has said.
            elif self._is_reporter or state not in facts.reported.values():
                health.set(type_, *state)
        return applied(health, conditions)

    def needs_runs_after_error(self, before: list[Raw]) -> bool:
        """Return whether the handlers must run again once this controller's error is cleared."""
        if self._tracker.type != READY:
            return True
        # The reporting handler sets Ready in every run, so only the end of another's error calls for more runs.
        return not self._is_reporter and self._tracker in self._errors_in_ready(before)

    def follow_up(self, again: Request | None, now: float, *, outdated_runs: int) -> Request | None:
        """Return the next request. Repeat a run that has left the observed generation behind, if no event might."""
        run = self._run
        raw = self._tracker.body_of(run.uid)
        if raw is None or not self._is_reporter or is_observed(raw):
            return again
        self._tracker.objects[run.uid].outdated_runs = outdated_runs + 1
        if not counts_as_success(run.report) and not (run.has_failed and self._is_final()):
            return again  # it is retried anyway
        if metadata(raw).get("generation") != self._generation:
            # Back off, because a handler may change the spec in every run.
            delay = self._policy.retry.delay(outdated_runs, 0.5) if outdated_runs else 0
            repeat = rerun(run.request, raw, now + delay)
        elif run.has_failed and counts_as_success(run.report):
            return again  # each run would lose the handler's fields again
        else:
            repeat = Request(run.uid, now + _CRD_RECHECK, RESYNC_ONLY, generation=self._generation, low_priority=True)
        return again if again is not None and again.due <= repeat.due else repeat

    def _errors_in_ready(self, conditions: list[Raw]) -> dict[ErrorTracker, str]:
        return self._tracker.group.errors(find_condition(conditions, READY), self._run.uid)

    def _errors_in(self, condition: Raw) -> dict[ErrorTracker, str]:
        """Return the errors that opkit has put into `Ready` or `Stalled`. A handler may use the same reasons."""
        state = _state(condition)
        return self._tracker.group.errors_in(READY, state.message) if state.reason in ERROR_REASONS else {}

    def _affects_health(self) -> bool:
        if self._run.report.outcome is Outcome.THROTTLED:
            return self._is_reporter
        return self._tracker.type == READY and self._run.result is not RunResult.FREE_RETRY

    def _facts(self, before: list[Raw], ready: Raw | None, changes: Conditions | None) -> HealthFacts:
        is_failing = self._run.has_failed or bool(self._run.of_other_controllers(self._errors_in_ready(before)))
        return HealthFacts(
            reported=self._reported(before, changes),
            error=_state(ready) if ready is not None and is_false(ready) and is_failing else None,
            final_error=self._final_error(find_condition(before, STALLED)),
            is_throttled=self._run.report.outcome is Outcome.THROTTLED,
        )

    def _reported(self, before: list[Raw], changes: Conditions | None) -> dict[str, State]:
        """Return what the handler with `health=True` has set: in this run, or else in the stored conditions."""
        if self._is_reporter:
            reported = applied(changes, []) if changes is not None else []
        else:
            reported = [condition for condition in before if not self._errors_in(condition)]
        return {
            condition["type"]: _state(condition) for condition in reported if condition["type"] in HEALTH_CONDITIONS
        }

    def _final_error(self, stalled: Raw | None) -> State | None:
        """Return the `Stalled` condition for the failures at this generation that are not retried, if there are any."""
        run = self._run
        earlier = self._errors_in(stalled) if stalled is not None and self._is_current(stalled) else {}
        errors = run.of_other_controllers(earlier)
        # Keep another controller's reason, or they would take turns.
        reason = stalled["reason"] if stalled is not None and errors else run.error_reason
        if run.has_failed and (self._is_final() or self._repeats(earlier.get(self._tracker))):
            errors[self._tracker.name] = run.error_message
        return State("True", reason, self._tracker.group.message_of(READY, errors)) if errors else None

    def _is_current(self, condition: Raw) -> bool:
        generation: object = condition.get(OBSERVED_GENERATION, observed_generation(self._run.subject.body))
        return generation == self._generation

    def _is_final(self) -> bool:
        run = self._run
        return bool(run.report.validation_error) or self._policy.is_final(run.request, run.report, self._ended)

    def _repeats(self, final_error: str | None) -> bool:
        """Return whether the run failed as the last attempt did. A restart or a resync resets the attempt count."""
        if final_error is None:
            return False
        return normalize_message(final_error).split() == normalize_message(self._run.error_message).split()


def _state(condition: Raw) -> State:
    return State(*(str(condition.get(field) or "") for field in State._fields))


def _with_health_of(source: list[Raw], conditions: list[Raw]) -> list[Raw]:
    """Return the conditions with `Ready`, `Reconciling` and `Stalled` as `source` has them, and in its order."""
    for type_ in HEALTH_CONDITIONS:
        conditions = put_condition(conditions, type_, find_condition(source, type_))
    positions = {condition["type"]: index for index, condition in enumerate(source)}
    return sorted(conditions, key=lambda condition: positions.get(condition["type"], len(source)))
