"""
List the controllers' objects in pages, filtered by state, name or error message.

Rows are ordered by controller, then by when the object was first seen or entered the requested state. The scan stops
when the page is full, and regularly yields to the event loop.
"""

import asyncio
import functools
import hashlib
import itertools
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from opkit._core.api.body import Raw
from opkit._core.api.conditions import false_ready
from opkit._core.timing.clock import Clock
from opkit._endpoints.status.controllers import ControllerSnapshot, ObjectState, snapshots
from opkit._endpoints.status.hosted import HostedSnapshot
from opkit._endpoints.status.query import MAX_PAGE_SIZE, Query
from opkit._endpoints.status.rows import row
from opkit._runtime.recorder.failure_events import normalize_message
lazy from opkit._runtime.operator import Operator

# The number of objects examined before yielding to the event loop.
_SLICE = 500

# The number of rows built before yielding; building costs more than examining.
_ROWS = 50


class Listing(NamedTuple):
    """Give access to the objects of one controller, or to those of the hosted kopf handlers."""

    name: str
    uids: Callable[[ObjectState | None], list[str]]
    """Return the UIDs of the objects that may be in a state."""
    failing: Mapping[str, str]
    """The error messages by UID."""
    names: Callable[[], Iterable[tuple[str, str | None, str]]]
    """Return the UID, the namespace and the name of each object."""
    matches: Callable[[str, Query], bool]
    """Return whether an object matches a query, apart from its name."""
    row: Callable[[str, ObjectState | None], dict[str, Any] | None]
    """Return an object's row for a list of the objects in a state, or `None` if it no longer belongs there."""


type Candidates = Sequence[tuple[Listing, list[str]]]
"""Each listing with the UIDs of those of its objects that may match a query."""


def listings(operator: Operator) -> list[Listing]:
    """Return the listing of each controller, sorted by name."""
    found = [_own_listing(one, operator.clock) for one in snapshots(operator)]
    if (hosted := HostedSnapshot.of(operator)) is not None:
        found.append(_hosted_listing(hosted))
    return sorted(found, key=lambda one: one.name)


def _own_listing(snapshot: ControllerSnapshot, clock: Clock) -> Listing:
    def own_row(uid: str, state: ObjectState | None) -> dict[str, Any] | None:
        # The cache has the response to the operator's own write before the watch reports it.
        if (raw := snapshot.body(uid)) is None or (state is ObjectState.NOT_READY and false_ready(raw) is None):
            return None
        return row(snapshot, uid, raw, clock)

    matches = functools.partial(_matches, snapshot)
    return Listing(snapshot.name, snapshot.uids, snapshot.controller.failing, snapshot.names, matches, own_row)


def _hosted_listing(snapshot: HostedSnapshot) -> Listing:
    def matches(uid: str, query: Query) -> bool:
        return uid in snapshot.objects

    def hosted_row(uid: str, state: ObjectState | None) -> dict[str, Any] | None:
        one = snapshot.objects.get(uid)
        return None if one is None else snapshot.row(one, state)

    return Listing(snapshot.name, snapshot.uids, snapshot.failing, snapshot.names, matches, hosted_row)


async def page(operator: Operator, query: Query) -> dict[str, Any]:
    """Return one page of matching objects. `next` is the cursor for the following page, or `None`."""
    chosen = [one for one in listings(operator) if query.controller in (None, one.name)]
    candidates = [(listing, await _candidates(listing, query)) for listing in chosen if listing.name >= query.cursor[0]]
    found = await _rows(candidates, query)
    if query.has_total:
        found["total"] = await _count(candidates, query)
        found["namespaces"] = await _namespaces(chosen)
    return found


async def _candidates(listing: Listing, query: Query) -> list[str]:
    """Return the UIDs of the objects that have a matching name, and may be in the requested state."""
    await asyncio.sleep(0)
    uids = listing.uids(query.state)
    if not (uids and (query.text or query.namespace)):
        return uids
    named = set[str]()
    async for batch in _batches(listing.names()):
        named.update(uid for uid, namespace, name in batch if query.matches_name(namespace, name))
    return [uid async for batch in _batches(uids) for uid in batch if uid in named]


