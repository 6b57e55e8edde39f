"""
Open and close the HTTPS listener of `--webhook` in step with the operator.

The port is bound at once, so that a conflict is reported early. Connections are accepted only while handlers can be
called, because with `--processes` all children share the socket, and a starting one must leave them to the others.
"""

import contextlib
import socket
import ssl
from collections.abc import AsyncIterator, Callable, Sequence

import aiohttp.web

from opkit._endpoints.server import listeners
from opkit._endpoints.server.address import Address
from opkit._endpoints.webhooks.routes import route_group
from opkit._logging import get_logger
lazy from opkit._runtime.operator import Operator

logger = get_logger("opkit.webhooks")

SHUTDOWN_DELAY = 5.0
"""The seconds for which a stopping operator still serves, so that its Service has time to drop the pod."""

# Seconds for the requests in progress when the listener closes.
_DRAIN_TIMEOUT = 5.0

Tls = Callable[[], contextlib.AbstractAsyncContextManager[ssl.SSLContext]]
"""A function that provides a TLS context, and keeps its certificate current. It is called after the login."""


@contextlib.asynccontextmanager
async def serving(
    operator: Operator, address: Address, sockets: Sequence[socket.socket], tls: Tls, shutdown_delay: float
) -> AsyncIterator[None]:
    """Serve the webhooks of an operator that runs within the block, on listening sockets that the caller closes."""
    host, group = operator._internals.webhooks, route_group(operator)
    assert host is not None
    async with contextlib.AsyncExitStack() as stack:

        async def start() -> None:
            context = await stack.enter_async_context(tls())
            runner = await stack.enter_async_context(listeners.serving([group], _DRAIN_TIMEOUT))
            for one in sockets:
                await aiohttp.web.SockSite(runner, one, ssl_context=context, backlog=listeners.BACKLOG).start()
            logger.info("Serving %s at %s.", group.name, address._replace(port=sockets[0].getsockname()[1]))
            host.listener_problem, host.shutdown_delay = None, shutdown_delay

        async def stop() -> None:
            host.listener_problem = "the webhook listener is closed"
            await stack.aclose()

        host.has_listener, host.listener_problem = True, "waiting for the webhook certificate"
        host.before_watching.append(start)
        host.before_closing.append(stop)
        yield
