"""Define groups of HTTP routes that can share a listener. Their requests have no bodies."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

from opkit._endpoints.server.address import Address

if TYPE_CHECKING:
    from aiohttp.web import RouteDef


@dataclasses.dataclass(frozen=True, slots=True)
class RouteGroup:
    """Store related routes, independently of the address that serves them."""

    name: str
    """The name in messages, as in "Serving probes at 127.0.0.1:8080"."""
    routes: tuple[RouteDef, ...]
    """The aiohttp route definitions. GET routes also serve HEAD."""
    meanwhile: Callable[[], contextlib.AbstractAsyncContextManager[object]] = contextlib.nullcontext
    """A context manager that is entered before the first request and exited after the last response."""


@dataclasses.dataclass(frozen=True, slots=True)
class HttpEndpoint:
    """Pair a route group with the address that serves it."""

    option: str
    """The option that enabled the endpoint, such as `--metrics`, for error messages."""
    address: Address
    group: RouteGroup
    certificates: Path | None = None
    """The directory with `tls.crt` and `tls.key`; `None` for plain HTTP."""
