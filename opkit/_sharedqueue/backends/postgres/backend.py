"""
Implement the shared work queue protocol, `QueueBackend`, on PostgreSQL.

Two queue entries for the same object are merged in Python, with optimistic concurrency: a statement writes the merged
entry only if the row is unchanged, and otherwise returns the current row.
"""

import asyncio
import contextlib
import json
import math
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from opkit._sharedqueue.backend import (
    Claim,
    ClaimResult,
    Completion,
    Counts,
    Entry,
    EntryKey,
    Waiting,
    after_expiry,
    merge_entries,
)
from opkit._sharedqueue.backends.encoding import from_text, to_text
from opkit._sharedqueue.backends.postgres import statements as sql
from opkit.errors import QueueBackendError

# Pass one JSON string, not an array per column, whose values the driver would inspect several times each.
_encode = json.JSONEncoder(separators=(",", ":")).encode

BATCH = 1000
"""The maximum number of queue entries per SQL statement. Larger batches would block other clients."""


_Key = tuple[str, int]
"""An object's UID, and the fencing token of the worker that has claimed it, or 0."""


class _Draft(NamedTuple):
    """Describe the queue entry to write for an object, and the row version that the write is conditional on."""

    entry: Entry | None
    version: str | None = None
    """The version (ctid and xmin) of the stored row that `entry` was merged with, or `None` to insert a new row."""


