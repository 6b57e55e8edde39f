"""
Buffer the updates that a process sends to the shared work queue, and send them in batches.

The updates are new queue entries, cancellations and reports of finished reconciles. The next batch accumulates while
one is in flight, so a single update is not delayed and many are cheap. During an outage, everything stays buffered, and
entries for the same object are merged.
"""

import asyncio
from collections.abc import Callable

from opkit._core.timing.clock import Clock
from opkit._sharedqueue.backend import Completion, Entry, EntryKey, QueueBackend, merge_entries, shift_times
from opkit._workqueue.queue import Added

# The maximum batch size. Larger batches would block the backend's other clients.
_BATCH = 500


# Minimum seconds between calls, so that batches form under load. Finished reconciles can wait longer, because they only
# block the next reconcile of the same object.
_PUTS, _ENDS = 0.01, 0.02


class _RateLimiter:
    """Rate-limit the calls to the shared queue to one per `pause` seconds. The first call is not delayed."""

    def __init__(self, clock: Clock, pause: float) -> None:
        self._clock = clock
        self._pause = pause
        self._next = 0.0

    async def keep(self) -> None:
        if (early := self._next - self._clock.now()) > 0:
            await self._clock.sleep(early)
        self._next = self._clock.now() + self._pause


class Outbox:
    """Buffer the entries and cancellations that a process sends to a shared queue. Times are on the loop's clock."""

    def __init__(self, backend: QueueBackend, clock: Clock, limit: int) -> None:
        """Create the send buffer. It keeps at most `limit` entries while the shared queue is unavailable."""
        self._backend = backend
        self._clock = clock
        self._limit = limit
        self._pace = _RateLimiter(clock, _PUTS)
        self._entries: dict[EntryKey, Entry] = {}
        self._cancelled: dict[EntryKey, None] = {}
        self._has_items = asyncio.Event()
        self._next: asyncio.Future[None] | None = None
        """Completes when the queue has stored the buffered updates; `None` if no caller waits for that."""
        self._current: asyncio.Future[None] | None = None
        """A future that completes when the shared queue has stored the batch that is being sent."""
        self.is_unavailable = True
        self.has_overflowed = False
        """Whether an outage has made the buffer drop an entry, so that all objects must be queued again."""

    def __len__(self) -> int:
        return len(self._entries)

    def get(self, place: EntryKey) -> Entry | None:
        """Return the buffered entry for an object and controller that was not yet sent to the shared queue, if any."""
        return self._entries.get(place)

    def put(self, entry: Entry) -> Added:
        """Buffer an entry, and merge it into any unsent one for the same object and controller."""
        waiting = self._entries.get(entry.key)
        if waiting is not None:
            before = waiting.request.due
            merge_entries(waiting, entry)
            return Added.MERGED_EARLIER if waiting.request.due < before else Added.MERGED
        if self.is_unavailable and len(self._entries) >= self._limit:
            self.has_overflowed = True
            return Added.REFUSED
        self._entries[entry.key] = entry
        self._has_items.set()
        return Added.SCHEDULED

    def cancel(self, place: EntryKey, *, everywhere: bool = True) -> Entry | None:
        """Remove and return an object's unsent entry. `everywhere` also removes the stored one."""
        if everywhere:
            self._cancelled[place] = None
            self._has_items.set()
        return self._entries.pop(place, None)

    async def stored(self) -> None:
        """Wait until all buffered updates are stored. Raises `QueueBackendUnavailable`."""
        if self._entries or self._cancelled:
            self._next = self._next or asyncio.get_running_loop().create_future()
            await asyncio.shield(self._next)
        elif self._current is not None:
            await asyncio.shield(self._current)

    async def send(self) -> None:
        """
        Wait until queue entries or cancellations are buffered, and send them to the shared queue.

        Raises `QueueBackendUnavailable`, in which case they stay buffered.
        """
        await self._has_items.wait()
        await self._pace.keep()
        self._has_items.clear()
        self._current, self._next = self._next or asyncio.get_running_loop().create_future(), None
        try:
            # Send cancellations first: they remove unsent entries, so any buffered entry is newer.
            await self._send_cancellations()
            await self._send_entries()
        except Exception as error:
            self._has_items.set()
            self._current.set_exception(error)
            self._current.exception()  # mark it as retrieved: there may be no waiter
            raise
        else:
            self._current.set_result(None)
        finally:
            self._current.cancel()  # in case this task was cancelled
            self._current = None

    async def _send_cancellations(self) -> None:
        while cancelled := list(self._cancelled)[:_BATCH]:
            await self._backend.cancel(cancelled)
            for place in cancelled:
                del self._cancelled[place]

    async def _send_entries(self) -> None:
        left, self._entries = list(self._entries.values()), {}
        try:
            while left:
                now = self._clock.now()
                await self._backend.put([shift_times(entry, -now) for entry in left[:_BATCH]])
                del left[:_BATCH]
        finally:
            if left:
                self._restore_unsent(left)

    def _restore_unsent(self, entries: list[Entry]) -> None:
        """Put the queue entries of a failed send back into the buffer, ahead of those that arrived in the meantime."""
        later, self._entries = self._entries, {entry.key: entry for entry in entries}
        for entry in later.values():
            waiting = self._entries.get(entry.key)
            self._entries[entry.key] = entry if waiting is None else merge_entries(waiting, entry)


class CompletionBuffer:
    """Report finished reconciles to the shared queue in batches, which frees their objects for other workers."""

    def __init__(self, backend: QueueBackend, clock: Clock, on_lost: Callable[[Completion], None]) -> None:
        """`on_lost` receives each finished reconcile whose claim had expired."""
        self._backend = backend
        self._clock = clock
        self._on_lost = on_lost
        self._pace = _RateLimiter(clock, _ENDS)
        self._ends: list[Completion] = []
        self._has_items, self._empty = asyncio.Event(), asyncio.Event()
        self._empty.set()

    def add(self, end: Completion) -> None:
        self._ends.append(end)
        self._has_items.set()
        self._empty.clear()

    async def sent(self) -> None:
        """Wait until all finished reconciles have been reported to the shared queue."""
        await self._empty.wait()

    async def send(self) -> None:
        """
        Wait until a reconcile has finished, and report a batch of finished reconciles to the shared queue.

        Raises `QueueBackendUnavailable`, in which case the batch stays buffered.
        """
        await self._has_items.wait()
        await self._pace.keep()
        ends, now = self._ends[:_BATCH], self._clock.now()
        lost = await self._backend.done(
            [Completion(end.claim, end.next_entry and shift_times(end.next_entry, -now)) for end in ends]
        )
        del self._ends[: len(ends)]
        gone = {(hold.entry.key, hold.token) for hold in lost}  # tokens are unique only per object
        for end in ends:
            if (end.claim.entry.key, end.claim.token) in gone:
                self._on_lost(end)
        if not self._ends:
            self._has_items.clear()
            self._empty.set()
