"""
The invoker: how a function of the author is called, whatever it is for.

Takes a handler of the plan and the source of its arguments; gives what the function returned, or raises what it raised.
Builds only the arguments that the signature asks for. Async functions run in the loop, plain ones in the pool. Never
decides what a result means.

A plain wrapper around an async function also runs in the pool, because it may block or call `asyncio.run`. If it
returns the coroutine, that runs in the loop like any async handler.

Forks: a child that a function of the author has forked ends where that function ends.

Takes the process that a call began in; ends a process that is another one by then. What comes out of the call in a
child must reach nobody: the operator around it is its parent's, and a second one would go on there.

Threads: where plain functions of the author run, and the way from there into the loop and back.

Takes a function and what to call it for people; gives a future, and the names of what still works. Never ends a thread:
nothing can but its own end, or that of the process.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextvars
import functools
import inspect
import itertools
import os
import re
import sys
import traceback
import types
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar, cast

from opkit._registry.declarations.binding import Kept, kept_arguments
from opkit._registry.declarations.signature import wraps_async
from opkit._registry.plan.parts import Handler
from opkit._runtime.handlers.run import ObjectSource, Run, Source, current_run, typed_values


def end_child_of(process: int) -> None:
    """
    End this process if it is a child of the one given; to be called on whatever way a call ends.

    Its exit status is that of a program which ends so: by its end, by `sys.exit()`, or by an exception.
    """
    if os.getpid() == process:
        return
    status = 1  # for whatever happens on the way
    try:
        status = _status(sys.exception())
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(status)


def _status(error: BaseException | None) -> int:
    if error is None:
        return 0
    if not isinstance(error, SystemExit):
        traceback.print_exception(error)
        return 1
    if error.code is None or isinstance(error.code, int):
        return (error.code or 0) & 0xFF
    print(error.code, file=sys.stderr)
    return 1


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


# asyncio has no exception class for this.
_NO_LOOP = re.compile(r"no (running|current) event loop")


class Invoker:
    """Calls handlers, finalizers, polls, mappers, startup, shutdown and probe handlers."""

    def __init__(self, pool: Pool, clients: Callable[[str], Any] | None = None) -> None:
        """`clients` gives a client of another library, with the operator's credentials."""
        self.pool = pool
        self._clients = clients
        self._runs: set[Run] = set()
        self._kept: dict[Handler, Kept] = {}
        self._needs_loop: set[Handler] = set()
        """The plain wrappers that have asked for the running loop, for example to create a task."""

    async def call(self, handler: Handler, source: Source, timeout: float | None = None) -> Any:
        """
        Call the handler; what it returns.

        Raises what it raises, and `TimeoutError` after `timeout` seconds. An async handler is cancelled then; a
        plain one is told through `stopping` and waited for, since its thread still works on the object.
        """
        function = handler.resolve()
        if isinstance(source, Run):
            source.handler = handler
            # In this task's own context: whoever logs from inside the handler, in its thread too, names the object.
            current_run.set(source)
            self._runs.add(source)
        process = os.getpid()
        try:
            arguments = self._bind(handler, function, source)
            if not handler.is_async:
                result = await self._call_plain(function, arguments, handler, source, timeout)
            elif timeout is None:
                result = function(**arguments)
                # A mock in its place may return anything.
                if type(result) is types.CoroutineType or inspect.isawaitable(result):
                    result = await result
            else:
                async with asyncio.timeout(timeout):
                    result = await _settle(function(**arguments))
            # Made only if the function asked for `cluster`.
            if calls := source.__dict__.get("calls"):
                await calls.check()
            return result
        finally:
            if os.getpid() != process:
                end_child_of(process)
            self._runs.discard(source)

    def call_now(self, handler: Handler, source: Source) -> Any:
        """Call a plain function right here, in the loop: for mappers, which are asked about each event."""
        function = handler.resolve()
        process = os.getpid()
        try:
            result = function(**self._bind(handler, function, source))
            if inspect.iscoroutine(result):
                result.close()
                raise TypeError(f"{handler.name}() is async; a mapper is called for each event and must be synchronous")
            return result
        finally:
            if os.getpid() != process:
                end_child_of(process)

    def stop_runs(self) -> None:
        """Tell everything that runs to end early."""
        for run in self._runs:
            run.stop()

    def _bind(self, handler: Handler, function: Callable[..., Any], source: Source) -> dict[str, Any]:
        """What the signature asks for."""
        kept = self._kept.get(handler)
        if kept is None:
            kept = self._kept[handler] = kept_arguments(handler.function)
        names = handler.arguments
        # Most `**_` are never looked at: nothing is made for them.
        if handler.takes_all and handler.wants_all(function):
            names = frozenset(source.names()) - kept.always
        made, makers = source.__dict__, source.makers
        arguments = {}
        for name in names:
            if name not in made:
                made[name] = makers[name](source)
            if made[name] is not None or name not in kept.without_value:
                arguments[name] = made[name]
        if handler.object_argument is not None:
            arguments[handler.object_argument] = source.body
        for parameter, library in handler.clients:
            arguments[parameter] = self._client(library)
        if handler.typed:
            # Only sources of objects can be asked for them, and the reconciler has looked at its own already.
            arguments |= made.get("typed") or typed_values(handler, cast(ObjectSource, source))
        return arguments

    def _client(self, library: str) -> Any:
        if self._clients is None:
            raise TypeError(f"a {library} client is only available with a real server")
        return self._clients(library)

    async def _call_plain(
        self,
        function: Callable[..., Any],
        arguments: dict[str, Any],
        handler: Handler,
        source: Source,
        timeout: float | None,
    ) -> Any:
        """Call a plain function, and await what it returns if that is awaitable."""
        deadline = None if timeout is None else asyncio.get_running_loop().time() + timeout
        if handler not in self._needs_loop:
            try:
                result = await self._in_thread(function, arguments, handler, source, timeout)
            except RuntimeError as error:
                if not (_NO_LOOP.search(str(error)) and wraps_async(function) and _is_outside_coroutines(error)):
                    raise
                self._needs_loop.add(handler)
            else:
                return await _await_rest(result, source, deadline) if inspect.isawaitable(result) else result
        return await _await_rest(function(**arguments), source, deadline)

    async def _in_thread(
        self,
        function: Callable[..., Any],
        arguments: dict[str, Any],
        handler: Handler,
        source: Source,
        timeout: float | None,
    ) -> Any:
        def call() -> Any:
            return call_in_thread(function, arguments)

        if isinstance(source, Run):
            where = f"{source.namespace}/{source.name}" if source.namespace else source.name
            future = self.pool.handlers.start(call, f"{handler.name} on {where}")
        else:
            # A cancellation lets go of the thread, which works on: it is named as long as it does.
            future = self.pool.activities.start(call, source.what or handler.name)
        try:
            return await (_in_time(future, source, timeout) if isinstance(source, Run) else asyncio.shield(future))
        except BaseException:
            future.add_done_callback(_close_coroutine)
            raise


