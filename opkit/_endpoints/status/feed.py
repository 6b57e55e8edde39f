"""
The feed: the state as server-sent events, for whoever wants to go on looking.

An overview once a second if it has changed, or the decisions about one object as they come. Nothing is made for a
client that does not read, and one that does not for long is let go.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncGenerator, AsyncIterator
from typing import Any

import aiohttp.web

from opkit._endpoints.server.listeners import CLOSING
from opkit._endpoints.status.explain import Unknown
from opkit._endpoints.status.state import Source

MOST = 20
"""Streams at the same time."""

_INTERVAL = 1.0

# Seconds after which a line tells the client that there is nothing new.
_HEARTBEAT = 5.0

# Seconds that a client may leave unread what it was sent. Until then no more than a socket's buffer waits for it.
_PATIENCE = 10.0

# What changes though nothing has happened.
_MOVING = frozenset({"time", "uptime", "lag", "silent_for", "due_in"})


_Event = tuple[str, dict[str, Any]]


class Feed:
    """All streams of one door."""

    def __init__(self, state: Source) -> None:
        self._state = state
        self._open = 0

    async def answer(self, request: aiohttp.web.Request, headers: dict[str, str]) -> aiohttp.web.StreamResponse:
        """Stream until the client goes, or the door is closed."""
        if self._open >= MOST:
            return aiohttp.web.json_response({"message": "too many streams are open"}, status=503, headers=headers)
        given = request.query.get("object")
        place = given.split("/") if given is not None else None
        if place is not None and len(place) != 3:
            message = "object must be RESOURCE/NAMESPACE/NAME, with - for no namespace"
            return aiohttp.web.json_response({"message": message}, status=400, headers=headers)
        response = aiohttp.web.StreamResponse(headers={**headers, "Content-Type": "text/event-stream"})
        self._open += 1
        try:
            await response.prepare(request)
            if request.method != "HEAD":
                async with contextlib.aclosing(
                    self._overviews() if place is None else self._decisions(*place)
                ) as events:
                    await _send(response, events, request.app[CLOSING])
        except (ConnectionError, TimeoutError):
            pass  # it has gone, or does not read
        finally:
            self._open -= 1
        return response

    async def _overviews(self) -> AsyncGenerator[_Event | None, None]:
        before = None
        while True:
            try:
                now = await self._state.overview()
            except aiohttp.web.HTTPException:  # none of several processes answers; a status can't be sent any more
                yield None
                continue
            lasting = _lasting(now)
            yield ("overview", now) if lasting != before else None
            before = lasting

    async def _decisions(self, resource: str, namespace: str, name: str) -> AsyncGenerator[_Event | None, None]:
        before: list[Any] = []
        while True:
            new, found = [], {}
            with contextlib.suppress(Unknown):  # it may come yet
                found = await self._state.explain(resource, None if namespace == "-" else namespace, name)
                new, before = news(before, found["decisions"]), found["decisions"]
            yield ("decisions", {**found, "decisions": new}) if new else None


async def _send(
    response: aiohttp.web.StreamResponse, looks: AsyncIterator[_Event | None], closing: asyncio.Event
) -> None:
    """Look again and again, and send what there is to tell, until the door closes."""
    now, last = asyncio.get_running_loop().time, 0.0
    async for event in looks:
        if event is not None or now() - last >= _HEARTBEAT:
            text = f"event: {event[0]}\ndata: {json.dumps(event[1])}\n\n" if event is not None else ": nothing new\n\n"
            async with asyncio.timeout(_PATIENCE):
                await response.write(text.encode())
            last = now()
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(closing.wait(), _INTERVAL)
            return


def news(before: list[Any], now: list[Any]) -> list[Any]:
    """What came to the end of a list that loses its first items."""
    keys = [(one["at"], one["what"]) for one in before]
    for start in range(len(keys)):
        rest = keys[start:]
        if [(one["at"], one["what"]) for one in now[: len(rest)]] == rest:
            return now[len(rest) :]
    return now


def _lasting(data: Any) -> Any:
    """Data without what moves by itself."""
    if isinstance(data, dict):
        return {key: _lasting(value) for key, value in data.items() if key not in _MOVING}
    return [_lasting(item) for item in data] if isinstance(data, list) else data
