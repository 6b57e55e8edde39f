"""Group HTTP endpoints that have the same address onto one listening socket, and open and close those sockets."""

import asyncio
import contextlib
import dataclasses
import errno
import itertools
import socket
import ssl
from collections.abc import AsyncIterator, Iterable, Sequence
from pathlib import Path

import aiohttp.typedefs
import aiohttp.web

from opkit._endpoints.server.address import ALL_INTERFACES, Address
from opkit._endpoints.server.certificates import Certificates
from opkit._endpoints.server.lag import meter
from opkit._endpoints.server.private import PrivateRunner
from opkit._endpoints.server.routes import HttpEndpoint, RouteGroup
from opkit._logging import get_logger

logger = get_logger("opkit.http")

# Seconds for in-flight responses to finish when a listener closes.
_SHUTDOWN_TIMEOUT = 1.0

BACKLOG = 1024
"""The backlog of the sockets from `bind`. The API server opens a connection for each concurrent webhook request."""


@dataclasses.dataclass(frozen=True, slots=True)
class Listener:
    """Describe one listening socket: its address and the HTTP endpoints that it serves."""

    address: Address
    endpoints: tuple[HttpEndpoint, ...]
    sockets: Sequence[socket.socket] = ()
    """The sockets that a parent process has already bound to the address, if any."""

    @property
    def what(self) -> str:
        return " and ".join(endpoint.group.name for endpoint in self.endpoints)

    @property
    def certificates(self) -> Path | ssl.SSLContext | None:
        return self.endpoints[0].certificates


CLOSING = aiohttp.web.AppKey("closing", asyncio.Event)
"""The asyncio event that is set when the HTTP server starts shutting down, so that streaming responses end."""


class Unavailable(Exception):
    """Report a listener that cannot be opened, for example because its port is in use."""


def group_by_address(endpoints: Iterable[HttpEndpoint]) -> list[Listener]:
    """Group the endpoints by address. Raises `ValueError` if their TLS settings or paths conflict."""
    by_address: dict[object, list[HttpEndpoint]] = {}
    for endpoint in endpoints:
        # Endpoints with port 0 never share a listener.
        place = endpoint.address if endpoint.address.port else id(endpoint)
        by_address.setdefault(place, []).append(endpoint)
    for together in by_address.values():
        for one, other in itertools.combinations(together, 2):
            if one.certificates != other.certificates:
                raise ValueError(
                    f"{one.option} and {other.option} share {one.address} but have different TLS "
                    "settings; use different ports"
                )
        _check_paths(together)
    return [Listener(together[0].address, tuple(together)) for together in by_address.values()]


def _check_paths(together: Sequence[HttpEndpoint]) -> None:
    taken: dict[tuple[str, str], str] = {}
    for endpoint in together:
        for route in endpoint.group.routes:
            if (before := taken.get((route.method, route.path))) is not None:
                options = " and ".join(dict.fromkeys((before, endpoint.option)))
                raise ValueError(
                    f"{options}: {route.path} would be served twice at {endpoint.address}; use another path"
                )
            taken[route.method, route.path] = endpoint.option


@contextlib.asynccontextmanager
async def opened(listeners: Sequence[Listener]) -> AsyncIterator[list[Address]]:
    """
    Keep the listeners open for the duration of the block, and yield their bound addresses.

    Raises `ValueError` if two of these listeners need the same port, and `Unavailable` if a listener cannot be opened
    for another reason.
    """
    async with contextlib.AsyncExitStack() as stack:
        await stack.enter_async_context(meter.running())
        found: list[Address] = []
        for listener in listeners:
            try:
                found.append(await stack.enter_async_context(_open(listener)))
            except OSError as error:
                if error.errno == errno.EADDRINUSE and any(listener.address.port == port for _, port in found):
                    raise ValueError(
                        f"{listener.endpoints[0].option}: port {listener.address.port} is already used by "
                        "another command line option; give both options the same host to share the port, "
                        "or choose another port"
                    ) from error
                raise Unavailable(
                    f"cannot serve {listener.what} at {listener.address}: {error.strerror or error}"
                ) from error
        yield found


@contextlib.asynccontextmanager
async def _open(listener: Listener) -> AsyncIterator[Address]:
    async with contextlib.AsyncExitStack() as stack:
        context = listener.certificates
        if isinstance(context, Path):
            certificates = load_certificates(context)
            context = certificates.context
            await stack.enter_async_context(certificates.reloading())
        runner = await stack.enter_async_context(serving([endpoint.group for endpoint in listener.endpoints]))
        for bound in listener.sockets:
            await aiohttp.web.SockSite(runner, bound, ssl_context=context).start()
        if not listener.sockets:
            await _site(runner, listener.address, context).start()
        address = listener.address._replace(port=runner.addresses[0][1])
        logger.info("Serving %s at %s.", listener.what, address)
        yield address
        logger.debug("Stopped serving %s at %s.", listener.what, address)