class PostgresBackend:
    """
    Store a shared work queue in the PostgreSQL schema `name`. Raises `QueueBackendError` if asyncpg is not installed.

    The role needs permission to create that schema, or all privileges on it if it exists. PgBouncer's transaction mode
    is unsupported, because LISTEN and settings need a session. With asynchronous replication, a failover can lose the
    record of which worker has claimed an object, and two workers can then reconcile that object at once.
    """

    def __init__(self, url: str, *, name: str = "opkit") -> None:
        try:
            from opkit._sharedqueue.backends.postgres.connections import PostgresConnections
        except ModuleNotFoundError:
            raise QueueBackendError("a queue in PostgreSQL needs asyncpg: pip install asyncpg") from None
        if not 0 < len(name.encode()) < 64:
            raise QueueBackendError(f"the name of a queue in PostgreSQL must have 1 to 63 bytes, not {name!r}")
        self._connections = PostgresConnections(url, name, self._on_notification)
        self._wakeups: defaultdict[tuple[str, str], _PostgresWakeup] = defaultdict(_PostgresWakeup)

    async def open(self) -> None:
        await self._connections.open()

    async def close(self) -> None:
        await self._connections.close()

    async def identity(self) -> str:
        await self._connections.fetch(sql.CHECK_WRITABLE)
        while not (rows := await self._connections.fetch(sql.IDENTITY)):
            await self._connections.fetch(sql.MARK)
        return str(rows[0][0])

    async def record_operator(self, name: str) -> str:
        (row,) = await self._connections.fetch(sql.RECORD_OPERATOR, name)
        return str(row["entry"])

    async def put(self, entries: Sequence[Entry]) -> None:
        for queue, batch in _batches(entries, lambda entry: (entry.resource, entry.controller)):
            await self._write(sql.PUT, queue, {(entry.request.key, 0): entry for entry in batch})

    async def take(
        self, resource: str, controller: str, limit: int, *, holder: str, hold: float, low_limit: int | None = None
    ) -> ClaimResult:
        wakeup = self._wakeups[resource, controller]
        fetch_number = wakeup.begin()
        arguments = (resource, controller, limit, holder, hold)
        if low_limit is None:
            *rows, others = await self._connections.fetch(sql.TAKE, *arguments)
        else:
            *rows, others = await self._connections.fetch(sql.TAKE_SPLIT, *arguments, low_limit)
        holds = [Claim(_entry(row, resource, controller), row["token"]) for row in rows]
        last = 2 if low_limit is None else 1
        holds.sort(key=lambda hold: (min(hold.entry.priority, last), hold.entry.request.due))
        if len(holds) < limit + (low_limit or 0):
            wakeup.end(fetch_number, others["rest"], others["is_stuck"])
        return ClaimResult(holds, others["rest"])

    async def wait(self, resource: str, controller: str, timeout: float) -> None:
        wakeup, until = self._wakeups[resource, controller], time.monotonic() + timeout
        while not wakeup.has_work.is_set() and (left := until - time.monotonic()) > 0:
            await self._connections.listen()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(min(left, sql.SILENCE)):
                    await wakeup.has_work.wait()

    def _on_notification(self, message: str | None) -> None:
        """Wake the controllers that a message has work for, or all if `None` means that some were missed."""
        try:
            resource, controller, due, is_over = json.loads(message or "")
        except ValueError, TypeError:
            # Another program or opkit version may use the same channel.
            for wakeup in self._wakeups.values():
                wakeup.has_work.set()
            return
        for place, wakeup in self._wakeups.items():
            if place[0] == resource:
                wakeup.notify(due if place[1] == controller else math.inf, is_over)

    async def extend(self, holds: Sequence[Claim], hold: float) -> Sequence[Claim]:
        given = [(one.entry.request.key, one.entry.resource, one.token) for one in holds]
        columns = [list(column) for column in zip(*sorted(given), strict=True)] or [[], [], []]
        kept = {tuple(row) for row in await self._connections.fetch(sql.EXTEND, *columns, hold)}
        return [one for one, key in zip(holds, given, strict=True) if key not in kept]

    async def done(self, ends: Sequence[Completion]) -> Sequence[Claim]:
        return await self._end(ends, is_overdue=False)

    async def _end(self, ends: Sequence[Completion], *, is_overdue: bool) -> list[Claim]:
        """
        Release workers' claims on queue entries, and return the claims that no longer existed.

        With `is_overdue`, release only the expired claims, and also return those that have not expired.
        """
        lost = []
        for queue, batch in _batches(ends, lambda end: (end.claim.entry.resource, end.claim.entry.controller)):
            holds = {(end.claim.entry.request.key, end.claim.token): end for end in batch}
            agains = {key: end.next_entry for key, end in holds.items()}
            lost += [holds[key].claim for key in await self._write(sql.END, queue, agains, is_overdue)]
        return lost

    async def _write(
        self, statement: str, queue: tuple[str, str], entries: Mapping[_Key, Entry | None], *more: object
    ) -> list[_Key]:
        """
        Write queue entries with an SQL statement. If one conflicts with a stored row, merge the two and retry.

        Return the keys for which the statement returned no row.
        """
        drafts = {key: _Draft(entry) for key, entry in entries.items()}
        silent: list[_Key] = []
        moment = None
        while drafts:
            notification = json.dumps([*queue, min(_due(draft) for draft in drafts.values()), statement is sql.END])
            # A common order prevents deadlocks.
            given = _encode([_row(key, drafts[key]) for key in sorted(drafts)])
            rows = await self._connections.fetch(statement, *queue, notification, moment, given, *more)
            silent += drafts.keys() - {(row["uid"], row["token"]) for row in rows}
            left = [row for row in rows if not row["is_over"]]
            drafts = {(row["uid"], row["token"]): _draft(row, queue, entries) for row in left}
            moment = left[0]["moment"] if left else None
        return silent

    async def reclaim(self, delay: Callable[[Entry], float]) -> Sequence[Entry]:
        ends = []
        for row in await self._connections.fetch(sql.OVERDUE):
            entry = _entry(row, row["resource"], row["controller"])
            ends.append(Completion(Claim(entry, row["token"]), after_expiry(entry, delay)))
        # Concurrent clients find the same rows, and only one of them requeues each.
        lost = {id(hold) for hold in await self._end(ends, is_overdue=True)}
        return [end.claim.entry for end in ends if id(end.claim) not in lost]

    async def cancel(self, places: Sequence[EntryKey]) -> None:
        for queue, batch in _batches(places, lambda place: place[:2]):
            await self._connections.fetch(sql.CANCEL, *queue, [place.uid for place in batch])

    async def waiting(
        self, resource: str | None = None, uid: str | None = None, limit: int = 1000
    ) -> Sequence[Waiting]:
        rows = await self._connections.fetch(sql.WAITING, resource, uid, limit)
        return [Waiting(_entry(row, row["resource"], row["controller"]), row["holder"], row["left"]) for row in rows]

    async def failed_entries(self, limit: int) -> Sequence[Entry]:
        rows = await self._connections.fetch(sql.FAILED, limit)
        return [_entry(row, row["resource"], row["controller"]) for row in rows]

    async def counts(self) -> Mapping[tuple[str, str], Counts]:
        rows = await self._connections.fetch(sql.COUNTS)
        return {(resource, controller): Counts(*numbers) for resource, controller, *numbers in rows}


