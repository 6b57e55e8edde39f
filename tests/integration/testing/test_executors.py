"""Test the threads of handlers, and the executors that they name, in the event injector."""

import asyncio
import concurrent.futures.thread
import datetime
import functools
import os
import pickle
import re
import socket
import sqlite3
import subprocess
import sys
import textwrap
import threading
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import ExitStack
from unittest import mock

import pytest

import opkit
from opkit.errors import OpkitError

SHOPS = "shops.v1.example.com"


@pytest.fixture
def registry():
    return opkit.Registry()


@pytest.fixture
def start(event_injector, registry):
    def start(handler, names="a", **options):
        opkit.reconcile(SHOPS, registry=registry)(handler)
        op = event_injector(registry, **{"real_io": True, "real_timeout": 10, **options})
        for name in names:
            op.add("shops", name)
        return op

    return start


def run(pool, function, *arguments):
    return asyncio.get_running_loop().run_in_executor(pool, function, *arguments)


def errors(op):
    return [call.error for call in op.calls()]


def create_config(name="menu"):
    import pykube

    pykube.ConfigMap(pykube.HTTPClient(pykube.KubeConfig.from_env()), {"metadata": {"name": name}}).create()


# Thread pools


@pytest.mark.parametrize("is_default", [False, True])
def test_a_function_runs_in_the_named_pool_with_the_virtual_clock(start, is_default):
    local, seen = threading.local(), []

    def look():
        seen.append((threading.current_thread(), local.connection, datetime.datetime.now().year))

    async def reconcile():
        if is_default:
            asyncio.get_running_loop().set_default_executor(pool)
        await run(None if is_default else pool, look)

    with ThreadPoolExecutor(1, initializer=setattr, initargs=(local, "connection", "open")) as pool:
        thread = pool.submit(threading.current_thread).result()
        start(reconcile, start=datetime.datetime(2040, 6, 1, tzinfo=datetime.UTC)).drain()
    assert seen == [(thread, "open", 2040)]


def test_without_real_io_the_pool_is_ignored(start):
    initializer = mock.Mock()

    async def reconcile():
        await run(ThreadPoolExecutor(1, initializer=initializer), int)

    op = start(reconcile, real_io=False)
    op.drain()
    assert (errors(op), initializer.called) == ([None], False)


@pytest.mark.parametrize(("workers", "duration"), [(1, 12), (2, 6), (4, 3)])
def test_the_number_of_workers_limits_calls_that_take_virtual_time(start, workers, duration):
    async def reconcile():
        with ThreadPoolExecutor(workers) as pool:
            await asyncio.gather(*(run(pool, create_config, name) for name in "abcd"))

    op = start(reconcile)
    op.fail("create", "configmaps").delay(3, n=4)
    op.settle()
    assert [(call.error, call.duration) for call in op.calls()] == [(None, duration)]


def test_a_pool_that_is_too_small_fails_the_test(start):
    meeting = threading.Barrier(2)

    async def reconcile():
        await asyncio.gather(run(pool, meeting.wait), run(pool, meeting.wait), return_exceptions=True)

    with ThreadPoolExecutor(1) as pool, ExitStack() as stack:
        stack.callback(meeting.abort)
        with pytest.raises(OpkitError, match=r"run \(test_executors.py:\d+\) has waited"):
            start(reconcile, real_timeout=0.3).drain()


def test_a_pool_that_is_shut_down_or_broken_fails_the_call(start):
    async def reconcile(name):
        with ThreadPoolExecutor(initializer=lambda: 1 / 0) as pool:
            if name == "b":
                await run(pool, int)
        await run(pool, int)

    op = start(reconcile, "ab")
    op.drain()
    assert list(map(type, errors(op))) == [RuntimeError, concurrent.futures.thread.BrokenThreadPool]


def test_a_shutdown_cancels_queued_calls_and_lets_a_request_finish(start):
    async def reconcile():
        pool = ThreadPoolExecutor(1)
        first, second = run(pool, create_config, "first"), run(pool, create_config, "second")
        pool.shutdown(cancel_futures=True)
        await asyncio.wait([first, second])

    op = start(reconcile)
    op.drain()
    assert (errors(op), op.exists("configmaps", "first"), op.exists("configmaps", "second")) == ([None], True, False)


@pytest.mark.opkit_faults
@pytest.mark.parametrize("is_shared", [False, True])
def test_a_kill_during_a_request_blocks_no_pool(start, is_shared):
    def create():
        import pykube

        try:
            create_config()
        except pykube.exceptions.HTTPError as error:
            if error.code != 409:
                raise

    async def reconcile():
        with ThreadPoolExecutor(1) as own:
            await run(shared if is_shared else own, create)

    with ThreadPoolExecutor(1) as shared:
        op = start(reconcile)
        op.settle()
        assert op.exists("configmaps", "menu")


@pytest.mark.parametrize("first_has_real_io", [False, True])
def test_a_pool_outlasts_the_shutdown_handlers_of_other_processes(
    registry, event_injector, replicas, first_has_real_io
):
    pool, calls = ThreadPoolExecutor(1), []

    @opkit.shutdown(registry=registry)
    def end():
        pool.shutdown()

    @opkit.reconcile(SHOPS, registry=registry)
    async def reconcile():
        await run(pool, calls.append, "called")

    with event_injector(registry, real_io=first_has_real_io) as op:
        op.drain()
    with event_injector(registry, real_io=True) as op:
        op.add("shops", "a")
        op.drain()
        op.restart()
        op.drain()
    group = replicas(registry, n=2, real_io=True)
    group.add("shops", "a")
    group.settle()
    group.leader.stop()
    group.advance(60)
    assert calls == ["called"] * 4


