"""
Track whether this process is the leader, for all code that starts runs, polls or writes.

Requests are queued while leadership `is_open`, which includes the time when a renewal is overdue. Runs start and writes
are sent only while it `is_held`. That check reads the clock, so a process that was suspended rejects its next write
even before the election has noticed.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from typing import TYPE_CHECKING

from opkit._core.counters import LeaseCounters
from opkit.errors import not_leading

if TYPE_CHECKING:
    from opkit._leaderelection.shard_ownership import ShardOwnership

_ALWAYS = math.inf

# Seconds between checks while leadership has expired by the clock, but the election has not reported it yet.
_MOMENT = 0.1


class LeaderState:
    """
    Track whether this process may start runs and send writes. It starts as the leader, as without an election.

    `extend` and the read-only checks are thread-safe. Call the other methods in the event loop's thread.
    """

    def __init__(self, now: Callable[[], float] = lambda: 0.0, stats: LeaseCounters | None = None) -> None:
        """Create the state. `now` is the clock for the times passed to `extend`."""
        self._stats = stats or LeaseCounters()
        self.is_open = True
        """Whether this process is the leader, or can resume as soon as its Lease is renewed."""
        self.is_elected = False
        """Whether permission to reconcile can be lost at any time, as with leader election or a shared queue."""
        self.shares: ShardOwnership | None = None
        """This replica's shard ownership, if sharding is enabled. It is set before any controller exists."""
        self.term: int | None = None
        """The fencing token of the current epoch, if there is an election."""
        self.is_leaving = False
        """Whether shutdown has begun: active runs may finish and write, but none starts. It is set from any thread."""
        self.now = now
        self.epoch = 0
        """The local number of the leadership epoch. Another replica may have been the leader between two epochs."""
        self._limit = _ALWAYS
        # One tuple, so that no thread sees one epoch's number with another epoch's expiry.
        self._valid = (0, _ALWAYS)
        # Lets polls wait for leadership. Requests check the cheaper flag.
        self._works = asyncio.Event()
        self._works.set()

    @property
    def is_held(self) -> bool:
        """Return whether a run may start and a write may be sent right now."""
        epoch, until = self._valid
        if not self.is_open or epoch != self.epoch:
            return False
        return (until == _ALWAYS or self.now() < until) and (self._limit == _ALWAYS or self.now() < self._limit)

    def is_held_since(self, epoch: int) -> bool:
        """
        Return whether this process is still the leader in the given epoch. A handler thread can outlive its epoch.
        """
        return epoch == self.epoch and self.is_held

    def check(self, epoch: int | None = None) -> None:
        """Raise `ApiError` if writes are not allowed now, or if the given leadership epoch has ended."""
        if not (self.is_held if epoch is None else self.is_held_since(epoch)):
            self._stats.fenced += 1
            raise not_leading(in_doubt=self.is_open and epoch in (None, self.epoch))

    async def wait(self) -> None:
        """Wait until this process is the leader."""
        await self._works.wait()
        while not self.is_held:
            # The process was suspended, and the election is about to report the outcome.
            await asyncio.sleep(_MOMENT)
            await self._works.wait()

    def extend(self, epoch: int, until: float) -> None:
        """
        Set the expiry time of a leadership epoch. This is thread-safe.

        If `epoch` is not the current epoch, the current one ends immediately.
        """
        self._valid = (epoch, until)

    def limit(self, until: float) -> None:
        """Block runs and writes from the time `until`, when this worker's claims on shared-queue entries may expire."""
        self._limit = until

    def lose(self) -> None:
        """Record the loss of leadership."""
        self.is_open = False
        self._works.clear()

    def gain(self, epoch: int = 0, term: int | None = None) -> None:
        """Record the start of a leadership epoch."""
        self.is_open, self.epoch, self.term = True, epoch, term
        self._stats.transitions += 1
        self._works.set()

    def interrupt(self) -> None:
        """Record that the Lease renewal is overdue. Runs and polls pause, but requests stay queued."""
        self._works.clear()
        self._stats.doubts += 1

    def resume(self) -> None:
        """Record that the Lease was renewed, so that paused work can continue."""
        self._works.set()
