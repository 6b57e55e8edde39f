"""Test the decision on the error condition as a table, without a cluster."""

import pytest

from opkit._runtime.conditions.error_condition import Action, Facts, RunResult, decide

ERROR = {"status": "False", "reason": "ReconcileFailed", "message": "web: boom"}
TWO_ERRORS = {**ERROR, "message": "db: down\nweb: boom"}
DOWN = {"status": "False", "reason": "Down", "message": ""}
UP = {"status": "True", "reason": "Up", "message": ""}

DESCRIBED = {"is_set": True, "is_deliberate": True}
REPEATED = {"stored": DOWN, "is_stored_error": True, "repeats_failure": True}
FAILED_BEFORE = {"stored": ERROR, "is_stored_error": True}

FAILURES = {
    "a crash": ({}, Action.SET_ERROR),
    "a crash after the handler's False": ({"wanted": DOWN, "is_set": True}, Action.SET_ERROR),
    "the handler's False": ({**DESCRIBED, "wanted": DOWN}, Action.REMEMBER_HANDLERS),
    "the handler's True": ({**DESCRIBED, "wanted": UP}, Action.SET_ERROR),
    "a False that the handler did not set": ({"wanted": DOWN, "is_deliberate": True}, Action.SET_ERROR),
    "the handler's False while another fails": ({**DESCRIBED, "wanted": DOWN, "other_errors": 1}, Action.SET_ERROR),
    "the same failure": ({**REPEATED, "wanted": DOWN}, Action.USE_HANDLERS),
    "the same failure with another status": ({**REPEATED, "wanted": UP}, Action.KEEP_STORED),
    "the same failure while another fails": ({**REPEATED, "wanted": DOWN, "other_errors": 1}, Action.SET_ERROR),
    "a new error": (FAILED_BEFORE, Action.SET_ERROR),
    "a similar error": ({**FAILED_BEFORE, "avoids_rewording": True}, Action.KEEP_STORED),
}

SUCCESSES = {
    "no condition": ({}, Action.USE_HANDLERS),
    "a False that reports no failure": ({"stored": DOWN, "wanted": DOWN}, Action.USE_HANDLERS),
    "an earlier error": ({**FAILED_BEFORE, "wanted": ERROR}, Action.REMOVE),
    "the handler's own value": ({**FAILED_BEFORE, "wanted": UP, "is_set": True}, Action.USE_HANDLERS),
    "the handler's removal": ({**FAILED_BEFORE, "is_set": True}, Action.REMOVE),
    "a copy of an error that is gone": ({"stored": UP, "wanted": ERROR}, Action.KEEP_STORED),
    "another's error": ({**FAILED_BEFORE, "other_errors": 1, "wanted": UP, "is_set": True}, Action.KEEP_STORED),
    "another's and its own": ({**FAILED_BEFORE, "stored": TWO_ERRORS, "other_errors": 1}, Action.REMOVE_OWN_LINE),
    "another's error in a finalizer": ({**FAILED_BEFORE, "other_errors": 1, "is_finalizing": True}, Action.REMOVE),
}


@pytest.mark.parametrize(("facts", "action"), FAILURES.values(), ids=list(FAILURES))
def test_action_after_a_failure(facts, action):
    assert decide(Facts(RunResult.FAILURE, **facts)) is action


@pytest.mark.parametrize(
    ("wanted", "action"), [(UP, Action.USE_HANDLERS), (DOWN, Action.REMEMBER_HANDLERS), (None, Action.SET_ERROR)]
)
def test_an_on_invalid_handler_may_set_any_status(wanted, action):
    assert decide(Facts(RunResult.INVALID, wanted=wanted, **DESCRIBED)) is action


def test_a_retry_that_costs_no_attempt_keeps_the_stored_condition():
    assert decide(Facts(RunResult.FREE_RETRY, stored=UP, wanted=DOWN, **DESCRIBED)) is Action.KEEP_STORED


@pytest.mark.parametrize(("facts", "action"), SUCCESSES.values(), ids=list(SUCCESSES))
def test_action_after_a_success(facts, action):
    assert decide(Facts(RunResult.SUCCESS, **facts)) is action
