"""
Implement the shared work queue protocol, `QueueBackend`, on Redis 6.2 or newer, or on Valkey.

A Lua script orders the queue entries and assigns them to workers. Two entries for the same object are merged in Python,
and the result is stored only if the queued entry is still unchanged.
"""

import asyncio
import contextlib
import dataclasses
import json
import math
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence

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
from opkit.errors import QueueBackendError

_BATCH = 500
"""The maximum number of queue updates per Lua script call, because a running script blocks all other Redis clients."""

_MAX_SECONDS = 1e9
"""The largest delay in seconds, positive or negative, that is sent to Redis. Larger ones are clamped."""


@dataclasses.dataclass(slots=True)
class _Change:
    """Describe one atomic queue update: releasing a worker's claim on an object, storing an entry, or both."""

    hold: Claim | None
    entry: Entry | None
    waiting: str = ""
    """The entry that Redis last reported for the same object and controller, to merge with; or empty."""
    since: int = 0
    """The server's time in microseconds from which the entry's delays count; 0 for when it is stored."""

    def row(self) -> list[object]:
        """Return this queue update as an argument for the Lua script."""
        held = None if self.hold is None else _held(self.hold)
        entry = self.entry
        if entry is None:
            return [held, None]
        if self.waiting:
            entry = merge_entries(_read(entry.key, self.waiting, self.since), entry)
        rest = _microseconds(entry.request.due)
        return [held, [*entry.key, self.waiting, self.since, rest, entry.priority, to_text(entry, 0.0)]]


@dataclasses.dataclass(slots=True)
class _RedisWakeup:
    """Track whether a controller's shared queue may have new work since this worker last fetched entries from it."""

    event: asyncio.Event = dataclasses.field(default_factory=asyncio.Event)
    next_due: float = math.inf
    """The server's time in microseconds at which this worker next checks. Later work needs no wake-up."""


def _microseconds(seconds: float) -> int:
    return round(min(max(seconds, -_MAX_SECONDS), _MAX_SECONDS) * 1e6)


def _held(hold: Claim) -> list[object]:
    return [hold.entry.resource, hold.entry.request.key, str(hold.token)]


def _read(place: EntryKey, stored: str, now: int) -> Entry:
    """Decode a queue entry that was stored in Redis, and make its times relative to the server time `now`."""
    _, since, due, text = stored.split(" ", 3)
    return from_text(text, place, (int(due) - int(since)) / 1e6, (now - int(since)) / 1e6)


def _read_hold(resource: str, uid: str, stored: str, now: int) -> Waiting:
    """Decode the Redis record of a queue entry that a worker has claimed and is processing."""
    _, until, names, entry = stored.split("\n", 3)
    controller, holder = json.loads(names)
    left = max(0.0, (int(until) - now) / 1e6)
    return Waiting(_read(EntryKey(resource, controller, uid), entry, now), holder, left)


