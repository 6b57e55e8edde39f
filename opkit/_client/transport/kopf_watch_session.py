"""Adapt opkit's connection to the aiohttp interface through which kopf reads opkit's lists and watches."""

import collections
import contextlib
import urllib.parse
from collections.abc import AsyncGenerator, Awaitable, Callable
from typing import Self, cast

import aiohttp
lazy import kopf

from opkit._client.transport.http import Response
from opkit._client.transport.responses import error_message
from opkit._client.undecodable import with_stubs
from opkit.errors import Unreachable

Send = Callable[..., Awaitable[Response]]
"""A function that sends an HTTP request, with the signature `Connection.request(method, path, params=...)`."""

# kopf yields nothing before the first event. This line makes it return as soon as the response has begun.
_OPENED = b"null\n"


class WatchSession:
    """Provide the part of `aiohttp.ClientSession` that kopf uses, for one request."""

    closed = False

    def __init__(self, send: Send) -> None:
        self.headers: dict[str, str] = {}
        self.response: _Response | None = None
        self._send = send

    def info(self) -> kopf.AiohttpSession:
        """
        Wrap this object in a `kopf.AiohttpSession`, so that kopf sends its request through opkit's connection.

        The server URL is empty, because the connection adds it.
        """
        return kopf.AiohttpSession(server="", aiohttp_session=cast(aiohttp.ClientSession, self))

    async def request(self, method: str, url: str, **_: object) -> _Response:
        if self.response is None:
            path, _separator, query = url.partition("?")
            params = dict(urllib.parse.parse_qsl(query))
            self.response = _Response(await self._send(method.upper(), path, params=params))
        return self.response


class _Response(contextlib.nullcontext[None]):
    """
    Provide the part of `aiohttp.ClientResponse` that kopf uses.

    With aiohttp's own response, kopf would end a watch silently after a reset or a timeout.
    """

    def __init__(self, response: Response) -> None:
        super().__init__()
        self.status = response.status
        self.inner = response
        self.undecoded: collections.deque[bytes] = collections.deque()
        """The lines of the watch response that were passed to kopf, and that kopf has not yet returned as events."""
        self._fragments: list[bytes] = []

    @property
    def content(self) -> Self:
        return self

    async def iter_chunked(self, _size: int) -> AsyncGenerator[bytes]:
        """
        Yield the complete, non-blank lines of a watch response.

        kopf would fail on the whitespace that a proxy sends as a keep-alive, and on an incomplete last line.
        """
        yield _OPENED + b"\n".join((*self.undecoded, b""))
        try:
            async for chunk in self.inner:
                head, newline, tail = chunk.rpartition(b"\n")
                if not newline:
                    self._fragments.append(tail)
                    continue
                lines = b"".join((*self._fragments, head)).split(b"\n")
                self._fragments = [tail]
                self.undecoded.extend([line for line in lines if line and not line.isspace()])
                yield b"\n".join((*self.undecoded, b""))
        except TimeoutError as error:
            raise Unreachable("the watch received no data within its inactivity timeout") from error
        except OSError as error:
            raise Unreachable(f"the watch was interrupted: {error_message(error)}") from error

    def replace_undecodable(self) -> bool:
        """
        Replace the object in the watch event that kopf could not decode with a stub that holds only its metadata.

        Return whether the event contained such an object.
        """
        with contextlib.suppress(ValueError):
            if self.undecoded and (line := with_stubs(self.undecoded[0], 1)) != self.undecoded[0]:
                self.undecoded[0] = line
                return True
        return False
