"""Test one reconcile: the handler call, its timeout, and abnormal results and exceptions."""

import asyncio

import pytest

import opkit
from opkit import Retry, Settings


@pytest.fixture
def run_once(webapps):
    """Return a function that runs a handler once for one object and returns the call."""

    def run(handler, **options):
        op = webapps(handler, settings=Settings(retry=Retry(jitter=0)), **options)
        op.add("webapps", "shop", spec={"n": 1})
        op.drain()
        op.advance(0.9)
        return op.calls()[0]

    return run


def skips(op, web):
    """Return the reason for each skipped reconcile of an object."""
    return [line["why"] for line in op.explain(web) if line["what"] == "dropped"]


@pytest.mark.parametrize("is_deleted", [True, False], ids=["gone", "left"])
def test_object_deleted_or_unselected_just_before_its_reconcile_is_skipped(webapps, is_deleted):

    async def handler(patch):
        patch.status["seen"] = True

    op = webapps(handler, label_selector="on")
    op.fail("patch", "webapps", "status").once(status=500)  # so that the retry reads the object first
    web = op.add("webapps", "shop", labels={"on": ""})
    op.watch("webapps").hold()
    if is_deleted:
        op.delete(web)
    else:
        op.modify(web, {"metadata": {"labels": None}})
    op.advance(60)
    assert len(op.calls()) == 1
    assert skips(op, web) == ["the object is gone" if is_deleted else "the selector does not match any more"]


def test_object_deleted_between_dequeuing_and_reconciling_is_skipped(event_injector):
    """Try each event loop iteration, because the gap lasts for only one."""

    def skips_with_deletion_at(iteration):
        registry = opkit.Registry()

        @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
        async def reconcile():
            pass

        @opkit.reconcile("example.com", "v1", "gadgets", registry=registry)
        async def race():
            op.modify(web, {"spec": {"n": 2}})
            for _ in range(iteration):
                await asyncio.sleep(0)
            op.delete(web)

        with event_injector(registry, seed=0) as op:
            web = op.add("webapps", "shop", spec={"n": 1})
            op.settle()
            op.add("gadgets", "race")
            op.settle()
            return skips(op, web)

    assert {why for iteration in range(10) for why in skips_with_deletion_at(iteration)} == {"the object is gone"}


@pytest.mark.parametrize("times", [1, 3])
def test_self_cancellation_of_a_handler_does_not_outlive_the_reconcile(run_once, times):
    tasks = []

    async def handler():
        tasks.append(asyncio.current_task())
        for _ in range(times):
            asyncio.current_task().cancel()
        await asyncio.sleep(1)

    assert run_once(handler).outcome == "failure"
    assert [task.cancelling() for task in tasks] == [0]


def named(given):
    """Return a test ID that is stable across processes."""
    return f"{type(given).__name__}-{given}" if isinstance(given, (int, str)) else type(given).__name__


@pytest.mark.parametrize("returned", [1, 0, "", "done", {}, [], True, False, object(), ValueError("x")], ids=named)
@pytest.mark.full(keep=4)
def test_invalid_return_value_is_a_failure(run_once, returned):

    async def handler():
        return returned

    call = run_once(handler)
    assert call.outcome == "failure" and "opkit.success" in str(call.error)


def raising(error, is_async):
    """Return an async or sync handler that raises `error`."""

    async def asynchronous():
        raise error

    def plain():
        raise error

    return asynchronous if is_async else plain


@pytest.mark.parametrize("error", [ValueError("x"), SystemExit(3), KeyboardInterrupt(), BaseException("x")], ids=repr)
@pytest.mark.parametrize("is_async", [True, False], ids=["async", "plain"])
@pytest.mark.full(keep=2)
def test_any_exception_from_a_handler_is_a_failure(run_once, error, is_async):

    call = run_once(raising(error, is_async))
    assert call.outcome == "failure" and call.error is error


@pytest.mark.parametrize("error", [StopIteration(), GeneratorExit()], ids=repr)
@pytest.mark.parametrize("is_async", [True, False], ids=["async", "plain"])
def test_stop_iteration_and_generator_exit_are_failures(run_once, error, is_async):
    """A future cannot carry these exceptions, so the reconcile could hang."""

    call = run_once(raising(error, is_async))
    assert call.outcome == "failure" and type(error).__name__ in repr(call.error) + repr(call.error.__cause__)


def test_cancelled_error_raised_by_the_handler_is_a_failure(run_once):

    async def handler():
        raise asyncio.CancelledError

    assert run_once(handler).outcome == "failure"


def test_a_handler_that_cancels_its_own_task_fails_and_is_retried(webapps, outcomes):

    async def handler(attempt):
        if attempt == 1:
            asyncio.current_task().cancel()
            await asyncio.sleep(1)

    op = webapps(handler)
    op.add("webapps", "shop")
    op.settle()
    assert outcomes(op) == ["failure", "success"]


