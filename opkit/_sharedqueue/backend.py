"""
Define `QueueBackend`, the protocol for storing a work queue that several processes share, as in PostgreSQL or Redis.

Processes that watch the cluster put entries into the queue. An entry is a reconcile request with a reference to its
object, never the object's body, and there is at most one per object and controller. Workers claim entries, which
reserves their objects for a limited time. All times are seconds from the moment of the call, measured on the storage
server's clock, because the clocks of clients may differ by minutes.
"""

import dataclasses
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, Protocol

from opkit._core.reconcile.triggers import Trigger
from opkit._workqueue.requests import RESYNC_ONLY, Request, merge
from opkit.errors import QueueBackendUnavailable

MAX_EXPIRIES = 5
"""
The number of workers in a row that may fail to finish a shared-queue entry before it is retried with backoff.

Reconciling the entry's object may be what crashes the workers.
"""


class WritesRejectedError(QueueBackendUnavailable):
    """Report that the shared queue's database responds but rejects writes, as a read-only standby does."""


class EntryKey(NamedTuple):
    """
    Identify a shared-queue entry by its resource, controller and object UID.

    ```python
    place = opkit.shared_queue.EntryKey("webapps.example.com", "reconcile", "uid-1")
    ```
    """

    resource: str
    """The kind without its version, as in `webapps.example.com`."""
    controller: str
    uid: str


@dataclasses.dataclass(slots=True, eq=False)
class Entry:
    """
    Represent one item of a shared work queue: a reconcile request, and the name and resource of its object.

    ```python
    from opkit.queue import Request

    request = Request("uid-1", due=0.0, triggers=frozenset({opkit.Trigger.MANUAL}))
    entry = opkit.shared_queue.Entry("webapps.example.com", "reconcile", "default", "shop", request)
    ```
    """

    resource: str
    controller: str
    namespace: str | None
    name: str
    request: Request
    """The request, without a body. Its key is the UID, and `due` and `retry_due` are seconds from now."""
    expirations: int = 0
    """How often in a row a worker took this entry, and then died or was disconnected."""

    @property
    def key(self) -> EntryKey:
        return EntryKey(self.resource, self.controller, self.request.key)

    @property
    def place(self) -> EntryKey:
        """Return `key`."""
        return self.key

    @property
    def priority(self) -> int:
        """
        Return this entry's priority in the shared queue, where 0 is the highest.

        It is 0 for high priority, 2 for a periodic resync, and 1 for any other low-priority request, such as that of an
        object that a list found.
        """
        if self.request.triggers == RESYNC_ONLY:
            return 2
        return 1 if self.request.low_priority else 0


def shift_times(entry: Entry, by: float) -> Entry:
    """
    Return a copy of a shared-queue entry with `by` seconds added to its due times, and without the object's body.

    ```python
    def to_absolute(entry, now):
        return opkit.shared_queue.shift_times(entry, now)
    ```
    """
    original = entry.request
    retry_due = None if original.retry_due is None else original.retry_due + by
    request = Request(
        original.key,
        original.due + by,
        original.triggers,
        original.attempt,
        original.generation,
        None,
        retry_due,
        original.backoff_shortened,
        original.conflicts,
        original.reset_backoff,
        original.low_priority,
        edit_delay=original.edit_delay,
        failed_at=None if original.failed_at is None else original.failed_at + by,
        edited_runs=original.edited_runs,
        failure=original.failure,
    )
    request.requested = original.requested + by
    return Entry(entry.resource, entry.controller, entry.namespace, entry.name, request, entry.expirations)


def merge_entries(waiting: Entry, arriving: Entry) -> Entry:
    """
    Merge the shared-queue entry `arriving` into `waiting`, for the same object and controller, and return `waiting`.

    ```python
    def put(queued: dict, entry):
        waiting = queued.get(entry.key)
        queued[entry.key] = entry if waiting is None else opkit.shared_queue.merge_entries(waiting, entry)
    ```
    """
    merge(waiting.request, arriving.request)
    waiting.namespace, waiting.name = arriving.namespace, arriving.name
    waiting.expirations = max(waiting.expirations, arriving.expirations)
    return waiting


