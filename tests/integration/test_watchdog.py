"""Test that the watchdog logs what blocks the event loop, with its object and source line."""

import asyncio
import functools
import logging
import threading
import time

import pytest

import opkit
from opkit import filter
from opkit._runtime.watchdog import LIMIT, Watchdog
from opkit.testing import FakeEventInjector
from tests.support.internals import SimulatedCluster


class WatchdogRecords(logging.Handler):
    """Collect watchdog records that contain `about`, and set `first` on the first one."""

    def __init__(self):
        super().__init__()
        self.about = ""
        self.records = []
        self.first = threading.Event()

    def emit(self, record):
        if self.about in record.getMessage():
            self.records.append(record)
            self.first.set()


@pytest.fixture
def reports():
    handler = WatchdogRecords()
    logger = logging.getLogger("opkit.watchdog")
    logger.addHandler(handler)
    logger.setLevel(logging.DEBUG)
    yield handler
    logger.setLevel(logging.NOTSET)
    logger.removeHandler(handler)


def watched(main, limit=0.05):
    async def run():
        with Watchdog(asyncio.get_running_loop(), limit=limit, pause=0.01):
            await main()

    asyncio.run(run())


def serve(registry, done):
    """Run an operator with one object on a real event loop under the watchdog, until `done` is set."""
    with FakeEventInjector(registry) as injector:
        injector.add("webapps", "shop")
        operator = opkit.Operator(registry=registry, cluster=SimulatedCluster(injector.store))

        async def main():
            running = asyncio.create_task(operator.run())
            await asyncio.to_thread(done.wait, 20)
            operator.stop()
            await running

        # With a short limit, a pause just before the blocking code would get the only warning.
        watched(main, limit=LIMIT)


@pytest.mark.rule("5.8")
@pytest.mark.parametrize("timeout", [None, 600])
def test_blocking_handler_is_logged_once_with_its_object_and_line(reports, timeout):
    reports.about = "stubborn"
    registry = opkit.Registry()
    done = threading.Event()

    @opkit.reconcile("example.com", "v1", "webapps", timeout=timeout, registry=registry)
    async def stubborn():
        assert reports.first.wait(10)
        threading.Event().wait(LIMIT + 0.2)
        done.set()

    serve(registry, done)
    (record,) = reports.records
    message = record.getMessage()
    assert "by stubborn on default/shop" in message
    assert f"{__file__}:" in message and "in stubborn, `assert reports.first.wait(10)`" in message
    assert (record.k8s_ref["name"], record.controller) == ("shop", "stubborn")


def test_blocking_filter_is_logged_with_its_line(reports):
    reports.about = "in slow"
    registry = opkit.Registry()
    done = threading.Event()

    @filter.generic
    def slow(body):
        assert reports.first.wait(10)
        return True

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry, generic=slow)
    async def reconcile():
        done.set()

    serve(registry, done)
    (record,) = reports.records
    assert "in slow, `assert reports.first.wait(10)`" in record.getMessage()


def test_each_block_is_logged_separately(reports):
    reports.about = "in main"

    async def main():
        for count in (1, 2):
            deadline = time.monotonic() + 10
            while len(reports.records) < count and time.monotonic() < deadline:
                threading.Event().wait(0.001)
            await asyncio.sleep(0.05)

    watched(main)
    assert len(reports.records) == 2


def test_idle_loop_threads_and_short_steps_are_not_logged(reports):
    reports.about = "in main"

    async def main():
        await asyncio.sleep(0.6)
        await asyncio.to_thread(time.sleep, 0.6)
        for _ in range(1000):
            time.monotonic()
            await asyncio.sleep(0)

    watched(main, limit=0.5)
    assert not reports.records


def test_block_outside_user_code_is_logged_at_debug_level(reports):
    """Imports can take over a second on a slow machine, and the user can't change that."""
    reports.about = "by something"

    async def main():
        asyncio.get_running_loop().call_soon(_block_by, reports.first)
        await asyncio.sleep(0.01)

    _block_by = functools.partial(threading.Event.wait, timeout=10)
    watched(main)
    (record,) = reports.records
    assert record.levelno == logging.DEBUG


def test_frame_without_a_line_number_is_logged_by_its_function(reports):
    """A function that was just entered has no current line."""
    reports.about = "in blocking"

    def blocking():
        assert reports.first.wait(10)

    code = blocking.__code__
    blocking.__code__ = code.replace(co_linetable=b"")  # no instruction belongs to a line

    async def main():
        blocking()

    watched(main)
    (record,) = reports.records
    assert f"{code.co_filename}:{code.co_firstlineno} in blocking" in record.getMessage()


def test_watchdog_thread_stops_on_exit():
    watched(lambda: asyncio.sleep(0))
    assert "opkit-watchdog" not in [thread.name for thread in threading.enumerate()]


def test_no_watchdog_in_virtual_time(event_injector):
    registry = opkit.Registry()

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile():
        assert "opkit-watchdog" not in [thread.name for thread in threading.enumerate()]

    op = event_injector(registry)
    op.add("webapps", "shop")
    op.drain()
    assert [call.outcome for call in op.calls()] == ["success"]
