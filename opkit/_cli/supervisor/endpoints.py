"""
Shown: the faces of several processes as those of one operator.

Takes the processes; asks all of them whenever somebody asks here, and gives what `merging` and `series` make of it.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import json
import os
import urllib.parse
from collections.abc import Sequence
from typing import Any

import aiohttp.web

from opkit._cli.supervisor import merging
from opkit._cli.supervisor import metrics as series
from opkit._cli.supervisor.child import Answer, Child
from opkit._endpoints import trigger_server
from opkit._endpoints.dashboard.routes import face as page_face
from opkit._endpoints.server.certificates import reads
from opkit._endpoints.server.routes import RouteGroup
from opkit._endpoints.status import token_review
from opkit._endpoints.status.authentication import Authenticator, Judge, Refusal
from opkit._endpoints.status.explain import Unknown
from opkit._endpoints.status.objects import NUMBER, Query
from opkit._endpoints.trigger_server import BUSY, Verdict


class Shown:
    """What all processes show together."""

    def __init__(self, children: Sequence[Child]) -> None:
        self._children = children

    def health(self, path: str) -> RouteGroup:
        """The health at this path, and beside it at `/readyz` whether all are ready."""

        async def answer_health(request: aiohttp.web.Request) -> aiohttp.web.Response:
            found, silent = await _asked(self._children, "/healthz")
            ill = [child.number for child in self._children if not child.is_starting]
            body = merging.health(found, silent, ill)
            return aiohttp.web.json_response(body, status=200 if body["ok"] else 503)

        async def answer_readiness(request: aiohttp.web.Request) -> aiohttp.web.Response:
            body = merging.readiness(*await _asked(self._children, "/readyz"))
            return aiohttp.web.json_response(body, status=200 if body["ready"] else 503)

        routes = (aiohttp.web.get(path, answer_health), aiohttp.web.get("/readyz", answer_readiness))
        return RouteGroup("the health", routes)

    def metrics(self) -> RouteGroup:
        """The metrics of all, with the label `process`."""

        async def answer(request: aiohttp.web.Request) -> aiohttp.web.Response:
            answers = await _ask(self._children, "/metrics")
            pages = {number: one.body.decode() for number, one in answers.items() if one.status == 200}
            text = series.merged(pages) + series.counted(
                "opkit_process_starts_total", {child.number: child.starts for child in self._children}
            )
            if reads.total:
                text += series.counted("certwatcher_read_certificate_total", {0: reads.total})
                text += series.counted("certwatcher_read_certificate_errors_total", {0: reads.errors})
            return aiohttp.web.Response(text=text, headers={"Content-Type": "text/plain; version=0.0.4; charset=utf-8"})

        return RouteGroup("metrics", (aiohttp.web.get("/metrics", answer),))

    def triggers(self, token: str) -> RouteGroup:
        """Triggers for those who send this token. The process that has the object takes them."""
        return trigger_server.face_of(self._trigger, token)

    async def _trigger(self, resource: str, namespace: str | None, name: str) -> Verdict:
        answers = await _ask(self._children, _path("/reconcile", resource, namespace, name), "POST")
        found = [Verdict(**json.loads(one.body)) for one in answers.values() if one.status == 200]
        # Where one of them knows the object, the others' not knowing it says nothing.
        return min(found, default=BUSY, key=lambda one: (one.status != 202, one.status != 503))

    def reviews(self) -> Judge:
        """Tokens are judged by the API server, which the first process that answers asks."""
        return token_review.Reviews(self._review)

    async def _review(self, token: str) -> Refusal | None:
        for child in self._children:
            answer = await child.ask(token_review.PATH, token=token)
            if answer is not None and answer.status == 200:
                found = json.loads(answer.body)
                return (found[0], found[1]) if found is not None else None
        return 500, "none of its processes answers yet"

    def state(self, guard: Authenticator) -> RouteGroup:
        """The state, for those whom the guard lets pass."""
        return page_face(State(self._children), guard)


class State:
    """The state of all, with the methods of `opkit._endpoints.status.state.State`."""

    running = staticmethod(contextlib.nullcontext)

    def __init__(self, children: Sequence[Child]) -> None:
        self._children = children

    async def overview(self) -> dict[str, Any]:
        found, silent = await _asked(self._children, "/api/v1/overview")
        if not found:
            message = json.dumps({"message": "none of its processes answers yet"})
            raise aiohttp.web.HTTPServiceUnavailable(text=message, content_type="application/json")
        return merging.overview(found, silent, os.getpid())

    async def objects(self, query: Query) -> dict[str, Any]:
        """A page of objects: by process, then as each of them has it."""
        rows: list[dict[str, Any]] = []
        begin, _, after = query.after.partition(" ")
        for child in self._children:
            if NUMBER.fullmatch(begin) and child.number < int(begin):
                continue
            if len(rows) == query.limit:
                return {"objects": rows, "next": f"{child.number} "}
            wanted = dataclasses.replace(query, limit=query.limit - len(rows), after=after, is_ours=True)
            found, _ = await _asked([child], f"/api/v1/objects?{wanted.as_text()}")
            for page in found.values():
                rows += page["objects"]
                if page["next"] is not None:
                    return {"objects": rows, "next": f"{child.number} {page['next']}"}
            after = ""
        return {"objects": rows, "next": None}

    async def failures(self) -> dict[str, Any]:
        found, _ = await _asked(self._children, "/api/v1/failures")
        return merging.failures(found.values())

    async def explain(self, resource: str, namespace: str | None, name: str) -> dict[str, Any]:
        """One object. Raises `Unknown`."""
        answers = await _ask(self._children, _path("/api/v1/objects", resource, namespace or "-", name))
        if known := [json.loads(one.body) for one in answers.values() if one.status == 200]:
            return merging.explained(known)
        raise Unknown(
            next((json.loads(one.body)["message"] for one in answers.values()), "none of the processes answers")
        )

    async def plan(self) -> dict[str, Any]:
        found, _ = await _asked(self._children, "/api/v1/plan")
        return next(iter(found.values()), {})


def _path(begin: str, *parts: str | None) -> str:
    return "/".join((begin, *(urllib.parse.quote(part, safe="") for part in parts if part is not None)))


async def _ask(children: Sequence[Child], path: str, method: str = "GET") -> dict[int, Answer]:
    """The answers of those that answer, by their numbers."""
    answers = await asyncio.gather(*(child.ask(path, method) for child in children))
    return {child.number: one for child, one in zip(children, answers, strict=True) if one is not None}


async def _asked(children: Sequence[Child], path: str) -> tuple[dict[int, Any], dict[int, str]]:
    """What they answer as JSON, and why the others don't. That of an ill process is an answer, too."""
    answers = await _ask(children, path)
    found = {number: json.loads(one.body) for number, one in answers.items() if one.status in (200, 503)}
    return found, {child.number: child.silence for child in children if child.number not in found}