def _is_outside_coroutines(error: BaseException) -> bool:
    """Return whether an error was raised before the wrapped function began, so that it can be called again."""
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    in_thread = itertools.dropwhile(lambda frame: frame.f_code is not call_in_thread.__code__, frames)
    return not any(frame.f_code.co_flags & inspect.CO_COROUTINE for frame in in_thread)


async def _await_rest(result: Any, source: Source, deadline: float | None) -> Any:
    """Await the result of a plain function, within the rest of its timeout."""
    if (calls := source.__dict__.get("calls")) is not None:
        calls.may_await = True
    async with asyncio.timeout_at(deadline):
        return await _settle(result)


def _close_coroutine(future: asyncio.Future[Any]) -> None:
    """Close a coroutine that a thread returned too late, so that Python does not warn about it."""
    if not future.cancelled() and future.exception() is None and inspect.iscoroutine(future.result()):
        future.result().close()


async def _in_time(future: asyncio.Future[Any], run: Run, timeout: float | None) -> Any:
    """What the thread gives. Late is late, but only its end ends it: nothing can interrupt a thread."""
    if timeout is None:
        return await _uncancelled(future, run)
    loop = asyncio.get_running_loop()
    late = loop.call_later(timeout, run.stop)
    started = loop.time()
    try:
        result = await _uncancelled(future, run)
    finally:
        late.cancel()
    if loop.time() - started >= timeout:
        raise TimeoutError(f"took {loop.time() - started:.1f} s; a handler in a thread can't be interrupted")
    return result


async def _settle(result: Any) -> Any:
    """What a function returned; awaited where that is what it returned, as mocks and wrappers do."""
    return await result if inspect.isawaitable(result) else result


async def _uncancelled(future: asyncio.Future[Any], run: Run) -> Any:
    """
    Wait for a thread. A cancellation tells the handler to stop, and is passed on when it has: until then its thread
    works on the object, whose lock must be held. Only a second cancellation lets go of it.
    """
    try:
        return await asyncio.shield(future)
    except asyncio.CancelledError:
        run.stop()
        await asyncio.wait({future})
        raise