async def _batches[T](items: Iterable[T]) -> AsyncIterator[tuple[T, ...]]:
    """Yield the items in batches, and let the event loop run before and after each."""
    await asyncio.sleep(0)
    for batch in itertools.batched(items, _SLICE, strict=False):
        yield batch
        await asyncio.sleep(0)


async def _rows(candidates: Candidates, query: Query) -> dict[str, Any]:
    rows: list[dict[str, Any]] = []
    begin, position, uid = query.cursor
    last = ""
    for listing, uids in candidates:
        start = _next_page_start(uids, position, uid) if listing.name == begin else 0
        async for index in _matching(listing, query, uids, start):
            if len(rows) == query.limit:
                return {"objects": rows, "next": last}
            if (found := listing.row(uids[index], query.state)) is None:
                continue
            rows.append(found)
            if len(rows) % _ROWS == 0:
                await asyncio.sleep(0)
            last = f"{listing.name} {index} {uids[index]}"
    return {"objects": rows, "next": None}


async def _count(candidates: Candidates, query: Query) -> int:
    """Count the matching objects. One that several controllers have counts once, although it has a row for each."""
    found = set[str]()
    for listing, uids in candidates:
        async for index in _matching(listing, query, uids, 0):
            found.add(uids[index])
    return len(found)


async def _namespaces(chosen: Sequence[Listing]) -> list[str]:
    found = set[str]()
    for listing in chosen:
        async for batch in _batches(listing.names()):
            found.update(namespace for _, namespace, _ in batch if namespace)
    return sorted(found)[:MAX_PAGE_SIZE]


def _next_page_start(uids: list[str], position: int, uid: str) -> int:
    """
    Return the index in `uids` at which the next page starts.

    The previous page ended with `uid` at `position`, but that object may have moved or been deleted since.
    """
    if position < len(uids) and uids[position] == uid:
        return position + 1
    return uids.index(uid) + 1 if uid in uids else position


async def _matching(listing: Listing, query: Query, uids: list[str], start: int) -> AsyncIterator[int]:
    """Yield the index in `uids` of each object that matches the query."""
    for index in range(start, len(uids)):
        if (index - start) % _SLICE == 0:
            await asyncio.sleep(0)
        if query.error_id and group_id(listing.failing.get(uids[index], "")) != query.error_id:
            continue
        if listing.matches(uids[index], query):
            yield index


@functools.lru_cache(maxsize=10_000)  # the same messages recur in every query
def group_id(message: str) -> str:
    """
    Return a short hash of an error message, by which failing objects are grouped.

    Messages that differ only in words with digits have the same hash.
    """
    return hashlib.blake2s(normalize_message(message).encode("utf-8", "replace"), digest_size=6).hexdigest()


def _matches(snapshot: ControllerSnapshot, uid: str, query: Query) -> bool:
    if query.state is ObjectState.SCHEDULED:
        request = snapshot.request(uid)
        if request is None or snapshot.state_of(request) is not ObjectState.SCHEDULED:
            return False
    # Most queries need no body, which the cache may have to decode.
    needs_body = query.is_ours or query.state is ObjectState.PAUSED or not snapshot.controller.selector.view.shows_all
    if not needs_body and uid in snapshot.controller.store:
        return True
    raw = snapshot.body(uid)
    return raw is not None and _body_matches(snapshot, uid, raw, query)


def _body_matches(snapshot: ControllerSnapshot, uid: str, raw: Raw, query: Query) -> bool:
    if query.is_ours and snapshot.request(uid) is None and not snapshot.served.selection.is_ours(raw):
        return False
    if query.state is ObjectState.PAUSED and not snapshot.paused_by(uid, raw):
        return False
    return snapshot.controller.selector.view.shows_all or snapshot.controller.selector.view.matches(raw)
