"""
Serve the status API on a Unix socket, so that `opkit status` and `opkit explain` need no options.

The HTTP server is imported on the first connection. If the socket cannot be created, the operator runs without it.
"""

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Callable

from opkit._endpoints.status import sockets
from opkit._endpoints.status.recent import RecentCounters
from opkit._logging import get_logger
lazy from opkit._endpoints.server.listeners import serving
lazy from opkit._endpoints.server.routes import RouteGroup
lazy from opkit._endpoints.status import routes
lazy from opkit._endpoints.status.authentication import Authenticator
lazy from opkit._endpoints.status.state import OperatorStatus
lazy from opkit._runtime.operator import Operator

logger = get_logger("opkit.http")


type Load = Callable[[], RouteGroup]
"""A function that imports the HTTP server code and returns the routes to serve. It is called in a thread."""


@contextlib.asynccontextmanager
async def serving_status(operator: Operator) -> AsyncIterator[None]:
    """Serve an operator's status API on a Unix socket until the `async with` block ends."""
    recent = RecentCounters(operator._internals.counters)

    def load() -> RouteGroup:
        # Only this user can connect, so no token is needed.
        return routes.route_group(OperatorStatus(operator, recent), Authenticator())

    async with recent.running(), serving_routes(load):
        yield


@contextlib.asynccontextmanager
async def serving_routes(load: Load) -> AsyncIterator[None]:
    """Serve the HTTP routes that `load` returns on a Unix socket until the `async with` block ends."""
    async with contextlib.AsyncExitStack() as stack:
        try:
            listener, path = sockets.listen()
        except (OSError, AttributeError) as error:  # AttributeError: the platform has no Unix sockets
            logger.debug(
                "Cannot create the Unix socket for `opkit status`, which will need the --ui address instead: %s",
                error,
            )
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
    # Wait for the first connection without accepting it; the server does that.
    loop.add_reader(listener, called.set)
    try:
        await called.wait()
    finally:
        loop.remove_reader(listener)
    # Import in a thread, to avoid blocking the loop of a busy operator.
    group = await asyncio.to_thread(load)
    async with serving([group]) as runner:
        assert runner.server is not None
        server = await loop.create_unix_server(runner.server, sock=listener)
        try:
            await loop.create_future()
        finally:
            server.close()