def after_expiry(entry: Entry, delay: Callable[[Entry], float]) -> Entry:
    """
    Prepare a shared-queue entry for requeueing after a worker failed to finish it in time, and return it.

    It is due at once the first four times. From then on it waits `delay(entry)` seconds, like a failed reconcile, so
    that a handler that kills its process can't take down one worker after another.

    ```python
    async def requeue(backend, expired: opkit.shared_queue.Claim):
        await backend.put([opkit.shared_queue.after_expiry(expired.entry, lambda entry: 30.0)])
    ```
    """
    entry.expirations += 1
    request = entry.request
    request.due = 0.0
    if entry.expirations >= MAX_EXPIRIES:
        request.due = delay(entry)
        request.triggers = request.triggers - RESYNC_ONLY | {Trigger.RETRY}
        request.retry_due, request.backoff_shortened = None, False
    return entry


@dataclasses.dataclass(frozen=True, slots=True)
class Claim:
    """
    Represent a worker's temporary claim on a shared-queue entry, which keeps other workers from getting its object.

    ```python
    async def keep(backend, hold: opkit.shared_queue.Claim) -> bool:
        lost = await backend.extend([hold], 30)
        return not lost
    ```
    """

    entry: Entry
    token: int
    """A fencing token: a number that is greater than the token of every worker that claimed the same object before."""


@dataclasses.dataclass(frozen=True, slots=True)
class Completion:
    """
    Report to `QueueBackend.done` that a worker has finished reconciling a shared-queue entry, and what to queue next.

    ```python
    async def finish(backend, hold):
        await backend.done([opkit.shared_queue.Completion(hold)])
    ```
    """

    claim: Claim
    next_entry: Entry | None = None
    """The object's next entry, such as a retry. With `None`, only what was queued meanwhile remains."""

    @property
    def again(self) -> Entry | None:
        """Return `next_entry`."""
        return self.next_entry


@dataclasses.dataclass(frozen=True, slots=True)
class ClaimResult:
    """
    Describe the result of `QueueBackend.take`: the shared-queue entries reserved for the worker, and when the next is
    due.

    ```python
    async def claim(backend) -> list[str]:
        taken = await backend.take("webapps.example.com", "reconcile", 10, holder="worker-1", hold=30)
        return [claim.entry.name for claim in taken.claims]
    ```
    """

    claims: Sequence[Claim]
    next_in: float | None = None
    """
    The seconds until the controller's next available queue entry is due.

    This is `None` if there is no such entry, or if `QueueBackend.take` stopped at its `limit`.
    """

    @property
    def holds(self) -> Sequence[Claim]:
        """Return `claims`."""
        return self.claims


@dataclasses.dataclass(frozen=True, slots=True)
class Waiting:
    """
    Describe a shared-queue entry that is waiting or that a worker is processing, as returned by `QueueBackend.waiting`.

    ```python
    async def running(backend) -> list[str]:
        return [one.entry.name for one in await backend.waiting() if one.holder]
    ```
    """

    entry: Entry
    holder: str | None = None
    """
    The name of the worker that is processing this shared-queue entry, or `None` if the entry is still queued.

    An object that is being processed can also have a queued entry for the same controller.
    """
    expires_in: float | None = None
    """The seconds until the worker's claim on this shared-queue entry expires, unless the worker extends it."""


@dataclasses.dataclass(frozen=True, slots=True)
class Counts:
    """
    Count one controller's entries in a shared queue, as returned by `QueueBackend.counts`.

    ```python
    async def depth(backend) -> int:
        return sum(counts.due for counts in (await backend.counts()).values())
    ```
    """

    due: int = 0
    """The number of shared-queue entries that are due and wait for a worker."""
    scheduled: int = 0
    """The number of shared-queue entries that are not due yet."""
    claimed: int = 0
    """The number of shared-queue entries that workers have claimed for processing."""


