"""
Send the store's events to a watch client, as lines of a chunked response or as WebSocket messages.

The store never waits for a client. If one reads too slowly, its watch is closed and it must relist.
"""

import asyncio
import base64
import binascii
import contextlib
import functools
from collections.abc import Callable

from aiohttp import web

from opkit._apiserver.faults import FaultPlan, WatchFaults
from opkit._apiserver.http import views
from opkit._apiserver.http.urls import ListQuery
from opkit._apiserver.http.views import ObjectView
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.storage.watchers import BOOKMARK_INTERVAL, BufferedEvent, Watcher
from opkit._apiserver.store import ClusterStore
from opkit._apiserver.wakeup import Wakeup
from opkit._apiserver.webhooks.transport import run
from opkit.errors import ApiError

# Send a bookmark this many seconds before the timeout, so that the client can resume without a list.
_LAST_BOOKMARK = 2.0


# Browsers can't set WebSocket headers, so they send the token as a subprotocol.
_BEARER = "base64url.bearer.authorization.k8s.io."
_PROTOCOLS = "Sec-WebSocket-Protocol"
# The timeout for the client's close frame.
_CLOSE_TIMEOUT = 1.0


class WatchStream:
    """Serve one watch until it times out, the client disconnects or the server stops."""

    def __init__(
        self, store: ClusterStore, endpoint: Endpoint, view: ObjectView, query: ListQuery, timeout: float
    ) -> None:
        self._store = store
        self._endpoint = endpoint
        self._view = view
        self._query = query
        self._wakeup = Wakeup()
        self._deadline = asyncio.get_running_loop().time() + timeout
        self._start = query.version or store.version
        self._is_stopping = False

    def stop(self) -> None:
        self._is_stopping = True
        self._wakeup.wake()

    async def serve(self, request: web.BaseRequest, faults: FaultPlan) -> web.StreamResponse:
        transport = _choose_transport(request, self.stop)
        stream = WatchFaults(self._endpoint.kind.plural, self._wakeup.fail, self._wakeup.wake)
        since = None if self._query.initial_events else self._start
        try:
            watcher = self._store.watch(self._endpoint, self._query.selection, since, self._wakeup.wake)
        except ApiError as error:
            # As in kube-apiserver, an expired version is reported as an ERROR event.
            if error.status != 410:
                raise
            await transport.open(request)
            await transport.send([views.error_event(error)])
            return await transport.close()
        faults.opened(stream)
        try:
            await transport.open(request)  # clients wait for the headers before the first event
            await self._pump(transport, watcher, stream)
        except ApiError as error:
            if error.status:
                with contextlib.suppress(ConnectionError):
                    await transport.send([views.error_event(error)])
            elif request.transport is not None:
                request.transport.abort()
        except ConnectionError:
            pass  # the client disconnected during a write
        finally:
            faults.closed(stream)
            watcher.close()
        return await transport.close()

    async def _pump(self, transport: _WatchTransport, watcher: Watcher, stream: WatchFaults) -> None:
        loop = asyncio.get_running_loop()
        is_first = True
        while True:
            left = self._deadline - loop.time()
            if left <= 0 or self._is_stopping:
                return
            is_woken = await self._wakeup.wait(self._until_next(left))
            if stream.is_held:
                continue
            injected, stream.injected = stream.injected, []
            events = [views.any_event(str(type), body) for type, body in injected]
            # Both may change during a conversion.
            version, is_closed = self._store.version, watcher.is_closed
            if seen := watcher.drain():
                events += await run(self._store.webhooks, functools.partial(self._events, seen))
            if is_first and self._query.initial_events and self._query.bookmarks:
                events.append(views.bookmark(self._endpoint, self._view, version, is_end_of_list=True))
            # Events carry their own versions, so only an idle watch needs a bookmark.
            elif not is_woken and self._is_bookmark_due(self._deadline - loop.time()):
                events.append(views.bookmark(self._endpoint, self._view, version))
            is_first = False
            if events and not stream.is_silent:
                await transport.send(events)
            if is_closed:
                return

    def _events(self, seen: list[BufferedEvent]) -> list[bytes]:
        self._endpoint.prefetch(record for _, record in seen)
        return [self._view.event(type, record) for type, record in seen]

    def _until_next(self, left: float) -> float:
        if not self._query.bookmarks:
            return left
        return min(BOOKMARK_INTERVAL, left - _LAST_BOOKMARK if left > _LAST_BOOKMARK else left)

    def _is_bookmark_due(self, left: float) -> bool:
        """Return whether the client allows bookmarks, and an object has changed since the watch started."""
        return self._query.bookmarks and left > 0 and self._store.version > self._start


class _ChunkedTransport:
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


type _WatchTransport = _ChunkedTransport | WebSocketTransport


def _choose_transport(request: web.BaseRequest, on_close: Callable[[], None]) -> _WatchTransport:
    """
    Return a chunked-response or WebSocket transport for a watch, as the client requests.

    Raises 400 or 403 for an invalid WebSocket handshake.
    """
    if not _is_websocket(request):
        return _ChunkedTransport()
    if "://" not in request.headers.get("Origin", ""):
        raise ApiError.of(403, "Forbidden", "a WebSocket needs an Origin header that is a URL")
    protocols = tuple(name for name in _protocols(request) if not name.startswith(_BEARER))
    if len(protocols) > 1 or not web.WebSocketResponse(protocols=protocols).can_prepare(request):
        raise ApiError.of(
            400, "BadRequest", "the WebSocket handshake is malformed, or offers more than one subprotocol"
        )
    return WebSocketTransport(protocols, on_close)


def _is_websocket(request: web.BaseRequest) -> bool:
    headers = request.headers
    return headers.get("Upgrade", "").lower() == "websocket" and "upgrade" in headers.get("Connection", "").lower()


def websocket_token(request: web.BaseRequest) -> str | None:
    """
    Return the bearer token that a WebSocket client sent as a subprotocol.

    The token is ignored unless the client offers another subprotocol too.
    """
    names = _protocols(request) if _is_websocket(request) else []
    found = [name.removeprefix(_BEARER) for name in names if name.startswith(_BEARER)]
    if len(found) != 1 or len(names) < 2:
        return None
    try:
        return base64.urlsafe_b64decode(found[0] + "=" * (-len(found[0]) % 4)).decode()
    except binascii.Error, UnicodeError:
        return None


def _protocols(request: web.BaseRequest) -> list[str]:
    return [name.strip() for name in request.headers.get(_PROTOCOLS, "").split(",") if name.strip()]
