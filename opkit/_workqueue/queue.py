"""
Define the `Queue` protocol and its in-memory implementation, which keep one reconcile request per object, by due time.
"""

import dataclasses
import enum
import heapq
import itertools
import operator
from collections.abc import Callable, Iterator
from typing import NamedTuple, Protocol

from opkit._workqueue.requests import Request, merge


class Added(enum.StrEnum):
    """
    Enumerate the results of adding a reconcile request to a work queue.

    ```python
    from opkit.queue import Added


    def try_add(queue, request) -> bool:
        return queue.add(request) is not Added.REFUSED
    ```
    """

    SCHEDULED = "scheduled"
    """The reconcile request was queued, and its object had no other request waiting."""

    MERGED_EARLIER = "merged-earlier"
    """The reconcile request was merged into the object's queued request, which is now due earlier."""

    MERGED = "merged"
    """The reconcile request was merged into the object's queued request, which is not due any earlier as a result."""

    REFUSED = "refused"
    """The reconcile request was rejected, because the operator is stopping or is not the leader."""


@dataclasses.dataclass(unsafe_hash=True, slots=True)
class QueueStatistics:
    """
    Report how many reconcile requests a work queue has, and how many of its keys are blocked.

    ```python
    from opkit.queue import InMemoryQueue

    assert InMemoryQueue().statistics().waiting == 0
    ```
    """

    waiting: int
    held: int
    """The number of keys (object UIDs) that `Queue.hold` has blocked, such as those of objects being reconciled."""
    closed: bool
    stale: int
    """The number of heap entries that rescheduled or cancelled requests have left behind, and that await removal."""


class Fetching(NamedTuple):
    """Report that a shared queue is still asking its backend for requests of one priority."""

    until: float
    """The time until which a free slot is kept for them. The queue wakes the coordinator when the response arrives."""


class Queue(Protocol):
    """
    Queue a controller's reconcile requests. An operator with one controller can supply its own implementation as
    `settings.queue.strategy`.

    opkit calls `add` any number of times, and `take` to get the next due request. It calls `hold` on the request's key
    (the object's UID) during the reconcile, and `release` afterwards.

    An implementation must keep at most one request per key, merging them with `opkit.queue.merge`. It must never return
    a held key from `take`. An accepted request that is not cancelled or cleared must be taken exactly once after its
    last addition. All calls come from the event loop's thread, and must not block.

    A subclass of `InMemoryQueue` inherits opkit's two priorities. Any other implementation sets the order itself, and
    can read a request's priority from `Request.low_priority`.

    ```python
    from opkit.queue import InMemoryQueue


    class LoggingQueue(InMemoryQueue):
        def add(self, request):
            print("queued", request.key)
            return super().add(request)


    @opkit.startup()
    def configure(settings: opkit.Settings):
        settings.queue.strategy = LoggingQueue()
    ```
    """

    def add(self, request: Request) -> Added:
        """Add a reconcile request, or merge it into the queued request with the same key (object UID)."""

    def take(self, now: float) -> Request | None:
        """
        Remove and return the reconcile request that has been due the longest, or `None`. Skip keys blocked by `hold`.
        """

    def next_due(self) -> float | None:
        """
        Return the time when the next reconcile request is due, or `None` if there is none. Skip keys blocked by `hold`.
        """

    def hold(self, key: str) -> None:
        """
        Block a key (object UID), for example while its object is being reconciled. `take` skips it until `release`.
        """

    def release(self, key: str) -> None:
        """Unblock a key (object UID) that `hold` has blocked, so that `take` can return its reconcile request again."""

    def get(self, key: str) -> Request | None:
        """Return the queued reconcile request with this key (object UID), even if `hold` has blocked the key."""

    def cancel(self, key: str) -> Request | None:
        """Remove and return the queued reconcile request with this key (object UID), if any."""

    def waiting(self) -> Iterator[Request]:
        """Return all queued reconcile requests in any order, including those whose keys `hold` has blocked."""

    def clear(self) -> None:
        """Remove all queued reconcile requests. Keys that `hold` has blocked stay blocked."""

    def close(self) -> None:
        """Make the queue reject new reconcile requests. Those that are already queued stay."""

    def open(self) -> None:
        """Make the queue accept new reconcile requests again after `close`."""

    def bind(self, wake: Callable[[], None]) -> None:
        """Store the callback `wake`. Call it when the queue gets a reconcile request from elsewhere than `add`."""

    def __len__(self) -> int:
        """Return the number of queued reconcile requests, including those whose keys `hold` has blocked."""


