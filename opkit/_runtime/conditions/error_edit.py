"""Collect the facts for `error_condition.py`, and carry out the action that it chooses for each error condition."""

from collections.abc import Iterable
from typing import NamedTuple

from opkit._core.api.body import Raw
from opkit._core.api.conditions import Conditions, applied
from opkit._core.reconcile.report import Outcome
from opkit._runtime.conditions.error_condition import (
    Action,
    Facts,
    content_hash,
    decide,
    find_condition,
    is_error,
    is_false,
    put_condition,
)
from opkit._runtime.conditions.finished_run import FinishedRun
from opkit._runtime.recorder.failure_events import failure_key, normalize_message
from opkit.errors import is_permanent, is_temporary


class ErrorDecision(NamedTuple):
    type: str
    action: Action
    stored: Raw | None
    other_errors: dict[str, str]
    """The errors of the other controllers that the stored condition reports, by name."""


class ErrorEdit:
    """Set or clear a controller's error condition, and preserve those of the kind's other controllers."""

    def __init__(self, run: FinishedRun) -> None:
        self._run = run
        self._tracker = run.tracker
        # A shared-queue worker keeps no state, and knows of the previous failure only from the attempt number.
        self._failed_elsewhere = run.request.attempt > 1 and not run.saw_failure and not run.report.finalizing

    def decide(self, type_: str, before: list[Raw], wanted: list[Raw], *, is_set: bool) -> ErrorDecision:
        """Decide on one condition. `wanted` includes the handler's changes, and `is_set` says if they concern it."""
        run = self._run
        stored = find_condition(before, type_)
        errors = self._tracker.group.errors(stored, run.uid)
        others = run.of_other_controllers(errors)
        if type_ != self._tracker.type:
            return ErrorDecision(type_, Action.KEEP_STORED if others else Action.USE_HANDLERS, stored, others)
        facts = Facts(
            run.result,
            stored=stored,
            wanted=find_condition(wanted, type_),
            is_set=is_set,
            is_deliberate=self._is_deliberate(),
            is_finalizing=run.report.finalizing,
            is_stored_error=bool(errors) or is_error(stored) or (self._failed_elsewhere and is_false(stored)),
            other_errors=len(others),
            repeats_failure=run.has_failed and self._repeats_failure(stored),
            avoids_rewording=run.has_failed and self._avoids_rewording(stored, self._message(type_, others)),
        )
        return ErrorDecision(type_, decide(facts), stored, others)

    def carry_out(self, decisions: Iterable[ErrorDecision], wanted: list[Raw]) -> list[Raw]:
        """Return the conditions that the handler wants, with the decided errors set or cleared."""
        conditions = wanted
        for decision in decisions:
            conditions = self._carry_out(decision, conditions)
        return conditions

    def _carry_out(self, decision: ErrorDecision, conditions: list[Raw]) -> list[Raw]:
        type_, action, stored, others = decision
        match action:
            case Action.KEEP_STORED:
                return put_condition(conditions, type_, stored)
            case Action.USE_HANDLERS:
                return conditions
            case Action.REMEMBER_HANDLERS:
                fingerprint = self._fingerprint(find_condition(conditions, type_))
                self._tracker.objects[self._run.uid].own_condition = fingerprint
                return conditions
            case Action.SET_ERROR:
                reason = self._reason(stored, others)
                return self._set(put_condition(conditions, type_, stored), type_, reason, self._message(type_, others))
            case Action.REMOVE_OWN_LINE:
                assert stored is not None
                message = self._tracker.group.message_of(type_, others)
                return self._set(put_condition(conditions, type_, stored), type_, stored["reason"], message)
            case Action.REMOVE:
                return put_condition(conditions, type_, None)

    def _is_deliberate(self) -> bool:
        """Return whether the outcome is the one that the handler chose."""
        report = self._run.report
        if report.outcome is Outcome.SUCCESS or (report.result is not None and not report.result.ok):
            return True
        return is_temporary(report.error) or is_permanent(report.error)

    def _fingerprint(self, condition: Raw | None) -> tuple[int, int]:
        """Return hashes of a handler's own condition, and of the failure that it describes."""
        return content_hash(condition), hash(failure_key(self._run.report))

    def _repeats_failure(self, stored: Raw | None) -> bool:
        """Return whether the handler failed as before, and may have left its own condition alone for that reason."""
        if not self._run.report.saw_conditions or not self._is_deliberate():
            return False
        if (kept := self._tracker.own_condition(self._run.uid)) is not None:
            return kept == self._fingerprint(stored)
        return not is_error(stored)

    def _reason(self, stored: Raw | None, others: dict[str, str]) -> str:
        if others and stored is not None and is_error(stored):
            return str(stored["reason"])  # or the controllers would take turns
        return self._run.error_reason

    def _message(self, type_: str, others: dict[str, str]) -> str:
        return self._tracker.group.message_of(type_, {**others, self._tracker.name: self._run.error_message})

    def _avoids_rewording(self, stored: Raw | None, message: str) -> bool:
        """Return whether to keep a similar error: without a status subresource, a write looks like a spec change."""
        if stored is None or not is_error(stored) or self._run.request.attempt <= 1 or self._has_subresource():
            return False
        return normalize_message(str(stored.get("message"))) == normalize_message(message)

    def _set(self, conditions: list[Raw], type_: str, reason: str, message: str) -> list[Raw]:
        change = Conditions(self._run.subject.body, self._tracker.now, has_generation=self._has_subresource())
        change.set(type_, False, reason, message)
        return applied(change, conditions)

    def _has_subresource(self) -> bool:
        return "status" in self._run.subject.resource.subresources
