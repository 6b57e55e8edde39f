"""
Run the user's functions in threads, and keep track of those that are still running.

A thread can't be cancelled, so its work belongs to the handler call that started it until it has ended (rule
5.11). No pool is shared in a way that lets one hanging function delay another kind, a probe or opkit itself.
"""

import asyncio
import concurrent.futures
import contextvars
import functools
import os
import socket
from collections.abc import Callable, Collection, Hashable
from concurrent.futures import Executor, ThreadPoolExecutor
from typing import Any, NamedTuple

from opkit._leaderelection.leader_state import in_callers_period

# Threads for each webhook handler.
_WEBHOOKS = 32

# Threads start on demand, and each poll and probe limits its own calls.
_UNLIMITED = 100_000

# The size of asyncio's own default executor.
_ASYNCIO_THREADS = min(32, (os.cpu_count() or 1) + 4)

# asyncio resolves host names in the default executor. A lookup changes nothing, so no run has to wait for it.
_LOOKUPS = (socket.getaddrinfo, socket.getnameinfo)


class OwnExecutor(ThreadPoolExecutor):
    """Mark a thread pool as opkit's, which a virtual-time loop replaces with its own threads."""


class Threads:
    """Run functions in lazily started threads, with a fixed number of threads for each key."""

    def __init__(self, size: int | Callable[[], int], prefix: str) -> None:
        """Create the pool. `size` may be a function, because the settings are not final until the first call."""
        self._size = size
        self._prefix = prefix
        self._executors: dict[Hashable, ThreadPoolExecutor] = {}
        self._working: dict[asyncio.Future[Any], str] = {}

    def executor(self, key: Hashable = None) -> ThreadPoolExecutor:
        if key not in self._executors:
            size = self._size if isinstance(self._size, int) else self._size()
            self._executors[key] = OwnExecutor(size, thread_name_prefix=self._prefix)
        return self._executors[key]

    def retire(self, key: Hashable) -> None:
        """Let the executor for a key finish its functions, and give later ones a new executor."""
        if (executor := self._executors.pop(key, None)) is not None:
            executor.shutdown(wait=False)

    def start(self, function: Callable[[], Any], what: str, key: Hashable = None) -> asyncio.Future[Any]:
        """
        Call a function in a thread, with the caller's context. `what` is its display name while it runs.

        Await the future through `asyncio.wait`: a cancelled future would count as done while its thread still runs.
        """
        loop = asyncio.get_running_loop()
        in_context = functools.partial(contextvars.copy_context().run, function)
        future = type(loop).run_in_executor(loop, self.executor(key), in_context)  # bypasses `_Interceptor`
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

    def running(self, what: str) -> list[asyncio.Future[Any]]:
        """Return the futures of the running functions that have this display name."""
        return [future for future, name in self._working.items() if name == what]

    async def wait(self, within: float) -> None:
        """Wait up to `within` seconds for the running functions to finish."""
        if self._working:
            await asyncio.wait(set(self._working), timeout=within)

    def close(self, *, cancel_waiting: bool = True) -> None:
        """Shut down the pool without waiting for running functions."""
        for executor in self._executors.values():
            executor.shutdown(wait=False, cancel_futures=cancel_waiting)


class Pool:
    """Own the operator's threads: for the handlers of each kind, for each webhook, and for all other functions."""

    def __init__(self, handlers: int | Callable[[], int], runs: Callable[[], int] = lambda: 1) -> None:
        """Create the pools. For each kind, `handlers` limits the synchronous handlers, and `runs` all active runs."""
        self.handlers = Threads(handlers, "opkit-handler")
        self.activities = Threads(_UNLIMITED, "opkit-activity")
        self.webhooks = Threads(_WEBHOOKS, "opkit-webhook")
        self.to_thread = Threads(lambda: max(_ASYNCIO_THREADS, runs()), "opkit-to-thread")
        """The default executors of async handlers. Each has a thread for every run, in case the others hang."""
        self.hosted_to_thread = Threads(_ASYNCIO_THREADS, "opkit-to-thread")
        """The default executors of hosted kopf handlers, which are as large as under `kopf run`."""

    def working(self) -> list[str]:
        """Return the display names of the functions that are running in any thread."""
        return [name for threads in (self.handlers, self.activities, self.webhooks) for name in threads.working()]

    def retire(self, kind: tuple[str, str]) -> None:
        """End the threads of a kind that has no controller any longer."""
        self.handlers.retire(kind)
        self.to_thread.retire(kind)
        self.to_thread.retire((kind, "lookups"))

    def close(self) -> None:
        """Shut down all pools without waiting for running functions."""
        for threads in (self.handlers, self.activities, self.webhooks):
            threads.close()
        for threads in (self.to_thread, self.hosted_to_thread):
            threads.close(cancel_waiting=False)  # as asyncio does: a shutdown handler need not await its function


