"""
How the events of a watch reach the client: as lines of one long response, or as messages over a WebSocket.

A client chooses by asking for an upgrade or not. Takes events as text; never knows what is in them.
"""

from __future__ import annotations

import asyncio
import base64
import binascii
from collections.abc import Callable
from typing import Protocol

from aiohttp import web

from opkit.errors import ApiError

# Browsers can't set headers for a WebSocket, so they send their token as the name of a protocol.
_BEARER = "base64url.bearer.authorization.k8s.io."
_PROTOCOLS = "Sec-WebSocket-Protocol"
# How long a client may take to confirm the end.
_GOODBYE_SECONDS = 1.0


class Transport(Protocol):
    """One way to a client, which `open` starts and `close` ends cleanly."""

    async def open(self, request: web.BaseRequest) -> None: ...

    async def send(self, events: list[bytes]) -> None: ...

    async def close(self) -> web.StreamResponse: ...


class Lines:
    """One long response, with a line for each event."""

    def __init__(self) -> None:
        self._response = web.StreamResponse(headers={"Content-Type": "application/json", "Cache-Control": "no-cache"})
        self._response.enable_chunked_encoding()

    async def open(self, request: web.BaseRequest) -> None:
        await self._response.prepare(request)

    async def send(self, events: list[bytes]) -> None:
        await self._response.write(b"".join(events))

    async def close(self) -> web.StreamResponse:
        return self._response  # aiohttp ends it


class Messages:
    """A WebSocket, with a text message for each event. Messages of the client are ignored, except for its goodbye."""

    def __init__(self, protocols: tuple[str, ...], on_goodbye: Callable[[], None]) -> None:
        self._socket = web.WebSocketResponse(protocols=protocols, timeout=_GOODBYE_SECONDS)
        self._on_goodbye = on_goodbye
        self._listening: asyncio.Task[None] | None = None

    async def open(self, request: web.BaseRequest) -> None:
        await self._socket.prepare(request)
        self._listening = asyncio.create_task(self._listen())

    async def _listen(self) -> None:
        async for _ in self._socket:
            pass
        self._on_goodbye()

    async def send(self, events: list[bytes]) -> None:
        for event in events:
            await self._socket.send_str(event.decode())

    async def close(self) -> web.StreamResponse:
        await self._socket.close()
        if self._listening is not None:
            await self._listening
        return self._socket


def choose(request: web.BaseRequest, on_goodbye: Callable[[], None]) -> Transport:
    """The transport that the client asks for. Raises 400 or 403 for a handshake that a real server refuses."""
    if not is_websocket(request):
        return Lines()
    if "://" not in request.headers.get("Origin", ""):
        raise ApiError.of(403, "Forbidden", "a WebSocket needs an Origin header that is a URL")
    protocols = tuple(name for name in _protocols(request) if not name.startswith(_BEARER))
    if len(protocols) > 1 or not web.WebSocketResponse(protocols=protocols).can_prepare(request):
        raise ApiError.of(400, "BadRequest", "the handshake of the WebSocket is malformed, or names several protocols")
    return Messages(protocols, on_goodbye)


def is_websocket(request: web.BaseRequest) -> bool:
    headers = request.headers
    return headers.get("Upgrade", "").lower() == "websocket" and "upgrade" in headers.get("Connection", "").lower()


def token(request: web.BaseRequest) -> str | None:
    """The token among the protocols. Without another protocol, which can be agreed on, it does not count."""
    names = _protocols(request) if is_websocket(request) else []
    found = [name.removeprefix(_BEARER) for name in names if name.startswith(_BEARER)]
    if len(found) != 1 or len(names) < 2:
        return None
    try:
        return base64.urlsafe_b64decode(found[0] + "=" * (-len(found[0]) % 4)).decode()
    except (binascii.Error, UnicodeError):
        return None


def _protocols(request: web.BaseRequest) -> list[str]:
    return [name.strip() for name in request.headers.get(_PROTOCOLS, "").split(",") if name.strip()]
