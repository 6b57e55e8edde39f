"""
Test the private asyncio attributes that virtual time depends on.

A failure means that this Python version has changed them: adapt `opkit.testing._virtual_time` or `_real_io`.
"""

import ast
import asyncio
import platform
from pathlib import Path

import pytest

from opkit.testing import _virtual_time as virtual
from opkit.testing._real_io import futures as real_futures
from opkit.testing._real_io import loop as real_loop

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
        "_make_subprocess_transport",
        "_process_events",
        "_selector",
        "_start_serving",
        "_transports",
        "_write_to_self",
    },
    "task": {"_fut_waiter"},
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
    }
    selector_loop.run_until_complete(task)
    selector_loop.close()
    loop.close()


@pytest.mark.parametrize(("part", "name"), [(part, name) for part, names in USED.items() for name in sorted(names)])
def test_private_attribute_exists(parts, part, name):
    assert hasattr(parts[part], name), changed(f"a {part} has no {name}")


@pytest.mark.parametrize("module", [virtual, real_loop, real_futures])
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