def _site(runner: aiohttp.web.AppRunner, address: Address, context: ssl.SSLContext | None) -> aiohttp.web.BaseSite:
    """Return the aiohttp site for an address. For `*`, one dual-stack socket gives IPv4 and IPv6 the same port."""
    if address.host != ALL_INTERFACES:
        return aiohttp.web.TCPSite(runner, *address, ssl_context=context)
    if (both := _dual_stack(address.port)) is not None:
        return aiohttp.web.SockSite(runner, both, ssl_context=context)
    return aiohttp.web.TCPSite(runner, "0.0.0.0", address.port, ssl_context=context)


def _dual_stack(port: int) -> socket.socket | None:
    """Return a socket that listens on all IPv4 and IPv6 addresses, or `None` if IPv6 is unavailable."""
    if socket.has_dualstack_ipv6():
        try:
            return socket.create_server(("::", port), family=socket.AF_INET6, dualstack_ipv6=True)
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                raise
            logger.debug("Cannot listen on IPv6, so port %s serves only IPv4: %s", port, error)
    return None


def bind(address: Address) -> list[socket.socket]:
    """Return listening sockets for an address, to accept on later or in other processes. Raises `OSError`."""
    host, port = address
    if host == ALL_INTERFACES and (both := _dual_stack(port)) is not None:
        return [both]
    found = socket.getaddrinfo("0.0.0.0" if host == ALL_INTERFACES else host, port, type=socket.SOCK_STREAM)
    sockets: list[socket.socket] = []
    with contextlib.ExitStack() as stack:
        for family, _, _, _, (ip, _, *scope) in dict.fromkeys(found):
            try:
                sockets.append(stack.enter_context(socket.create_server((ip, port, *scope), family=family)))
            except OSError as error:
                # A name such as localhost may also resolve to an IP version that is disabled.
                if error.errno not in (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT):
                    raise
                unusable = error
            else:
                port = sockets[0].getsockname()[1]
        if not sockets:
            raise unusable
        stack.pop_all()
    return sockets


@aiohttp.web.middleware
async def _log_failures(request: aiohttp.web.Request, handler: aiohttp.typedefs.Handler) -> aiohttp.web.StreamResponse:
    """Log the traceback of a failed request. aiohttp's own logger is silent without `--debug`."""
    try:
        return await handler(request)
    except Exception as error:
        is_intended = isinstance(error, aiohttp.web.HTTPException) and error.status != 500
        has_disconnected = request.transport is None or request.transport.is_closing()
        if not is_intended and not (has_disconnected and isinstance(error, ConnectionError)):
            # The encoded path cannot contain line breaks. The query is left out, since it may contain a token.
            logger.exception("Request %s %s failed.", request.method, request.rel_url.raw_path)
        raise


@contextlib.asynccontextmanager
async def serving(
    groups: Iterable[RouteGroup], shutdown_timeout: float = _SHUTDOWN_TIMEOUT
) -> AsyncIterator[aiohttp.web.AppRunner]:
    """Yield a runner with the routes' background tasks running. The caller binds it to an address."""
    groups = list(groups)
    is_private = any(group.has_private_bodies for group in groups)
    # Only webhooks read a request body, and they apply their own limit.
    app = aiohttp.web.Application(client_max_size=1024, middlewares=[] if is_private else [_log_failures])
    app[CLOSING] = closing = asyncio.Event()

    async def close(app: aiohttp.web.Application) -> None:
        closing.set()

    app.on_shutdown.append(close)
    app.add_routes([route for group in groups for route in group.routes])
    make_runner = PrivateRunner if is_private else aiohttp.web.AppRunner
    runner = make_runner(app, handle_signals=False, access_log=None, shutdown_timeout=shutdown_timeout)
    async with contextlib.AsyncExitStack() as stack:
        for group in groups:
            await stack.enter_async_context(group.lifespan())
        await runner.setup()
        stack.push_async_callback(runner.cleanup)
        yield runner


def load_certificates(folder: Path) -> Certificates:
    """Load the certificate in a directory. Raises `Unavailable`."""
    try:
        return Certificates(folder)
    except OSError as error:
        raise Unavailable(f"cannot load tls.crt and tls.key from {folder}: {error.strerror or error}") from error
