"""Define groups of HTTP routes that can share a port."""

import contextlib
from collections.abc import Callable
from pathlib import Path
from ssl import SSLContext

import msgspec
lazy from aiohttp.web import RouteDef

from opkit._endpoints.server.address import Address

# A dataclass evaluates its annotations, so an alias keeps this import lazy.
type _RouteDef = RouteDef


class RouteGroup(msgspec.Struct, frozen=True):
    """Store related HTTP routes, such as the health probes, independently of the address that serves them."""

    name: str
    """The name of these routes in log messages, such as "probes" in "Serving probes at 127.0.0.1:8080"."""
    routes: tuple[_RouteDef, ...]
    """The aiohttp route definitions. GET routes also serve HEAD."""
    lifespan: Callable[[], contextlib.AbstractAsyncContextManager[object]] = contextlib.nullcontext
    """Runs the routes' background tasks, from before the first request until after the last response."""
    has_private_bodies: bool = False
    """Whether requests have bodies, which must not be logged. Such routes limit their size and log failures."""


class HttpEndpoint(msgspec.Struct, frozen=True):
    """Pair a group of HTTP routes with the address to serve them at."""

    option: str
    """The option that enabled the endpoint, such as `--metrics`, for error messages."""
    address: Address
    group: RouteGroup
    certificates: Path | SSLContext | None = None
    """The directory with `tls.crt` and `tls.key`, or a fixed TLS context; `None` for plain HTTP."""
