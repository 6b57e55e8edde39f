"""Send HTTP requests over a simulated process's connection, so that they meet the same faults as opkit's requests."""

import asyncio
import contextlib
import json
import urllib.parse
from collections.abc import AsyncGenerator, Callable, Mapping
from typing import Any, Protocol

from opkit._apiserver.cluster import Execute
from opkit._apiserver.http import urls, views
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.storage.watchers import Selection
from opkit._apiserver.store import ClusterStore
from opkit._client.timeouts import REQUEST_TIMEOUT, RESPONSE_TIMEOUT
from opkit._client.transport.responses import response_error
from opkit._core.api.body import Raw, metadata, serialize
from opkit._core.api.protocol import ApiRequest, Batch, Mark
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._runtime.observers.observer import Write
from opkit.errors import ApiError, Unreachable
from opkit.testing._requests.http.messages import Request, Response, respond
from opkit.testing._requests.http.timeouts import response_timeout
from opkit.testing._requests.usage import Attributes


class Connection(Protocol):
    """Describe the part of a simulated process's connection that carries HTTP requests."""

    store: ClusterStore
    http_watches: set[asyncio.Task[None]]
    on_write: Callable[[Write], None]

    def check(self) -> None: ...

    async def authorize(self, request: Attributes | None, body: object = None) -> None: ...

    def authorize_now(self, request: Attributes | None, body: object = None) -> None: ...

    def learn(self, selector: ResourceSelector) -> None: ...

    async def discover[T](self, read: Callable[[], T]) -> T: ...

    async def converting[T](self, read: Callable[[], T]) -> T: ...

    async def _request[T](self, request: ApiRequest, execute: Execute[T]) -> T: ...

    def request_now[T](self, request: ApiRequest, execute: Execute[T]) -> T: ...

    def _changes(
        self, resource: Resource, selection: Selection, version: int, inactivity_timeout: float | None, /
    ) -> AsyncGenerator[Batch]: ...


async def request(
    connection: Connection,
    method: str,
    path: str,
    payload: Any,
    params: Mapping[str, str] | None,
    headers: Mapping[str, str],
    total: float | None,
) -> Response:
    """Send a request as opkit's HTTP client does: return a successful response, or raise `ApiError`."""
    total = RESPONSE_TIMEOUT if total is None else total
    url = f"{path}?{urllib.parse.urlencode(params)}" if params else path
    body = None if payload is None else serialize(payload)
    try:
        response = await send(connection, Request(method, url, headers, body), total or None)
    except OSError as error:
        raise Unreachable(f"no response from the API server: {error}") from error
    if response.status >= 300:
        raise response_error(response.status, response.headers, response.body)
    return response


async def send(connection: Connection, request: Request, timeout: float | None = None) -> Response:
    """Send a request and return its response. Raises `OSError` if there is none within `timeout` virtual seconds."""
    deadline = None if timeout is None else asyncio.get_running_loop().time() + timeout
    exchange = _Exchange(connection, request)
    token = response_timeout.set(max(timeout or 0, REQUEST_TIMEOUT))
    try:
        async with asyncio.timeout_at(deadline):
            sent = exchange.begin()
            await connection.authorize(request.attributes, sent and sent.body)
            if sent is None:
                return await connection.discover(lambda: respond(connection.store, request))
            if sent.verb == "watch":
                return await _watch(connection, request, sent, deadline)
            await connection._request(sent, exchange.execute)
    except ApiError as error:
        return exchange.failed(error)
    except TimeoutError:
        raise TimeoutError("the request timed out") from None
    finally:
        response_timeout.reset(token)
    return exchange.response


def send_now(connection: Connection, request: Request) -> Response:
    """Send a request for a caller that blocks the event loop. Raises `OSError` if there is no response."""
    exchange = _Exchange(connection, request)
    try:
        sent = exchange.begin()
        connection.authorize_now(request.attributes, sent and sent.body)
        if sent is None:
            return respond(connection.store, request)
        if sent.verb == "watch":
            raise RuntimeError(
                f"can't watch {sent.resource.plural} with a blocking client here, because virtual time would "
                "stop: watch in a synchronous handler's own thread, or use an async client"
            )
        connection.request_now(sent, exchange.execute)
    except ApiError as error:
        return exchange.failed(error)
    return exchange.response