class _PostgresWakeup:
    """Track whether a controller's shared queue may have new work since this worker last fetched entries from it."""

    def __init__(self) -> None:
        self.has_work = asyncio.Event()
        self._last_fetch = 0
        self.begin()

    def begin(self) -> int:
        """Reset the wake-up flag before a fetch, and return the fetch's sequence number."""
        self.has_work.clear()
        self._next, self._is_stuck = math.inf, True
        self._last_fetch += 1
        return self._last_fetch

    def end(self, fetch_number: int, next_in: float | None, is_stuck: bool) -> None:
        """
        Record what the fetch with sequence number `fetch_number` left in the queue, unless a newer fetch has begun.

        `next_in` is the seconds until the next entry is due. `is_stuck` means that due entries are blocked, because
        their objects are being reconciled.
        """
        if fetch_number == self._last_fetch:
            self._next = math.inf if next_in is None else time.monotonic() + next_in
            self._is_stuck = is_stuck

    def notify(self, due: float, is_over: bool) -> None:
        """
        Set the wake-up flag if a PostgreSQL notification means new work for this controller.

        That is the case if it announces a queue entry that is due before all known ones, or the end of a reconcile
        (`is_over`) that may have blocked an entry.
        """
        if time.monotonic() + due < self._next or (is_over and self._is_stuck):
            self.has_work.set()


def _batches[T](
    items: Iterable[T], queue_of: Callable[[T], tuple[str, str]]
) -> Iterator[tuple[tuple[str, str], list[T]]]:
    queues: defaultdict[tuple[str, str], list[T]] = defaultdict(list)
    for item in items:
        queues[queue_of(item)].append(item)
    for queue, found in queues.items():
        for start in range(0, len(found), BATCH):
            yield queue, found[start : start + BATCH]


def _due(draft: _Draft) -> float:
    return math.inf if draft.entry is None else draft.entry.request.due


def _row(key: _Key, draft: _Draft) -> dict[str, object]:
    """Convert a pending write to a JSON row for the SQL statement. The entry's times are relative to its due time."""
    uid, token = key
    if (entry := draft.entry) is None:
        return {"uid": uid, "token": token}
    due = entry.request.due
    return {
        "uid": uid,
        "token": token,
        "priority": entry.priority,
        "rest": due,
        "entry": to_text(entry, -due),
        "version": draft.version,
    }


def _entry(row: Any, resource: str, controller: str) -> Entry:
    return from_text(row["entry"], EntryKey(resource, controller, row["uid"]), 0.0, -row["rest"])


def _draft(row: Any, queue: tuple[str, str], entries: Mapping[_Key, Entry | None]) -> _Draft:
    """Return the queue write to retry after a conflict: the new entry, merged with the row that is stored now."""
    arriving = entries[row["uid"], row["token"]]
    if arriving is None or row["entry"] is None:
        return _Draft(arriving)
    return _Draft(merge_entries(_entry(row, *queue), arriving), row["version"])
