"""
Listeners: the ports behind the doors.

Takes doors; those with the same host and port share a listener. Opens all of them, and closes them when the block ends,
answers that are under way first. Never knows what is served.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import errno
import itertools
import logging
import socket
import ssl
from collections.abc import AsyncIterator, Iterable, Sequence
from pathlib import Path

import aiohttp.typedefs
import aiohttp.web

from opkit._endpoints.server.address import ALL_INTERFACES, Address
from opkit._endpoints.server.certificates import Certificates
from opkit._endpoints.server.lag import stats
from opkit._endpoints.server.routes import Door, RouteGroup

logger = logging.getLogger("opkit.doors")

# Seconds for answers that are under way when a listener closes.
_LAST_ANSWERS = 1.0


@dataclasses.dataclass(frozen=True, slots=True)
class Listener:
    """One port, and the doors that share it."""

    address: Address
    doors: tuple[Door, ...]

    @property
    def what(self) -> str:
        return " and ".join(door.face.name for door in self.doors)

    @property
    def certificates(self) -> Path | None:
        return self.doors[0].certificates


CLOSING = aiohttp.web.AppKey("closing", asyncio.Event)
"""Set when a listener begins to close: answers that would go on for ever end then."""


class Unavailable(Exception):
    """A door can't be opened, because of the machine, not of what was asked for."""


def arrange(doors: Iterable[Door]) -> list[Listener]:
    """Let doors with the same host and port share a listener. Raises `ValueError` for those that can't."""
    by_address: dict[object, list[Door]] = {}
    for door in doors:
        # Whoever asks for any free port gets one of their own.
        place = door.address if door.address.port else id(door)
        by_address.setdefault(place, []).append(door)
    for together in by_address.values():
        for one, other in itertools.combinations(together, 2):
            if one.certificates != other.certificates:
                raise ValueError(
                    f"{one.option} and {other.option} share {one.address}, but not their TLS: give one another port"
                )
        _check_paths(together)
    return [Listener(together[0].address, tuple(together)) for together in by_address.values()]


def _check_paths(together: Sequence[Door]) -> None:
    taken: dict[tuple[str, str], str] = {}
    for door in together:
        for route in door.face.routes:
            if (before := taken.get((route.method, route.path))) is not None:
                options = " and ".join(dict.fromkeys((before, door.option)))
                raise ValueError(f"{options}: {route.path} would be served twice at {door.address}; name another path")
            taken[route.method, route.path] = door.option


@contextlib.asynccontextmanager
async def opened(listeners: Sequence[Listener]) -> AsyncIterator[list[Address]]:
    """
    Keep these listeners open until the block ends; gives their addresses, with the ports that they got.

    Raises `Unavailable` for a port that is taken, and `ValueError` if it was taken by another of these listeners.
    """
    async with contextlib.AsyncExitStack() as stack:
        await stack.enter_async_context(stats.running())
        found: list[Address] = []
        for listener in listeners:
            try:
                found.append(await stack.enter_async_context(_open(listener)))
            except OSError as error:
                if error.errno == errno.EADDRINUSE and any(listener.address.port == port for _, port in found):
                    raise ValueError(
                        f"{listener.doors[0].option}: another door has port {listener.address.port} already; name the "
                        "same host for both, so that they share it, or another port"
                    ) from error
                raise Unavailable(
                    f"{listener.what} can't be served at {listener.address}: {error.strerror or error}"
                ) from error
        yield found


@contextlib.asynccontextmanager
async def _open(listener: Listener) -> AsyncIterator[Address]:
    async with contextlib.AsyncExitStack() as stack:
        context = None
        if listener.certificates is not None:
            certificates = _certificates(listener.certificates)
            context = certificates.context
            await stack.enter_async_context(certificates.renewing())
        runner = await stack.enter_async_context(answering([door.face for door in listener.doors]))
        await _site(runner, listener.address, context).start()
        address = listener.address._replace(port=runner.addresses[0][1])
        logger.info("Serving %s at %s.", listener.what, address)
        yield address
        logger.debug("No longer serving %s at %s.", listener.what, address)


def _site(runner: aiohttp.web.AppRunner, address: Address, context: ssl.SSLContext | None) -> aiohttp.web.BaseSite:
    """Return the site for an address. For all interfaces, one socket serves both families, so they share port 0 too."""
    if address.host != ALL_INTERFACES:
        return aiohttp.web.TCPSite(runner, *address, ssl_context=context)
    if socket.has_dualstack_ipv6():
        try:
            both = socket.create_server(("::", address.port), family=socket.AF_INET6, dualstack_ipv6=True)
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                raise
            logger.debug("Cannot listen on IPv6, so port %s serves only IPv4: %s", address.port, error)
        else:
            return aiohttp.web.SockSite(runner, both, ssl_context=context)
    return aiohttp.web.TCPSite(runner, "0.0.0.0", address.port, ssl_context=context)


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
async def answering(faces: Iterable[RouteGroup]) -> AsyncIterator[aiohttp.web.AppRunner]:
    """A server for these faces, with what runs beside them. It listens nowhere yet."""
    faces = list(faces)
    # No face reads bodies, so nothing of any size is taken in.
    app = aiohttp.web.Application(client_max_size=1024, middlewares=[_log_failures])
    app[CLOSING] = closing = asyncio.Event()

    async def close(app: aiohttp.web.Application) -> None:
        closing.set()

    app.on_shutdown.append(close)
    app.add_routes([route for face in faces for route in face.routes])
    runner = aiohttp.web.AppRunner(app, handle_signals=False, access_log=None, shutdown_timeout=_LAST_ANSWERS)
    async with contextlib.AsyncExitStack() as stack:
        for face in faces:
            await stack.enter_async_context(face.meanwhile())
        await runner.setup()
        stack.push_async_callback(runner.cleanup)
        yield runner


def _certificates(folder: Path) -> Certificates:
    try:
        return Certificates(folder)
    except OSError as error:
        raise Unavailable(f"there is no usable tls.crt and tls.key in {folder}: {error.strerror or error}") from error
