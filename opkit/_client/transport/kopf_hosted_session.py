"""
Adapt opkit's connection to the aiohttp interface through which kopf sends the requests of hosted handlers.

kopf does its own retries, so it gets error responses and network failures in aiohttp's form. The connection handles
credentials, so kopf never sees a 401, after which it would look for others.
"""

import json
import urllib.parse
from collections.abc import AsyncIterator, Callable, Mapping
from typing import Any, Self, cast

import aiohttp
import kopf
import yarl

from opkit._client.transport.fence import Fence, is_write
from opkit._client.transport.http import Response
from opkit._client.transport.kopf_watch_session import Send
from opkit.errors import ApiError, is_not_leading


class HostedSession:
    """Provide the part of `aiohttp.ClientSession` that kopf uses."""

    closed = False

    def __init__(self, send: Send, fence: Fence, on_watch: Callable[[str], None]) -> None:
        """Send with `send`, call `fence` before each write, and pass the path of each opened watch to `on_watch`."""
        self.headers: dict[str, str] = {}
        self.watching: list[str] = []
        """The URL paths of the open watches."""
        self._send = send
        self._fence = fence
        self._on_watch = on_watch

    def info(self, default_namespace: str | None) -> kopf.AiohttpSession:
        """Wrap this object in the credentials that kopf expects. The connection adds the server's URL."""
        session = cast(aiohttp.ClientSession, self)
        return kopf.AiohttpSession(server="", aiohttp_session=session, default_namespace=default_namespace)

    async def request(
        self, method: str, url: str, json: Any, headers: Mapping[str, str] | None, timeout: aiohttp.ClientTimeout
    ) -> _Success | _Failure:
        path, _, query = url.partition("?")
        params = dict(urllib.parse.parse_qsl(query))
        try:
            if is_write(method):
                self._fence()
            response = await self._send(
                method.upper(),
                path,
                payload=json,
                params=params,
                media_type=(headers or {}).get("Content-Type", "application/json"),
                # The API server derives the field manager from it, which must stay the same as under `kopf run`.
                user_agent=self.headers.get("User-Agent"),
                backoffs=(),
                total=timeout.total or 0,
                takes_turns=not is_write(method),  # kopf reads only lists, watches and API discovery
            )
        except ApiError as error:
            if error.status < 400 or error.status == 401 or is_not_leading(error):
                raise aiohttp.ClientOSError(str(error)) from None
            return _Failure(error, method, url)
        if "watch" not in params:
            return _Success(response)
        self.watching.append(path)
        self._on_watch(path)
        return _Success(response, lambda: self.watching.remove(path))

    async def close(self) -> None:
        """Do nothing, because the connection outlives kopf."""


class _Success:
    """Provide the part of `aiohttp.ClientResponse` that kopf uses after a successful request."""

    def __init__(self, response: Response, on_close: Callable[[], None] | None = None) -> None:
        self.status = response.status
        self._response = response
        self._on_close = on_close

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._response.close()
        if (on_close := self._on_close) is not None:
            self._on_close = None
            on_close()

    async def json(self) -> Any:
        try:
            return json.loads(await self._response.read())
        except OSError as error:
            raise aiohttp.ClientOSError(str(error)) from None

    @property
    def content(self) -> Self:
        return self

    async def iter_chunked(self, _size: int) -> AsyncIterator[bytes]:
        try:
            async for chunk in self._response:
                yield chunk
        except OSError as error:
            raise aiohttp.ClientOSError(str(error)) from None


class _Failure:
    """Provide the part of `aiohttp.ClientResponse` that kopf uses after an error response."""

    def __init__(self, error: ApiError, method: str, url: str) -> None:
        self.status = error.status
        self.headers = {} if error.retry_after is None else {"Retry-After": str(error.retry_after)}
        self._error = error
        self._request = (method.upper(), yarl.URL(url))

    async def json(self) -> dict[str, Any]:
        error = self._error
        fields = {"code": error.status, "reason": error.reason, "message": error.message, "details": error.details}
        return {"kind": "Status", **fields}

    def raise_for_status(self) -> None:
        method, url = self._request
        request = aiohttp.RequestInfo(url, method, cast(Any, {}), url)
        raise aiohttp.ClientResponseError(request, (), status=self.status, message=self._error.reason)
