"""
Stream the operator's summary, or one object's events, reconciles and writes, to clients as server-sent events.

The data is checked for changes once per second. Nothing is computed for a client that is not reading, and such a client
is eventually disconnected.
"""

import asyncio
import collections
import contextlib
import json
from collections.abc import AsyncGenerator, AsyncIterator
from typing import Any

import aiohttp.web

from opkit._endpoints.server.listeners import CLOSING
from opkit._endpoints.status.explain import UnknownObject
from opkit._endpoints.status.state import StatusSource

MAX_STREAMS = 20
"""The maximum number of server-sent event streams that can be open at once."""

_INTERVAL = 1.0

# Seconds without events before a keep-alive comment is sent.
_HEARTBEAT = 5.0

# Seconds that a write may block on a client that is not reading. At most one socket buffer is pending.
_WRITE_TIMEOUT = 10.0

# Fields that change with time alone.
_VOLATILE_FIELDS = frozenset({"time", "uptime", "lag", "silent_for", "due_in"})


_Event = tuple[str, dict[str, Any]]


class EventStreams:
    """Serve the status API's server-sent event streams, and limit their number."""

    def __init__(self, state: StatusSource) -> None:
        self._state = state
        self._open = 0

    async def handle(self, request: aiohttp.web.Request, headers: dict[str, str]) -> aiohttp.web.StreamResponse:
        """Stream server-sent events until the client disconnects or the HTTP server shuts down."""
        if self._open >= MAX_STREAMS:
            return aiohttp.web.json_response(
                {"message": "too many clients are streaming status updates; try again later"},
                status=503,
                headers=headers,
            )
        given = request.query.get("object")
        place = given.split("/") if given is not None else None
        if place is not None and len(place) != 3:
            message = (
                "the query parameter `object` must be RESOURCE/NAMESPACE/NAME, with - as the namespace of a "
                "cluster-scoped object"
            )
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
        except ConnectionError, TimeoutError:
            pass  # the client disconnected or stopped reading
        finally:
            self._open -= 1
        return response

    async def _overviews(self) -> AsyncGenerator[_Event | None]:
        before = None
        while True:
            try:
                now = await self._state.overview()
            except aiohttp.web.HTTPException:  # no child process responds, and the status line is already sent
                yield None
                continue
            stable = _without_volatile_fields(now)
            yield ("overview", now) if stable != before else None
            before = stable

    async def _decisions(self, resource: str, namespace: str, name: str) -> AsyncGenerator[_Event | None]:
        before: list[Any] = []
        while True:
            new, found = [], {}
            with contextlib.suppress(UnknownObject):  # the object may be created later
                found = await self._state.explain(resource, None if namespace == "-" else namespace, name)
                new, before = new_entries(before, found["decisions"]), found["decisions"]
            yield ("decisions", {**found, "decisions": new}) if new else None


async def _send(
    response: aiohttp.web.StreamResponse, events: AsyncIterator[_Event | None], closing: asyncio.Event
) -> None:
    """Write any new server-sent event once a second, until the server shuts down."""
    now, last = asyncio.get_running_loop().time, 0.0
    async for event in events:
        if event is not None or now() - last >= _HEARTBEAT:
            text = f"event: {event[0]}\ndata: {json.dumps(event[1])}\n\n" if event is not None else ": nothing new\n\n"
            async with asyncio.timeout(_WRITE_TIMEOUT):
                await response.write(text.encode())
            last = now()
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(closing.wait(), _INTERVAL)
            return


def new_entries(before: list[Any], now: list[Any]) -> list[Any]:
    """Return the entries that a log has gained since its earlier copy. Any entry may have been dropped."""
    known, new = collections.Counter((one["at"], one["what"]) for one in before), []
    for one in now:
        known[key := (one["at"], one["what"])] -= 1
        if known[key] < 0:
            new.append(one)
    return new


def _without_volatile_fields(data: Any) -> Any:
    """Return status data without the fields that change all the time, such as `uptime`, so that it can be compared."""
    if isinstance(data, dict):
        return {key: _without_volatile_fields(value) for key, value in data.items() if key not in _VOLATILE_FIELDS}
    return [_without_volatile_fields(item) for item in data] if isinstance(data, list) else data
