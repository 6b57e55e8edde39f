"""
The private parts of asyncio that virtual time stands on, each by its name.

When one of these fails, this Python has changed what `opkit.testing._virtual_time` uses: adapt that module.
"""

import ast
import asyncio
import platform
from pathlib import Path

import pytest

from opkit.testing import _virtual_time as virtual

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
    "handle": {"_callback", "_cancelled", "_run"},
    "timer": {"_cancelled", "_scheduled", "_when"},
}


def changed(what):
    return f"asyncio of Python {platform.python_version()} has changed: {what}"


@pytest.fixture
def parts():
    """A loop as asyncio makes it, with something to do now and something later."""
    loop = asyncio.BaseEventLoop()
    yield {"loop": loop, "handle": loop.call_soon(print), "timer": loop.call_at(7.0, print)}
    loop.close()


@pytest.mark.parametrize(("part", "name"), [(part, name) for part, names in USED.items() for name in sorted(names)])
def test_asyncio_has(parts, part, name):
    """By the name that is overridden, read or set."""
    assert hasattr(parts[part], name), changed(f"a {part} has no {name}")


def test_this_contract_names_all_that_is_used(parts):
    """Each private name in the source that asyncio's objects have, too, stands in the table above."""
    tree = ast.parse(Path(virtual.__file__).read_text())
    names = {node.attr for node in ast.walk(tree) if isinstance(node, ast.Attribute)}
    names |= {node.name for node in ast.walk(tree) if isinstance(node, ast.FunctionDef)}
    private = {name for name in names if name.startswith("_") and not name.startswith("__")}
    used = {name for name in private if any(hasattr(part, name) for part in parts.values())}
    missing = used - set().union(*USED.values()) - {"_loop"}  # a job's own, though handles have one as well
    assert not missing, f"add to the contract: {sorted(missing)}"


def test_what_is_to_be_done_is_where_it_is_looked_for(parts):
    """The loop's own queue and heap are worked off."""
    assert list(parts["loop"]._ready) == [parts["handle"]], changed("_ready is not what can run now")
    assert parts["loop"]._scheduled == [parts["timer"]], changed("_scheduled is not the timers")
    assert parts["timer"]._when == 7.0, changed("_when is not the time of a timer")


def test_a_loop_runs_by_what_is_overridden():
    """Round by round until it is told to stop, and it hears of timers that are cancelled."""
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


def test_the_steps_of_tasks_are_told_from_other_callbacks():
    """Only these may go on in another order: the first step of a task, and the one after it has waited."""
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
