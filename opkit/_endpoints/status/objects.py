"""
List the controllers' objects in pages, filtered by state, name or error message.

Rows are ordered by controller, then by when the object was first seen or entered the requested state. The scan stops
when the page is full, and regularly yields to the event loop.
"""

import asyncio
import dataclasses
import functools
import hashlib
import re
import urllib.parse
from collections.abc import AsyncIterator, Callable, Mapping
from typing import Any, NamedTuple

from opkit._core.api.body import Raw, is_deleting, metadata, reference
from opkit._core.timing.clock import Clock, time_of
from opkit._endpoints.status.controllers import ControllerSnapshot, ObjectState, snapshots
from opkit._endpoints.status.formatting import describe_triggers
from opkit._endpoints.status.hosted import HostedSnapshot
from opkit._runtime.recorder.failure_events import normalize_message
from opkit._workqueue.requests import Request
lazy from opkit._runtime.operator import Operator

MAX_PAGE_SIZE = 1000
"""The maximum number of objects in one page of results."""

NUMBER = re.compile(r"[0-9]{1,10}")
"""A numeric query parameter. It has at most ten digits, because `int` raises an error for very long ones."""

# The number of objects examined before yielding to the event loop.
_SLICE = 500

# The number of rows built before yielding; building costs more than examining.
_ROWS = 50


@dataclasses.dataclass(frozen=True, slots=True)
class Query:
    """Store the filter and paging parameters of a `GET /api/v1/objects` request."""

    controller: str | None = None
    state: ObjectState | None = None
    text: str = ""
    """Search words, separated by spaces. Each must occur in the object's `namespace/name`, ignoring case."""
    limit: int = 200
    after: str = ""
    """The paging cursor: the `next` value from the response with the previous page."""
    error_id: str = ""
    """Selects the objects that fail with this error. It is a hash from `/api/v1/failures`."""
    is_ours: bool = False
    """Whether to list only the objects assigned to this replica."""

    @classmethod
    def parse(cls, given: Mapping[str, str]) -> Query:
        """Parse query parameters. Raises `ValueError`."""
        limit, state = given.get("limit", "200"), given.get("state") or None
        if not (NUMBER.fullmatch(limit) and 0 < int(limit) <= MAX_PAGE_SIZE):
            raise ValueError(f"the query parameter limit must be a number from 1 to {MAX_PAGE_SIZE}, not {limit!r}")
        if state is not None and state not in list(ObjectState):
            raise ValueError(f"the query parameter state must be one of {', '.join(ObjectState)}, not {state!r}")
        if unknown := given.keys() - {"controller", "state", "q", "limit", "after", "way", "ours"}:
            raise ValueError(f"unknown parameter {min(unknown)!r}")
        return cls(
            controller=given.get("controller") or None,
            state=ObjectState(state) if state is not None else None,
            text=given.get("q", ""),
            limit=int(limit),
            after=given.get("after", ""),
            error_id=given.get("way", ""),
            is_ours=bool(given.get("ours")),
        )

    def as_text(self) -> str:
        given = {
            "controller": self.controller,
            "state": self.state,
            "q": self.text,
            "limit": self.limit,
            "after": self.after,
            "way": self.error_id,
            "ours": "1" if self.is_ours else "",
        }
        return urllib.parse.urlencode({name: value for name, value in given.items() if value})

    @property
    def cursor(self) -> tuple[str, int, str]:
        """Return the controller, list index and UID of the last object on the previous page."""
        controller, *rest = self.after.rsplit(" ", 2)
        return (controller, int(rest[0]), rest[1]) if len(rest) == 2 and NUMBER.fullmatch(rest[0]) else ("", -1, "")


class Listing(NamedTuple):
    """Give access to the objects of one controller, or to those of the hosted kopf handlers."""

    name: str
    uids: Callable[[ObjectState | None], list[str]]
    """Return the UIDs of the objects that may be in a state."""
    failing: Mapping[str, str]
    """The error messages by UID."""
    row: Callable[[str, Query], dict[str, Any] | None]
    """Return an object's row, or `None` if it is gone or does not match the query."""


def listings(operator: Operator) -> list[Listing]:
    """Return the listing of each controller, sorted by name."""
    found = [
        Listing(one.name, one.uids, one.controller.failing, functools.partial(_own_row, one, operator.clock))
        for one in snapshots(operator)
    ]
    if (hosted := HostedSnapshot.of(operator)) is not None:
        found.append(Listing(hosted.name, hosted.uids, hosted.failing, functools.partial(_hosted_row, hosted)))
    return sorted(found, key=lambda one: one.name)


def _own_row(snapshot: ControllerSnapshot, clock: Clock, uid: str, query: Query) -> dict[str, Any] | None:
    raw = snapshot.body(uid)
    return row(snapshot, uid, raw, clock) if raw is not None and _matches(snapshot, query, uid, raw) else None


