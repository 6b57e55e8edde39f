"""
The face of the state: a JSON API, read-only.

    GET /api/v1/overview                                  the operator, its controllers, streams and polls in numbers
    GET /api/v1/objects?controller=&state=&q=&way=&ours=&limit=&after=     pages of objects
    GET /api/v1/failures                                  what is wrong, with the objects that fail for it
    GET /api/v1/objects/{resource}/{namespace or -}/{name}      one object, with the decisions about it
    GET /api/v1/stream                                    the overview once a second; ?object= for decisions
    GET /api/v1/plan                                      what `opkit check` shows
    GET /sign-in                                          a cookie for a browser whose script has sent the token
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable, Sequence

import aiohttp.web

from opkit._core.timing.clock import LoopClock
from opkit._endpoints.server.routes import RouteGroup
from opkit._endpoints.status.authentication import Authenticator, Refusal
from opkit._endpoints.status.explain import Unknown
from opkit._endpoints.status.feed import Feed
from opkit._endpoints.status.objects import Query
from opkit._endpoints.status.state import Source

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
"""What every answer has."""

# So many rows are written before the loop may do something else.
_ROWS = 100

# Seconds after which a stream's token is judged again.
_AGAIN = 60.0

Answer = Callable[[aiohttp.web.Request], Awaitable[aiohttp.web.StreamResponse]]


def face(state: Source, guard: Authenticator) -> RouteGroup:
    """The state of an operator, for those whom the guard lets pass."""
    api = _Api(state)
    answers = (api.overview, api.objects, api.failures, api.object, _while_allowed(api.stream, guard), api.plan)
    routes = [aiohttp.web.get(path, _guarded(answer, guard)) for path, answer in zip(PATHS, answers, strict=True)]
    routes.append(aiohttp.web.get("/sign-in", _guarded(_signing_in(guard), guard)))
    return RouteGroup("the state", tuple(routes), state.running)


def addressed(answer: Answer, guard: Authenticator) -> Answer:
    """An answer that holds no state, for all who mean this host: a page, before anybody can type a token into it."""

    async def checked(request: aiohttp.web.Request) -> aiohttp.web.StreamResponse:
        refused = guard.misdirection(request.headers)
        return _refused(refused) if refused is not None else await answer(request)

    return checked


def _guarded(answer: Answer, guard: Authenticator) -> Answer:
    async def guarded(request: aiohttp.web.Request) -> aiohttp.web.StreamResponse:
        refused = await _refusal(request, guard)
        return _refused(refused) if refused is not None else await answer(request)

    return guarded


async def _refusal(request: aiohttp.web.Request, guard: Authenticator) -> Refusal | None:
    return await guard.refusal(request.headers, request.remote or "", LoopClock().now())


def _while_allowed(answer: Answer, guard: Authenticator) -> Answer:
    """An answer that goes on for long, until whoever has asked may not see it any more."""

    async def look_again(request: aiohttp.web.Request) -> None:
        refused = None
        while refused is None or refused[0] not in (401, 403):  # others say nothing about the token
            await asyncio.sleep(_AGAIN)
            refused = await _refusal(request, guard)
        if request.transport is not None:
            request.transport.close()

    async def allowed(request: aiohttp.web.Request) -> aiohttp.web.StreamResponse:
        looking = asyncio.create_task(look_again(request), name="who may see a stream")
        try:
            return await answer(request)
        finally:
            looking.cancel()
            await asyncio.wait({looking})

    return allowed


def _signing_in(guard: Authenticator) -> Answer:
    async def sign_in(request: aiohttp.web.Request) -> aiohttp.web.Response:
        cookie = guard.cookie(request.headers, LoopClock().now())
        return aiohttp.web.Response(status=204, headers={**HEADERS, **({"Set-Cookie": cookie} if cookie else {})})

    return sign_in


def _refused(refusal: Refusal) -> aiohttp.web.Response:
    return _json({"message": refusal[1]}, refusal[0])


def _json(data: object, status: int = 200) -> aiohttp.web.Response:
    return _answer(json.dumps(data), status)


def _answer(text: str, status: int = 200) -> aiohttp.web.Response:
    return aiohttp.web.json_response(text=text, status=status, headers=HEADERS)


async def _text_of_rows(rows: Sequence[object], rest: dict[str, object]) -> str:
    """The JSON of a page of objects. In slices, since it can have a thousand rows."""
    parts = []
    for start in range(0, len(rows), _ROWS):
        parts.append(json.dumps(rows[start : start + _ROWS])[1:-1])
        await asyncio.sleep(0)
    return f'{{"objects": [{", ".join(parts)}], {json.dumps(rest)[1:]}'


class _Api:
    """The answers."""

    def __init__(self, state: Source) -> None:
        self._state = state
        self._feed = Feed(state)

    async def overview(self, request: aiohttp.web.Request) -> aiohttp.web.Response:
        return _json(await self._state.overview())

    async def objects(self, request: aiohttp.web.Request) -> aiohttp.web.Response:
        try:
            query = Query.parse(request.query)
        except ValueError as error:
            return _json({"message": str(error)}, 400)
        found = await self._state.objects(query)
        return _answer(await _text_of_rows(found.pop("objects"), found))

    async def failures(self, request: aiohttp.web.Request) -> aiohttp.web.Response:
        return _json(await self._state.failures())

    async def object(self, request: aiohttp.web.Request) -> aiohttp.web.Response:
        resource, namespace, name = (request.match_info[part] for part in ("resource", "namespace", "name"))
        try:
            return _json(await self._state.explain(resource, None if namespace == "-" else namespace, name))
        except Unknown as error:
            return _json({"message": str(error)}, 404)

    async def stream(self, request: aiohttp.web.Request) -> aiohttp.web.StreamResponse:
        return await self._feed.answer(request, HEADERS)

    async def plan(self, request: aiohttp.web.Request) -> aiohttp.web.Response:
        return _json(await self._state.plan())
