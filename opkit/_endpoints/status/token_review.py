"""
Authenticate and authorize the bearer tokens of status API and metrics clients through the Kubernetes API server.

A TokenReview identifies the user, and a SubjectAccessReview checks the verb `get` on the non-resource URL `/opkit`
or `/metrics`. Neither changes the cluster, so replicas that are not the leader may send them too. Results are cached to
limit the load on the API server.
"""

import asyncio
import dataclasses
import hashlib
from collections.abc import Awaitable, Callable
from typing import Any

import aiohttp.web

from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._core.bounded_dict import BoundedDict
from opkit._endpoints.server.routes import RouteGroup
from opkit._endpoints.status.authentication import INVALID_TOKEN, Rejection
from opkit._logging import get_logger
from opkit.errors import ApiError, NotFound
lazy from opkit._runtime.operator import Operator

logger = get_logger("opkit.http")

PATH = "/review"
"""The internal HTTP path at which, with `--processes`, the parent process asks a child process to check a token."""

_TOKENS = Resource("authentication.k8s.io", "v1", "tokenreviews", kind="TokenReview", namespaced=False)
_ACCESS = Resource("authorization.k8s.io", "v1", "subjectaccessreviews", kind="SubjectAccessReview", namespaced=False)

STATUS_URL = "/opkit"
METRICS_URL = "/metrics"

# The endpoint and the option of each non-resource URL, for the log.
_ENDPOINTS = {STATUS_URL: ("status API", "--ui-token"), METRICS_URL: ("metrics", "--metrics-token")}

# The timeout in seconds for both reviews. It is shorter than the supervisor's request timeout.
_TIMEOUT = 4.0

# Seconds for which an accepted and a rejected token are cached.
_ALLOWED_TTL, _REJECTED_TTL = 60.0, 5.0

# The maximum numbers of cached tokens and of concurrent reviews.
_MAX_CACHED = 1000
_MAX_CONCURRENT = 8

_UNCONNECTED: Rejection = 500, "the operator is not connected to the API server yet"
_REVIEW_FAILED: Rejection = 500, "cannot review the token with the API server; see the operator's log"

Review = Callable[[str], Awaitable[Rejection | None]]
"""Check a bearer token with the API server, and return an HTTP rejection or `None`."""


class Reviewer:
    """Check bearer tokens by sending a TokenReview and a SubjectAccessReview through an operator's API client."""

    def __init__(self, operator: Operator, url: str = STATUS_URL) -> None:
        self._operator = operator
        self._url = url
        self._endpoint, self._option = _ENDPOINTS[url]
        self._last_error: str | None = None

    async def __call__(self, token: str) -> Rejection | None:
        """Return the reason to reject a token, or `None` if it is valid. Call this in the operator's event loop."""
        if not token or not token.isascii():
            return INVALID_TOKEN  # the API server would reject the review as malformed
        if (cluster := self._operator.cluster) is None:
            return _UNCONNECTED
        try:
            async with asyncio.timeout(_TIMEOUT):
                refused = await _reviewed(cluster, token, self._url)
        except NotFound:
            self._log_failure(
                f"the API server has no TokenReview or SubjectAccessReview API; use {self._option} FILE instead"
            )
        except ApiError as error:
            self._log_failure(error.message or str(error))
        except TimeoutError:
            self._log_failure(f"no response within {_TIMEOUT:g} s")
        else:
            self._last_error = None
            return refused
        return _REVIEW_FAILED

    def _log_failure(self, reason: str) -> None:
        """Log why a token could not be checked, but no repeated reason, so that clients can't flood the log."""
        if reason != self._last_error:
            logger.warning("Cannot review a %s token with the API server: %s", self._endpoint, reason)
        self._last_error = reason


async def _reviewed(cluster: ClusterApi, token: str, url: str) -> Rejection | None:
    found = await _create_review(cluster, _TOKENS, {"token": token})
    if not found.get("authenticated"):
        return INVALID_TOKEN
    user = found.get("user") or {}
    who = {"user": user.get("username", ""), **{key: user[key] for key in ("uid", "groups", "extra") if key in user}}
    permission = {"path": url, "verb": "get"}
    if (await _create_review(cluster, _ACCESS, {**who, "nonResourceAttributes": permission})).get("allowed"):
        return None
    return 403, f"{who['user']} is not authorized: the user needs the RBAC verb get on the non-resource URL {url}"


async def _create_review(cluster: ClusterApi, kind: Resource, spec: dict[str, Any]) -> dict[str, Any]:
    answer = await cluster.create(kind, {"apiVersion": kind.api_version, "kind": kind.kind, "spec": spec})
    return answer.get("status") or {}


@dataclasses.dataclass(slots=True, eq=False)
class _CachedReview:
    refusal: Rejection | None = None
    until: float | None = None
    lock: asyncio.Lock = dataclasses.field(default_factory=asyncio.Lock)


class ReviewCache:
    def __init__(self, review: Review) -> None:
        self._review = review
        self._slots = asyncio.Semaphore(_MAX_CONCURRENT)
        self._known: BoundedDict[bytes, _CachedReview] = BoundedDict(_MAX_CACHED)

    async def __call__(self, token: str, now: float) -> Rejection | None:
        """Return the reason to reject a token, or `None` if it is valid. A recent result is reused."""
        # Keep only digests, because the tokens also grant access to the cluster.
        key = hashlib.sha256(token.encode("utf-8", "replace")).digest()
        known = self._known.renew(key, _CachedReview())
        async with known.lock:  # concurrent requests with the same token share one review
            if known.until is None or now >= known.until:
                async with self._slots:
                    known.refusal = await self._review(token)
                known.until = now + (_ALLOWED_TTL if known.refusal is None else _REJECTED_TTL)
            return known.refusal


def internal_route_group(operator: Operator) -> RouteGroup:
    """Return the unauthenticated route at which the parent of `--processes` has this child check tokens."""
    reviewers = {url: Reviewer(operator, url) for url in _ENDPOINTS}

    async def answer(request: aiohttp.web.Request) -> aiohttp.web.Response:
        review = reviewers[request.query["url"]]
        token = request.headers.get("Authorization", "").removeprefix("Bearer ")
        return aiohttp.web.json_response(await review(token))

    return RouteGroup("reviews", (aiohttp.web.get(PATH, answer),))