class RedisBackend:
    """Store a queue in Redis or Valkey. Raises `QueueBackendError` if redis-py is not installed."""

    def __init__(self, url: str, *, name: str = "opkit") -> None:
        try:
            from opkit._sharedqueue.backends.redis.connections import RedisConnections
        except ImportError:
            raise QueueBackendError("a queue in Redis needs redis-py: pip install redis") from None
        if not name or "}" in name:
            raise QueueBackendError(f"the name of a queue in Redis must be non-empty and without braces, not {name!r}")
        self._connections = RedisConnections(url, name, self._on_notification)
        self._wakeups: defaultdict[tuple[str, str], _RedisWakeup] = defaultdict(_RedisWakeup)

    async def open(self) -> None:
        await self._connections.open()

    async def close(self) -> None:
        await self._connections.close()

    async def identity(self) -> str:
        return await self._connections.identity()

    async def record_operator(self, name: str) -> str:
        _, recorded = await self._connections.run("record_operator", name)
        return str(recorded)

    async def put(self, entries: Sequence[Entry]) -> None:
        await self._change([_Change(None, entry) for entry in entries])

    async def done(self, ends: Sequence[Completion]) -> Sequence[Claim]:
        lost = await self._change([_Change(end.claim, end.next_entry) for end in ends])
        return [change.hold for change in lost if change.hold is not None]

    async def _change(self, changes: Sequence[_Change]) -> list[_Change]:
        """Apply each queue update atomically, and return those that failed because the worker's claim was lost."""
        lost = []
        for start in range(0, len(changes), _BATCH):
            left = changes[start : start + _BATCH]
            while left:
                now, gone, outdated = await self._connections.run("change", [change.row() for change in left])
                lost += [left[number - 1] for number in gone]
                again = []
                for number, waiting in outdated:
                    change = left[number - 1]
                    change.waiting, change.since = waiting, change.since or now
                    again.append(change)
                left = again
        return lost

    async def take(
        self, resource: str, controller: str, limit: int, *, holder: str, hold: float, low_limit: int | None = None
    ) -> ClaimResult:
        wakeup = self._wakeups[resource, controller]
        wakeup.event.clear()
        wakeup.next_due = math.inf
        now, found, next_due = await self._connections.run(
            "take", resource, controller, limit, holder, _microseconds(hold), low_limit
        )
        holds = [
            Claim(_read(EntryKey(resource, controller, uid), stored, now), int(token)) for uid, token, stored in found
        ]
        if next_due is None:
            return ClaimResult(holds)
        wakeup.next_due = int(next_due)
        return ClaimResult(holds, (int(next_due) - now) / 1e6)

    def _on_notification(self, message: str | None) -> None:
        """Wake the controller that a message has work for, or all if `None` means that some were missed."""
        if message is None:
            for wakeup in self._wakeups.values():
                wakeup.event.set()
            return
        due, _, queue = message.partition(" ")
        resource, controller = json.loads(queue)
        wakeup = self._wakeups[resource, controller]
        if int(due) < wakeup.next_due:
            wakeup.event.set()

    async def wait(self, resource: str, controller: str, timeout: float) -> None:
        await self._connections.wait_subscribed()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                await self._wakeups[resource, controller].event.wait()

    async def extend(self, holds: Sequence[Claim], hold: float) -> Sequence[Claim]:
        _, lost = await self._connections.run("extend", [_held(one) for one in holds], _microseconds(hold))
        return [holds[number - 1] for number in lost]

    async def reclaim(self, delay: Callable[[Entry], float]) -> Sequence[Entry]:
        now, found = await self._connections.run("expired")
        changes = []
        for resource, uid, stored in found:
            entry = _read_hold(resource, uid, stored, now).entry
            changes.append(_Change(Claim(entry, int(stored.partition("\n")[0])), after_expiry(entry, delay)))
        # Another client may have reclaimed some first.
        lost = {id(change) for change in await self._change(changes)}
        return [change.hold.entry for change in changes if change.hold is not None and id(change) not in lost]

    async def cancel(self, places: Sequence[EntryKey]) -> None:
        await self._connections.run("cancel", places)

    async def waiting(
        self, resource: str | None = None, uid: str | None = None, limit: int = 1000
    ) -> Sequence[Waiting]:
        now, held, entries = await self._connections.run("waiting", resource, uid, limit)
        found = [_read_hold(resource, uid, stored, now) for resource, uid, stored in held]
        found += [Waiting(_read(EntryKey(*place), stored, now)) for *place, stored in entries]
        return found[:limit]

    async def failed_entries(self, limit: int) -> Sequence[Entry]:
        now, found = await self._connections.run("failed", limit)
        return [_read(EntryKey(*place), stored, now) for *place, stored in found]

    async def counts(self) -> Mapping[tuple[str, str], Counts]:
        _, found = await self._connections.run("counts")
        return {(resource, controller): Counts(*numbers) for resource, controller, *numbers in found if any(numbers)}
