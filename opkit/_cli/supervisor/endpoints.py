"""Serve the endpoints of several processes as one, by forwarding each request and merging the responses."""

import asyncio
import contextlib
import dataclasses
import functools
import json
import os
import urllib.parse
from collections.abc import Sequence
from typing import Any

import aiohttp.web

from opkit._cli.supervisor import merging
from opkit._cli.supervisor.child import Child, ChildResponse
from opkit._endpoints import trigger_server
from opkit._endpoints.dashboard.routes import route_group as dashboard_routes
from opkit._endpoints.server.certificates import reads
from opkit._endpoints.server.routes import RouteGroup
from opkit._endpoints.status import token_review
from opkit._endpoints.status.authentication import INVALID_TOKEN, Authenticator, Rejection, TokenCheck
from opkit._endpoints.status.explain import UnknownObject
from opkit._endpoints.status.pages import Page, joined
from opkit._endpoints.status.query import Query
from opkit._endpoints.trigger_server import BUSY, TriggerResult


class MergedRoutes:
    """Provide HTTP routes that forward each request to all child processes and merge their responses."""

    def __init__(self, children: Sequence[Child]) -> None:
        self._children = children

    def health(self, path: str) -> RouteGroup:
        """Return the liveness route at `path`, and `/readyz`, which requires all processes to be ready."""

        async def answer_health(request: aiohttp.web.Request) -> aiohttp.web.Response:
            found, silent = await _json_responses(self._children, "/healthz")
            unhealthy = [child.number for child in self._children if not child.is_starting]
            body = merging.health(found, silent, unhealthy)
            return aiohttp.web.json_response(body, status=200 if body["ok"] else 503)

        async def answer_readiness(request: aiohttp.web.Request) -> aiohttp.web.Response:
            body = merging.readiness(*await _json_responses(self._children, "/readyz"))
            return aiohttp.web.json_response(body, status=200 if body["ready"] else 503)

        routes = (aiohttp.web.get(path, answer_health), aiohttp.web.get("/readyz", answer_readiness))
        return RouteGroup("probes", routes)

    def metrics(self) -> RouteGroup:
        """Return the `/metrics` route, which serves the metrics of all child processes with a `process` label."""

        async def serve(request: aiohttp.web.Request) -> aiohttp.web.Response:
            responses = await _request_all(self._children, "/metrics")
            pages = {number: one.body.decode() for number, one in responses.items() if one.status == 200}
            if reads.total:
                # Merged like a child's page, since the children read the webhook certificate.
                pages[0] = merging.parent_page("certwatcher_read_certificate_total", reads.total)
                pages[0] += merging.parent_page("certwatcher_read_certificate_errors_total", reads.errors)
            text = merging.metrics(pages) + merging.parent_metric(
                "opkit_process_starts_total", {child.number: child.starts for child in self._children}
            )
            return aiohttp.web.Response(text=text, headers={"Content-Type": "text/plain; version=0.0.4; charset=utf-8"})

        return RouteGroup("metrics", (aiohttp.web.get("/metrics", serve),))

    def triggers(self, check_token: TokenCheck) -> RouteGroup:
        """Return the HTTP routes that trigger a reconcile in the child process that the object is assigned to."""
        return trigger_server.route_group_for(self._trigger, check_token)

    async def _trigger(self, resource: str, namespace: str | None, name: str) -> TriggerResult:
        responses = await _request_all(self._children, _path("/reconcile", resource, namespace, name), "POST")
        found = [TriggerResult(**json.loads(one.body)) for one in responses.values() if one.status == 200]
        # Prefer a process that knows the object over the others' 404 responses.
        return min(found, default=BUSY, key=lambda one: (one.status != 202, one.status != 503))

    def token_reviewer(self, url: str) -> TokenCheck:
        """Return a function that has the first child that responds send a TokenReview."""
        return token_review.ReviewCache(functools.partial(self._review, url))

    async def _review(self, url: str, token: str) -> Rejection | None:
        if not token.isascii():
            return INVALID_TOKEN  # it may not be encodable in a header
        for child in self._children:
            response = await child.request(f"{token_review.PATH}?url={url}", token=token)
            if response is not None and response.status == 200:
                found = json.loads(response.body)
                return (found[0], found[1]) if found is not None else None
        return 500, "no process of the operator is responding yet"

    def state(self, authenticator: Authenticator) -> RouteGroup:
        """Return the routes of the status API and the web UI."""
        return dashboard_routes(MergedStatus(self._children), authenticator)


class MergedStatus:
    """Serve the status API for all child processes together, with the same methods as `OperatorStatus`."""

    running = staticmethod(contextlib.nullcontext)

    def __init__(self, children: Sequence[Child]) -> None:
        self._children = children

    async def overview(self) -> dict[str, Any]:
        found, silent = await _json_responses(self._children, "/api/v1/overview")
        if not found:
            message = json.dumps({"message": "no process of the operator is responding yet"})
            raise aiohttp.web.HTTPServiceUnavailable(text=message, content_type="application/json")
        return merging.overview(found, silent, os.getpid())

    async def objects(self, query: Query) -> dict[str, Any]:
        """Return one page of the status API's object list, going through the child processes in order."""
        return await joined([functools.partial(_objects_of, child) for child in self._children], query)

    async def failures(self) -> dict[str, Any]:
        found, _ = await _json_responses(self._children, "/api/v1/failures")
        return merging.failures(found.values())

    async def explain(self, resource: str, namespace: str | None, name: str) -> dict[str, Any]:
        """
        Return an object's state and recent events and reconciles, from the child process that it is assigned to.

        Raises `UnknownObject`.
        """
        responses = await _request_all(self._children, _path("/api/v1/objects", resource, namespace or "-", name))
        if known := [json.loads(one.body) for one in responses.values() if one.status == 200]:
            return merging.explained(known)
        raise UnknownObject(
            next(
                (json.loads(one.body)["message"] for one in responses.values()),
                "no process of the operator is responding",
            )
        )

    async def plan(self) -> dict[str, Any]:
        found, _ = await _json_responses(self._children, "/api/v1/plan")
        return next(iter(found.values()), {})


async def _objects_of(child: Child, query: Query) -> Page:
    """Return a page of the objects that are assigned to a child process. It is empty if the child does not respond."""
    path = f"/api/v1/objects?{dataclasses.replace(query, is_ours=True).as_text()}"
    found: dict[int, Page]
    found, _ = await _json_responses([child], path)
    return found.get(child.number, {"objects": [], "next": None, "total": 0, "namespaces": []})


def _path(begin: str, *parts: str | None) -> str:
    return "/".join((begin, *(urllib.parse.quote(part, safe="") for part in parts if part is not None)))


async def _request_all(children: Sequence[Child], path: str, method: str = "GET") -> dict[int, ChildResponse]:
    """Send an HTTP request to all child processes, and return the responses by process number."""
    responses = await asyncio.gather(*(child.request(path, method) for child in children))
    return {child.number: one for child, one in zip(children, responses, strict=True) if one is not None}


async def _json_responses(children: Sequence[Child], path: str) -> tuple[dict[int, Any], dict[int, str]]:
    """
    GET a path from all child processes, and return their JSON bodies and the reason for each missing response.

    Both are keyed by process number. A 503 response, as from a failing probe, counts as a response.
    """
    responses = await _request_all(children, path)
    found = {number: json.loads(one.body) for number, one in responses.items() if one.status in (200, 503)}
    return found, {child.number: child.unresponsive_reason for child in children if child.number not in found}
