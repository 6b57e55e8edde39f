"""
Run the user's functions in threads, and keep track of those that are still running.

A thread can't be cancelled, so its work belongs to the handler call that started it until it has ended (rule
5.11). No pool is shared in a way that lets one hanging function delay another kind, a probe or opkit itself.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import contextvars
import functools
import socket
from collections.abc import Callable, Collection, Hashable
from concurrent.futures import Executor, ThreadPoolExecutor
from typing import Any, NamedTuple

# Threads for each webhook handler.
_WEBHOOKS = 32

# Threads start on demand, and each poll and probe limits its own calls.
_UNLIMITED = 100_000

# asyncio resolves host names in the default executor. A lookup changes nothing, so no run has to wait for it.
_LOOKUPS = (socket.getaddrinfo, socket.getnameinfo)


class Threads:
    """Run functions in lazily started threads, with a fixed number of threads for each key."""

    def __init__(self, size: int | Callable[[], int], prefix: str) -> None:
        """Create the pool. `size` may be a function, because the settings are not final until the first call."""
        self._size = size
        self._prefix = prefix
        self._executors: dict[Hashable, ThreadPoolExecutor] = {}
        self._working: dict[asyncio.Future[Any], str] = {}

    def executor(self, key: Hashable = None) -> ThreadPoolExecutor:
        """Return the executor for a key, such as a kind."""
        if key not in self._executors:
            size = self._size if isinstance(self._size, int) else self._size()
            self._executors[key] = ThreadPoolExecutor(size, thread_name_prefix=self._prefix)
        return self._executors[key]

    def start(self, function: Callable[[], Any], what: str, key: Hashable = None) -> asyncio.Future[Any]:
        """
        Call a function in a thread, with the caller's context. `what` is its display name while it runs.

        Await the future through `asyncio.shield`: a cancelled future would count as done while its thread still runs.
        """
        future = _submit(self.executor(key), functools.partial(contextvars.copy_context().run, function))
        self.add(future, what)
        return future

    def add(self, future: asyncio.Future[Any], what: str) -> None:
        """Count a function in a thread as running until its future is done."""
        self._working[future] = what
        future.add_done_callback(self._end)

    def _end(self, future: asyncio.Future[Any]) -> None:
        self._working.pop(future, None)
        if not future.cancelled():
            future.exception()  # mark it as retrieved: the caller may no longer be waiting

    def working(self) -> list[str]:
        """Return the display names of the functions that are running in this pool's threads."""
        return list(self._working.values())

    async def wait(self, within: float) -> None:
        """Wait up to `within` seconds for the running functions to finish."""
        if self._working:
            await asyncio.wait(set(self._working), timeout=within)

    def close(self) -> None:
        """Shut down the pool without waiting for running functions."""
        for executor in self._executors.values():
            executor.shutdown(wait=False, cancel_futures=True)


class Pool:
    """Own the operator's threads: for the handlers of each kind, for each webhook, and for all other functions."""

    def __init__(self, handlers: int | Callable[[], int]) -> None:
        self.handlers = Threads(handlers, "opkit-handler")
        self.activities = Threads(_UNLIMITED, "opkit-activity")
        self.webhooks = Threads(_WEBHOOKS, "opkit-webhook")

    def working(self) -> list[str]:
        """Return the display names of the functions that are running in any thread."""
        return [name for threads in (self.handlers, self.activities, self.webhooks) for name in threads.working()]

    def close(self) -> None:
        """Shut down all pools without waiting for running functions."""
        for threads in (self.handlers, self.activities, self.webhooks):
            threads.close()


class _Job(NamedTuple):
    """Describe one function that a handler has passed to an executor."""

    ended: asyncio.Future[None]
    """The future that is done when the thread is. The handler can't cancel it."""
    result: concurrent.futures.Future[Any]
    awaited: asyncio.Future[Any]
    """The future that the handler has received."""
    is_default: bool