@pytest.mark.parametrize("ends", ["returns", "raises", "awaits"])
def test_handler_that_cancels_its_own_task_still_sends_its_patch(webapps, outcomes, ends):

    async def handler(attempt, patch):
        patch.status["attempt"] = attempt
        if attempt == 1:
            asyncio.current_task().cancel()
            if ends == "raises":
                raise OSError("down")
            if ends == "awaits":
                await asyncio.sleep(1)

    op = webapps(handler)
    web = op.add("webapps", "shop")
    op.drain()
    assert op.get(web).status == {"attempt": 1} and outcomes(op) == ["failure"]
    op.settle()
    assert op.get(web).status == {"attempt": 2} and outcomes(op) == ["failure", "success"]


def test_cancelled_inner_task_is_a_failure(run_once):

    async def handler():
        task = asyncio.create_task(asyncio.sleep(10))
        await asyncio.sleep(0)
        task.cancel()
        await task

    assert run_once(handler).outcome == "failure"


@pytest.mark.rule("6.11")
def test_async_handler_is_cancelled_on_timeout(webapps):
    cancelled = []

    async def handler():
        try:
            await asyncio.sleep(100)
        except asyncio.CancelledError:
            cancelled.append(True)
            raise

    op = webapps(handler, timeout=5)
    web = op.add("webapps", "shop")
    op.advance(5.5)
    (call,) = op.calls()
    assert (call.outcome, call.duration, cancelled) == ("failure", 5, [True])
    assert "5" in next(one for one in op.explain(web) if one["what"] == "run")["message"]


@pytest.mark.rule("6.11")
def test_sync_handler_is_signaled_and_awaited_on_timeout(webapps):
    signaled = []

    def handler(stopping, cluster, name):
        for _ in range(20):
            cluster.get("webapps", name)
            if stopping:
                signaled.append(True)
                return

    op = webapps(handler, timeout=5)
    op.fail("get", "webapps").delay(1, n=1000)
    web = op.add("webapps", "shop")
    op.advance(6)
    (call,) = op.calls()
    assert (call.outcome, signaled) == ("failure", [True]) and 5 <= call.duration <= 6
    (run,) = [one for one in op.explain(web) if one["what"] == "run"]
    assert "can't be interrupted" in run["message"]


def test_timeout_setting_applies_by_default(webapps):

    async def handler():
        await asyncio.sleep(100)

    settings = Settings()
    settings.reconcile.timeout = 3
    op = webapps(handler, settings=settings)
    op.add("webapps", "shop")
    op.advance(3)
    assert op.calls()[0].duration == 3


@pytest.mark.parametrize("timeout", [None, 5])
@pytest.mark.parametrize("message", ["", "the database is slow"])
def test_timeout_error_from_the_handler_is_not_reported_as_a_reconcile_timeout(webapps, message, timeout):

    async def handler():
        raise TimeoutError(message)

    op = webapps(handler, timeout=timeout)
    web = op.add("webapps", "shop")
    op.drain()
    (run,) = [one for one in op.explain(web) if one["what"] == "run"]
    assert run["message"].startswith("TimeoutError") and message in run["message"]


@pytest.mark.rule("6.11")
def test_a_timeout_counts_as_an_attempt(webapps):

    async def handler(attempt):
        await asyncio.sleep(100 if attempt < 3 else 0)

    op = webapps(handler, timeout=1, settings=Settings(retry=Retry(jitter=0)))
    op.add("webapps", "shop")
    op.settle()
    assert [(call.attempt, call.at) for call in op.calls()] == [(1, 0), (2, 2), (3, 5)]


def test_failure_message_appears_in_the_decision_log(webapps):

    async def handler():
        return opkit.failure("the database is not there yet")

    op = webapps(handler)
    web = op.add("webapps", "shop")
    op.drain()
    (run,) = [one for one in op.explain(web) if one["what"] == "run"]
    assert run["message"] == "the database is not there yet" and run["outcome"] == "failure"


@pytest.mark.rule("6.11")
@pytest.mark.parametrize(
    "given, outcome",
    [({}, "failure"), ({"timeout": None}, "success"), ({"timeout": 10}, "success")],
    ids=["from-the-settings", "off", "its-own"],
)
def test_controller_can_override_or_disable_the_timeout(event_injector, given, outcome):
    registry = opkit.Registry()

    @opkit.reconcile("example.com", "v1", "webapps", retry=opkit.Retry(attempts=1), registry=registry, **given)
    async def reconcile():
        await asyncio.sleep(5)

    settings = opkit.Settings()
    settings.reconcile.timeout = 1
    op = event_injector(registry, settings)
    op.add("webapps", "shop")
    op.settle()
    assert [str(call.outcome) for call in op.calls()] == [outcome]
