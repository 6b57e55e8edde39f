"""
Triggers from outside over HTTP: `POST /reconcile/<resource>/<namespace>/<name>`, or without a namespace.

Takes an operator, or several as one, and a token; asks for runs. Answers 202 when a run was accepted, 404 for an object
that is not known, 401 without the token, 429 when it is asked too often, 503 while the operator can't accept anything.
Off unless asked for, on loopback unless told otherwise.
"""

from __future__ import annotations

import asyncio
import hmac
import math
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, NamedTuple

import aiohttp
import aiohttp.web

from opkit._core.api.resource import ResourceSelector
from opkit._core.config.settings import Role
from opkit._core.timing.clock import LoopClock
from opkit._endpoints.server.routes import RouteGroup
from opkit.errors import ApiError, BacklogError, NotFound

if TYPE_CHECKING:
    from opkit._runtime.operator import Operator

# Requests in a second, and at once after a quiet time.
_RATE = 50.0
_BURST = 200.0

# Marks what comes from another replica.
_FORWARDED = "X-Opkit-Forwarded"

# Seconds for a shared queue to take a trigger: less than those who forward one wait.
_STORING = 4.0

_PATIENCE = aiohttp.ClientTimeout(total=5)


class Bucket:
    """A token bucket: so many requests at once, and so many a second after that."""

    def __init__(self) -> None:
        self._left = _BURST
        self._at = -math.inf

    def take(self, now: float) -> float:
        """Take one; the seconds to wait if there is none (0: taken)."""
        self._left = min(_BURST, self._left + (now - self._at) * _RATE)
        self._at = now
        if self._left < 1:
            return (1 - self._left) / _RATE
        self._left -= 1
        return 0.0


class Verdict(NamedTuple):
    """What becomes of a trigger."""

    status: int
    """That of HTTP."""
    message: str
    address: str | None = None
    """Where the replica can be reached that has the object, if it is another one."""


BUSY = Verdict(503, "the operator is not accepting triggers at the moment")

_UNKNOWN = Verdict(404, "no such object is served here")

Ask = Callable[[str, str | None, str], Awaitable[Verdict]]
"""Asks for a run of an object, named by resource, namespace and name."""


async def trigger(operator: Operator, resource: str, namespace: str | None, name: str) -> Verdict:
    """Ask one operator for a run. To be called in its loop."""
    if not operator.is_ready:
        return BUSY
    if operator.settings.queue.role is Role.WORK:
        return Verdict(404, "this process has the role `work` and no cache; send triggers to a process that watches")
    try:
        ResourceSelector.parse(resource)
    except TypeError as error:
        return Verdict(404, str(error))
    # Only those with the token get here, so that names can't be probed from outside.
    if not operator.knows(resource, name, namespace):
        return _UNKNOWN
    if operator.trigger(resource, name, namespace):
        return await _kept(operator)
    try:
        return BUSY._replace(address=await operator.address(resource, name, namespace))
    except NotFound:
        return _UNKNOWN
    except ApiError:
        return BUSY


async def _kept(operator: Operator) -> Verdict:
    """The answer to a trigger that was accepted: with a shared queue, once that has it, so that no crash loses it."""
    if (queue_client := operator._internals.queue_client) is not None:
        try:
            async with asyncio.timeout(_STORING):
                await queue_client.outbox.stored()
        except (BacklogError, TimeoutError):
            return Verdict(503, "the shared queue does not answer")
    return Verdict(202, "accepted")


class _Server:
    def __init__(self, ask: Ask, token: str) -> None:
        if not token:
            raise ValueError("the token for triggers is empty")
        self._ask = ask
        self._token = token.encode()
        self._bucket = Bucket()

    async def answer(self, request: aiohttp.web.Request) -> aiohttp.web.Response:
        if not _is_allowed(request, self._token):
            return _response(Verdict(401, "a bearer token is needed"))
        # After the token: whoever has none can't use up the others' share.
        if (wait := self._bucket.take(LoopClock().now())) > 0:
            return _response(Verdict(429, "too many triggers"), int(wait) + 1)
        verdict = await self._ask(*_place(request))
        if verdict.address is not None and _FORWARDED not in request.headers:
            return await _forwarded(request, verdict.address)
        return _response(verdict)


def _place(request: aiohttp.web.Request) -> tuple[str, str | None, str]:
    """The resource, namespace and name of the object that is meant."""
    place = request.match_info
    return place["resource"], place.get("namespace"), place["name"]


def _is_allowed(request: aiohttp.web.Request, token: bytes) -> bool:
    scheme, _, given = request.headers.get("Authorization", "").partition(" ")
    # In constant time: how much of a guess is right must not show in how long it takes.
    return scheme.lower() == "bearer" and hmac.compare_digest(given.strip().encode("utf-8", "replace"), token)


async def _forwarded(request: aiohttp.web.Request, address: str) -> aiohttp.web.Response:
    """The answer of the replica that has the object. It passes nothing on, whatever it thinks of that."""
    headers = {"Authorization": request.headers["Authorization"], _FORWARDED: "1"}
    try:
        async with (
            aiohttp.ClientSession(timeout=_PATIENCE) as session,
            session.post(f"http://{address}{request.rel_url}", headers=headers) as answer,
        ):
            message = str((await answer.json())["message"])
            return _response(Verdict(answer.status, message), int(answer.headers.get("Retry-After", "1")))
    except (aiohttp.ClientError, OSError, ValueError, KeyError):  # it has gone, or is about to
        return _response(Verdict(503, "the replica that has the object gives no answer"))


def _response(verdict: Verdict, wait: int = 1) -> aiohttp.web.Response:
    headers = {"Retry-After": str(wait)} if verdict.status in (429, 503) else None
    body = {"message": verdict.message}
    return aiohttp.web.json_response(body, status=verdict.status, headers=headers)


def face(operator: Operator, token: str) -> RouteGroup:
    """Triggers for those who send this token."""

    async def ask(resource: str, namespace: str | None, name: str) -> Verdict:
        return await trigger(operator, resource, namespace, name)

    return face_of(ask, token)


def face_of(ask: Ask, token: str) -> RouteGroup:
    """The same for whatever takes triggers."""
    return _face(_Server(ask, token).answer)


def open_face(operator: Operator) -> RouteGroup:
    """The verdicts themselves, without a token: for a place where nobody gets who has not been asked for one."""

    async def answer(request: aiohttp.web.Request) -> aiohttp.web.Response:
        return aiohttp.web.json_response((await trigger(operator, *_place(request)))._asdict())

    return _face(answer)


def _face(answer: Callable[[aiohttp.web.Request], Awaitable[aiohttp.web.Response]]) -> RouteGroup:
    paths = ("/reconcile/{resource}/{name}", "/reconcile/{resource}/{namespace}/{name}")
    return RouteGroup("triggers", tuple(aiohttp.web.post(path, answer) for path in paths))
