"""
The local socket: the state of an operator for the same user on this machine, without any option.

`opkit status` and `opkit explain` find it there, also by `kubectl exec` in a pod. Until somebody connects there is
nothing but a socket: the server is loaded for the first one. Where there can't be one, the operator goes on without.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
from collections.abc import AsyncIterator, Callable
from typing import TYPE_CHECKING

from opkit._endpoints.status import sockets
from opkit._endpoints.status.recent import Recent

if TYPE_CHECKING:
    from opkit._endpoints.server.routes import RouteGroup
    from opkit._runtime.operator import Operator

logger = logging.getLogger("opkit.doors")


Load = Callable[[], "RouteGroup"]
"""Loads and makes what is served. It is called in a thread."""


@contextlib.asynccontextmanager
async def offered(operator: Operator) -> AsyncIterator[None]:
    """Offer the state of an operator until the block ends."""
    recent = Recent(operator._internals.counters)

    def load() -> RouteGroup:
        from opkit._endpoints.status import routes as face
        from opkit._endpoints.status.authentication import Authenticator
        from opkit._endpoints.status.state import State

        # Nobody but this user gets here, so there is no token.
        return face.face(State(operator, recent), Authenticator())

    async with recent.running(), offered_by(load):
        yield


@contextlib.asynccontextmanager
async def offered_by(load: Load) -> AsyncIterator[None]:
    """The same for whatever has a state."""
    async with contextlib.AsyncExitStack() as stack:
        try:
            listener, path = sockets.listen()
        except (OSError, AttributeError) as error:  # a system without Unix sockets has no names for them either
            logger.debug("`opkit status` can't reach this process without --page: %s", error)
        else:
            stack.callback(path.unlink, missing_ok=True)
            stack.callback(listener.close)
            await stack.enter_async_context(_serving(listener, load))
        yield


@contextlib.asynccontextmanager
async def _serving(listener: socket.socket, load: Load) -> AsyncIterator[None]:
    serving = asyncio.create_task(_serve(listener, load), name="local socket")
    try:
        yield
    finally:
        serving.cancel()
        await asyncio.wait({serving})


async def _serve(listener: socket.socket, load: Load) -> None:
    loop, called = asyncio.get_running_loop(), asyncio.Event()
    # The first connection is only seen, and not taken: the server does that.
    loop.add_reader(listener, called.set)
    try:
        await called.wait()
    finally:
        loop.remove_reader(listener)
    # In a thread: the loop of a busy operator must not stand still for it.
    face = await asyncio.to_thread(load)
    from opkit._endpoints.server.listeners import answering

    async with answering([face]) as runner:
        assert runner.server is not None
        server = await loop.create_unix_server(runner.server, sock=listener)
        try:
            await loop.create_future()
        finally:
            server.close()
