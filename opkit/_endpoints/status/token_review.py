"""
Reviews: tokens of Kubernetes, judged by the API server.

It says whose a token is (TokenReview), and whether that user has the verb `get` on the path `/opkit`
(SubjectAccessReview). Takes the connection of an operator, which may be on standby: to ask is no write. Verdicts are
remembered for a while, so that a page that is looked at costs the server next to nothing.
"""

from __future__ import annotations

import asyncio
import collections
import dataclasses
import hashlib
import logging
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any

import aiohttp.web

from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._endpoints.server.routes import RouteGroup
from opkit._endpoints.status.authentication import WRONG, Refusal
from opkit.errors import ApiError, NotFound

if TYPE_CHECKING:
    from opkit._runtime.operator import Operator

logger = logging.getLogger("opkit.doors")

PATH = "/review"
"""Where one of several processes gives its verdict to its parent."""

_TOKENS = Resource("authentication.k8s.io", "v1", "tokenreviews", kind="TokenReview", namespaced=False)
_ACCESS = Resource("authorization.k8s.io", "v1", "subjectaccessreviews", kind="SubjectAccessReview", namespaced=False)

_RIGHT = {"path": "/opkit", "verb": "get"}

# Seconds for both answers. A parent waits for its processes a little longer.
_PATIENCE = 4.0

# Seconds for which it is remembered that a token is let in, and that it is not.
_LET_IN, _REFUSED = 60.0, 5.0

# Tokens that are remembered, and questions that wait for an answer at the same time.
_MOST = 1000
_AT_ONCE = 8

_UNCONNECTED: Refusal = 500, "the operator is not connected yet"
_UNANSWERED: Refusal = 500, "the API server can't be asked who may see this; the log of the operator says why"

Ask = Callable[[str], Awaitable[Refusal | None]]
"""Asks for a verdict on a token: why it is refused, if it is."""


class Reviewer:
    """Asks the API server of one operator."""

    def __init__(self, operator: Operator) -> None:
        self._operator = operator
        self._told: str | None = None

    async def __call__(self, token: str) -> Refusal | None:
        """Why this token is refused, if it is. To be called in the operator's loop."""
        if not token or not token.isascii():
            return WRONG  # the server would call the question wrong
        if (cluster := self._operator.cluster) is None:
            return _UNCONNECTED
        try:
            async with asyncio.timeout(_PATIENCE):
                refused = await _reviewed(cluster, token)
        except NotFound:
            self._tell("it knows no reviews, as a simulated one; use --page-token FILE")
        except ApiError as error:
            self._tell(error.message or str(error))
        except TimeoutError:
            self._tell(f"no answer for {_PATIENCE:g} s")
        else:
            self._told = None
            return refused
        return _UNANSWERED

    def _tell(self, reason: str) -> None:
        """Log it, unless it was the same the last time: everybody can make us ask."""
        if reason != self._told:
            logger.warning("The API server can't be asked who may see the state: %s", reason)
        self._told = reason


async def _reviewed(cluster: ClusterApi, token: str) -> Refusal | None:
    found = await _answer(cluster, _TOKENS, {"token": token})
    if not found.get("authenticated"):
        return WRONG
    user = found.get("user") or {}
    who = {"user": user.get("username", ""), **{key: user[key] for key in ("uid", "groups", "extra") if key in user}}
    if (await _answer(cluster, _ACCESS, {**who, "nonResourceAttributes": _RIGHT})).get("allowed"):
        return None
    return 403, f"{who['user']} may not see this: it takes the verb {_RIGHT['verb']} on the path {_RIGHT['path']}"


async def _answer(cluster: ClusterApi, kind: Resource, spec: dict[str, Any]) -> dict[str, Any]:
    answer = await cluster.create(kind, {"apiVersion": kind.api_version, "kind": kind.kind, "spec": spec})
    return answer.get("status") or {}


@dataclasses.dataclass(slots=True, eq=False)
class _Known:
    """What is known of a token."""

    refusal: Refusal | None = None
    until: float | None = None
    asking: asyncio.Lock = dataclasses.field(default_factory=asyncio.Lock)


class Reviews:
    """Judges tokens for a guard, and remembers the verdicts."""

    def __init__(self, ask: Ask) -> None:
        self._ask = ask
        self._slots = asyncio.Semaphore(_AT_ONCE)
        self._known: collections.OrderedDict[bytes, _Known] = collections.OrderedDict()

    async def __call__(self, token: str, now: float) -> Refusal | None:
        """Why a token is refused at this moment, if it is."""
        # The tokens themselves are not kept: they are good for more than this.
        key = hashlib.sha256(token.encode("utf-8", "replace")).digest()
        known = self._known.setdefault(key, _Known())
        self._known.move_to_end(key)
        if len(self._known) > _MOST:
            self._known.popitem(last=False)
        async with known.asking:  # who comes meanwhile with the same token gets the same
            if known.until is None or now >= known.until:
                async with self._slots:
                    known.refusal = await self._ask(token)
                known.until = now + (_LET_IN if known.refusal is None else _REFUSED)
            return known.refusal


def open_face(operator: Operator) -> RouteGroup:
    """The verdicts themselves, for a place where nobody gets but the parent of this process."""
    review = Reviewer(operator)

    async def answer(request: aiohttp.web.Request) -> aiohttp.web.Response:
        token = request.headers.get("Authorization", "").removeprefix("Bearer ")
        return aiohttp.web.json_response(await review(token))

    return RouteGroup("reviews", (aiohttp.web.get(PATH, answer),))