class QueueBackend(Protocol):
    """
    Store a work queue that several processes share. Implement this protocol to add a backend.

    Every method raises `QueueBackendUnavailable` while the backend is unreachable, and the caller retries. The failed
    call may have taken effect, so each method must tolerate being repeated with the same arguments. Methods may be
    called concurrently, from one event loop. Times are seconds from the moment of the call, on the backend's clock.

    ```python
    async def depth(backend: opkit.shared_queue.QueueBackend) -> int:
        await backend.open()
        try:
            return len(await backend.waiting())
        finally:
            await backend.close()
    ```
    """

    async def open(self) -> None:
        """
        Connect, and create any missing storage. Call this once, before all other methods.

        Raises `QueueBackendUnavailable` if the call can be retried, or `QueueBackendError` with a fix if the address,
        the credentials or the server version are wrong.
        """

    async def close(self) -> None:
        """Disconnect. The entries stay, and those that this worker has claimed are requeued on expiry."""

    async def identity(self) -> str:
        """
        Return a string that changes whenever the shared queue may have lost entries.

        That happens when its storage is emptied, restored, or restarted without all confirmed writes. This method is
        also the readiness check: raise `QueueBackendUnavailable` while the storage rejects writes.
        """

    async def put(self, entries: Sequence[Entry]) -> None:
        """
        Add entries to the shared queue durably, merging each into any queued entry for the same object and controller.

        A call has at most one entry per object and controller. Each entry is stored atomically, but the call as a whole
        is not. If a worker is processing the object, the new entry stays queued, so that exactly one more reconcile
        follows.
        """

    async def take(self, resource: str, controller: str, limit: int, *, holder: str, hold: float) -> ClaimResult:
        """
        Claim (reserve for the worker `holder`) up to `limit` due entries of a controller's queue, for `hold` seconds.

        Entries are chosen by priority and then by due time. An object that is claimed for any controller is never
        returned, and no object is returned twice.

        To give low-priority work its share of the slots, also accept the keyword argument `low_limit: int | None =
        None`. If it is a number, claim up to `limit` entries of priority 0 and up to `low_limit` of the others, each
        group by due time. Either number may be 0. `ClaimResult.next_in` must then cover each group that had too few
        entries.
        """

    async def wait(self, resource: str, controller: str, timeout: float) -> None:
        """
        Wait until a controller's shared queue may have new work, or for `timeout` seconds. Returning early is allowed.

        New work is any entry that was put, requeued or released since this client's last `take` for the controller
        began. Entries that merely become due don't count: `ClaimResult.next_in` covers those.
        """

    async def extend(self, holds: Sequence[Claim], hold: float) -> Sequence[Claim]:
        """Extend a worker's claims to `hold` seconds from now, and return those that have expired."""

    async def done(self, ends: Sequence[Completion]) -> Sequence[Claim]:
        """
        Release a worker's claims on shared-queue entries whose reconciles have finished.

        Queue each `Completion.next_entry` (such as a retry), merged with any entry that was put for the object during
        the reconcile. Return the claims that the worker had already lost; nothing is changed for those.
        """

    async def reclaim(self, delay: Callable[[Entry], float]) -> Sequence[Entry]:
        """
        Requeue and return the entries, of all controllers, that a worker claimed but did not finish before the claim
        expired.

        Prepare each entry with `opkit.shared_queue.after_expiry(entry, delay)`, which adds a backoff after repeated
        expiries.
        """

    async def cancel(self, places: Sequence[EntryKey]) -> None:
        """Remove waiting entries. Reconciles in progress, and their retries, are unaffected."""

    async def waiting(
        self, resource: str | None = None, uid: str | None = None, limit: int = 1000
    ) -> Sequence[Waiting]:
        """
        List the shared queue: first the entries that workers are processing, then the waiting ones by due time.

        `resource` and `uid` restrict the list to one resource or one object.
        """

    async def counts(self) -> Mapping[tuple[str, str], Counts]:
        """Return the numbers of due, scheduled and claimed entries in the shared queue, by resource and controller."""