class ExecutorCalls:
    """Collect the functions that one handler call passes to `asyncio.to_thread` or `loop.run_in_executor`."""

    __slots__ = ("_executor", "_is_closed", "_jobs", "_own_executor", "_token")

    def __init__(self, executor: Executor | None = None) -> None:
        """Start collecting. Without `executor`, the call gets its own default executor, of asyncio's default size."""
        self._executor = executor
        self._own_executor: Executor | None = None
        self._jobs: set[_Job] = set()
        self._is_closed = False
        self._token = _current.set(self)

    def close(self, *, include_unawaited: bool) -> list[asyncio.Future[Any]]:
        """
        Stop collecting, and return a future for each function that is still running although its `await` was cancelled.

        With `include_unawaited`, also return those in the default executor that the handler has not waited for.
        """
        self._is_closed = True
        with contextlib.suppress(ValueError):  # the garbage collector closes a coroutine in another context
            _current.reset(self._token)
        if self._own_executor is not None:
            self._own_executor.shutdown(wait=False)
        for job in self._jobs:
            if job.awaited.cancelled():
                job.result.cancel()  # succeeds if the function has not started
        return [
            job.ended
            for job in self._jobs
            if not job.result.done() and (job.awaited.cancelled() or (include_unawaited and job.is_default))
        ]

    def _default_executor(self) -> Executor:
        if self._executor is None:
            self._executor = self._own_executor = ThreadPoolExecutor(thread_name_prefix="opkit-to-thread")
        return self._executor

    def _start(self, executor: Executor, function: Callable[[], Any], *, is_default: bool) -> asyncio.Future[Any]:
        result: concurrent.futures.Future[Any] = concurrent.futures.Future()
        ended = _submit(executor, functools.partial(_call, function, result))
        job = _Job(ended, result, asyncio.wrap_future(result), is_default)
        self._jobs.add(job)
        ended.add_done_callback(lambda _: self._jobs.discard(job))
        ended.add_done_callback(lambda _: result.cancel())  # an executor that is shut down drops its queue
        return job.awaited


_current: contextvars.ContextVar[ExecutorCalls | None] = contextvars.ContextVar("opkit_executor_calls", default=None)


def _call(function: Callable[[], Any], result: concurrent.futures.Future[Any]) -> None:
    if result.set_running_or_notify_cancel():
        try:
            result.set_result(function())
        except BaseException as error:
            result.set_exception(error)


def _submit(executor: Executor | None, function: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
    """Call the running loop's own `run_in_executor`, bypassing `_Interceptor`."""
    loop = asyncio.get_running_loop()
    return type(loop).run_in_executor(loop, executor, function, *args)


class _Interceptor:
    """Replace two methods of an event loop. A default executor could not do this job, as any code can replace it."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._users_executor: Executor | None = None

    def set_default_executor(self, executor: ThreadPoolExecutor) -> None:
        type(self._loop).set_default_executor(self._loop, executor)
        self._users_executor = executor

    def run_in_executor(self, executor: Executor | None, func: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
        calls, loop = _current.get(), self._loop
        if calls is None or calls._is_closed or not isinstance(executor, ThreadPoolExecutor | None):
            return type(loop).run_in_executor(loop, executor, func, *args)
        chosen = executor or self._users_executor or calls._default_executor()
        if func in _LOOKUPS:
            return _submit(chosen, func, *args)
        return calls._start(chosen, functools.partial(func, *args), is_default=executor is None)


def intercept_executor_calls() -> None:
    """Make `ExecutorCalls` work in the running loop. The change stays, because several operators may share the loop."""
    loop = asyncio.get_running_loop()
    if "run_in_executor" not in vars(loop):
        interceptor = _Interceptor(loop)
        vars(loop).update(
            run_in_executor=interceptor.run_in_executor, set_default_executor=interceptor.set_default_executor
        )


async def wait_for_threads(futures: Collection[asyncio.Future[Any]], stop: Callable[[], None]) -> None:
    """Wait for functions in threads. If cancelled, call `stop` and keep waiting until a second cancellation."""
    task = asyncio.current_task()
    assert task is not None
    is_cancelled = task.cancelling() > 0
    try:
        await asyncio.wait(futures)
    except asyncio.CancelledError:
        if not is_cancelled:
            stop()
            await asyncio.wait(futures)
        raise
