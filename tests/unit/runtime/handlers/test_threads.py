"""Threads: what a plain function of the author leaves behind."""

import asyncio
import gc
import threading

import pytest

from opkit._runtime.handlers.invoker import Threads, call_in_thread


def test_a_failure_that_nobody_waits_for_is_told_to_nobody():
    """Who waited for it may be gone: the loop has nothing to complain about."""
    told = []

    def fail():
        raise OSError("down")

    async def run():
        asyncio.get_running_loop().set_exception_handler(lambda loop, context: told.append(context))
        threads = Threads(1, "test")
        threads.start(fail, "the function")
        assert threads.working() == ["the function"]
        await threads.wait(5)
        await asyncio.sleep(0)
        assert threads.working() == []
        threads.close()
        gc.collect()

    asyncio.run(run())
    assert told == []


@pytest.mark.parametrize("error", [StopIteration, GeneratorExit])
def test_what_no_future_can_carry_is_another_error(error):
    """It would hang whoever waits for it."""

    def fail():
        raise error

    with pytest.raises(RuntimeError, match=error.__name__):
        call_in_thread(fail, {})


def test_functions_share_their_threads():
    """No more than the size, under the name that the pool has."""
    names = []

    async def run():
        threads = Threads(1, "pool")
        for number in range(3):
            await threads.start(lambda: names.append(threading.current_thread().name), f"function {number}")
        threads.close()

    asyncio.run(run())
    assert len(names) == 3 and set(names) == {"pool_0"}


def test_a_function_that_has_no_thread_yet_is_not_called_after_the_end():
    """Nobody is told of that; one that works is left, and named as long as it does."""
    called, told, go = [], [], threading.Event()

    async def run():
        asyncio.get_running_loop().set_exception_handler(lambda loop, context: told.append(context))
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
    assert called == [] and told == []


def test_the_end_lets_the_threads_go():
    """They end when nothing is left to do for them."""

    async def run():
        threads = Threads(1, "pool")
        thread = await threads.start(threading.current_thread, "function")
        threads.close()
        return thread

    thread = asyncio.run(run())
    thread.join(10)
    assert not thread.is_alive()


def test_nothing_at_all_is_waited_for_at_once():
    """As long as it is nothing."""

    async def run():
        threads = Threads(1, "pool")
        await threads.wait(0)
        threads.close()
        assert threads.working() == []

    asyncio.run(run())
