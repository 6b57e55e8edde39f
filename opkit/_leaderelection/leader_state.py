"""
Track whether this process is the leader, for all code that starts reconciles, polls or API writes.

Reconcile requests are queued while `LeaderState.is_open` is true, which includes the time when a Lease renewal is
overdue. Reconciles start and writes are sent only while `LeaderState.is_held` is true. That check reads the clock, so a
process that was suspended rejects its next write even before the election has noticed.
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
    Track whether this process may reconcile and write. The initial state is leader, which applies without an election.

    `extend` and the read-only checks are thread-safe. Call the other methods in the event loop's thread.
    """

    def __init__(self, now: Callable[[], float] = lambda: 0.0, stats: LeaseCounters | None = None) -> None:
        """Start in the leader state. `now` returns the current time on the clock that measures leadership expiry."""
        self._stats = stats or LeaseCounters()
        self.is_open = True
        """Whether this process is the leader, or can resume as soon as its Lease is renewed."""
        self.is_elected = False
        """Whether permission to reconcile can be lost at any time, as with leader election or a shared queue."""
        self.shares: ShardOwnership | None = None
        """This replica's shard ownership, if sharding is enabled. It is set before any controller exists."""
        self.term: int | None = None
        """
        The fencing token of the current leadership, which exceeds that of every earlier leader; `None` without one.
        """
        self.is_leaving = False
        """Whether shutdown has begun, so running reconciles may finish but no new ones start. Any thread may set it."""
        self.now = now
        self.epoch = 0
        """The number of times that this process has become the leader. Another replica may have led in between."""
        self._limit = _ALWAYS
        # One tuple, so that no thread sees one epoch's number with another epoch's expiry.
        self._valid = (0, _ALWAYS)
        # Lets polls wait for leadership. Reconcile requests check the cheaper `is_held`.
        self._works = asyncio.Event()
        self._works.set()

    @property
    def is_held(self) -> bool:
        """Return whether this process may start a reconcile or send an API write right now."""
        epoch, until = self._valid
        if not self.is_open or epoch != self.epoch:
            return False
        return (until == _ALWAYS or self.now() < until) and (self._limit == _ALWAYS or self.now() < self._limit)

    def is_held_since(self, epoch: int) -> bool:
        """
        Return whether this process has been the leader without interruption since leadership period `epoch` began.

        A handler thread can keep running after leadership was lost and regained.
        """
        return epoch == self.epoch and self.is_held

    def check(self, epoch: int | None = None) -> None:
        """Raise `ApiError` if this process may not write now, or if leadership period number `epoch` has ended."""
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
        Set the time at which leadership period number `epoch` expires. This is thread-safe.

        If `epoch` is not the current period, the current period ends immediately.
        """
        self._valid = (epoch, until)

    def limit(self, until: float) -> None:
        """Block reconciles and writes after `until`, when a shared queue may give this worker's objects to another."""
        self._limit = until

    def lose(self) -> None:
        """Record the loss of leadership."""
        self.is_open = False
        self._works.clear()

    def gain(self, epoch: int = 0, term: int | None = None) -> None:
        """
        Record that this process became the leader. `epoch` numbers the leadership period; `term` is its fencing token.
        """
        self.is_open, self.epoch, self.term = True, epoch, term
        self._stats.transitions += 1
        self._works.set()

    def interrupt(self) -> None:
        """Record that the Lease renewal is overdue. Reconciles and polls pause, but the work queue is kept."""
        self._works.clear()
        self._stats.overdue_renewals += 1

    def resume(self) -> None:
        """Record that the Lease was renewed, so that paused work can continue."""
        self._works.set()
