"""Call webhooks, and wait for requests that need them, in an asyncio event loop."""

import asyncio
import functools
from collections.abc import Awaitable, Callable

from opkit._apiserver.webhooks.exchange import ADMIN, TIMED_OUT, Call, Exchange, Outcome
from opkit._apiserver.webhooks.registered import Webhooks
from opkit._core.api.body import Raw

Respond = Callable[[str, Raw, float], Awaitable[Raw]]
"""A function that takes a webhook's URL path, a review and a timeout in seconds, and returns the response."""


def install(webhooks: Webhooks, registration: Raw | None, call: Respond) -> None:
    """Register an operator's webhooks, replacing any others. Call this in the event loop that serves the store."""
    webhooks.install(registration, _LoopTransport(asyncio.get_running_loop(), call))


class _LoopTransport:
    def __init__(self, loop: asyncio.AbstractEventLoop, respond: Respond) -> None:
        self._loop = loop
        self._respond = respond
        self._tasks: set[asyncio.Task[Outcome]] = set()

    def send(self, call: Call, reply: Callable[[Outcome], None]) -> None:
        task = self._loop.create_task(self._call(call), name=f"call of {call.path}")
        self._tasks.add(task)
        task.add_done_callback(functools.partial(self._end, reply))

    async def _call(self, call: Call) -> Outcome:
        try:
            async with asyncio.timeout(call.timeout):
                return await self._respond(call.path, call.review, call.timeout)
        except TimeoutError:
            return TIMED_OUT
        except Exception as error:
            return str(error) or type(error).__name__

    def _end(self, reply: Callable[[Outcome], None], task: asyncio.Task[Outcome]) -> None:
        self._tasks.discard(task)
        reply("EOF" if task.cancelled() else task.result())

    def after(self, seconds: float, callback: Callable[[], None]) -> None:
        self._loop.call_later(seconds, callback)


async def run[T](
    webhooks: Webhooks, request: Callable[[], T], user: Raw = ADMIN, warn: Callable[[str], None] | None = None
) -> T:
    """Run a request on a store, waiting for the webhooks that it needs. `warn` receives their warnings."""
    dispatcher = webhooks.dispatcher
    if dispatcher.transport is None:
        return request()
    exchange = dispatcher.current or Exchange(dispatcher, request, user)
    try:
        if exchange is dispatcher.current:  # the caller is part of a request, which is repeated as a whole
            return request()
        if not exchange.attempt():
            ended = asyncio.Event()
            exchange.finish(ended.set)
            try:
                await ended.wait()
            finally:
                exchange.cancel()
        result: T = exchange.result()
        return result
    finally:
        if warn is not None:
            for warning in exchange.warnings:
                warn(warning)
