"""Test that user code gets the grace period on shutdown, and no longer."""

import asyncio
import contextlib
import datetime
import random

import pytest

import opkit
from opkit._core.timing.clock import LoopClock
from opkit._runtime.manager.manager import ShutdownSignal, Stopped
from tests.support.internals import ClusterStore, SimulatedCluster, permissive_crd

PRIMARY = ("example.com", "v1", "webs")


@pytest.fixture
def registry():
    made = opkit.Registry()

    @opkit.reconcile(*PRIMARY, registry=made)
    async def reconcile():
        pass

    return made


class Run:
    """Run an operator in virtual time and record when it ends."""

    def __init__(self, loop, registry, grace=5.0, connect=None):
        store = ClusterStore(lambda: datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC), random.Random(0))
        endpoint = store.endpoint("apiextensions.k8s.io", "v1", "customresourcedefinitions")
        store.create(endpoint, permissive_crd("webs", "Web", "example.com"))
        settings = opkit.Settings()
        settings.shutdown.grace = grace
        self.loop = loop
        self.operator = opkit.Operator(registry=registry, settings=settings, cluster=SimulatedCluster(store))
        if connect is not None:
            self.operator._connections.open = connect
        self.ended = None
        self.task = loop.create_task(self._run())

    async def _run(self):
        try:
            await self.operator.run()
        finally:
            self.ended = self.loop.time()

    def stop_at(self, seconds):
        self.loop.run_until(seconds)
        self.operator.stop()
        self.loop.run_until(seconds + 100)
        return self.ended - seconds


def test_hanging_startup_handler_is_cancelled_after_the_grace_period(loop, registry, caplog):
    called = []

    @opkit.startup(registry=registry)
    async def wait():
        await asyncio.sleep(10_000)

    @opkit.startup(registry=registry)
    async def never():
        called.append("second")

    run = Run(loop, registry)
    assert run.stop_at(2) == pytest.approx(5)
    assert run.task.exception() is None and called == []
    assert "A startup handler did not end within 5 s and was cancelled" in caplog.text


def test_startup_handler_may_finish_within_the_grace_period(loop, registry):
    called = []

    @opkit.startup(registry=registry)
    async def slow():
        await asyncio.sleep(4)
        called.append("first")

    @opkit.startup(registry=registry)
    async def never():
        called.append("second")

    assert Run(loop, registry).stop_at(2) == pytest.approx(2)
    assert called == ["first"]


@pytest.mark.parametrize("delay", [None, 1, 10_000])
def test_stop_ends_startup_retries_immediately(loop, registry, delay):
    called = []

    @opkit.startup(registry=registry)
    async def connect():
        called.append(loop.time())
        raise opkit.TemporaryError("not yet", delay=delay)

    run = Run(loop, registry)
    assert run.stop_at(2.5) == pytest.approx(0)
    assert max(called) <= 2.5


def test_grace_period_set_by_a_startup_handler_applies(loop, registry):

    @opkit.startup(registry=registry)
    async def wait(settings):
        settings.shutdown.grace = 1
        await asyncio.sleep(10_000)

    assert Run(loop, registry).stop_at(2) == pytest.approx(1)


def test_handler_that_ignores_cancellation_does_not_block_shutdown(loop, registry):

    @opkit.startup(registry=registry)
    async def stubborn():
        for _ in range(5):
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(10_000)

    assert Run(loop, registry).stop_at(2) < 10


def test_hanging_login_is_cancelled(loop, registry):

    @contextlib.asynccontextmanager
    async def connect(settings, lead):
        await asyncio.sleep(10_000)
        yield None

    run = Run(loop, registry, connect=connect)
    assert run.stop_at(2) == pytest.approx(5) and run.task.exception() is None


def test_hanging_shutdown_handler_is_cancelled(loop, registry):

    @opkit.shutdown(registry=registry)
    async def wait():
        await asyncio.sleep(10_000)

    assert Run(loop, registry).stop_at(2) == pytest.approx(5)
    assert Run(loop, registry, grace=0).stop_at(loop.time() + 2) == pytest.approx(3)


