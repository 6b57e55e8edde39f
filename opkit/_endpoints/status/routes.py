"""
Define the routes of the read-only JSON status API.

    GET /api/v1/overview          the operator's controllers, watches and `@opkit.poll` handlers
    GET /api/v1/objects           a page of objects; see `Query` for the parameters
    GET /api/v1/failures          failing objects, grouped by error
    GET /api/v1/objects/{resource}/{namespace or -}/{name}
                                  one object and its recent events, reconciles and writes
    GET /api/v1/stream            the overview as server-sent events; with ?object=, that object's history
    GET /api/v1/plan              the controllers and their handlers, as `opkit check` prints them
    GET /sign-in                  exchange a bearer token for a session cookie
"""

import asyncio
import json
from collections.abc import Awaitable, Callable, Sequence

import aiohttp.web

from opkit._core.timing.clock import LoopClock
from opkit._endpoints.server.routes import RouteGroup
from opkit._endpoints.status.authentication import Authenticator, Rejection
from opkit._endpoints.status.explain import UnknownObject
from opkit._endpoints.status.feed import EventStreams
from opkit._endpoints.status.pages import exact_first
from opkit._endpoints.status.query import Query
from opkit._endpoints.status.state import StatusSource

PATHS = (
    "/api/v1/overview",
    "/api/v1/objects",
    "/api/v1/failures",
    "/api/v1/objects/{resource}/{namespace}/{name}",
    "/api/v1/stream",
    "/api/v1/plan",
)

HEADERS = {
    "Cache-Control": "no-store",
    "Content-Security-Policy": "default-src 'none'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}
"""The caching and security headers sent with every response of the status API."""

# The number of rows serialized before yielding to the event loop.
_ROWS = 100

# Seconds between checks of an open stream's token.
_RECHECK_INTERVAL = 60.0

RouteHandler = Callable[[aiohttp.web.Request], Awaitable[aiohttp.web.StreamResponse]]


def route_group(state: StatusSource, authenticator: Authenticator) -> RouteGroup:
    """Return the routes of the status API, which all require authentication."""
    api = _Api(state)
    handlers = (
        api.overview,
        api.objects,
        api.failures,
        api.object,
        _rechecking_token(api.stream, authenticator),
        api.plan,
    )
    routes = [
        aiohttp.web.get(path, _guarded(handler, authenticator)) for path, handler in zip(PATHS, handlers, strict=True)
    ]
    routes.append(aiohttp.web.get("/sign-in", _guarded(_signing_in(authenticator), authenticator)))
    return RouteGroup("the status API", tuple(routes), state.running)


def with_host_check(handler: RouteHandler, authenticator: Authenticator) -> RouteHandler:
    """
    Wrap an HTTP handler so that it checks the `Host` header but needs no token.

    Use this only for routes that expose no operator data, such as the web UI's HTML page.
    """

    async def checked(request: aiohttp.web.Request) -> aiohttp.web.StreamResponse:
        refused = authenticator.check_host(request.headers)
        return _refused(refused) if refused is not None else await handler(request)

    return checked


def _guarded(handler: RouteHandler, authenticator: Authenticator) -> RouteHandler:
    async def guarded(request: aiohttp.web.Request) -> aiohttp.web.StreamResponse:
        refused = await _refusal(request, authenticator)
        return _refused(refused) if refused is not None else await handler(request)

    return guarded


async def _refusal(request: aiohttp.web.Request, authenticator: Authenticator) -> Rejection | None:
    return await authenticator.check_request(request.headers, request.remote or "", LoopClock().now())


def _rechecking_token(handler: RouteHandler, authenticator: Authenticator) -> RouteHandler:
    """Wrap a streaming handler, to disconnect the client once its token is no longer accepted."""

    async def recheck_token(request: aiohttp.web.Request) -> None:
        refused = None
        while refused is None:
            await asyncio.sleep(_RECHECK_INTERVAL)
            refused = await _refusal(request, authenticator)
        if request.transport is not None:
            request.transport.close()

    async def allowed(request: aiohttp.web.Request) -> aiohttp.web.StreamResponse:
        task = asyncio.create_task(recheck_token(request), name="stream token check")
        try:
            return await handler(request)
        finally:
            task.cancel()
            await asyncio.wait({task})

    return allowed


def _signing_in(authenticator: Authenticator) -> RouteHandler:
    async def sign_in(request: aiohttp.web.Request) -> aiohttp.web.Response:
        cookie = authenticator.cookie(request.headers, LoopClock().now())
        return aiohttp.web.Response(status=204, headers={**HEADERS, **({"Set-Cookie": cookie} if cookie else {})})

    return sign_in


def _refused(rejection: Rejection) -> aiohttp.web.Response:
    return _json({"message": rejection[1]}, rejection[0])


def _json(data: object, status: int = 200) -> aiohttp.web.Response:
    return _response(json.dumps(data), status)


def _response(text: str, status: int = 200) -> aiohttp.web.Response:
    return aiohttp.web.json_response(text=text, status=status, headers=HEADERS)


async def _serialize_page(rows: Sequence[object], rest: dict[str, object]) -> str:
    """Serialize a page of up to 1,000 objects as JSON, regularly yielding to the event loop."""
    parts = []
    for start in range(0, len(rows), _ROWS):
        parts.append(json.dumps(rows[start : start + _ROWS])[1:-1])
        await asyncio.sleep(0)
    return f'{{"objects": [{", ".join(parts)}], {json.dumps(rest)[1:]}'


class _Api:
    def __init__(self, state: StatusSource) -> None:
        self._state = state
        self._feed = EventStreams(state)

    async def overview(self, request: aiohttp.web.Request) -> aiohttp.web.Response:
        return _json(await self._state.overview())

    async def objects(self, request: aiohttp.web.Request) -> aiohttp.web.Response:
        try:
            query = Query.parse(request.query)
        except ValueError as error:
            return _json({"message": str(error)}, 400)
        found = await exact_first(self._state.objects, query)
        return _response(await _serialize_page(found.pop("objects"), found))

    async def failures(self, request: aiohttp.web.Request) -> aiohttp.web.Response:
        return _json(await self._state.failures())

    async def object(self, request: aiohttp.web.Request) -> aiohttp.web.Response:
        resource, namespace, name = (request.match_info[part] for part in ("resource", "namespace", "name"))
        try:
            return _json(await self._state.explain(resource, None if namespace == "-" else namespace, name))
        except UnknownObject as error:
            return _json({"message": str(error)}, 404)

    async def stream(self, request: aiohttp.web.Request) -> aiohttp.web.StreamResponse:
        return await self._feed.handle(request, HEADERS)

    async def plan(self, request: aiohttp.web.Request) -> aiohttp.web.Response:
        return _json(await self._state.plan())