def test_a_function_that_never_returns_lets_python_exit():
    program = """
        import asyncio, concurrent.futures, threading, opkit
        from opkit.testing import FakeEventInjector
        from opkit.testing._real_io import loop

        loop.LIKELY = 0.1
        registry, pool = opkit.Registry(), concurrent.futures.ThreadPoolExecutor()

        @opkit.reconcile("configmaps", registry=registry)
        async def reconcile():
            asyncio.get_running_loop().run_in_executor(pool, threading.Event().wait)

        with FakeEventInjector(registry, real_io=True) as op:
            op.add("configmaps", "a")
            op.drain()
    """
    subprocess.run([sys.executable, "-c", textwrap.dedent(program)], check=True, timeout=120)


# Restarts


@pytest.mark.parametrize("kill", [False, True])
@pytest.mark.parametrize("real_io", [False, True])
@pytest.mark.parametrize("place", ["handler", "to_thread"])
def test_a_restart_without_connections_keeps_the_handlers_threads(start, place, real_io, kill):
    """A fake such as SQLAlchemy's `sqlite://` has its data in the thread."""
    local, counts = threading.local(), []

    def count():
        local.calls = getattr(local, "calls", 0) + 1
        counts.append(local.calls)

    async def reconcile():
        await asyncio.to_thread(count)

    op = start(count if place == "handler" else reconcile, "ab", real_io=real_io)
    op.drain()
    op.restart(kill=kill)
    op.drain()
    assert counts == [1, 2, 3, 4]


@pytest.mark.parametrize("kill", [False, True])
@pytest.mark.parametrize("is_in_pool", [False, True])
def test_a_library_with_a_connection_for_each_thread_reconnects(start, is_in_pool, kill):
    local = threading.local()

    def send():
        if not hasattr(local, "connection"):
            local.connection = stack.enter_context(socket.create_connection(server.getsockname()))
        local.connection.sendall(b"hello")

    async def reconcile():
        await run(pool, send)

    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor(1) as pool, ExitStack() as stack:
        op = start(reconcile if is_in_pool else send)
        op.drain()
        op.restart(kill=kill)
        op.drain()
    assert errors(op) == [None, None]


def test_a_surviving_pool_without_connections_keeps_its_thread(start):
    connect = functools.cache(lambda: sqlite3.connect(":memory:"))

    async def reconcile():
        await run(pool, lambda: connect().execute("SELECT 1").close())

    with ThreadPoolExecutor(1) as pool:
        op = start(reconcile)
        op.drain()
        op.restart(kill=True)
        op.drain()
        pool.submit(lambda: connect().close()).result()
    assert errors(op) == [None, None]


# Process pools


def upload(name):
    raise AssertionError("the test mocks this function")


def publish(name):
    return upload(name)


def decorated(function):
    @functools.wraps(function)
    def wrapper():
        return function()

    return wrapper


@pytest.fixture
def in_process(start):
    """Return a function that passes the call that `make_call` returns to a process pool, and returns the outcome."""

    def in_process(make_call):
        outcomes = []

        async def reconcile():
            outcomes.extend(await asyncio.gather(run(pool, *make_call()), return_exceptions=True))

        with ProcessPoolExecutor(1) as pool:
            start(reconcile).drain()
        (outcome,) = outcomes
        return outcome

    return in_process


@pytest.mark.parametrize(
    "make_call",
    [
        lambda: [lambda: 1],
        lambda: [functools.partial(lambda: 1)],
        lambda: [decorated(publish)],
        lambda: [len, [threading.Lock()]],
        lambda: [threading.Lock],
    ],
    ids=["lambda", "partial", "wrapper", "argument", "result"],
)
def test_a_process_pool_rejects_what_it_cannot_pickle(in_process, make_call):
    outcome = in_process(make_call)
    assert isinstance(outcome, pickle.PicklingError | AttributeError | TypeError)
    assert re.search("pickle|local object", str(outcome))


def test_a_process_pool_runs_its_function_in_the_tests_process(in_process):
    assert in_process(lambda: [os.getpid]) == os.getpid()


@pytest.mark.parametrize("function", ["publish", "upload"])
@pytest.mark.parametrize("double", ["mock", "autospec", "lambda"])
def test_a_process_pool_accepts_test_doubles(in_process, monkeypatch, double, function):
    record = mock.create_autospec(upload) if double == "autospec" else mock.Mock()
    record.return_value = "sent"
    monkeypatch.setitem(globals(), "upload", (lambda name: record(name)) if double == "lambda" else record)
    assert in_process(lambda: [globals()[function], "shop"]) == "sent"
    record.assert_called_once_with("shop")


def test_a_handler_file_may_send_its_object_and_the_tests_fakes_but_no_lambda(event_injector, tmp_path, monkeypatch):
    source = f"""
        import asyncio, concurrent.futures, opkit

        POOL = concurrent.futures.ProcessPoolExecutor(1)
        double = lambda size: 2 * size
        cloud = None

        @opkit.resource({SHOPS!r})
        class Shop(opkit.Object):
            spec: dict[str, int]

        @opkit.reconcile(Shop)
        async def reconcile(shop: Shop, patch):
            run = asyncio.get_running_loop().run_in_executor
            patch.metadata.labels["sent"] = await run(POOL, cloud.send, shop)
            await run(POOL, double, 1)
    """

    class Cloud:
        def send(self, shop):
            return shop.name

    (tmp_path / "sending.py").write_text(textwrap.dedent(source))
    op = event_injector(tmp_path / "sending.py", real_io=True)
    monkeypatch.setattr(sys.modules["sending"], "cloud", Cloud())
    shop = op.add("shops", "books", spec={})
    op.drain()
    assert op.get(shop).metadata["labels"] == {"sent": "books"}
    assert "<lambda>" in str(op.calls()[0].error)
