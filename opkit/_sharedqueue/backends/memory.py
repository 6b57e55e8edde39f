"""
Keep a shared work queue in memory, for tests and as the simplest example of a `QueueBackend` implementation.

Several clients in one event loop can share the data. The queue uses the loop's clock, so it works in virtual time.
"""

import asyncio
import contextlib
import dataclasses
import itertools
import uuid
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence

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
    shift_times,
)
from opkit.errors import QueueBackendUnavailable


@dataclasses.dataclass(slots=True)
class _Claim:
    """Represent a worker's exclusive, expiring claim on an object's queue entry."""

    entry: Entry
    token: int
    holder: str
    until: float


@dataclasses.dataclass(eq=False)
class Data:
    """Store the entries and claims that the clients share. Times are on the event loop's clock."""

    waiting: dict[EntryKey, Entry] = dataclasses.field(default_factory=dict)
    held: dict[tuple[str, str], _Claim] = dataclasses.field(default_factory=dict)
    tokens: Iterator[int] = dataclasses.field(default_factory=lambda: itertools.count(1))
    identity: str = dataclasses.field(default_factory=lambda: uuid.uuid4().hex)
    operator: str | None = None
    wakeups: dict[MemoryBackend, defaultdict[tuple[str, str], asyncio.Event]] = dataclasses.field(default_factory=dict)
    """The events that wake each waiting client when work arrives, by resource and controller."""

    def empty(self) -> None:
        """Drop all data, like a backend that restarts without persistence."""
        self.waiting.clear()
        self.held.clear()
        self.operator = None
        self.identity = uuid.uuid4().hex


class MemoryBackend:
    """Implement `QueueBackend` in memory. Pass another instance's `data` to share its queue."""

    def __init__(self, data: Data | None = None) -> None:
        self.data = data if data is not None else Data()
        self.is_cut = False
        """Whether to simulate an outage for this client."""

    def _now(self) -> float:
        """Return the event loop's time. Raises `QueueBackendUnavailable` during a simulated outage."""
        if self.is_cut:
            raise QueueBackendUnavailable("the in-memory queue is unavailable")
        return asyncio.get_running_loop().time()

    async def open(self) -> None:
        self._now()
        self.data.wakeups[self] = defaultdict(asyncio.Event)

    async def close(self) -> None:
        self.data.wakeups.pop(self, None)

    async def identity(self) -> str:
        self._now()
        return self.data.identity

    async def record_operator(self, name: str) -> str:
        self._now()
        if self.data.operator is None:
            self.data.operator = name
        return self.data.operator

    async def put(self, entries: Sequence[Entry]) -> None:
        now = self._now()
        for entry in entries:
            self._put(entry, now)

    def _put(self, entry: Entry, now: float) -> None:
        """Add an entry to the queue, merging it with any queued entry for the same object and controller."""
        arriving = shift_times(entry, now)
        waiting = self.data.waiting.get(entry.key)
        self.data.waiting[entry.key] = arriving if waiting is None else merge_entries(waiting, arriving)
        self._wake(entry.resource, entry.controller)

    def _wake(self, resource: str, controller: str) -> None:
        for wakeups in self.data.wakeups.values():
            wakeups[resource, controller].set()

    async def take(
        self, resource: str, controller: str, limit: int, *, holder: str, hold: float, low_limit: int | None = None
    ) -> ClaimResult:
        now, data = self._now(), self.data
        data.wakeups[self][resource, controller].clear()
        free = [
            entry
            for place, entry in data.waiting.items()
            if place[:2] == (resource, controller) and (resource, place.uid) not in data.held
        ]
        due = sorted((entry for entry in free if entry.request.due <= now), key=_by_urgency)
        chosen = due[:limit]
        if low_limit is not None:
            low = sorted((entry for entry in due if entry.priority), key=lambda entry: entry.request.due)
            chosen = [entry for entry in chosen if not entry.priority] + low[:low_limit]
        holds = []
        for entry in chosen:
            del data.waiting[entry.key]
            held = data.held[resource, entry.request.key] = _Claim(entry, next(data.tokens), holder, now + hold)
            holds.append(Claim(shift_times(entry, -now), held.token))
        if low_limit is None and len(due) > limit:
            return ClaimResult(holds)
        later = min((entry.request.due for entry in free if entry.request.due > now), default=None)
        return ClaimResult(holds, None if later is None else later - now)

    async def wait(self, resource: str, controller: str, timeout: float) -> None:
        self._now()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                await self.data.wakeups[self][resource, controller].wait()
        self._now()

    async def extend(self, holds: Sequence[Claim], hold: float) -> Sequence[Claim]:
        now, lost = self._now(), []
        for one in holds:
            if (held := self._held(one)) is not None and held.until > now:
                held.until = now + hold
            else:
                lost.append(one)
        return lost

    def _held(self, hold: Claim) -> _Claim | None:
        held = self.data.held.get((hold.entry.resource, hold.entry.request.key))
        return held if held is not None and held.token == hold.token else None

    async def done(self, ends: Sequence[Completion]) -> Sequence[Claim]:
        now, lost = self._now(), []
        for end in ends:
            if self._held(end.claim) is None:
                lost.append(end.claim)
                continue
            self._release(end.claim.entry)
            if end.next_entry is not None:
                self._put(end.next_entry, now)
        return lost

    def _release(self, entry: Entry) -> None:
        """Release a claim, and wake the clients of each controller that has an entry for the object."""
        del self.data.held[entry.resource, entry.request.key]
        for place in self.data.waiting:
            if (place.resource, place.uid) == (entry.resource, entry.request.key):
                self._wake(place.resource, place.controller)

    async def reclaim(self, delay: Callable[[Entry], float]) -> Sequence[Entry]:
        now, back = self._now(), []
        for held in [held for held in self.data.held.values() if held.until <= now]:
            entry = after_expiry(shift_times(held.entry, -now), delay)
            self._release(entry)
            self._put(entry, now)
            back.append(entry)
        return back

    async def cancel(self, places: Sequence[EntryKey]) -> None:
        self._now()
        for place in places:
            self.data.waiting.pop(place, None)

    async def waiting(
        self, resource: str | None = None, uid: str | None = None, limit: int = 1000
    ) -> Sequence[Waiting]:
        now = self._now()
        held = [
            Waiting(shift_times(one.entry, -now), one.holder, max(0.0, one.until - now))
            for one in self.data.held.values()
        ]
        waiting = [Waiting(shift_times(entry, -now)) for entry in self.data.waiting.values()]
        waiting.sort(key=lambda one: one.entry.request.due)
        found = [
            one
            for one in held + waiting
            if resource in (None, one.entry.resource) and uid in (None, one.entry.request.key)
        ]
        return found[:limit]

    async def failed_entries(self, limit: int) -> Sequence[Entry]:
        everything = await self.waiting(limit=len(self.data.waiting) + len(self.data.held))
        return [one.entry for one in everything if one.entry.request.failure is not None][:limit]

    async def counts(self) -> Mapping[tuple[str, str], Counts]:
        counts: defaultdict[tuple[str, str], list[int]] = defaultdict(lambda: [0, 0, 0])
        for one in await self.waiting(limit=len(self.data.waiting) + len(self.data.held)):
            kind = 2 if one.holder is not None else int(one.entry.request.due > 0)
            counts[one.entry.resource, one.entry.controller][kind] += 1
        return {place: Counts(*numbers) for place, numbers in counts.items()}


def _by_urgency(entry: Entry) -> tuple[int, float]:
    return entry.priority, entry.request.due
