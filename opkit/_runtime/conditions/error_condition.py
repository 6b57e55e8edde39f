"""
Decide how a finished reconcile changes the condition that `error_condition=` names.

opkit recognizes its errors by their reason, so any process can clear them. `error_edit.py` collects the facts, and
carries out the action.
"""

import dataclasses
import enum

from opkit._core.api.body import Raw
from opkit._runtime.recorder.failure_events import REASON

REASON_INVALID = "InvalidSpec"
ERROR_REASONS = (REASON, REASON_INVALID)


class RunResult(enum.Enum):
    SUCCESS = enum.auto()
    FAILURE = enum.auto()
    FREE_RETRY = enum.auto()
    """A failure that costs no attempt, such as a first conflict, or a throttled call."""
    INVALID = enum.auto()
    """An `on_invalid` handler has succeeded."""


class Action(enum.Enum):
    KEEP_STORED = enum.auto()
    USE_HANDLERS = enum.auto()
    """Whatever the handler's own changes make of it."""
    REMEMBER_HANDLERS = enum.auto()
    """The handler's own False, which from now on counts as this controller's error."""
    SET_ERROR = enum.auto()
    REMOVE_OWN_LINE = enum.auto()
    """The errors of the other controllers."""
    REMOVE = enum.auto()


@dataclasses.dataclass(frozen=True, slots=True)
class Facts:
    """Describe a finished reconcile, and the condition before and after the handler's own changes."""

    result: RunResult
    stored: Raw | None = None
    wanted: Raw | None = None
    """The condition after the handler's changes."""
    is_set: bool = False
    """Whether the handler set or removed the condition. A copy of the one that it received does not count."""
    is_deliberate: bool = False
    """Whether the handler chose the result, unlike after an unexpected exception."""
    is_finalizing: bool = False
    is_stored_error: bool = False
    """Whether the stored condition reports an earlier failure, in opkit's words or in a handler's."""
    other_errors: int = 0
    """The number of other controllers whose failure the stored condition reports."""
    repeats_failure: bool = False
    """Whether the handler failed as before, and may have left its own condition alone for that reason."""
    avoids_rewording: bool = False
    """Whether the new error differs too little from the stored one to be worth a new generation."""


def decide(facts: Facts) -> Action:
    """Return the action for the condition of the controller that ran."""
    if facts.result is RunResult.FREE_RETRY:
        return Action.KEEP_STORED
    return _after_success(facts) if facts.result is RunResult.SUCCESS else _after_failure(facts)


def _after_failure(facts: Facts) -> Action:
    is_alone = not facts.other_errors
    is_described = is_alone and facts.is_set and facts.is_deliberate and facts.wanted is not None
    is_repeated = is_alone and facts.is_stored_error and facts.repeats_failure
    return _first_match(
        (is_described and is_false(facts.wanted), Action.REMEMBER_HANDLERS),
        (is_described and facts.result is RunResult.INVALID, Action.USE_HANDLERS),  # it may set any status
        (is_repeated and content_hash(facts.wanted) == content_hash(facts.stored), Action.USE_HANDLERS),
        (is_repeated, Action.KEEP_STORED),
        (facts.avoids_rewording, Action.KEEP_STORED),
        otherwise=Action.SET_ERROR,
    )


def _after_success(facts: Facts) -> Action:
    # The controllers share their finalizers, so one success ends the failure for all.
    others_fail = facts.other_errors > 0 and not facts.is_finalizing
    lines = str((facts.stored or {}).get("message")).count("\n") + 1
    return _first_match(
        (others_fail and is_error(facts.stored) and lines > facts.other_errors, Action.REMOVE_OWN_LINE),
        (others_fail, Action.KEEP_STORED),
        (facts.is_set and facts.wanted is not None, Action.USE_HANDLERS),
        (facts.is_stored_error, Action.REMOVE),
        (is_error(facts.wanted), Action.KEEP_STORED),  # the handler has copied an error that is gone by now
        otherwise=Action.USE_HANDLERS,
    )


def _first_match(*rows: tuple[bool, Action], otherwise: Action) -> Action:
    return next((action for applies, action in rows if applies), otherwise)


def find_condition(conditions: list[Raw], type_: str) -> Raw | None:
    return next((condition for condition in conditions if condition["type"] == type_), None)


def put_condition(conditions: list[Raw], type_: str, wanted: Raw | None) -> list[Raw]:
    """Return the conditions with the one of this type replaced in place, appended, or removed if `wanted` is `None`."""
    result = [condition for condition in conditions if condition["type"] != type_]
    if wanted is not None:
        indices = (index for index, condition in enumerate(conditions) if condition["type"] == type_)
        result.insert(next(indices, len(result)), wanted)
    return result


def is_false(condition: Raw | None) -> bool:
    return condition is not None and condition.get("status") == "False"


def is_error(condition: Raw | None) -> bool:
    return condition is not None and is_false(condition) and condition.get("reason") in ERROR_REASONS


def content_hash(condition: Raw | None) -> int:
    """Return a hash of what a condition says, without its time and generation."""
    return hash(tuple(str((condition or {}).get(key) or "") for key in ("status", "reason", "message")))
