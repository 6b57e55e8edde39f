"""Send watch events as lines of a chunked response, or as WebSocket messages if the client requests an upgrade."""

import asyncio
import base64
import binascii
from collections.abc import Callable
from typing import Protocol

from aiohttp import web

from opkit.errors import ApiError

# Browsers can't set WebSocket headers, so they send the token as a subprotocol.
_BEARER = "base64url.bearer.authorization.k8s.io."
_PROTOCOLS = "Sec-WebSocket-Protocol"
# The timeout for the client's close frame.
_CLOSE_TIMEOUT = 1.0


class WatchTransport(Protocol):
    """Deliver watch events to one client."""

    async def open(self, request: web.BaseRequest) -> None: ...

    async def send(self, events: list[bytes]) -> None: ...

    async def close(self) -> web.StreamResponse: ...


class ChunkedTransport:
    """Send each event as one line of a chunked response."""

    def __init__(self) -> None:
        self._response = web.StreamResponse(headers={"Content-Type": "application/json", "Cache-Control": "no-cache"})
        self._response.enable_chunked_encoding()

    async def open(self, request: web.BaseRequest) -> None:
        await self._response.prepare(request)

    async def send(self, events: list[bytes]) -> None:
        await self._response.write(b"".join(events))

    async def close(self) -> web.StreamResponse:
        return self._response  # aiohttp ends it


class WebSocketTransport:
    """Send each event as a WebSocket text message. Client messages other than close are ignored."""

    def __init__(self, protocols: tuple[str, ...], on_close: Callable[[], None]) -> None:
        self._socket = web.WebSocketResponse(protocols=protocols, timeout=_CLOSE_TIMEOUT)
        self._on_close = on_close
        self._listening: asyncio.Task[None] | None = None

    async def open(self, request: web.BaseRequest) -> None:
        await self._socket.prepare(request)
        self._listening = asyncio.create_task(self._listen())

    async def _listen(self) -> None:
        async for _ in self._socket:
            pass
        self._on_close()

    async def send(self, events: list[bytes]) -> None:
        for event in events:
            await self._socket.send_str(event.decode())

    async def close(self) -> web.StreamResponse:
        await self._socket.close()
        if self._listening is not None:
            await self._listening
        return self._socket


def choose(request: web.BaseRequest, on_close: Callable[[], None]) -> WatchTransport:
    """
    Return a chunked-response or WebSocket transport for a watch, as the client requests.

    Raises 400 or 403 for an invalid WebSocket handshake.
    """
    if not is_websocket(request):
        return ChunkedTransport()
    if "://" not in request.headers.get("Origin", ""):
        raise ApiError.of(403, "Forbidden", "a WebSocket needs an Origin header that is a URL")
    protocols = tuple(name for name in _protocols(request) if not name.startswith(_BEARER))
    if len(protocols) > 1 or not web.WebSocketResponse(protocols=protocols).can_prepare(request):
        raise ApiError.of(
            400, "BadRequest", "the WebSocket handshake is malformed, or offers more than one subprotocol"
        )
    return WebSocketTransport(protocols, on_close)


def is_websocket(request: web.BaseRequest) -> bool:
    headers = request.headers
    return headers.get("Upgrade", "").lower() == "websocket" and "upgrade" in headers.get("Connection", "").lower()


def token(request: web.BaseRequest) -> str | None:
    """
    Return the bearer token that a WebSocket client sent as a subprotocol.

    The token is ignored unless the client offers another subprotocol too.
    """
    names = _protocols(request) if is_websocket(request) else []
    found = [name.removeprefix(_BEARER) for name in names if name.startswith(_BEARER)]
    if len(found) != 1 or len(names) < 2:
        return None
    try:
        return base64.urlsafe_b64decode(found[0] + "=" * (-len(found[0]) % 4)).decode()
    except binascii.Error, UnicodeError:
        return None


def _protocols(request: web.BaseRequest) -> list[str]:
    return [name.strip() for name in request.headers.get(_PROTOCOLS, "").split(",") if name.strip()]
