"""One run: the call, its time limit, and whatever a function may do instead of returning well."""

import asyncio
import types

import pytest

import opkit
from opkit import Settings
from opkit._core.counters import ControllerCounters
from opkit._core.reconcile.report import Outcome
from opkit._core.reconcile.retry import Retry
from opkit._core.timing.clock import LoopClock
from opkit._runtime.controller.reconciler import Reconciler, Steps
from opkit._runtime.observers.observer import Observer
from opkit._workqueue.requests import Request


@pytest.fixture
def run_once(webapps):
    """Run a handler once for one object; its call."""

    def run(handler, **options):
        op = webapps(handler, settings=Settings(retry=Retry(jitter=0)), **options)
        op.add("webapps", "shop", spec={"n": 1})
        op.drain()
        op.advance(0.9)
        return op.calls()[0]

    return run


@pytest.fixture
def reconcile(loop):
    """One run of a reconciler by itself, for a body, with what a test says of the rooms around it: its report."""

    def run(raw, call=nothing, matches=True, interrupted=False):
        async def main():
            one = types.SimpleNamespace
            reconciler = Reconciler(
                one(
                    secondaries=one(is_used=False),
                    make_run=lambda raw, request, reason: one(
                        raw=raw, resource=None, controller="c", number=1, attempt=1
                    ),
                ),
                steps=Steps(one(name="handler", typed=()), None, None, "manager", auto_attach=False),
                store=one(get=lambda uid: raw, outdated={}),
                view=one(matches_all=False, matches=lambda raw: matches),
                predicates=None,
                finalizers=None,
                results=None,
                interrupts=one(is_cancelling=lambda uid: interrupted),
                invoker=one(call=lambda *_: call()),
                observer=Observer(),
                stats=ControllerCounters("c", "handler"),
                clock=LoopClock(),
            )
            return await reconciler.run(Request("1", 0.0, frozenset())), asyncio.current_task().cancelling()

        task = loop.create_task(main())
        loop.run_now()
        report, cancelling = task.result()
        assert not cancelling, "what comes after the run must not be cancelled in its place"
        return report

    return run


async def nothing():
    pass


@pytest.mark.parametrize(
    "raw, matches, why",
    [(None, True, "is gone"), ({"metadata": {"uid": "1"}}, False, "does not match any more")],
    ids=["gone", "left"],
)
def test_an_object_that_goes_or_leaves_right_before_its_run_is_not_run(reconcile, raw, matches, why):
    """In the turn of the loop between the start of a run and its first line."""
    report = reconcile(raw, call=None, matches=matches)
    assert report.outcome is Outcome.SKIPPED and why in report.why


def test_a_run_that_the_runtime_cancels_ends_as_cancelled_though_nobody_looks_on(reconcile):
    """It is no failure of the handler, and no bug either."""

    async def call():
        raise asyncio.CancelledError

    with pytest.raises(asyncio.CancelledError):
        reconcile({"metadata": {"uid": "1"}}, call, interrupted=True)


@pytest.mark.parametrize("times", [1, 3])
def test_the_cancellations_of_a_handlers_own_task_end_with_its_run(reconcile, times):
    """All of them: what the task does next, sending the patch, goes on undisturbed."""

    async def call():
        for _ in range(times):
            asyncio.current_task().cancel()
        await asyncio.sleep(1)

    assert reconcile({"metadata": {"uid": "1"}}, call).outcome is Outcome.FAILURE


def named(given):
    """An id that is the same in each process."""
    return f"{type(given).__name__}-{given}" if isinstance(given, (int, str)) else type(given).__name__


@pytest.mark.rule("6.1")
@pytest.mark.parametrize("returned", [1, 0, "", "done", {}, [], True, False, object(), ValueError("x")], ids=named)
def test_nonsense_for_a_result_is_a_failure(run_once, returned):
    """The message says what may be returned."""

    async def handler():
        return returned

    call = run_once(handler)
    assert call.outcome == "failure" and "opkit.success" in str(call.error)


def raising(error, is_async):
    """A handler that does nothing else, in the loop or in a thread."""

    async def asynchronous():
        raise error

    def plain():
        raise error

    return asynchronous if is_async else plain


