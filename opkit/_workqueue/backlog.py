"""
Define the protocol for the backends of a shared queue, such as PostgreSQL and Redis.

Watchers put entries into the queue, and workers claim them. As in a `Queue`, there is at most one entry per object and
controller. Entries refer to objects and never contain bodies. All times are seconds from the moment of the call,
measured on the backend's clock, because the clocks of clients may differ by minutes.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, Protocol

from opkit._core.reconcile.triggers import Trigger
from opkit._workqueue.requests import RESYNC_ONLY, Request, merge
from opkit.errors import BacklogUnavailable

MAX_EXPIRIES = 5
"""
The number of times in a row that workers may fail to finish an entry before it backs off: it may be crashing them.
"""


class WritesRejectedError(BacklogUnavailable):
    """Report a backend that responds but does not accept writes, such as a standby."""


class Place(NamedTuple):
    """
    Identify an entry by its resource, controller and object UID.

    ```python
    place = opkit.backlog.Place("webapps.example.com", "reconcile", "uid-1")
    ```
    """

    resource: str
    """The kind without its version, as in `webapps.example.com`."""
    controller: str
    uid: str


@dataclasses.dataclass(slots=True, eq=False)
class Entry:
    """
    Represent a run in a shared queue: the reference to its object, and its request.

    ```python
    from opkit.queue import Request

    request = Request("uid-1", due=0.0, triggers=frozenset({opkit.Trigger.MANUAL}))
    entry = opkit.backlog.Entry("webapps.example.com", "reconcile", "default", "shop", request)
    ```
    """

    resource: str
    controller: str
    namespace: str | None
    name: str
    request: Request
    """The request, without a body. Its key is the object's UID, and `due` and `retry_due` are seconds from now."""
    returns: int = 0
    """The number of consecutive claims that expired, because their workers died or lost the connection."""

    @property
    def place(self) -> Place:
        return Place(self.resource, self.controller, self.request.key)

    @property
    def priority(self) -> int:
        """
        Return the priority: 0 (the highest) for a change or explicit request, 1 for a listed object, 2 for a resync.
        """
        if self.request.triggers == RESYNC_ONLY:
            return 2
        return 1 if self.request.listed else 0


def moved(entry: Entry, by: float) -> Entry:
    """
    Return a copy of an entry, without its body, with `by` seconds added to its times.

    ```python
    def to_absolute(entry, now):
        return opkit.backlog.moved(entry, now)
    ```
    """
    one = entry.request
    retry_due = None if one.retry_due is None else one.retry_due + by
    request = Request(
        one.key,
        one.due + by,
        one.triggers,
        one.attempt,
        one.generation,
        None,
        retry_due,
        one.overtaken,
        one.conflicts,
        one.afresh,
        one.listed,
    )
    return Entry(entry.resource, entry.controller, entry.namespace, entry.name, request, entry.returns)


def merge_entries(waiting: Entry, arriving: Entry) -> Entry:
    """
    Merge `arriving` into `waiting`, the queued entry for the same object and controller, and return `waiting`.

    ```python
    def put(queued: dict, entry):
        waiting = queued.get(entry.place)
        queued[entry.place] = entry if waiting is None else opkit.backlog.merge_entries(waiting, entry)
    ```
    """
    merge(waiting.request, arriving.request)
    waiting.namespace, waiting.name = arriving.namespace, arriving.name
    waiting.returns = max(waiting.returns, arriving.returns)
    return waiting


def returned(entry: Entry, delay: Callable[[Entry], float]) -> Entry:
    """
    Prepare an entry whose claim has expired for requeueing, and return it.

    It is due at once the first four times. From then on it waits `delay(entry)` seconds, like a failed run, so that a
    run that kills its process can't take down one worker after another.

    ```python
    async def requeue(backlog, expired: opkit.backlog.Hold):
        await backlog.put([opkit.backlog.returned(expired.entry, lambda entry: 30.0)])
    ```
    """
    entry.returns += 1
    request = entry.request
    request.due = 0.0
    if entry.returns >= MAX_EXPIRIES:
        request.due = delay(entry)
        request.triggers = request.triggers - RESYNC_ONLY | {Trigger.RETRY}
        request.retry_due, request.overtaken = None, False
    return entry


@dataclasses.dataclass(frozen=True, slots=True)
class Hold:
    """
    Represent a worker's claim on an entry. No other worker gets its object until the claim ends or expires.

    ```python
    async def keep(backlog, hold: opkit.backlog.Hold) -> bool:
        lost = await backlog.extend([hold], 30)
        return not lost
    ```
    """

    entry: Entry
    token: int
    """A fencing token, which is greater than that of every earlier claim on the object."""


@dataclasses.dataclass(frozen=True, slots=True)
class End:
    """
    Describe the end of a run, for `Backlog.done`.

    ```python
    async def finish(backlog, hold):
        await backlog.done([opkit.backlog.End(hold)])
    ```
    """

    hold: Hold
    again: Entry | None = None
    """The entry to queue next, such as a retry. With `None`, the queue keeps only what was enqueued during the run."""


