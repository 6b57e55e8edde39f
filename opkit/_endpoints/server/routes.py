"""
Faces: what an operator shows at a door.

A face is a value: its name in messages, its routes, and what runs while it is open. It knows neither its address nor
who else is served there. Its requests have no bodies: a listener takes in nothing of any size.
"""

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
    """Something of an operator that can be served."""

    name: str
    """What messages call it, as in "the health can't be served at 127.0.0.1:8080"."""
    routes: tuple[RouteDef, ...]
    """As `aiohttp.web.get(path, answer)` makes them; those of GET answer to HEAD as well."""
    meanwhile: Callable[[], contextlib.AbstractAsyncContextManager[object]] = contextlib.nullcontext
    """Entered before the first request is taken, left after the last one was answered."""


@dataclasses.dataclass(frozen=True, slots=True)
class Door:
    """A face, and where it is to be served."""

    option: str
    """What asked for it, as in `--metrics`: usage errors name it."""
    address: Address
    face: RouteGroup
    certificates: Path | None = None
    """The folder with `tls.crt` and `tls.key`; `None` for plain HTTP."""