def test_shutdown_handlers_run_even_if_the_grace_period_is_used_up(event_injector):
    steps = []
    registry = opkit.Registry()

    @opkit.reconcile(*PRIMARY, registry=registry)
    async def reconcile():
        await asyncio.sleep(10_000)

    @opkit.shutdown(registry=registry)
    async def last():
        await asyncio.sleep(1)
        steps.append("closed")

    settings = opkit.Settings()
    settings.shutdown.grace = 2
    op = event_injector(registry, settings)
    op.add("webs", "a")
    op.advance(1)
    began = op.now
    op.restart()
    assert steps == ["closed"] and op.now - began < 2 + 3 + 3


def test_repeated_stop_request_does_not_extend_the_grace_period(loop):

    async def main():
        stop = ShutdownSignal(LoopClock(), lambda: 10.0)
        assert stop.remaining == 10.0
        stop.request()
        await asyncio.sleep(4)
        stop.request()
        assert stop.remaining == pytest.approx(6.0)
        with pytest.raises(Stopped):
            await stop.bound(asyncio.sleep(100), "This")
        assert stop.remaining == 0.0 and asyncio.get_running_loop().time() == pytest.approx(10.0)
        assert await stop.bound(asyncio.sleep(1, "done"), "That", at_least=2.0) == "done"

    task = loop.create_task(main())
    loop.run_until(100)
    assert task.done() and task.exception() is None


def test_bounded_work_propagates_exceptions(loop):

    async def fails():
        await asyncio.sleep(1)
        raise OSError("down")

    async def main():
        stop = ShutdownSignal(LoopClock(), lambda: 10.0)
        for _ in range(2):
            with pytest.raises(OSError, match="down"):
                await stop.bound(fails(), "This")
            stop.request()

    task = loop.create_task(main())
    loop.run_until(100)
    assert task.exception() is None


def test_cancelling_the_waiter_cancels_and_awaits_the_work(loop):
    events = []

    async def work():
        try:
            await asyncio.sleep(1000)
        except asyncio.CancelledError:
            await asyncio.sleep(1)
            events.append(("cancelled", loop.time()))
            raise

    async def wait():
        try:
            await ShutdownSignal(LoopClock(), lambda: 5.0).bound(work(), "the work")
        finally:
            events.append(("over", loop.time()))

    task = loop.create_task(wait())
    loop.run_until(10)
    task.cancel()
    loop.run_until(100)
    assert task.cancelled() and events == [("cancelled", 11), ("over", 11)]


def test_cancelled_waiter_discards_the_result_of_the_work(loop):

    async def work():
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(1000)
        return "all the same"

    task = loop.create_task(ShutdownSignal(LoopClock(loop), lambda: 5.0).bound(work(), "the work"))
    loop.run_until(10)
    task.cancel()
    loop.run_until(100)
    assert task.cancelled()


def test_timed_out_work_ends_before_stopped_is_raised(loop):
    events = []

    async def work():
        try:
            await asyncio.sleep(1000)
        finally:
            events.append("ended")

    async def main():
        stop = ShutdownSignal(LoopClock(), lambda: 5.0)
        stop.request()
        with pytest.raises(Stopped):
            await stop.bound(work(), "the work")
        events.append("notified")

    task = loop.create_task(main())
    loop.run_until(100)
    assert task.exception() is None and events == ["ended", "notified"]


def test_stop_during_startup_skips_login_and_shutdown_handlers(loop, registry):
    connected = []

    @opkit.startup(registry=registry)
    async def start():
        await asyncio.sleep(3)

    @opkit.shutdown(registry=registry)
    async def shutdown():
        connected.append("shut down")

    @contextlib.asynccontextmanager
    async def connect(settings, lead):
        connected.append("connected")
        yield

    run = Run(loop, registry, connect=connect)
    assert run.stop_at(1) == pytest.approx(2)
    assert connected == [] and run.task.exception() is None


