"""
Test the private attributes of asyncio and of thread pools that virtual time depends on.

A failure means that this Python version has changed them: adapt `opkit.testing._time.loop` or `_real_io`.
"""

import ast
import asyncio
import concurrent.futures.thread
import copy
import inspect
import platform
import socket
import threading
from pathlib import Path

import pytest

from opkit.testing._real_io import futures as real_futures
from opkit.testing._real_io import loop as real_loop
from opkit.testing._real_io import resources, thread_pools
from opkit.testing._time import forgotten_tasks
from opkit.testing._time import loop as virtual

USED = {
    "loop": {
        "_check_thread",
        "_ready",
        "_run_once",
        "_scheduled",
        "_stopping",
        "_thread_id",
        "_timer_handle_cancelled",
    },
    "handle": {"_callback", "_cancelled", "_context", "_run"},
    "timer": {"_args", "_cancelled", "_scheduled", "_when"},
    "selector loop": {
        "_add_reader",
        "_add_writer",
        "_process_events",
        "_selector",
        "_transports",
        "_write_to_self",
    },
    "task": {"_fut_waiter", "_log_traceback"},
    "thread pool": {"_max_workers", *thread_pools.STATE},
    "thread module": {"_threads_queues", "_worker"},
    "gather": {"_children"},
}


def changed(what):
    return f"asyncio of Python {platform.python_version()} has changed: {what}"


@pytest.fixture
def parts():
    """Yield a plain event loop with one ready callback and one timer, and a selector loop with one task."""
    loop = asyncio.BaseEventLoop()
    selector_loop = asyncio.SelectorEventLoop()
    task = selector_loop.create_task(asyncio.sleep(0))
    yield {
        "loop": loop,
        "handle": loop.call_soon(print),
        "timer": loop.call_at(7.0, print),
        "selector loop": selector_loop,
        "task": task,
        "gather": asyncio.gather(task),
        "thread pool": concurrent.futures.ThreadPoolExecutor(),
        "thread module": concurrent.futures.thread,
    }
    selector_loop.run_until_complete(task)
    selector_loop.close()
    loop.close()


@pytest.mark.parametrize(("part", "name"), [(part, name) for part, names in USED.items() for name in sorted(names)])
def test_private_attribute_exists(parts, part, name):
    assert hasattr(parts[part], name), changed(f"a {part} has no {name}")


@pytest.mark.parametrize("module", [virtual, real_loop, real_futures, resources, thread_pools, forgotten_tasks])
def test_every_private_attribute_in_use_is_listed(parts, module):
    tree = ast.parse(Path(module.__file__).read_text())
    names = {node.attr for node in ast.walk(tree) if isinstance(node, ast.Attribute)}
    names |= {node.name for node in ast.walk(tree) if isinstance(node, ast.FunctionDef)}
    private = {name for name in names if name.startswith("_") and not name.startswith("__")}
    used = {name for name in private if any(hasattr(part, name) for part in parts.values())}
    missing = used - set().union(*USED.values()) - {"_loop"}  # our own attribute, though handles have one too
    assert not missing, f"add to the contract: {sorted(missing)}"


def test_callbacks_and_timers_are_stored_in_ready_and_scheduled(parts):
    assert list(parts["loop"]._ready) == [parts["handle"]], changed("_ready is not what can run now")
    assert parts["loop"]._scheduled == [parts["timer"]], changed("_scheduled is not the timers")
    assert parts["timer"]._when == 7.0, changed("_when is not the time of a timer")


def test_loop_calls_the_overridden_private_methods():
    calls = []

    class Loop(asyncio.BaseEventLoop):
        def _run_once(self):
            calls.append("round")
            self._stopping = len(calls) == 2

        def _timer_handle_cancelled(self, handle):
            calls.append("cancelled")

    loop = Loop()
    loop.run_forever()
    loop.call_at(7.0, print).cancel()
    loop.close()
    assert calls == ["round", "round", "cancelled"], changed(f"a loop calls {calls}")


def test_task_steps_are_distinguished_from_other_callbacks():
    """Only task steps may be reordered."""
    steps, others = [], []

    class Loop(virtual.VirtualLoop):
        def call_soon(self, callback, *args, context=None):
            handle = super().call_soon(callback, *args, context=context)
            (steps if virtual._is_step(handle) else others).append(handle)
            return handle

    async def wait(future):
        await future

    loop = Loop()
    future = loop.create_future()
    task = loop.create_task(wait(future))
    loop.run_now()
    assert len(steps) == 1, changed("the first step of a task is not known as one")
    future.set_result(None)
    loop.run_now()
    assert len(steps) == 2, changed("a task that goes on is not known as one")
    loop.call_soon(print)
    assert task.done() and len(others) == 1, changed("other callbacks are taken for steps of tasks")
    loop.close()


@pytest.mark.parametrize("name", sorted(USED["loop"] | USED["selector loop"]))
def test_an_overridden_private_method_takes_all_arguments_of_the_original(name):
    original, ours = getattr(asyncio.SelectorEventLoop, name, None), getattr(real_loop.RealIOLoop, name, None)
    parameters = inspect.signature(original).parameters.values() if original else ()
    positional = [None for one in parameters if one.kind in (one.POSITIONAL_OR_KEYWORD, one.VAR_POSITIONAL)]
    keywords = {one.name: None for one in parameters if one.kind is one.KEYWORD_ONLY}
    assert original is ours or inspect.signature(ours).bind(*positional, **keywords)


def test_a_transport_watches_its_socket_through_the_overridden_methods():
    handles = {}

    class Loop(asyncio.SelectorEventLoop):
        def _add_reader(self, *arguments, **options):
            handles["reader"] = super()._add_reader(*arguments, **options)

        def _add_writer(self, *arguments, **options):
            handles["writer"] = super()._add_writer(*arguments, **options)

    async def watched(sock):
        transport, _ = await loop.create_connection(asyncio.Protocol, sock=sock)
        transport.write(bytes(10_000_000))
        found = loop._selector.get_key(sock).data, loop._transports[sock.fileno()] is transport
        transport.abort()
        return found

    loop = Loop()
    ours, theirs = socket.socketpair()
    with ours, theirs, asyncio.Runner(loop_factory=lambda: loop) as runner:
        found = runner.run(watched(ours))
    assert found == ((handles["reader"], handles["writer"]), True), changed("transports watch sockets otherwise")


def test_a_task_records_whether_its_exception_was_retrieved(parts):
    async def crash():
        raise ValueError

    loop = parts["selector loop"]
    task = loop.create_task(crash())
    assert not task._log_traceback
    loop.run_until_complete(asyncio.wait([task]))
    assert task._log_traceback, changed("_log_traceback is not set by a crash")
    task.exception()
    assert not task._log_traceback, changed("_log_traceback is not reset")


def test_all_state_of_a_thread_pool_is_listed():
    with concurrent.futures.ThreadPoolExecutor(1, "named") as pool:
        before = copy.copy(pool)
        thread = pool.submit(threading.current_thread).result()
        assert thread in concurrent.futures.thread._threads_queues, changed("Python finds the threads otherwise")
    options = {name: value for name, value in vars(pool).items() if name not in thread_pools.STATE}
    is_constant = all(value is vars(before)[name] for name, value in options.items())
    is_immutable = all(
        value is None or callable(value) or type(value) in (int, str, tuple) for value in options.values()
    )
    assert is_constant and is_immutable, changed(f"a copy of a thread pool shares {options}")
