"""
Implement a controller's work queue on top of the queue that several processes share, in PostgreSQL or Redis.

`add` sends a reconcile request to the database. `take` returns one from a small prefetch buffer, which is sized to last
a few round trips; a larger buffer would starve other workers. Each priority has its own buffer, so that a change need
not wait for prefetched low-priority entries, and a flood of changes does not hide those.
"""

import asyncio
import dataclasses
from collections.abc import Callable, Iterator, Sequence

from opkit._core.api.body import metadata
from opkit._core.timing.clock import Clock
from opkit._sharedqueue.backend import Claim, Entry, EntryKey, shift_times
from opkit._sharedqueue.queue_client import QueueClient
from opkit._workqueue.queue import Added, Fetching
from opkit._workqueue.requests import Request, merge

# The maximum number of entries to prefetch.
_MOST = 256

# Grow the prefetch if it is used up faster than the first number of seconds; shrink it if slower than the second.
_QUICK, _SLOW = 0.05, 0.25

# Seconds after which prefetched entries that have not started are released to other workers.
_STALE = 0.5

# The maximum seconds that a free slot is kept for the response to a fetch. An outage must not block delete handlers.
_FETCH_TIMEOUT = 0.5


@dataclasses.dataclass(eq=False, slots=True)
class _Buffer:
    """Store the entries of one priority that this worker has claimed but not started."""

    entries: dict[str, tuple[Claim, Entry]] = dataclasses.field(default_factory=dict)
    """The claims and their entries by UID. Times are on the event loop's clock."""
    batch: int = 1
    """The number of entries to fetch at once."""
    filled: float = 0.0
    wanted: float | None = None
    """The time since when more entries are wanted, or `None` if there are enough."""
    is_exhausted: bool = False
    """Whether the backend had no further due entries of this priority, and is being watched for new ones."""


