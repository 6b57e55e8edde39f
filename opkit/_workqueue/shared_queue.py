"""
Implement a controller's work queue on top of the queue that several processes share, in PostgreSQL or Redis.

`add` sends a reconcile request to the database. `take` returns one from a small prefetch buffer, which is sized to last
a few round trips; a larger buffer would starve other workers.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence

from opkit._core.api.body import metadata
from opkit._core.timing.clock import Clock
from opkit._workqueue.backlog import Entry, Hold, Place, moved
from opkit._workqueue.queue import Added
from opkit._workqueue.queue_client import QueueClient
from opkit._workqueue.requests import Request, merge

# The maximum number of entries to prefetch.
_MOST = 256

# Grow the prefetch if it is used up faster than the first number of seconds; shrink it if slower than the second.
_QUICK, _SLOW = 0.05, 0.25

# Seconds after which prefetched entries that have not started are released to other workers.
_STALE = 0.5


class SharedQueue:
    """
    Implement `opkit.queue.Queue` on the queue that several processes share.

    Lookups see only the reconcile requests that this process has buffered or is working on.
    """

    def __init__(self, queue_client: QueueClient, clock: Clock, resource: str, controller: str, *, takes: bool) -> None:
        """
        Create the queue. With `takes=False`, this process only adds reconcile requests and leaves them to other
        workers.
        """
        self._queue_client = queue_client
        self._clock = clock
        self._resource = resource
        self._controller = controller
        self._prefetched: dict[str, tuple[Hold, Entry]] = {}
        """
        The shared-queue entries that this worker has claimed but not started, by UID. Times are on the event loop's
        clock.
        """
        self._running: dict[str, Hold] = {}
        self._again: dict[str, Request] = {}
        """
        By UID: the next request (such as a retry) of each object being reconciled, sent to the shared queue afterwards.
        """
        self._held: set[str] = set()
        self._wanted = asyncio.Event()
        self._ahead = 1
        self._filled = 0.0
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
        meta, request.body = metadata(request.body), None  # the worker reads a newer body
        return self._queue_client.outbox.put(self._entry(meta.get("namespace"), meta["name"], request))

    def _entry(self, namespace: str | None, name: str, request: Request) -> Entry:
        return Entry(self._resource, self._controller, namespace, name, request)

    def take(self, now: float) -> Request | None:
        uid = self._next_free()
        if uid is None:
            self._request_prefetch(now)
            return None
        hold, entry = self._prefetched.pop(uid)
        if self._ahead > 1 and len(self._prefetched) <= self._ahead // 2:
            self._request_prefetch(now)
        self._running[uid] = hold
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

    def _next_free(self) -> str | None:
        """
        Return the UID of the first prefetched object that is not locked. Drop the entries whose claims this worker has
        lost.
        """
        while (uid := next((uid for uid in self._prefetched if uid not in self._held), None)) is not None:
            if self._queue_client.has(self._prefetched[uid][0]):
                return uid
            del self._prefetched[uid]
        return None

    def next_due(self) -> float | None:
        return next((entry.request.due for uid, (_, entry) in self._prefetched.items() if uid not in self._held), None)

    def hold(self, key: str) -> None:
        self._held.add(key)

    def release(self, key: str) -> None:
        self._held.discard(key)
        if (hold := self._running.pop(key, None)) is not None:
            again, known = self._again.pop(key, None), hold.entry
            self._queue_client.end(hold, None if again is None else self._entry(known.namespace, known.name, again))

    def get(self, key: str) -> Request | None:
        if (again := self._again.get(key)) is not None:
            return again
        if key in self._prefetched:
            return self._prefetched[key][1].request
        unsent = self._queue_client.outbox.get(self._place(key))
        return unsent.request if unsent is not None else None

    def cancel(self, key: str) -> Request | None:
        again, stocked = self._again.pop(key, None), self._prefetched.pop(key, None)
        # Remove the backend's entry only if this process would queue it again when the object reappears.
        unsent = self._queue_client.outbox.cancel(self._place(key), everywhere=self._queue_client.puts)
        if stocked is not None:
            self._queue_client.end(stocked[0], None)
            return stocked[1].request
        return again or (unsent.request if unsent is not None else None)

    def _place(self, key: str) -> Place:
        return Place(self._resource, self._controller, key)

    def waiting(self) -> Iterator[Request]:
        """
        Return the reconcile requests that this process has buffered. `opkit backlog` shows the rest of the shared
        queue.
        """
        return iter([*self._again.values(), *(entry.request for _, entry in self._prefetched.values())])

    def clear(self) -> None:
        """
        Hand the prefetched entries back to the shared queue, and requeue the active reconciles, because leadership is
        lost.
        """
        self._release_prefetched()
        for key, hold in self._running.items():
            request = moved(hold.entry, self._clock.now()).request
            self._again.setdefault(key, request)

    def close(self) -> None:
        self._is_closed = True
        self._queue_client.leave()
        self._wanted.set()  # let the prefetch task exit
        self._release_prefetched()

    def open(self) -> None:
        self._is_closed = False

    def bind(self, wake: Callable[[], None]) -> None:
        self._wake = wake

    def __len__(self) -> int:
        return len(self._again) + len(self._prefetched)

    def _request_prefetch(self, now: float) -> None:
        """
        Ask the background task to prefetch more entries from the shared queue.

        The batch size doubles if the last batch was used up quickly, and halves if that was slow.
        """
        if not self._wanted.is_set():
            took = now - self._filled
            if took < _QUICK:
                self._ahead = min(2 * self._ahead, _MOST)
            elif took > _SLOW:
                self._ahead = max(1, self._ahead // 2)
            self._wanted.set()

    async def _fill(self) -> None:
        await self._wanted.wait()
        number = self._ahead
        taken = await self._queue_client.take(self._resource, self._controller, number)
        if taken.holds:
            self._store_prefetched(taken.holds)
        if len(taken.holds) < number:
            await self._queue_client.wait_for_work(self._resource, self._controller, taken)

    def _store_prefetched(self, holds: Sequence[Hold]) -> None:
        now = self._filled = self._clock.now()
        self._wanted.clear()
        for hold in holds:
            self._prefetched[hold.entry.request.key] = (hold, moved(hold.entry, now))
        if self._is_closed:
            self._release_prefetched()
            return
        self._clock.call_at(now + _STALE, self._release_stale_prefetch, now)
        self._wake()

    def _release_stale_prefetch(self, filled: float) -> None:
        """Hand the entries that were prefetched at time `filled`, and are still not started, back to other workers."""
        if self._prefetched and self._filled == filled:
            self._ahead = 1
            self._release_prefetched()

    def _release_prefetched(self) -> None:
        for hold, entry in self._prefetched.values():
            self._queue_client.end(hold, entry)
        self._prefetched.clear()
