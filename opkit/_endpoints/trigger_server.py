"""
Accept reconcile requests over HTTP at `POST /reconcile/<resource>[/<namespace>]/<name>`.

The status is 202 if the request was queued, 401 without the token, 404 for an unknown object, 429 when rate-limited,
500 if the token file cannot be read, and 503 while the operator cannot accept requests.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import NamedTuple

import aiohttp
import aiohttp.web

from opkit._core.api.resource import ResourceSelector
from opkit._core.config.settings import Role
from opkit._core.timing.backoff import TokenBucket
from opkit._core.timing.clock import LoopClock
from opkit._endpoints.server.routes import RouteGroup
from opkit._endpoints.status.authentication import Authenticator, TokenCheck
from opkit.errors import ApiError, NotFound, QueueBackendError
lazy from opkit._runtime.operator import Operator

# The rate limit: requests per second, and the burst size.
_RATE = 50.0
_BURST = 200.0

# Marks a request that another replica forwarded.
_FORWARDED = "X-Opkit-Forwarded"

# Seconds for a shared queue to store a trigger. This is shorter than the forwarding timeout.
_STORING = 4.0

_FORWARD_TIMEOUT = aiohttp.ClientTimeout(total=5)


class TriggerResult(NamedTuple):
    """Store the response to an HTTP request that triggers a reconcile."""

    status: int
    """The HTTP status."""
    message: str
    address: str | None = None
    """The address of the replica that the object is assigned to, if it is another one."""


BUSY = TriggerResult(503, "the operator is not accepting reconcile triggers at the moment")

_UNKNOWN = TriggerResult(404, "the object is not in the operator's cache")

Submit = Callable[[str, str | None, str], Awaitable[TriggerResult]]
"""A function that queues a reconcile, given a resource, a namespace and a name."""


async def trigger(operator: Operator, resource: str, namespace: str | None, name: str) -> TriggerResult:
    """Queue a reconcile of an object. Call this in the operator's event loop."""
    if not operator.is_ready:
        return BUSY
    if operator.settings.queue.role is Role.WORK:
        return TriggerResult(
            404,
            "this process is only a queue worker (--role work) and has no cache; send the request to a "
            "process that watches the cluster",
        )
    try:
        ResourceSelector.parse(resource)
    except TypeError as error:
        return TriggerResult(404, str(error))
    # The token was already checked, so a 404 reveals no names to unauthenticated clients.
    if not operator.knows(resource, name, namespace):
        return _UNKNOWN
    if operator.trigger(resource, name, namespace):
        return await _acknowledge(operator)
    try:
        return BUSY._replace(address=await operator.address(resource, name, namespace))
    except NotFound:
        return _UNKNOWN
    except ApiError:
        return BUSY


async def _acknowledge(operator: Operator) -> TriggerResult:
    """
    Return HTTP 202 for a triggered reconcile.

    With a Redis or PostgreSQL queue, first wait until the reconcile request is stored there, so that a crash cannot
    lose it. Return 503 if that fails.
    """
    if (queue_client := operator._internals.queue_client) is not None:
        try:
            async with asyncio.timeout(_STORING):
                await queue_client.outbox.stored()
        except QueueBackendError, TimeoutError:
            return TriggerResult(503, "cannot store the reconcile request: the shared queue is not responding")
    return TriggerResult(202, "accepted")


class _Server:
    def __init__(self, submit: Submit, check_token: TokenCheck) -> None:
        self._submit = submit
        self._authenticator = Authenticator(check_token=check_token)
        self._bucket = TokenBucket(_BURST, 1 / _RATE)

    async def answer(self, request: aiohttp.web.Request) -> aiohttp.web.Response:
        refused = await self._authenticator.check_bearer(request.headers, request.remote or "", LoopClock().now())
        if refused is not None:
            return _response(TriggerResult(*refused))
        # Check this after the token, so that unauthenticated clients cannot use up the limit.
        if not self._bucket.try_take(now := LoopClock().now()):
            wait = self._bucket.wait(now)
            return _response(TriggerResult(429, "too many triggers"), int(wait) + 1)
        result = await self._submit(*_object_from_path(request))
        if result.address is not None and _FORWARDED not in request.headers:
            return await _forward(request, result.address)
        return _response(result)


def _object_from_path(request: aiohttp.web.Request) -> tuple[str, str | None, str]:
    place = request.match_info
    return place["resource"], place.get("namespace"), place["name"]


async def _forward(request: aiohttp.web.Request, address: str) -> aiohttp.web.Response:
    """Forward a request to the object's replica, with a header that prevents a second forward."""
    headers = {"Authorization": request.headers["Authorization"], _FORWARDED: "1"}
    try:
        async with (
            aiohttp.ClientSession(timeout=_FORWARD_TIMEOUT) as session,
            session.post(f"http://{address}{request.rel_url}", headers=headers) as answer,
        ):
            message = str((await answer.json())["message"])
            return _response(TriggerResult(answer.status, message), int(answer.headers.get("Retry-After", "1")))
    except aiohttp.ClientError, OSError, ValueError, KeyError:  # the replica has exited or is stopping
        return _response(TriggerResult(503, "the replica that the object is assigned to is not responding"))


def _response(result: TriggerResult, wait: int = 1) -> aiohttp.web.Response:
    headers = {"Retry-After": str(wait)} if result.status in (429, 503) else None
    body = {"message": result.message}
    return aiohttp.web.json_response(body, status=result.status, headers=headers)


def route_group(operator: Operator, check_token: TokenCheck) -> RouteGroup:
    """Return the `POST /reconcile/...` routes of an operator, protected by a bearer token."""

    async def submit(resource: str, namespace: str | None, name: str) -> TriggerResult:
        return await trigger(operator, resource, namespace, name)

    return route_group_for(submit, check_token)


def route_group_for(submit: Submit, check_token: TokenCheck) -> RouteGroup:
    """Return `POST /reconcile/...` routes that call `submit`, protected by a bearer token."""
    return _routes(_Server(submit, check_token).answer)


def internal_route_group(operator: Operator) -> RouteGroup:
    """
    Return unauthenticated `POST /reconcile/...` routes for a child process of `opkit run --processes`.

    Only the parent process calls them, after it has checked the client's token.
    """

    async def answer(request: aiohttp.web.Request) -> aiohttp.web.Response:
        return aiohttp.web.json_response((await trigger(operator, *_object_from_path(request)))._asdict())

    return _routes(answer)


def _routes(answer: Callable[[aiohttp.web.Request], Awaitable[aiohttp.web.Response]]) -> RouteGroup:
    paths = ("/reconcile/{resource}/{name}", "/reconcile/{resource}/{namespace}/{name}")
    return RouteGroup("triggers", tuple(aiohttp.web.post(path, answer) for path in paths))