@dataclasses.dataclass(frozen=True, slots=True)
class Taken:
    """
    Describe the result of `Backlog.take`: the claimed entries, and when the next one is due.

    ```python
    async def claim(backlog) -> list[str]:
        taken = await backlog.take("webapps.example.com", "reconcile", 10, holder="worker-1", hold=30)
        return [hold.entry.name for hold in taken.holds]
    ```
    """

    holds: Sequence[Hold]
    next_in: float | None = None
    """If fewer than `limit` were claimed: the seconds until the controller's next unclaimed entry is due, or `None`."""


@dataclasses.dataclass(frozen=True, slots=True)
class Waiting:
    """
    Describe a queued or claimed entry, as returned by `Backlog.waiting`.

    ```python
    async def running(backlog) -> list[str]:
        return [one.entry.name for one in await backlog.waiting() if one.holder]
    ```
    """

    entry: Entry
    holder: str | None = None
    """The worker that has claimed the entry, if any. Another entry for the same object and controller may be queued."""
    left: float | None = None
    """The seconds until the claim expires, unless it is extended."""


@dataclasses.dataclass(frozen=True, slots=True)
class Counts:
    """
    Count one controller's entries in a shared queue, as returned by `Backlog.counts`.

    ```python
    async def depth(backlog) -> int:
        return sum(counts.due for counts in (await backlog.counts()).values())
    ```
    """

    due: int = 0
    """The number of entries that are due."""
    scheduled: int = 0
    """The number of entries that are not due yet."""
    held: int = 0
    """The number of entries that workers have claimed."""


class Backlog(Protocol):
    """
    Store a work queue that several processes share. Implement this protocol to add a backend.

    Every method raises `BacklogUnavailable` while the backend is unreachable, and the caller retries. The failed call
    may have taken effect, so each method must tolerate being repeated with the same arguments. Methods may be called
    concurrently, from one event loop. Times are seconds from the moment of the call, on the backend's clock.

    ```python
    async def depth(backlog: opkit.backlog.Backlog) -> int:
        await backlog.open()
        try:
            return len(await backlog.waiting())
        finally:
            await backlog.close()
    ```
    """

    async def open(self) -> None:
        """
        Connect, and create any missing storage. Call this once, before all other methods.

        Raises `BacklogUnavailable` if the call can be retried, or `BacklogError` with a fix if the address, the
        credentials or the server version are wrong.
        """

    async def close(self) -> None:
        """Disconnect. Queued entries stay, and this client's claims are requeued when they expire."""

    async def identity(self) -> str:
        """
        Return a string that changes whenever entries may have been lost.

        That is when the backend was emptied, restored, or restarted without all confirmed writes. This is also the
        readiness check: raise `BacklogUnavailable` while the backend rejects writes.
        """

    async def put(self, entries: Sequence[Entry]) -> None:
        """
        Add entries durably, merging each into any queued entry for the same object and controller.

        A call has at most one entry per object and controller. Each entry is stored atomically, but the call as a whole
        is not. An entry for an object that a worker has claimed stays queued, so that exactly one more run follows.
        """

    async def take(self, resource: str, controller: str, limit: int, *, holder: str, hold: float) -> Taken:
        """
        Claim (reserve for this worker) up to `limit` due entries of a controller, for `hold` seconds.

        Entries are chosen by priority and then by due time. An object that is claimed for any controller is never
        returned, and no object is returned twice.
        """

    async def wait(self, resource: str, controller: str, timeout: float) -> None:
        """
        Wait until `take` may have new work, or for `timeout` seconds. Returning early is allowed.

        New work is any entry that was put, requeued or released since this client's last `take` for the controller
        began. Entries that merely become due don't count: `Taken.next_in` covers those.
        """

    async def extend(self, holds: Sequence[Hold], hold: float) -> Sequence[Hold]:
        """
        Extend a worker's claims on entries to `hold` seconds from now, and return the claims that have already expired.
        """

    async def done(self, ends: Sequence[End]) -> Sequence[Hold]:
        """
        Release the claims of finished runs, and merge each follow-up entry with any entry that was put during the run.

        Return the claims that were already lost; nothing is changed for those.
        """

    async def reclaim(self, delay: Callable[[Entry], float]) -> Sequence[Entry]:
        """
        Requeue the entries whose workers' claims have expired (see `returned`), for all controllers, and return them.
        """

    async def cancel(self, places: Sequence[Place]) -> None:
        """Remove queued entries. Entries that workers are running, and their follow-up entries, are unaffected."""

    async def waiting(
        self, resource: str | None = None, uid: str | None = None, limit: int = 1000
    ) -> Sequence[Waiting]:
        """
        Return the entries that workers have claimed, then the queued ones by due time. `resource` and `uid` filter
        them.
        """

    async def counts(self) -> Mapping[tuple[str, str], Counts]:
        """Return the numbers of entries, by resource and controller."""
