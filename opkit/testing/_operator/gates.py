"""Call handlers in a test, which can pause a reconcile just before its handler is called."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from opkit._registry.plan.parts import Handler
from opkit._runtime.handlers.invoker import Invoker
from opkit._runtime.handlers.run import Run, Source
from opkit._runtime.handlers.values import Stopping
from opkit.testing._callers import current_handler
from opkit.testing._time.loop import VirtualLoop
from opkit.testing._time.sleep import thread_sleep
from opkit.testing._time.stopping import VirtualStopping, Wait

Hosted = Callable[[Callable[[], Awaitable[Any]]], Awaitable[Any]]
"""A function that makes one call of a kopf handler."""


Gates = dict[str, asyncio.Event]
"""For each handler that a test has paused, by name, the event that lets its next call begin."""


class GatedInvoker(Invoker):
    """Call the operator's handlers, and wait first if the test has paused one."""

    def __init__(self, gates: Gates, loop: VirtualLoop, hosted: Hosted, wait: Wait, *args: Any) -> None:
        super().__init__(*args)
        self._gates = gates
        self._loop = loop
        self._hosted = hosted
        self._wait = wait

    async def call(self, handler: Handler, source: Source, timeout: float | None = None) -> Any:
        if isinstance(source, Run) and (gate := self._gates.pop(handler.name, None)) is not None:
            self._runs.add(source)  # count it as running, so that it is notified of a stop
            try:
                await gate.wait()
            finally:
                self._runs.discard(source)
        previous = current_handler.get()
        current_handler.set(handler)
        try:
            with self._loop.calling_handler():
                return await super().call(handler, source, timeout)
        finally:
            current_handler.set(previous)  # a token would be invalid if an abandoned call is garbage-collected

    async def call_task(self, handler: Handler, source: Source) -> None:
        # It does not count as a handler call, whose wait for a socket would stop the virtual clock forever.
        current_handler.set(handler)
        thread_sleep.set(lambda seconds: self._wait(asyncio.sleep(seconds)))
        with self._loop.handler_tasks.collecting():
            await super().call(handler, source)

    def new_stopping(self) -> Stopping:
        return VirtualStopping(self._loop, self._wait)

    async def call_hosted[T](self, name: str, call: Callable[[], Awaitable[T]]) -> T:
        # kopf's ID of a field handler is `function/field`.
        if (gate := self._gates.pop(name, None) or self._gates.pop(name.partition("/")[0], None)) is not None:
            await gate.wait()
        with self._loop.calling_handler():
            result: T = await self._hosted(call)
        return result
