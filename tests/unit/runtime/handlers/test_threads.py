"""Test the thread pool for sync handlers."""

import asyncio
import gc
import threading

import pytest

from opkit._runtime.handlers.invoker import call_in_thread
from opkit._runtime.threads import Threads


@pytest.mark.full
def test_unawaited_failure_is_not_reported_to_the_event_loop():
    loop_errors = []

    def fail():
        raise OSError("down")

    async def run():
        asyncio.get_running_loop().set_exception_handler(lambda loop, context: loop_errors.append(context))
        threads = Threads(1, "test")
        threads.start(fail, "the function")
        assert threads.working() == ["the function"]
        await threads.wait(5)
        await asyncio.sleep(0)
        assert threads.working() == []
        threads.close()
        gc.collect()

    asyncio.run(run())
    assert loop_errors == []


@pytest.mark.parametrize("error", [StopIteration, GeneratorExit])
def test_stop_iteration_and_generator_exit_become_runtime_errors(error):
    """A future cannot carry these exceptions, so its waiter would hang."""

    def fail():
        raise error

    with pytest.raises(RuntimeError, match=error.__name__):
        call_in_thread(fail, {})


def test_threads_are_reused():
    names = []

    async def run():
        threads = Threads(1, "pool")
        for number in range(3):
            await threads.start(lambda: names.append(threading.current_thread().name), f"function {number}")
        threads.close()

    asyncio.run(run())
    assert len(names) == 3 and set(names) == {"pool_0"}


def test_close_cancels_queued_functions():
    called, loop_errors, go = [], [], threading.Event()

    async def run():
        asyncio.get_running_loop().set_exception_handler(lambda loop, context: loop_errors.append(context))
        threads = Threads(1, "pool")
        working = threads.start(go.wait, "works")
        waiting = threads.start(lambda: called.append(1), "waits")
        assert threads.working() == ["works", "waits"]
        threads.close()
        await asyncio.wait({waiting})
        await asyncio.sleep(0)
        assert threads.working() == ["works"]
        go.set()
        await working

    asyncio.run(run())
    assert called == [] and loop_errors == []


def test_close_ends_idle_threads():

    async def run():
        threads = Threads(1, "pool")
        thread = await threads.start(threading.current_thread, "function")
        threads.close()
        return thread

    thread = asyncio.run(run())
    thread.join(10)
    assert not thread.is_alive()


def test_wait_on_an_empty_pool_returns_immediately():

    async def run():
        threads = Threads(1, "pool")
        await threads.wait(0)
        threads.close()
        assert threads.working() == []

    asyncio.run(run())
