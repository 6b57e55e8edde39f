"""Test that errors keep their meaning and their messages in an exception group, as from a task group."""

import asyncio
import itertools

import kopf
import pytest

import opkit
from opkit.testing import WebhookFailed
from tests.unit.runtime.conftest import WEBAPPS


async def throw(error):
    raise error


async def in_task_groups(*errors):
    """Raise the first error in a task group, and the others in a nested group."""
    async with asyncio.TaskGroup() as group:
        group.create_task(throw(errors[0]))
        if errors[1:]:
            group.create_task(throw(ExceptionGroup("inner", errors[1:])))


def failing(*errors):
    async def handler():
        await in_task_groups(*errors)

    return handler


def pauses(op):
    return [later.at - earlier.at for earlier, later in itertools.pairwise(op.calls())]


def conditions(op, app):
    return {condition["type"]: condition for condition in op.get(app).status["conditions"]}


@pytest.mark.parametrize("library", [opkit, kopf])
def test_a_group_of_permanent_errors_is_not_retried_and_names_them(webapps, library, caplog):
    op = webapps(failing(library.PermanentError("no region"), opkit.PermanentError("bad tier")), health=True)
    app = op.add("webapps", "a")
    op.advance(120)
    [call] = op.calls()
    assert isinstance(call.error, ExceptionGroup)
    message = "PermanentError: bad tier; PermanentError: no region"
    assert conditions(op, app)["Stalled"]["message"] == conditions(op, app)["Ready"]["message"] == message
    assert [message in event["message"] for event in op.list("events")] == [True]
    assert message in caplog.text and "Traceback" not in caplog.text


@pytest.mark.parametrize("other", [RuntimeError("down"), opkit.TemporaryError("down"), opkit.Throttled(1)], ids=repr)
def test_a_group_with_any_other_error_is_retried(webapps, other):
    op = webapps(failing(opkit.PermanentError("no region"), other), health=True)
    app = op.add("webapps", "a")
    op.advance(20)
    assert len(op.calls()) > 2 and "Stalled" not in conditions(op, app)


def test_a_returned_failure_keeps_the_meaning_of_its_group(webapps):
    op = webapps(lambda: opkit.failure("invalid", error=ExceptionGroup("checks", [opkit.PermanentError()])))
    op.add("webapps", "a")
    op.advance(120)
    assert len(op.calls()) == 1


@pytest.mark.parametrize("role", ["reconcile", "finalizer"])
@pytest.mark.parametrize(
    "errors",
    [
        [opkit.TemporaryError(delay=40)],
        [opkit.TemporaryError(delay=5), kopf.TemporaryError(delay=40)],
        [opkit.PermanentError(), opkit.TemporaryError(delay=40)],
        [RuntimeError(), opkit.TemporaryError(delay=40)],
    ],
)
def test_the_longest_delay_applies(webapps, role, errors):
    op = webapps(failing(*errors)) if role == "reconcile" else webapps(finalizers=[failing(*errors)])
    app = op.add("webapps", "a")
    op.drain()
    if role == "finalizer":
        op.delete(app)
    op.advance(100)
    assert pauses(op)[-2:] == pytest.approx([40, 40]) and len(op.calls("handler")) == 3


def test_a_short_delay_does_not_lift_the_backoff_of_another_error(webapps):
    op = webapps(failing(opkit.TemporaryError(delay=0.1), RuntimeError()))
    op.add("webapps", "a")
    op.advance(10)
    assert pauses(op) == pytest.approx([1, 2, 4], rel=0.11)


def test_an_unknown_outcome_in_a_group_outlasts_the_attempts(webapps):
    op = webapps(failing(opkit.OutcomeUnknown(), RuntimeError()), retry=opkit.Retry(attempts=1))
    op.add("webapps", "a")
    op.advance(10)
    assert len(op.calls()) > 2


def test_a_group_of_conflicts_gets_the_quick_retries(webapps):
    op = webapps(failing(opkit.Conflict(), opkit.Conflict()))
    op.add("webapps", "a")
    op.advance(5)
    assert [call.attempt for call in op.calls()][:4] == [1, 1, 1, 2]


@pytest.mark.parametrize(
    ("error", "message"),
    [
        (ExceptionGroup("buckets", [opkit.TemporaryError("full")] * 2), "TemporaryError: full"),
        (ExceptionGroup("", [opkit.InvalidObject([("spec.size", "too big")])]), "InvalidObject: spec.size: too big"),
        (ExceptionGroup("", [opkit.Throttled(1), *map(opkit.Denied, "ba")]), "Denied: a; Denied: b"),
    ],
)
def test_the_condition_names_each_cause_once(webapps, error, message):
    def reconcile():
        raise error

    op = webapps(reconcile, error_condition="Ready")
    app = op.add("webapps", "a")
    op.drain()
    assert conditions(op, app)["Ready"]["message"] == message


def test_many_long_errors_fit_in_the_condition(webapps):
    errors = [opkit.TemporaryError(f"disk {number} {'x' * 5000}") for number in range(200)]
    op = webapps(failing(*errors), error_condition="Ready")
    app = op.add("webapps", "a")
    op.drain()
    message = conditions(op, app)["Ready"]["message"]
    assert message.count("TemporaryError: disk") == 10 and message.endswith("(and 190 more)") and len(message) < 1024


def test_a_startup_handler_is_retried_after_temporary_errors(registry, webapps, caplog):
    attempts = []

    @opkit.startup(registry=registry)
    async def connect():
        attempts.append(asyncio.get_running_loop().time())
        if len(attempts) == 1:
            await in_task_groups(opkit.TemporaryError("no DNS", delay=3), opkit.TemporaryError("no vault", delay=7))

    webapps().advance(10)
    assert attempts[1] - attempts[0] == pytest.approx(7)
    assert "TemporaryError: no DNS; TemporaryError: no vault" in caplog.text


@pytest.mark.parametrize("on_failure", ["fail", "ignore"])
def test_a_denial_in_a_group_rejects_the_request(registry, webapps, on_failure):
    opkit.validate(*WEBAPPS, on_failure=on_failure, registry=registry)(failing(opkit.Denied("no such region")))
    with pytest.raises(opkit.Forbidden, match="no such region"):
        webapps().add("webapps", "a")


@pytest.mark.parametrize("denials", [[], [opkit.Denied("no such region")]])
def test_a_webhook_logs_the_errors_in_a_group_without_the_objects_values(registry, webapps, denials, caplog):
    password = "swordfish"
    opkit.validate(*WEBAPPS, registry=registry)(failing(OSError(f"can't log in with {password}"), *denials))
    with pytest.raises(WebhookFailed):
        webapps().add("webapps", "a", spec={"password": password})
    assert "OSError: can't log in with" in caplog.text and password not in caplog.text
