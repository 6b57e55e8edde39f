"""Test when an object is next due after each kind of outcome, and what is logged."""

import asyncio
import logging

import kopf
import pytest

import opkit
from opkit import Resource, Retry, Trigger
from opkit._runtime.controller import results
from opkit._runtime.scheduling.retry_policy import RetryPolicy
from opkit.errors import ApiError, describe
from opkit.observer import Outcome, Report
from opkit.queue import Request
from tests.support.bare_controller import BareController

NOW = 100.0
RETRY, RESYNC, REQUEUE = ({trigger} for trigger in (Trigger.RETRY, Trigger.RESYNC, Trigger.REQUEUE))


@pytest.fixture
def controller():
    """Return a controller without jitter: retries after 10, 20 and 30 s, and a resync after 1000 s."""
    return with_resync(1000.0)


def with_resync(resync):
    policy = RetryPolicy(Retry(initial=10, factor=2, maximum=30, attempts=4), resync=resync)
    return BareController(Resource("example.com", "v1", "webapps"), policy, NOW)


class TemporaryError(Exception):
    """A user's exception that only shares its name with opkit's."""

    delay = 7


class Unprintable(Exception):
    def __str__(self):
        raise OSError


def request(**fields):
    return Request("u", NOW - 1, frozenset({Trigger.MODIFIED}), **fields)


def failed(error=None, **fields):
    return Report(Outcome.FAILURE, why="down", error=error, handler="reconcile", **fields)


def succeeded(**fields):
    return Report(Outcome.SUCCESS, handler="reconcile", **fields)


def settle(controller, report, **fields):
    """Return the delay, triggers and attempt number of the next request, or `None`."""
    again = asyncio.run(results.settle(controller, request(**fields), report))
    return None if again is None else (pytest.approx(again.due - NOW), set(again.triggers), again.attempt)


@pytest.mark.parametrize(
    ("report", "fields", "expected"),
    [
        (succeeded(), {}, (1000, RESYNC, 1)),
        (succeeded(), {"attempt": 3, "conflicts": 2}, (1000, RESYNC, 1)),
        (succeeded(result=opkit.success()), {}, (1000, RESYNC, 1)),
        (succeeded(result=opkit.success(requeue_after=7)), {"attempt": 3}, (7, REQUEUE, 1)),
        (succeeded(result=opkit.success(requeue_after=0)), {}, (0, REQUEUE, 1)),
        (succeeded(finalizing=True), {}, None),
        (succeeded(finalizing=True, result=opkit.success(requeue_after=7)), {}, (7, REQUEUE, 1)),
        (Report(Outcome.SKIPPED), {}, None),
        (Report(Outcome.CANCELLED), {}, None),
        (Report(Outcome.SKIPPED, filtered_by="paused"), {}, (1000, RESYNC, 1)),
        (failed(), {}, (10, RETRY, 2)),
        (failed(), {"attempt": 2}, (20, RETRY, 3)),
        (failed(), {"attempt": 3}, (30, RETRY, 4)),
        (failed(), {"attempt": 4}, (1000, RESYNC, 5)),
        (failed(finalizing=True), {"attempt": 4}, (30, RETRY, 5)),
        (failed(OSError()), {"attempt": 4}, (1000, RESYNC, 5)),
        (failed(opkit.PermanentError()), {}, (1000, RESYNC, 2)),
        (failed(kopf.PermanentError()), {}, (1000, RESYNC, 2)),
        (failed(opkit.PermanentError(), finalizing=True), {}, (10, RETRY, 2)),
        (failed(opkit.TemporaryError("", delay=7)), {"attempt": 2}, (7, RETRY, 3)),
        (failed(kopf.TemporaryError("", delay=7)), {"attempt": 2}, (7, RETRY, 3)),
        (failed(opkit.TemporaryError("", delay=7)), {"attempt": 4}, (1000, RESYNC, 5)),
        (failed(opkit.TemporaryError("", delay=0)), {}, (0, RETRY, 2)),
        (failed(opkit.TemporaryError("", delay=-1)), {}, (10, RETRY, 2)),
        (failed(TemporaryError()), {}, (10, RETRY, 2)),
        (failed(result=opkit.failure("", requeue_after=7)), {"attempt": 2}, (7, RETRY, 3)),
        (failed(result=opkit.failure("")), {}, (10, RETRY, 2)),
        (failed(ApiError(status=500)), {}, (10, RETRY, 2)),
        (failed(ApiError(status=500), by_runtime=True), {"attempt": 2}, (20, RETRY, 3)),
        (failed(ApiError(status=503, retry_after=2)), {"attempt": 2}, (2.1, RETRY, 3)),
        (failed(ApiError(status=503, retry_after=2), result=opkit.failure("")), {"attempt": 2}, (2.1, RETRY, 3)),
        (failed(ApiError(status=429, retry_after=2)), {"attempt": 2}, (2.1, RETRY, 3)),
        (failed(ApiError(status=429, retry_after=2), by_runtime=True), {"attempt": 2}, (2.1, RETRY, 2)),
        (failed(ApiError(status=429), by_runtime=True), {"attempt": 2}, (20, RETRY, 2)),
        (failed(ApiError(status=409)), {"attempt": 2}, (0.5, RETRY, 2)),
        (failed(ApiError(status=409)), {"attempt": 2, "conflicts": 1}, (0.5, RETRY, 2)),
        (failed(ApiError(status=409)), {"attempt": 2, "conflicts": 2}, (20, RETRY, 3)),
        (failed(), {"retry_due": NOW + 3, "attempt": 2}, (3, RETRY, 2)),
        (failed(), {"retry_due": NOW, "attempt": 2}, (20, RETRY, 3)),
        (failed(opkit.TemporaryError("", delay=7)), {"retry_due": NOW + 3, "attempt": 2}, (7, RETRY, 3)),
    ],
)
def test_outcome_determines_the_next_request(controller, report, fields, expected):
    assert settle(controller, report, **fields) == expected


