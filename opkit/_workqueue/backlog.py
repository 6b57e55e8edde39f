"""
The backlog: a queue that several processes share, kept by an engine such as PostgreSQL or Redis.

Watchers put requests for objects into it, workers take them. Like a `Queue`, it has one request at most for each object
and controller, and two of them become one by `merge` alone. Unlike a queue, it is asked and answers later, it may be
away, and it outlives its clients.

Takes pointers and what a request says, never bodies. All times in it are seconds from the moment of the call, measured
by the engine's clock: those of its clients may differ by minutes.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, Protocol

from opkit._core.reconcile.triggers import Trigger
from opkit._workqueue.requests import RESYNC_ONLY, Request, merge
from opkit.errors import BacklogUnavailable

PATIENCE = 5
"""The run of an entry has never come to an end so many times in a row: it may be what ends its workers."""


class WritesRejectedError(BacklogUnavailable):
    """Report an engine that responds but does not accept writes, such as a standby."""


class Place(NamedTuple):
    """Where an entry waits: there is one for each object and controller."""

    resource: str
    """The kind without its version, as in `webapps.example.com`."""
    controller: str
    uid: str


@dataclasses.dataclass(slots=True, eq=False)
class Entry:
    """What waits for an object: where to find it, and the request for its next run."""

    resource: str
    controller: str
    namespace: str | None
    name: str
    request: Request
    """Its key is the object's UID. `due` and `retry_due` are seconds from now; it has no body."""
    returns: int = 0
    """How many runs in a row have never come to an end: their workers died, or could not reach the engine."""

    @property
    def place(self) -> Place:
        return Place(self.resource, self.controller, self.request.key)

    @property
    def priority(self) -> int:
        """0: it has changed, or somebody wants it; 1: it was listed, which says nothing new; 2: only its resync."""
        if self.request.triggers == RESYNC_ONLY:
            return 2
        return 1 if self.request.listed else 0


def moved(entry: Entry, by: float) -> Entry:
    """A copy whose times are counted from another moment, so many seconds earlier. It has no body."""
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
    """Merge an entry into the one that waits at the same place; the one that waits there now."""
    merge(waiting.request, arriving.request)
    waiting.namespace, waiting.name = arriving.namespace, arriving.name
    waiting.returns = max(waiting.returns, arriving.returns)
    return waiting


def returned(entry: Entry, delay: Callable[[Entry], float]) -> Entry:
    """
    An entry whose run has never come to an end, as it waits again.

    At once the first times. From the fifth on it waits `delay` seconds, as if the run had failed: a run that kills its
    process must not take down one worker after the other.
    """
    entry.returns += 1
    request = entry.request
    request.due = 0.0
    if entry.returns >= PATIENCE:
        request.due = delay(entry)
        request.triggers = request.triggers - RESYNC_ONLY | {Trigger.RETRY}
        request.retry_due, request.overtaken = None, False
    return entry


@dataclasses.dataclass(frozen=True, slots=True)
class Hold:
    """An entry that a worker has taken. Nobody else gets anything of its object until it is done, or time is up."""

    entry: Entry
    token: int
    """Greater than that of each earlier hold of the object."""


@dataclasses.dataclass(frozen=True, slots=True)
class End:
    """The end of a run."""

    hold: Hold
    again: Entry | None = None
    """What waits for the object from now on; `None`: nothing, but what was put meanwhile."""


@dataclasses.dataclass(frozen=True, slots=True)
class Taken:
    """What a worker got."""

    holds: Sequence[Hold]
    next_in: float | None = None
    """If there was not more: the seconds until the next entry of the controller is due that nobody holds; `None`: there
    is none."""


@dataclasses.dataclass(frozen=True, slots=True)
class Waiting:
    """An entry as others see it."""

    entry: Entry
    holder: str | None = None
    """Who runs it. Another entry for the same object and controller may wait behind it."""
    left: float | None = None
    """Seconds until it counts as lost, unless its holder extends that."""


@dataclasses.dataclass(frozen=True, slots=True)
class Counts:
    """How much there is for one controller."""

    due: int = 0
    """Entries that could start now."""
    scheduled: int = 0
    """Entries whose time has not come yet."""
    held: int = 0
    """Entries that are with a worker."""


class Backlog(Protocol):
    """
    A shared queue.

    All methods but `open` raise `BacklogUnavailable` while the engine can't be reached; whoever calls tries again. What
    was asked for may have been done then: each method may be called twice with the same values. All methods may be
    called at the same time, all from one event loop.
    """

    async def open(self) -> None:
        """
        Connect, and make what is missing in the engine. To be called once, before all others.

        Raises `BacklogUnavailable`, after which it may be called again, and `BacklogError` with what to do if the
        engine refuses: its address, password or version.
        """

    async def close(self) -> None:
        """Disconnect. What waits, waits; what this client holds comes back when its time is over."""

    async def identity(self) -> str:
        """
        Which data these are. Another answer than before means that entries may have been lost: the engine was emptied,
        restored, or restarted without all that it had confirmed.

        This is also the readiness check: raise `BacklogUnavailable` while the engine rejects writes.
        """

    async def put(self, entries: Sequence[Entry]) -> None:
        """
        Add entries, each merged into the one that waits at its place. They are durable when this returns.

        There is at most one entry for each place in a call. Each is put at once and as a whole, the call is not. While
        the object is held its entry waits: exactly one more run follows.
        """

    async def take(self, resource: str, controller: str, limit: int, *, holder: str, hold: float) -> Taken:
        """
        Take up to `limit` entries of this controller that are due, those of the highest priority and due for longest
        first, and hold their objects for `hold` seconds.

        Never gives an object that is held, for whatever controller, nor one object twice.
        """

    async def wait(self, resource: str, controller: str, timeout: float) -> None:
        """
        Wait until there may be something new for `take`, or for so many seconds.

        New is what anybody has put, given back or let go of since this client's last `take` for the controller began.
        Time alone makes nothing new: for that there is `Taken.next_in`. May return early.
        """

    async def extend(self, holds: Sequence[Hold], hold: float) -> Sequence[Hold]:
        """Hold these for `hold` seconds from now on. Gives those that are lost: their time was over."""

    async def done(self, ends: Sequence[End]) -> Sequence[Hold]:
        """
        Let go of these, each merged with what was put meanwhile. Gives those that were lost before, for which nothing
        has changed.
        """

    async def reclaim(self, delay: Callable[[Entry], float]) -> Sequence[Entry]:
        """Put back what is held for longer than it may be (see `returned`), of all controllers. Gives these entries."""

    async def cancel(self, places: Sequence[Place]) -> None:
        """Remove what waits there. A run that goes on is not concerned, nor what follows from it."""

    async def waiting(
        self, resource: str | None = None, uid: str | None = None, limit: int = 1000
    ) -> Sequence[Waiting]:
        """What is held, and then what waits, by due time: of everything, of one resource, or of one object."""

    async def counts(self) -> Mapping[tuple[str, str], Counts]:
        """How much there is, by resource and controller."""