def test_invalid_settings_from_a_startup_handler_abort_startup(loop, registry):

    @opkit.startup(registry=registry)
    def start(settings):
        settings.parallel.limit = 0

    run = Run(loop, registry)
    loop.run_until(10)
    assert "invalid settings" in str(run.task.exception()) and "parallel.limit" in str(run.task.exception())


# Polls, which run outside the coordinator.


@pytest.fixture
def polled(event_injector, registry):
    """Return a factory for an operator with a running poll that takes `cleanup` seconds to end."""

    def make(cleanup, refuses=False):
        @opkit.poll(of=PRIMARY, interval=600, registry=registry)
        async def fetch():
            try:
                await asyncio.sleep(100)
            finally:
                ends = asyncio.get_running_loop().time() + cleanup
                while (left := ends - asyncio.get_running_loop().time()) > 0:
                    try:
                        await asyncio.sleep(left)
                    except asyncio.CancelledError:
                        if not refuses:
                            raise

        settings = opkit.Settings()
        settings.shutdown.grace = 10
        op = event_injector(registry, settings)
        op.add("webs", "a")
        op.advance(5)
        return op

    return make


def test_no_reconcile_starts_while_a_poll_cleans_up(polled, registry):
    started = []

    @opkit.reconcile(*PRIMARY, controller="busy", registry=registry)
    async def busy():
        started.append(asyncio.get_running_loop().time())
        return opkit.success(requeue_after=1)

    op = polled(cleanup=8)
    before = len(started)
    op.close()
    assert before > 1 and len(started) == before


@pytest.mark.parametrize("cleanup, refuses, ends", [(8, False, 8), (30, False, 10), (60, True, 13)])
def test_poll_cleanup_is_limited_to_the_grace_period(polled, registry, caplog, cleanup, refuses, ends):
    stopped = []

    @opkit.shutdown(registry=registry)
    async def shutdown():
        stopped.append(asyncio.get_running_loop().time())

    op = polled(cleanup, refuses)
    began = op.now
    with contextlib.suppress(opkit.OpkitError):  # the injector raises for tasks left running
        op.close()
    assert [at - began for at in stopped] == [pytest.approx(ends)]
    assert ("fetch did not end within 10 s" in caplog.text) is (cleanup > 10)


def test_shutdown_waits_for_the_poll_of_a_deleted_crd(polled):
    op = polled(cleanup=8)
    op.delete(("customresourcedefinitions", "webs.example.com"))
    op.drain()
    op.close()  # raises if a task is left running


# Reconciles, many of which can start in one event loop iteration.


@pytest.mark.parametrize("limit", [4, 100])
def test_no_reconcile_starts_after_stop_is_called(event_injector, limit):
    registry, begun = opkit.Registry(), []

    @opkit.reconcile("v1", "configmaps", registry=registry)
    async def reconcile(name):
        begun.append(name)
        op._process.operator.stop()  # like a signal, which can arrive at any point

    settings = opkit.Settings()
    settings.parallel.limit = limit
    op = event_injector(registry, settings)
    with op.burst():
        for n in range(30):
            op.add("configmaps", f"c{n}")
    op.drain()
    assert len(begun) == 1


def test_hanging_api_server_does_not_delay_shutdown_handlers(webs):
    """The kubelet kills the Pod shortly after the grace period."""
    op, stopped = webs
    web = op.add("webs", "a")
    op.settle()
    op.fail("patch", "webs").delay(500)
    op.fail("create", "events").delay(500)
    op.delete(web)
    op.advance(1)
    began = op.now
    op.close()
    assert [at - began for at in stopped] == [5] and op.now - began == 15


@pytest.fixture
def webs(event_injector, registry):
    stopped = []

    @opkit.finalizer(*PRIMARY, registry=registry)
    async def clean(event):
        event("Cleaned", "all of it")

    @opkit.shutdown(registry=registry)
    async def shutdown():
        stopped.append(asyncio.get_running_loop().time())

    settings = opkit.Settings()
    settings.shutdown.grace = 5
    return event_injector(registry, settings), stopped
