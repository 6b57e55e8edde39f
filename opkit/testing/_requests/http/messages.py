"""Represent HTTP requests and responses in memory, and pass requests to the embedded API server's handler."""

import asyncio
import contextvars
import http
import json
import urllib.parse
from collections.abc import AsyncIterator, Mapping
from typing import Any, Self, cast

import yaml
from aiohttp import web
from multidict import CIMultiDict, MultiDict

from opkit._apiserver import errors
from opkit._apiserver.http import urls
from opkit._apiserver.http.server import ApiServer
from opkit._apiserver.store import ClusterStore
from opkit._apiserver.wakeup import Wakeup
from opkit.errors import ApiError
from opkit.testing._requests.usage import HTTP_VERBS, REQUESTS, of_url

_TOKEN = "simulated"


class Request:
    """Provide the part of `aiohttp.web.BaseRequest` that the embedded API server uses."""

    transport = None

    def __init__(self, method: str, url: str, headers: Mapping[str, str], body: bytes | str | None) -> None:
        """Store a request, and record it for `--opkit-rbac`. The URL's host and the credentials are ignored."""
        parts = urllib.parse.urlsplit(url)
        self.method = method.upper()
        self.path = urllib.parse.unquote(parts.path)
        self.segments = [part for part in self.path.split("/") if part]
        # A gateway's URL can have a path of its own.
        start = next((place for place, part in enumerate(self.segments) if part in ("api", "apis")), 0)
        if start and "openapi" not in self.segments[:start]:
            del self.segments[:start]
            self.path = "/" + "/".join(self.segments)
        self.query = MultiDict(urllib.parse.parse_qsl(parts.query, keep_blank_values=True))
        self.headers = CIMultiDict(headers)
        self.headers["Authorization"] = f"Bearer {_TOKEN}"
        self.body = body.encode() if isinstance(body, str) else body or b""
        self.content_length = len(self.body)
        self.is_apply = "apply-patch" in self.headers.get("Content-Type", "")
        self._is_watch = urls.parse_boolean(self.query.get("watch"))
        self.attributes = of_url(
            self.method, self.segments, self.query.get("fieldSelector"), is_watch=self._is_watch, is_apply=self.is_apply
        )
        if self.attributes is not None:
            REQUESTS.add(self.attributes)

    @property
    def content(self) -> Self:
        return self

    async def iter_any(self) -> AsyncIterator[bytes]:
        yield self.body

    def as_aiohttp(self) -> web.BaseRequest:
        return cast(web.BaseRequest, self)

    def payload(self) -> Any:
        """Return the decoded body, or `None` if it is empty or invalid."""
        try:
            return json.loads(self.body)
        except ValueError:
            try:
                return yaml.safe_load(self.body)
            except yaml.YAMLError:
                return None

    def route(self, store: ClusterStore) -> urls.Route | None:
        """Return the resource that the path names, or `None` for discovery and unknown paths."""
        try:
            return urls.resolve(store, self.segments) if self.segments else None
        except urls.NoSuchPath, ApiError:
            return None

    def verb(self, route: urls.Route) -> str:
        """Return the API verb, as RBAC names it."""
        if route.name is not None:
            return HTTP_VERBS.get(self.method, "get")
        if self.method == "DELETE":
            return "deletecollection"
        return HTTP_VERBS.get(self.method, "watch" if self._is_watch else "list")


class Response:
    """Hold a response whose body is complete, or is still being added to by a watch. The caller must close it."""

    def __init__(self, status: int, body: bytes = b"", headers: Mapping[str, str] | None = None) -> None:
        self.status = status
        self.reason = next((one.phrase for one in http.HTTPStatus if one == status), "")
        self.headers = CIMultiDict(headers or {"Content-Type": "application/json"})
        self.body = body
        """The part of the body that has arrived and was not read yet."""
        self.watch: asyncio.Task[None] | None = None
        """The task that adds to the body. If it fails or is cancelled, the response is truncated."""
        self._wakeup = Wakeup()

    @classmethod
    def of(cls, error: ApiError) -> Response:
        response = cls(error.status, json.dumps(errors.status_of(error)).encode())
        if error.retry_after is not None:
            response.headers["Retry-After"] = str(int(error.retry_after))
        return response

    def follow(self, watch: asyncio.Task[None]) -> None:
        """Keep the response open until this task ends."""
        self.watch = watch
        watch.add_done_callback(self._end)

    def _end(self, watch: asyncio.Task[None]) -> None:
        if not watch.cancelled():
            watch.exception()  # mark it as retrieved: the client may have stopped reading
        self._wakeup.wake()

    def add(self, data: bytes) -> None:
        """Append to the body of a watch."""
        self.body += data
        self._wakeup.wake()

    def header_values(self, name: str) -> list[str]:
        return self.headers.getall(name, [])

    async def read(self) -> bytes:
        """Return the rest of the body. Raises `OSError` if it is truncated."""
        return b"".join([chunk async for chunk in self])

    async def read_chunk(self) -> bytes:
        """Return the next part of the body, which is empty at its end. Raises `OSError` if it is truncated."""
        while not self.body and self.watch is not None:
            if self.watch.cancelled():
                raise ConnectionError("the connection was closed")
            if self.watch.done():
                self.watch.result()
                break
            await self._wakeup.wait(None)
        chunk, self.body = self.body, b""
        return chunk

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> bytes:
        if chunk := await self.read_chunk():
            return chunk
        raise StopAsyncIteration

    def close(self) -> None:
        if self.watch is not None and not self.watch.get_loop().is_closed():
            self.watch.cancel()


def respond(store: ClusterStore, request: Request) -> Response:
    """Return the embedded API server's response to a request that is not a watch. This needs no event loop."""
    handling = ApiServer(store, token=_TOKEN)._handle(request.as_aiohttp())
    try:
        # Without faults and sockets, the handler never waits. If it needs a webhook, the caller's request is repeated.
        contextvars.Context().run(handling.send, None)
    except StopIteration as end:
        response: web.Response = end.value
        return Response(response.status, cast(bytes, response.body), response.headers)
    raise RuntimeError(f"the simulated API server did not respond to {request.method} {request.path}")
