"""
Objects: pages of what controllers have, by state.

Takes an operator and a query; gives rows as plain data: by controller, and in the order in which objects came to be
known, or came into the state that is asked for. No more is looked at than a page needs, and the loop is free in
between.
"""

from __future__ import annotations

import asyncio
import dataclasses
import functools
import hashlib
import re
import urllib.parse
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from opkit._core.api.body import Raw, is_deleting, metadata, reference
from opkit._core.timing.clock import Clock, time_of
from opkit._endpoints.status.controllers import AtWork, ObjectState, at_work
from opkit._endpoints.status.formatting import because
from opkit._runtime.controller.failure_events import alike
from opkit._workqueue.requests import Request

if TYPE_CHECKING:
    from opkit._runtime.operator import Operator

LONGEST = 1000
"""Rows of a page at most."""

NUMBER = re.compile(r"[0-9]{1,10}")
"""What is read as a number. Python refuses those of thousands of digits, which fit into an address."""

# So many objects are looked at before the loop may do something else.
_SLICE = 500

# So many rows are made, which costs more.
_ROWS = 50


@dataclasses.dataclass(frozen=True, slots=True)
class Query:
    """What is asked for."""

    controller: str | None = None
    state: ObjectState | None = None
    text: str = ""
    """Parts of `namespace/name`, in any order and case."""
    limit: int = 200
    after: str = ""
    """Where the page before ended, as it was given."""
    way: str = ""
    """Those that fail in this way, by its id among the failures."""
    is_ours: bool = False
    """Only those on which this replica works, where several share them."""

    @classmethod
    def parse(cls, given: Mapping[str, str]) -> Query:
        """Read a query string. Raises `ValueError` in one line."""
        limit, state = given.get("limit", "200"), given.get("state") or None
        if not (NUMBER.fullmatch(limit) and 0 < int(limit) <= LONGEST):
            raise ValueError(f"limit must be a number from 1 to {LONGEST}, not {limit!r}")
        if state is not None and state not in list(ObjectState):
            raise ValueError(f"state must be one of {', '.join(ObjectState)}, not {state!r}")
        if unknown := given.keys() - {"controller", "state", "q", "limit", "after", "way", "ours"}:
            raise ValueError(f"there is no parameter {min(unknown)!r}")
        return cls(
            controller=given.get("controller") or None,
            state=ObjectState(state) if state is not None else None,
            text=given.get("q", ""),
            limit=int(limit),
            after=given.get("after", ""),
            way=given.get("way", ""),
            is_ours=bool(given.get("ours")),
        )

    def as_text(self) -> str:
        """The query string that is read as this query."""
        given = {
            "controller": self.controller,
            "state": self.state,
            "q": self.text,
            "limit": self.limit,
            "after": self.after,
            "way": self.way,
            "ours": "1" if self.is_ours else "",
        }
        return urllib.parse.urlencode({name: value for name, value in given.items() if value})

    @property
    def place(self) -> tuple[str, int, str]:
        """Where to begin: the controller, and the position and UID of the last object that was shown of it."""
        controller, *rest = self.after.rsplit(" ", 2)
        return (controller, int(rest[0]), rest[1]) if len(rest) == 2 and NUMBER.fullmatch(rest[0]) else ("", -1, "")


async def page(operator: Operator, query: Query) -> dict[str, Any]:
    """The objects that are asked for; `next` is where the next page begins, or `None`."""
    rows: list[dict[str, Any]] = []
    begin, position, uid = query.place
    last = ""
    for one in at_work(operator):
        if one.name < begin or query.controller not in (None, one.name):
            continue
        uids = one.uids(query.state)
        start = _after(uids, position, uid) if one.name == begin else 0
        async for place, raw in _matching(one, query, uids, start):
            if len(rows) == query.limit:
                return {"objects": rows, "next": last}
            rows.append(row(one, uids[place], raw, operator.clock))
            if len(rows) % _ROWS == 0:
                await asyncio.sleep(0)
            last = f"{one.name} {place} {uids[place]}"
    return {"objects": rows, "next": None}


def _after(uids: list[str], position: int, uid: str) -> int:
    """Where to go on after an object, which may have moved since, or be gone."""
    if position < len(uids) and uids[position] == uid:
        return position + 1
    return uids.index(uid) + 1 if uid in uids else position


async def _matching(one: AtWork, query: Query, uids: list[str], start: int) -> AsyncIterator[tuple[int, Raw]]:
    """The objects that match a query, with their positions."""
    for place in range(start, len(uids)):
        if place % _SLICE == _SLICE - 1:
            await asyncio.sleep(0)
        raw = one.body(uids[place])
        if raw is not None and _matches(one, query, uids[place], raw):
            yield place, raw


@functools.lru_cache(maxsize=10_000)  # those of many objects are looked up again and again
def way_id(message: str) -> str:
    """The id of the way in which something fails: the same for all messages that say the same."""
    return hashlib.blake2s(alike(message).encode("utf-8", "replace"), digest_size=6).hexdigest()


def _matches(one: AtWork, query: Query, uid: str, raw: Raw) -> bool:
    if query.text and not _has_words(reference(raw).lower(), query.text.lower().split()):
        return False
    if query.way and way_id(one.controller.results.failing.get(uid, "")) != query.way:
        return False
    if query.is_ours and one.request(uid) is None and not one.controller.is_ours(raw):
        return False
    if query.state is ObjectState.TERMINATING and not is_deleting(raw):
        return False
    if query.state is ObjectState.SCHEDULED:
        request = one.request(uid)
        if request is None or one.state_of(request) is not ObjectState.SCHEDULED:
            return False
    return one.controller.view.shows_all or one.controller.view.matches(raw)


def _has_words(text: str, words: Sequence[str]) -> bool:
    return all(word in text for word in words)


def row(one: AtWork, uid: str, raw: Raw, clock: Clock) -> dict[str, Any]:
    """One object, as one controller has it."""
    request, results, meta = one.request(uid), one.controller.results, metadata(raw)
    state = one.state_of(request) if request is not None else None
    began = request.started if request is not None and state is ObjectState.RUNNING else results.last_run.get(uid)
    return {
        "controller": one.name,
        "resource": one.room.resource.kind_name,
        "namespace": meta.get("namespace"),
        "name": meta.get("name"),
        "uid": uid,
        "state": state,
        "due_in": _due_in(request, state, one.now),
        "attempt": request.attempt if request is not None else None,
        "triggers": sorted(request.triggers) if request is not None else [],
        "because": because(request.triggers) if request is not None else None,
        "since": time_of(clock, began) if began is not None else None,
        "failing": uid in results.failing,
        "message": results.failing.get(uid),
        "terminating": is_deleting(raw) or uid not in one.controller.store,
    }


def _due_in(request: Request | None, state: ObjectState | None, now: float) -> float | None:
    return None if request is None or state is ObjectState.RUNNING else round(max(0.0, request.due - now), 3)
