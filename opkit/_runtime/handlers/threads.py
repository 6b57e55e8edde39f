"""
Threads: where plain functions of the author run, and the way from there into the loop and back.

Takes a function and what to call it for people; gives a future, and the names of what still works. Never ends a thread:
nothing can but its own end, or that of the process.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextvars
import functools
import os
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

from opkit._runtime.handlers.forks import end_child_of

T = TypeVar("T")

# Threads for what is not called for an object: startup handlers, polls, probes. They mostly wait for the network, so
# there may be more of them than cores.
_ACTIVITIES = 16


class Threads:
    """So many threads, made when they are first needed."""

    def __init__(self, size: int | Callable[[], int], prefix: str) -> None:
        """`size` may be asked for when the first thread is needed: settings are not final before."""
        self._size = size
        self._prefix = prefix
        self._executor: concurrent.futures.ThreadPoolExecutor | None = None
        self._working: dict[asyncio.Future[Any], str] = {}

    def start(self, function: Callable[[], Any], what: str) -> asyncio.Future[Any]:
        """
        Call the function in a thread, in the context of the caller; `what` names it as long as it works.

        To be awaited through `asyncio.shield`: a future that is cancelled would count as done while its thread works.
        """
        if self._executor is None:
            size = self._size if isinstance(self._size, int) else self._size()
            self._executor = concurrent.futures.ThreadPoolExecutor(size, thread_name_prefix=self._prefix)
        call = functools.partial(contextvars.copy_context().run, function)
        future = asyncio.get_running_loop().run_in_executor(self._executor, call)
        self._working[future] = what
        future.add_done_callback(self._end)
        return future

    def _end(self, future: asyncio.Future[Any]) -> None:
        self._working.pop(future, None)
        if not future.cancelled():
            future.exception()  # who waited for it may be gone by now: nobody else is to be told

    def working(self) -> list[str]:
        """What works at this moment."""
        return list(self._working.values())

    async def wait(self, within: float) -> None:
        """Wait until nothing works any more, at most so many seconds."""
        if self._working:
            await asyncio.wait(set(self._working), timeout=within)

    def close(self) -> None:
        """Let go of the threads; those that still work are not waited for."""
        if self._executor is not None:
            self._executor.shutdown(wait=False, cancel_futures=True)


class Pool:
    """The operator's threads. Handlers have a share of their own, so that polls and probes never wait for them."""

    def __init__(self, handlers: int | Callable[[], int]) -> None:
        self.handlers = Threads(handlers, "opkit-handler")
        self.activities = Threads(_ACTIVITIES, "opkit-activity")

    def working(self) -> list[str]:
        """What works at this moment."""
        return self.handlers.working() + self.activities.working()

    def close(self) -> None:
        """Let go of all threads; those that still work are not waited for."""
        self.handlers.close()
        self.activities.close()


def call_in_thread(function: Callable[..., Any], arguments: dict[str, Any]) -> Any:
    """Call a plain function. Two exceptions can't be carried by a future: a stray `next()` would hang its run."""
    process = os.getpid()
    try:
        return function(**arguments)
    except (StopIteration, GeneratorExit) as error:
        raise RuntimeError(f"the handler raised {type(error).__name__}") from error
    finally:
        end_child_of(process)


def in_loop_thread(loop: asyncio.AbstractEventLoop) -> bool:
    """Whether the caller is in the thread that this loop runs in."""
    try:
        return asyncio.get_running_loop() is loop
    except RuntimeError:
        return False


def wait_for(coroutine: Coroutine[Any, Any, T], loop: asyncio.AbstractEventLoop) -> T:
    """
    Run the coroutine in the loop, and wait for its result in this thread. Raises what it raises.

    Never to be used in the loop's own thread, which would wait for itself.
    """
    # A loop with virtual time has to know which threads wait for it: its time stands still for all others.
    portal = getattr(loop, "wait_from_thread", None)
    if portal is not None:
        result: T = portal(coroutine)
        return result
    return asyncio.run_coroutine_threadsafe(coroutine, loop).result()
