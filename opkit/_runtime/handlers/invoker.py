"""
The invoker: how a function of the author is called, whatever it is for.

Takes a handler of the plan and the source of its arguments; gives what the function returned, or raises what it raised.
Builds only the arguments that the signature asks for. Async functions run in the loop, plain ones in the pool. Never
decides what a result means.

A plain wrapper around an async function also runs in the pool, because it may block or call `asyncio.run`. If it
returns the coroutine, that runs in the loop like any async handler.
"""

from __future__ import annotations

import asyncio
import inspect
import itertools
import os
import re
import traceback
import types
from collections.abc import Callable
from typing import Any, cast

from opkit._registry.declarations.binding import Kept, kept_arguments
from opkit._registry.declarations.signature import wraps_async
from opkit._registry.plan.parts import Handler
from opkit._runtime.handlers.forks import end_child_of
from opkit._runtime.handlers.run import Run, current_run
from opkit._runtime.handlers.source import ObjectSource, Source, typed_values
from opkit._runtime.handlers.threads import Pool, call_in_thread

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