_Entry = tuple[float, int, Request]
_DUE = operator.itemgetter(0)

# A heap of this size is cheap enough without sorting.
_SMALL = 64


class _Line:
    """
    Order the entries of one priority by due time.

    New entries go into a heap. Once the heap outgrows the sorted list beside it, both are merged into that list, from
    which taking costs the same at any size. A rescheduled or cancelled request leaves a stale entry.
    """

    __slots__ = ("heap", "sorted")

    def __init__(self) -> None:
        self.heap: list[_Entry] = []
        self.sorted: list[_Entry] = []

    def sort(self) -> None:
        """
        Merge the heap into the sorted list, and drop the stale entries.

        This happens only when the heap outgrows the list or most entries are stale, so the cost per request stays low.
        """
        self.sorted += self.heap
        self.heap.clear()
        self.sorted = [entry for entry in self.sorted if entry[2].entry is entry]
        # Sorting by the float alone first halves the total work. The second sort only breaks ties.
        self.sorted.sort(key=_DUE, reverse=True)
        self.sorted.sort(reverse=True)

    def head(self) -> _Entry | None:
        """Return the entry that is due first, skipping stale ones."""
        heap, line = self.heap, self.sorted
        if heap and len(heap) > len(line) + _SMALL:
            self.sort()
            line = self.sorted
        while heap and heap[0][2].entry is not heap[0]:
            heapq.heappop(heap)
        while line and line[-1][2].entry is not line[-1]:
            line.pop()
        if not heap or not line:
            return heap[0] if heap else line[-1] if line else None
        return heap[0] if heap[0] < line[-1] else line[-1]

    def due(self, now: float) -> list[Request]:
        """Return the requests that are due, in any order, without scanning all entries."""
        found = []
        for entry in reversed(self.sorted):
            if entry[0] > now:
                break
            found.append(entry)
        heap, places = self.heap, [0]
        while places:  # the children of a node that is not due are not due either
            place = places.pop()
            if place < len(heap) and heap[place][0] <= now:
                found.append(heap[place])
                places += (2 * place + 1, 2 * place + 2)
        return [entry[2] for entry in found if entry[2].entry is entry]