class _Exchange:
    response: Response

    def __init__(self, connection: Connection, request: Request) -> None:
        self._connection = connection
        self._request = request
        self._rejection: ApiError | None = None

    def begin(self) -> ApiRequest | None:
        """Parse the request, and report it if it is a write. Return `None` if it names no resource."""
        connection, request = self._connection, self._request
        connection.check()
        route = request.route(connection.store)
        if route is None:
            return None
        verb, resource = request.verb(route), route.endpoint.resource()
        sent = ApiRequest(verb, resource, route.name, route.namespace, route.subresource or None)
        if not sent.is_write:
            return sent
        body = request.payload()
        raw: Raw = body if isinstance(body, dict) else {}
        if verb != "delete" and not route.subresource and isinstance(kind := raw.get("kind"), str) and kind.isalnum():
            connection.learn(ResourceSelector(kind, resource.group, resource.version))
        if verb == "patch" and request.is_apply:
            verb = "apply"
        # kopf's log lines are left out, as opkit's own Events are.
        if (resource.plural, raw.get("reason")) != ("events", "Logging"):
            name = route.name or (metadata(raw).get("name") if isinstance(raw.get("metadata"), dict) else None)
            verb = "replace" if verb == "update" else verb
            connection.on_write(Write(verb, resource, name, route.namespace, sent.subresource, body))
        return sent._replace(body=body)

    def execute(self, _endpoint: Endpoint) -> Any:
        """Let the server respond. Return the written object, or raise `ApiError`, as opkit's own requests do."""
        self.response = response = respond(self._connection.store, self._request)
        if response.status >= 300:
            self._rejection = ApiError.of(response.status)
            raise self._rejection
        is_written = self._request.method != "GET" and response.body.startswith(b"{")
        return json.loads(response.body) if is_written else None

    def failed(self, error: ApiError) -> Response:
        """Return the response for a rejection or an injected fault. Raises `ConnectionError` if there is none."""
        if error.status == 0:
            raise ConnectionError(error.message) from None
        return self.response if error is self._rejection else Response.of(error)


async def _watch(connection: Connection, request: Request, sent: ApiRequest, deadline: float | None) -> Response:
    """Open a watch, and start the task that adds its events to the response."""
    store, resource = connection.store, sent.resource
    endpoint = store.endpoint_for(resource)
    query = urls.parse_list(request.as_aiohttp(), sent.namespace, store.shards)
    response, version = Response(200), query.version or store.version
    if query.initial_events:
        view = views.FullView(endpoint)

        def read() -> int:
            page = store.list(endpoint, query.selection)
            response.add(b"".join(view.event("ADDED", record) for record in page.records))
            return page.version

        version = await connection.converting(read)
        if query.bookmarks and "sendInitialEvents" in request.query:
            response.add(views.bookmark(endpoint, view, version, is_end_of_list=True))
    opened = asyncio.get_running_loop().create_future()

    async def forward() -> None:
        async with contextlib.aclosing(connection._changes(resource, query.selection, version, None)) as all:
            async for batch in all:
                if not opened.done():
                    opened.set_result(None)
                for type, body in () if isinstance(batch, Mark) else batch:
                    if type != "BOOKMARK" or query.bookmarks:
                        response.add(views.any_event(str(type), body))

    async def serve() -> None:
        try:
            async with asyncio.timeout_at(deadline):
                with contextlib.suppress(TimeoutError):  # the server ends the watch
                    async with asyncio.timeout(query.timeout or None):
                        await forward()
        except ApiError as error:
            # As in kube-apiserver, an expired version is reported as an ERROR event.
            if not opened.done() and error.status != 410:
                opened.set_exception(error)
            elif error.status:
                response.add(views.error_event(error))
            else:
                raise ConnectionError(error.message) from None
        finally:
            if not opened.done():
                opened.set_result(None)

    task = asyncio.create_task(serve(), name=f"watch of {endpoint.kind.plural}")
    connection.http_watches.add(task)
    task.add_done_callback(connection.http_watches.discard)
    response.follow(task)
    try:
        await opened
    except BaseException:
        response.close()
        raise
    return response