class _Job(NamedTuple):
    """Describe one function that a handler has passed to an executor."""

    result: concurrent.futures.Future[Any]
    awaited: asyncio.Future[Any]
    """The future that the handler has received."""
    is_default: bool


class ExecutorCalls:
    """Collect the functions that one handler call passes to `asyncio.to_thread` or `loop.run_in_executor`."""

    __slots__ = ("_is_closed", "_jobs", "_key", "_outer", "_threads")

    def __init__(self, threads: Threads, key: Hashable) -> None:
        """Start collecting. The call's default executor is the one that `threads` has for `key`."""
        self._threads = threads
        self._key = key
        self._jobs: dict[concurrent.futures.Future[Any], _Job] = {}
        self._is_closed = False
        self._outer = _current.get()
        _current.set(self)

    def close(self, *, include_unawaited: bool) -> list[asyncio.Future[Any]]:
        """
        Stop collecting, and return a future for each function that is still running although its `await` was cancelled.

        With `include_unawaited`, also return those in the default executor that the handler has not waited for.
        """
        self._is_closed = True
        if _current.get() is self:  # the garbage collector closes a coroutine in another context
            _current.set(self._outer)
        if not self._jobs:
            return []
        jobs = self._jobs.copy().values()  # other threads remove theirs
        for job in jobs:
            if job.awaited.cancelled():
                job.result.cancel()  # succeeds if the function has not started
        return [
            _end_of(job.result)
            for job in jobs
            if not job.result.done() and (job.awaited.cancelled() or (include_unawaited and job.is_default))
        ]

    def _default_executor(self, *, is_lookup: bool) -> Executor:
        # A request must not wait for busy threads to resolve its host, because they may be waiting for that request.
        return self._threads.executor((self._key, "lookups") if is_lookup else self._key)

    def _track(self, result: concurrent.futures.Future[Any], *, is_default: bool) -> asyncio.Future[Any]:
        job = _Job(result, asyncio.wrap_future(result), is_default)
        self._jobs[result] = job
        result.add_done_callback(self._jobs.pop)
        return job.awaited


_current: contextvars.ContextVar[ExecutorCalls | None] = contextvars.ContextVar("opkit_executor_calls", default=None)


def _end_of(result: concurrent.futures.Future[Any]) -> asyncio.Future[None]:
    """Return a future that is done when a function has ended, whatever its outcome."""
    ended: concurrent.futures.Future[None] = concurrent.futures.Future()
    result.add_done_callback(lambda _: ended.set_result(None))
    return asyncio.wrap_future(ended)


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
        if calls is None or not isinstance(executor, ThreadPoolExecutor | None):
            return type(loop).run_in_executor(loop, executor, func, *args)
        # A subclass may serialize the function for another interpreter.
        fenced = in_callers_period(func) if executor is None or type(executor) is ThreadPoolExecutor else func
        if calls._is_closed:
            return type(loop).run_in_executor(loop, executor, fenced, *args)
        is_lookup = func in _LOOKUPS
        chosen = executor or self._users_executor or calls._default_executor(is_lookup=is_lookup)
        if is_lookup:
            return type(loop).run_in_executor(loop, chosen, func, *args)
        # A virtual-time loop runs functions in its own threads, because it stops the clock for them.
        submit = getattr(loop, "submit_to_thread", None)
        result = chosen.submit(fenced, *args) if submit is None else submit(chosen, fenced, *args)
        return calls._track(result, is_default=executor is None)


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
