"""Pass the requests of `kubernetes.aio` and `kubernetes_asyncio`, which use aiohttp, to the simulated cluster."""

import contextlib
import importlib
import json
from collections.abc import Iterator, Mapping
from typing import Any, Self

import aiohttp

from opkit._client.injected.async_client import with_session
from opkit._client.injected.clients import OnWrite
from opkit._client.injected.writes import is_rejection, parse_write
from opkit._client.transport.fence import Fence, is_write
from opkit._core.api.secret_errors import is_secret_path, redacted_response
from opkit.testing._libraries.destination import SERVER, Destination, destination_of, no_connections
from opkit.testing._requests.http.messages import Response


def redirected(session: Any) -> Any:
    """Wrap the HTTP session of an async client, unless a test has replaced it."""
    return _Session(session) if isinstance(session, aiohttp.ClientSession) else session


class _Session:
    """Stand in for an `aiohttp.ClientSession`, which still sends the requests for other servers."""

    def __init__(self, real: aiohttp.ClientSession) -> None:
        self._real = real

    def __getattr__(self, name: str) -> Any:
        return getattr(self._real, name)

    async def request(self, method: str, url: str, **options: Any) -> Any:
        if (destination := destination_of(url)) is None:
            return await self._real.request(method, url, **options)
        if self._real.closed:
            raise RuntimeError("Session is closed")
        return await _send(destination, method, url, options)

    def ws_connect(self, url: str, **options: Any) -> Any:
        no_connections(url)
        return self._real.ws_connect(url, **options)


def injected_client(library: str, fence: Fence, on_write: OnWrite) -> Any:
    """Return the client of an async library that handlers share. Raises `ImportError` without the library."""
    client = importlib.import_module(f"{library}.client")
    return with_session(client, client.Configuration(host=SERVER), _SharedSession(fence, on_write))


class _SharedSession:
    """Check the leadership before each write, report the write, and redact errors, as the client in production does."""

    def __init__(self, fence: Fence, on_write: OnWrite) -> None:
        self._fence = fence
        self._on_write = on_write

    async def request(self, method: str, url: str, **options: Any) -> _Response:
        destination = destination_of(url)
        assert destination is not None, "an injected client works only while the operator runs"
        if is_write(method, url):
            self._fence()
        write, status = parse_write(SERVER, method, url, options.get("data")), 0
        try:
            response = await _send(destination, method, url, options)
            status = response.status
            if write is not None and status < 300:
                write.confirm(await response.read())
            elif status >= 400 and is_secret_path(url):
                body = redacted_response(await response.read(), options.get("data")).encode()
                return _Response(method, Response(status, body, response.headers))
            return response
        finally:
            if write is not None and not is_rejection(status):
                self._on_write(write)

    async def close(self) -> None:
        """Do nothing, so that a handler's `async with client` does not affect other handlers."""


async def _send(destination: Destination, method: str, url: str, options: Mapping[str, Any]) -> _Response:
    given = options.get("timeout")
    limits = (getattr(given, "total", given), getattr(given, "sock_read", None))
    timeout = min(filter(None, limits), default=None)
    with _as_aiohttp_error(aiohttp.ClientConnectionError):
        response = await destination.send(method, url, options.get("headers") or {}, options.get("data"), timeout)
    return _Response(method, response)


class _Response:
    """Provide the part of `aiohttp.ClientResponse` that the libraries and their callers use."""

    def __init__(self, method: str, response: Response) -> None:
        self.method, self.status, self.reason, self.headers = method, response.status, response.reason, response.headers
        self.content = _Content(response)
        self.close = self.release = response.close
        self._body: bytes | None = None

    async def read(self) -> bytes:
        if self._body is None:
            self._body = await self.content.read()
        return self._body

    async def text(self) -> str:
        return (await self.read()).decode()

    async def json(self) -> Any:
        return json.loads(await self.read())


class _Content:
    """Provide the part of `aiohttp.StreamReader` that reads a watch or a log."""

    def __init__(self, response: Response) -> None:
        self._response = response
        self._unread = b""

    async def read(self) -> bytes:
        return b"".join([line async for line in self])

    async def readline(self) -> bytes:
        with _as_aiohttp_error(aiohttp.ClientPayloadError):
            # The server sends whole lines.
            line, newline, self._unread = (self._unread or await self._response.read_chunk()).partition(b"\n")
        return line + newline

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> bytes:
        if line := await self.readline():
            return line
        raise StopAsyncIteration


@contextlib.contextmanager
def _as_aiohttp_error(kind: type[aiohttp.ClientError]) -> Iterator[None]:
    try:
        yield
    except ConnectionError as error:
        raise kind(str(error)) from error