def _hosted_row(snapshot: HostedSnapshot, uid: str, query: Query) -> dict[str, Any] | None:
    one = snapshot.objects.get(uid)
    return snapshot.row(one, query.state) if one is not None and _has_text(query, one.body) else None


async def page(operator: Operator, query: Query) -> dict[str, Any]:
    """Return one page of matching objects. `next` is the cursor for the following page, or `None`."""
    rows: list[dict[str, Any]] = []
    begin, position, uid = query.cursor
    last = ""
    for listing in listings(operator):
        if listing.name < begin or query.controller not in (None, listing.name):
            continue
        uids = listing.uids(query.state)
        start = _next_page_start(uids, position, uid) if listing.name == begin else 0
        async for index, found in _matching(listing, query, uids, start):
            if len(rows) == query.limit:
                return {"objects": rows, "next": last}
            rows.append(found)
            if len(rows) % _ROWS == 0:
                await asyncio.sleep(0)
            last = f"{listing.name} {index} {uids[index]}"
    return {"objects": rows, "next": None}


def _next_page_start(uids: list[str], position: int, uid: str) -> int:
    """
    Return the index in `uids` at which the next page starts.

    The previous page ended with `uid` at `position`, but that object may have moved or been deleted since.
    """
    if position < len(uids) and uids[position] == uid:
        return position + 1
    return uids.index(uid) + 1 if uid in uids else position


async def _matching(
    listing: Listing, query: Query, uids: list[str], start: int
) -> AsyncIterator[tuple[int, dict[str, Any]]]:
    """Yield the index in `uids` and the row of each object that matches the query."""
    for index in range(start, len(uids)):
        if index % _SLICE == _SLICE - 1:
            await asyncio.sleep(0)
        if query.error_id and group_id(listing.failing.get(uids[index], "")) != query.error_id:
            continue
        if (found := listing.row(uids[index], query)) is not None:
            yield index, found


@functools.lru_cache(maxsize=10_000)  # the same messages recur in every query
def group_id(message: str) -> str:
    """
    Return a short hash of an error message, by which failing objects are grouped.

    Messages that differ only in words with digits have the same hash.
    """
    return hashlib.blake2s(normalize_message(message).encode("utf-8", "replace"), digest_size=6).hexdigest()


def _matches(snapshot: ControllerSnapshot, query: Query, uid: str, raw: Raw) -> bool:
    if not _has_text(query, raw):
        return False
    if query.is_ours and snapshot.request(uid) is None and not snapshot.served.selection.is_ours(raw):
        return False
    if query.state is ObjectState.TERMINATING and not is_deleting(raw):
        return False
    if query.state is ObjectState.PAUSED and not _paused_by(snapshot, uid, raw):
        return False
    if query.state is ObjectState.SCHEDULED:
        request = snapshot.request(uid)
        if request is None or snapshot.state_of(request) is not ObjectState.SCHEDULED:
            return False
    return snapshot.controller.selector.view.shows_all or snapshot.controller.selector.view.matches(raw)


def _paused_by(snapshot: ControllerSnapshot, uid: str, raw: Raw) -> str | None:
    return snapshot.controller.selector.paused_by(raw) if uid in snapshot.controller.store else None


def _has_text(query: Query, raw: Raw) -> bool:
    return all(word in reference(raw).lower() for word in query.text.lower().split())


def row(snapshot: ControllerSnapshot, uid: str, raw: Raw, clock: Clock) -> dict[str, Any]:
    """Return an object's reconcile state in one controller, as an item of the `/api/v1/objects` response."""
    request, controller, meta = snapshot.request(uid), snapshot.controller, metadata(raw)
    state = snapshot.state_of(request) if request is not None else None
    began = request.started if request is not None and state is ObjectState.RUNNING else controller.last_runs.get(uid)
    paused_by = _paused_by(snapshot, uid, raw)
    return {
        "controller": snapshot.name,
        "resource": snapshot.served.resource.kind_name,
        "namespace": meta.get("namespace"),
        "name": meta.get("name"),
        "uid": uid,
        "state": state,
        "due_in": _due_in(request, state, snapshot.now),
        "priority": None if request is None else "low" if request.low_priority else "high",
        "attempt": request.attempt if request is not None else None,
        "triggers": sorted(request.triggers) if request is not None else [],
        "because": describe_triggers(request.triggers) if request is not None else None,
        "since": time_of(clock, began) if began is not None else None,
        "failing": uid in controller.failing,
        "message": controller.failing.get(uid),
        "terminating": is_deleting(raw) or uid not in snapshot.controller.store,
        "paused": paused_by is not None,
        "paused_by": paused_by,
        "throttled": uid in controller.throttled,
    }


def _due_in(request: Request | None, state: ObjectState | None, now: float) -> float | None:
    return None if request is None or state is ObjectState.RUNNING else round(max(0.0, request.due - now), 3)