class SharedQueue:
    """
    Implement `opkit.queue.Queue` on the queue that several processes share.

    Lookups see only the reconcile requests that this process has buffered or is working on.
    """

    def __init__(self, queue_client: QueueClient, clock: Clock, resource: str, controller: str, *, takes: bool) -> None:
        """With `takes=False`, this process only adds requests, and leaves them to other workers."""
        self._queue_client = queue_client
        self._clock = clock
        self._resource = resource
        self._controller = controller
        self._buffers = self._high, self._low = _Buffer(), _Buffer()
        self._takes = takes
        self._running: dict[str, Claim] = {}
        self._again: dict[str, Request] = {}
        """By UID: the next request of each object being reconciled, which is sent when the run ends."""
        self._held: set[str] = set()
        self._wanted = asyncio.Event()
        """Set when a buffer wants entries that the backend may already have."""
        self._is_closed = False
        self._wake: Callable[[], None] = lambda: None
        if takes:
            queue_client.serve(self._fill)

    def add(self, request: Request) -> Added:
        if request.key in self._running:
            # The claim makes this durable: after a crash it expires, and the next worker reads the newest state.
            waiting = self._again.setdefault(request.key, request)
            if waiting is request:
                return Added.SCHEDULED
            return Added.MERGED_EARLIER if merge(waiting, request) else Added.MERGED
        if self._is_closed or request.body is None:
            return Added.REFUSED
        if not request.low_priority and (prefetched := self._low.entries.pop(request.key, None)) is not None:
            self._release(*prefetched)  # its claim would block the new request
        meta, request.body = metadata(request.body), None  # the worker reads a newer body
        return self._queue_client.outbox.put(self._entry(meta.get("namespace"), meta["name"], request))

    def _entry(self, namespace: str | None, name: str, request: Request) -> Entry:
        return Entry(self._resource, self._controller, namespace, name, request)

    def take(self, now: float) -> Request | None:
        return self._take_from(self._high, now) or self._take_from(self._low, now)

    def _take_by_priority(self, now: float, low: bool) -> Request | Fetching | None:
        """Take a prefetched request of one priority, or report that the backend has yet to say whether there is one."""
        if not self._takes or (low and not self._queue_client.splits_priorities):
            return None
        buffer = self._low if low else self._high
        if (request := self._take_from(buffer, now)) is not None:
            return request
        if buffer.is_exhausted or buffer.wanted is None or now >= buffer.wanted + _FETCH_TIMEOUT:
            return None
        return Fetching(buffer.wanted + _FETCH_TIMEOUT)

    def _take_from(self, buffer: _Buffer, now: float) -> Request | None:
        uid = self._next_free(buffer)
        if uid is None:
            self._request_prefetch(buffer, now)
            return None
        hold, entry = buffer.entries.pop(uid)
        if buffer.batch > 1 and len(buffer.entries) <= buffer.batch // 2:
            self._request_prefetch(buffer, now)
        self._running[uid] = hold
        self._queue_client.begin_run(uid)
        request = entry.request
        request.body = {
            "metadata": {
                "name": entry.name,
                "namespace": entry.namespace,
                "uid": uid,
                "generation": request.generation,
            }
        }
        return request

    def _next_free(self, buffer: _Buffer) -> str | None:
        """Return the first prefetched object that is not locked. Drop the entries whose claims are lost."""
        while (uid := next((uid for uid in buffer.entries if uid not in self._held), None)) is not None:
            if self._queue_client.has(buffer.entries[uid][0]):
                return uid
            del buffer.entries[uid]
        return None

    def _prefetched(self) -> Iterator[Request]:
        return (entry.request for buffer in self._buffers for _, entry in buffer.entries.values())

    def next_due(self) -> float | None:
        return next((request.due for request in self._prefetched() if request.key not in self._held), None)

    def hold(self, key: str) -> None:
        self._held.add(key)

    def release(self, key: str) -> None:
        self._held.discard(key)
        if (hold := self._running.pop(key, None)) is not None:
            self._queue_client.end_run(key)
            again, known = self._again.pop(key, None), hold.entry
            self._queue_client.end(hold, None if again is None else self._entry(known.namespace, known.name, again))

    def get(self, key: str) -> Request | None:
        if (again := self._again.get(key)) is not None:
            return again
        if (prefetched := self._high.entries.get(key) or self._low.entries.get(key)) is not None:
            return prefetched[1].request
        unsent = self._queue_client.outbox.get(self._place(key))
        return unsent.request if unsent is not None else None

    def cancel(self, key: str) -> Request | None:
        again = self._again.pop(key, None)
        stocked = self._high.entries.pop(key, None) or self._low.entries.pop(key, None)
        # Remove the backend's entry only if this process would queue it again when the object reappears.
        unsent = self._queue_client.outbox.cancel(self._place(key), everywhere=self._queue_client.puts)
        if stocked is not None:
            self._queue_client.end(stocked[0], None)
            return stocked[1].request
        return again or (unsent.request if unsent is not None else None)

    def _place(self, key: str) -> EntryKey:
        return EntryKey(self._resource, self._controller, key)

    def waiting(self) -> Iterator[Request]:
        """Return only the requests that this process has buffered. `opkit queue` shows the rest."""
        return iter([*self._again.values(), *self._prefetched()])

    def clear(self) -> None:
        """Hand back the prefetched entries and the active reconciles, because leadership is lost."""
        self._release_prefetched(*self._buffers)
        for key, hold in self._running.items():
            request = shift_times(hold.entry, self._clock.now()).request
            self._again.setdefault(key, request)

    def close(self) -> None:
        self._is_closed = True
        self._queue_client.leave()
        self._wanted.set()  # let the prefetch task exit
        self._release_prefetched(*self._buffers)

    def open(self) -> None:
        self._is_closed = False

    def bind(self, wake: Callable[[], None]) -> None:
        self._wake = wake

    def __len__(self) -> int:
        return len(self._again) + len(self._high.entries) + len(self._low.entries)

    def _request_prefetch(self, buffer: _Buffer, now: float) -> None:
        """
        Ask the background task to prefetch more entries from the shared queue.

        The batch size doubles if the last batch was used up quickly, and halves if that was slow.
        """
        if buffer.wanted is None:
            took = now - buffer.filled
            if took < _QUICK:
                buffer.batch = min(2 * buffer.batch, _MOST)
            elif took > _SLOW:
                buffer.batch = max(1, buffer.batch // 2)
            buffer.wanted = now
            if not buffer.is_exhausted:
                self._wanted.set()

    async def _fill(self) -> None:
        """Fetch entries for the buffers that want some. If the backend has too few, wait until it may have more."""
        if self._high.wanted is None and self._low.wanted is None:
            self._high.is_exhausted = self._low.is_exhausted = False  # the backend is no longer watched
            await self._wanted.wait()
        limits = [0 if buffer.wanted is None else buffer.batch for buffer in self._buffers]
        taken = await self._queue_client.take(self._resource, self._controller, *limits)
        high, low = taken.claims, list[Claim]()
        if self._queue_client.splits_priorities:
            high = [hold for hold in taken.claims if not hold.entry.priority]
            low = [hold for hold in taken.claims if hold.entry.priority]
        self._wanted.clear()
        for buffer, limit, holds in zip(self._buffers, limits, (high, low), strict=True):
            self._store_prefetched(buffer, limit, holds)
        if self._is_closed:
            self._release_prefetched(*self._buffers)
        elif (self._high.is_exhausted or self._low.is_exhausted) and not self._wanted.is_set():
            await self._queue_client.wait_for_work(self._resource, self._controller, taken, self._wanted)

    def _store_prefetched(self, buffer: _Buffer, limit: int, holds: Sequence[Claim]) -> None:
        """Add the result of a fetch of up to `limit` entries to a buffer."""
        was_exhausted, buffer.is_exhausted = buffer.is_exhausted, len(holds) < limit
        if holds:
            now = buffer.filled = self._clock.now()
            buffer.wanted = None
            for hold in holds:
                buffer.entries[hold.entry.request.key] = (hold, shift_times(hold.entry, now))
            self._clock.call_at(now + _STALE, self._release_stale_prefetch, buffer, now)
        elif buffer.wanted is not None and not buffer.is_exhausted:
            self._wanted.set()  # it ran out during the fetch
        if holds or (buffer.is_exhausted and not was_exhausted):
            self._wake()

    def _release_stale_prefetch(self, buffer: _Buffer, filled: float) -> None:
        """Hand the entries that were prefetched at time `filled`, and are still not started, back to other workers."""
        if buffer.entries and buffer.filled == filled:
            buffer.batch = 1
            self._release_prefetched(buffer)

    def _release_prefetched(self, *buffers: _Buffer) -> None:
        for buffer in buffers:
            for hold, entry in buffer.entries.values():
                self._release(hold, entry)
            buffer.entries.clear()

    def _release(self, hold: Claim, entry: Entry) -> None:
        entry.request.requested = self._clock.now()
        self._queue_client.end(hold, entry)