class InMemoryQueue:
    """
    Keep reconcile requests in memory, ordered by due time. This is the default queue.

    When opkit calls `take`, it has chosen a priority, and only requests of that priority are returned.

    ```python
    from opkit.queue import InMemoryQueue, Request

    queue = InMemoryQueue()
    queue.add(Request("uid-1", due=5.0, triggers=frozenset({opkit.Trigger.MANUAL})))
    assert queue.take(now=0.0) is None
    assert queue.take(now=5.0).key == "uid-1"
    ```
    """

    def __init__(self, *, keeps_bodies: bool = True) -> None:
        """Create an empty queue. With `keeps_bodies=False`, it drops the object body of each request to save memory."""
        self._keeps_bodies = keeps_bodies
        self._requests: dict[str, Request] = {}
        self._high_line, self._low_line = _Line(), _Line()
        self._chosen_line: _Line | None = None
        self._held: set[str] = set()
        self._sequence = 0  # not `itertools.count`, which can't be copied with a test's settings
        self._closed = False

    def add(self, request: Request) -> Added:
        if self._closed:
            return Added.REFUSED
        if not self._keeps_bodies:
            request.body = None
        waiting = self._requests.get(request.key)
        if waiting is None:
            self._requests[request.key] = request
            if request.key not in self._held:  # a follow-up request arrives while its key is still held
                self._enter(request)
            return Added.SCHEDULED
        before, was_low_priority = waiting.due, waiting.low_priority
        earlier = merge(waiting, request)
        # It can also move later, when an event meets a backoff.
        if waiting.due != before or waiting.low_priority != was_low_priority:
            self._enter(waiting)
        return Added.MERGED_EARLIER if earlier else Added.MERGED

    def _enter(self, request: Request) -> None:
        """Push a reconcile request onto the heap. If its key is blocked, do nothing: `release` pushes it later."""
        if request.key in self._held:
            return
        self._sequence += 1
        entry = request.entry = (request.due, self._sequence, request)
        line = self._low_line if request.low_priority else self._high_line
        heapq.heappush(line.heap, entry)
        if len(line.heap) + len(line.sorted) > 2 * len(self._requests) + _SMALL:
            line.sort()

    def take(self, now: float) -> Request | None:
        if not self._requests:
            return None
        line = self._chosen_line or self._first_line()
        if (entry := line.head()) is None or entry[0] > now:
            return None
        if line.sorted and line.sorted[-1] is entry:
            line.sorted.pop()
        else:
            heapq.heappop(line.heap)
        request = entry[2]
        request.entry = None
        del self._requests[request.key]
        return request

    def _take_by_priority(self, now: float, low: bool) -> Request | None:
        """Take a due request of one priority. This goes through `take`, because a subclass may override that."""
        if low and not (self._low_line.heap or self._low_line.sorted):
            return None
        self._chosen_line = self._low_line if low else self._high_line
        try:
            return self.take(now)
        finally:
            self._chosen_line = None

    def next_due(self) -> float | None:
        lines = (self._high_line, self._low_line) if self._requests else ()
        return min([entry[0] for line in lines if (entry := line.head()) is not None], default=None)

    def _first_line(self) -> _Line:
        """Return the line with the request that is due first, whatever its priority."""
        high, low = self._high_line, self._low_line
        one, other = high.head(), low.head()
        return high if other is None or (one is not None and one < other) else low

    def hold(self, key: str) -> None:
        self._held.add(key)
        if (request := self._requests.get(key)) is not None:
            request.entry = None

    def release(self, key: str) -> None:
        self._held.discard(key)
        if (request := self._requests.get(key)) is not None:
            self._enter(request)

    def get(self, key: str) -> Request | None:
        return self._requests.get(key)

    def cancel(self, key: str) -> Request | None:
        request = self._requests.pop(key, None)
        if request is not None:
            request.entry = None
        return request

    def waiting(self) -> Iterator[Request]:
        return iter(list(self._requests.values()))

    def due(self, now: float) -> list[Request]:
        """
        Return the reconcile requests that are due and not blocked, in any order, without scanning the whole queue.
        """
        return self._high_line.due(now) + self._low_line.due(now)

    def clear(self) -> None:
        for request in self._requests.values():
            request.entry = None
        self._requests.clear()
        self._high_line, self._low_line = _Line(), _Line()

    def close(self) -> None:
        self._closed = True

    def open(self) -> None:
        self._closed = False

    def bind(self, wake: Callable[[], None]) -> None:
        """
        Ignore the wake-up callback. This queue gets reconcile requests only through `add`, so it never needs to call
        it.
        """

    def __len__(self) -> int:
        return len(self._requests)

    def statistics(self) -> QueueStatistics:
        high, low = self._high_line, self._low_line
        entries = itertools.chain(high.heap, high.sorted, low.heap, low.sorted)
        return QueueStatistics(
            waiting=len(self._requests),
            held=len(self._held),
            closed=self._closed,
            stale=sum(entry[2].entry is not entry for entry in entries),
        )