def test_event_can_advance_a_retry_only_once(controller):

    def backoff_shortened(report, **fields):
        return asyncio.run(results.settle(controller, request(**fields), report)).backoff_shortened

    temporary = failed(opkit.TemporaryError("", delay=7))
    assert not backoff_shortened(failed())
    assert backoff_shortened(failed(), retry_due=NOW + 3)
    assert backoff_shortened(temporary, retry_due=NOW + 3)
    assert not backoff_shortened(temporary, retry_due=NOW)
    assert not backoff_shortened(temporary)


def test_conflict_preserves_the_current_backoff(controller):
    conflict = failed(ApiError(status=409))
    again = asyncio.run(
        results.settle(controller, request(retry_due=NOW + 50, backoff_shortened=True, conflicts=1), conflict)
    )
    assert (again.retry_due, again.backoff_shortened, again.conflicts) == (NOW + 50, True, 2)
    assert asyncio.run(results.settle(controller, request(conflicts=2), conflict)).conflicts == 0


def test_object_is_tracked_as_failing_until_success_or_deletion(controller):
    settle(controller, failed())
    for outcome in (Outcome.SKIPPED, Outcome.CANCELLED):
        settle(controller, Report(outcome))
    assert controller.failing == {"u": "down"}
    settle(controller, succeeded())
    assert controller.failing == {} and controller.last_runs.get("u") == NOW
    settle(controller, failed())
    controller.forget("u", may_return=True)
    assert controller.failing == {} and controller.last_runs.get("u") is None


def test_skipped_run_does_not_update_the_last_run_time(controller):
    """A cancelled run does, because it may have written something."""
    settle(controller, Report(Outcome.SKIPPED))
    assert controller.last_runs.get("u") is None
    settle(controller, Report(Outcome.CANCELLED))
    assert controller.last_runs.get("u") == NOW


@pytest.mark.parametrize(
    ("report", "level", "traceback"),
    [
        (succeeded(), logging.INFO, False),
        (failed(), logging.WARNING, False),
        (failed(OSError("down")), logging.ERROR, True),
        (failed(OSError("down"), by_runtime=True), logging.WARNING, False),
        (failed(opkit.TemporaryError("down")), logging.WARNING, False),
        (failed(TemporaryError("down")), logging.ERROR, True),
        (failed(kopf.PermanentError("down")), logging.WARNING, False),
        (failed(ApiError("down", status=500)), logging.WARNING, False),
        (Report(Outcome.SKIPPED), None, False),
        (Report(Outcome.CANCELLED), None, False),
    ],
)
def test_only_unexpected_errors_are_logged_with_a_traceback(controller, caplog, report, level, traceback):
    caplog.set_level(logging.DEBUG)
    settle(controller, report)
    lines = [line for line in caplog.records if line.name == "opkit.objects" and "Gave up" not in line.message]
    assert [line.levelno for line in lines] == ([] if level is None else [level])
    assert [bool(line.exc_info) for line in lines] == ([] if level is None else [traceback])


def test_nothing_is_scheduled_without_resync_or_retries():
    controller = with_resync(None)
    for report in (failed(opkit.PermanentError()), succeeded(), Report(Outcome.SKIPPED, filtered_by="paused")):
        assert settle(controller, report) is None


def test_giving_up_and_invalid_delays_are_logged_as_errors(controller, caplog):
    settle(controller, failed(), attempt=3)
    assert not [line for line in caplog.records if line.levelno >= logging.ERROR]
    settle(controller, failed(), attempt=4)
    settle(controller, failed(opkit.TemporaryError("", delay="soon")))
    given_up, nonsense = [line.getMessage() for line in caplog.records if line.levelno >= logging.ERROR]
    assert "Gave up after attempt 4" in given_up and "using the retry policy's delay" in nonsense


@pytest.mark.parametrize(
    ("error", "text"),
    [
        (OSError("a\nb"), "OSError: a"),
        (OSError(), "OSError"),
        (OSError("\n"), "OSError"),
        (Unprintable(), "Unprintable (str() raised OSError)"),
    ],
)
def test_error_is_described_in_one_line(error, text):
    assert describe(error) == text