@pytest.mark.rule("6.1")
@pytest.mark.parametrize("error", [ValueError("x"), SystemExit(3), KeyboardInterrupt(), BaseException("x")], ids=repr)
@pytest.mark.parametrize("is_async", [True, False], ids=["async", "plain"])
def test_whatever_a_handler_raises_is_a_failure_of_its_run(run_once, error, is_async):
    """It must not end the operator."""

    call = run_once(raising(error, is_async))
    assert call.outcome == "failure" and call.error is error


@pytest.mark.parametrize("error", [StopIteration(), GeneratorExit()], ids=repr)
@pytest.mark.parametrize("is_async", [True, False], ids=["async", "plain"])
def test_what_no_future_can_carry_is_a_failure_too(run_once, error, is_async):
    """A `next()` of an empty iterator, in a thread: the run must not hang."""

    call = run_once(raising(error, is_async))
    assert call.outcome == "failure" and type(error).__name__ in repr(call.error) + repr(call.error.__cause__)


@pytest.mark.rule("6.10")
def test_a_cancelled_error_that_the_handler_raises_is_a_failure(run_once):
    """It is not the runtime's own."""

    async def handler():
        raise asyncio.CancelledError

    assert run_once(handler).outcome == "failure"


@pytest.mark.rule("6.10")
def test_a_handler_that_cancels_its_own_task_fails_and_is_retried(webapps, outcomes):
    """The rooms around it go on."""

    async def handler(attempt):
        if attempt == 1:
            asyncio.current_task().cancel()
            await asyncio.sleep(1)

    op = webapps(handler)
    op.add("webapps", "shop")
    op.settle()
    assert outcomes(op) == ["failure", "success"]


@pytest.mark.rule("6.10")
@pytest.mark.parametrize("ends", ["returns", "raises", "awaits"])
def test_a_handler_that_cancels_its_own_task_loses_neither_its_patch_nor_its_object(webapps, outcomes, ends):
    """However it goes on after that: the run has failed, what it wants to be written is sent, and it is retried."""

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


def test_a_task_that_a_handler_awaits_and_cancels_is_its_own_business(run_once):
    """The cancellation comes out of an inner task."""

    async def handler():
        task = asyncio.create_task(asyncio.sleep(10))
        await asyncio.sleep(0)
        task.cancel()
        await task

    assert run_once(handler).outcome == "failure"


@pytest.mark.rule("6.11")
def test_an_async_handler_that_takes_too_long_is_cancelled(webapps):
    """And that is a failure, with the limit in its message."""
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
def test_a_plain_handler_is_told_and_waited_for(webapps):
    """Its thread can't be interrupted, and works on the object until it looks."""
    told = []

    def handler(stopping, cluster, name):
        for _ in range(20):
            cluster.get("webapps", name)
            if stopping:
                told.append(True)
                return

    op = webapps(handler, timeout=5)
    op.fail("get", "webapps").delay(1, n=1000)
    web = op.add("webapps", "shop")
    op.advance(6)
    (call,) = op.calls()
    assert (call.outcome, told) == ("failure", [True]) and 5 <= call.duration <= 6
    (run,) = [one for one in op.explain(web) if one["what"] == "run"]
    assert "can't be interrupted" in run["message"]


def test_the_settings_limit_every_run(webapps):
    """Unless the controller says otherwise."""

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
def test_a_handlers_own_timeout_error_is_not_taken_for_opkits(webapps, message, timeout):
    """Nothing is said of a limit that there is not, or that was not reached."""

    async def handler():
        raise TimeoutError(message)

    op = webapps(handler, timeout=timeout)
    web = op.add("webapps", "shop")
    op.drain()
    (run,) = [one for one in op.explain(web) if one["what"] == "run"]
    assert run["message"].startswith("TimeoutError") and message in run["message"]


@pytest.mark.rule("6.11")
def test_a_timeout_counts_as_an_attempt(webapps):
    """It is retried as any failure."""

    async def handler(attempt):
        await asyncio.sleep(100 if attempt < 3 else 0)

    op = webapps(handler, timeout=1, settings=Settings(retry=Retry(jitter=0)))
    op.add("webapps", "shop")
    op.settle()
    assert [(call.attempt, call.at) for call in op.calls()] == [(1, 0), (2, 2), (3, 5)]


@pytest.mark.rule("15.1")
def test_failures_are_named_in_the_decisions(webapps):
    """One line that says what was wrong."""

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
def test_a_timeout_can_be_turned_off_for_one_controller(event_injector, given, outcome):
    """Not given means from the settings; `None` means off, as for the resync."""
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
