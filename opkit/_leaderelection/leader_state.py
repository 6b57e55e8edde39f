"""
Track whether this process is the leader, for all code that starts reconciles, polls or API writes.

Reconcile requests are queued while `LeaderState.is_open` is true, which includes the time when a Lease renewal is
overdue. Reconciles start and writes are sent only while `LeaderState.is_held` is true. That check reads the clock, so a
process that was suspended rejects its next write even before the election has noticed.
"""

import asyncio
import contextvars
import enum
import math
from collections.abc import Callable
from typing import Any

from opkit._core.counters import LeaseCounters
from opkit.errors import ApiError, not_leading
lazy from opkit._leaderelection.shard_ownership import ShardOwnership

_ALWAYS = math.inf

# Seconds between checks while leadership has expired by the clock, but the election has not reported it yet.
_MOMENT = 0.1


class Period:
    """Represent one period of leadership, or within it, that of one run's claim on an entry of a shared queue."""

    def __init__(self, leadership: Period | None = None) -> None:
        self.leadership = leadership or self
        self.is_lost = False

    @property
    def has_ended(self) -> bool:
        return self.is_lost or self.leadership.is_lost


# Handlers share the injected clients, so only the context tells which call sends a write.
_period_of_call: contextvars.ContextVar[Period | None] = contextvars.ContextVar("opkit_period", default=None)


def in_callers_period(function: Callable[..., Any]) -> Callable[..., Any]:
    """Return a function that keeps the calling handler's period of leadership in a thread without its context."""
    period = _period_of_call.get()

    def call(*arguments: Any) -> Any:
        token = _period_of_call.set(period)
        try:
            return function(*arguments)
        finally:
            _period_of_call.reset(token)

    return call


class LeaderPhase(enum.Enum):
    STANDBY = enum.auto()
    """Another process may be the leader. Only watches and caches run."""
    LEADING = enum.auto()
    OVERDUE = enum.auto()
    """The Lease renewal is late. Work is queued, and continues in the same period if the renewal succeeds."""
    RETIRED = enum.auto()
    """The operator has stopped and releases its Lease, so election results no longer apply."""


_OPEN = (LeaderPhase.LEADING, LeaderPhase.OVERDUE)


class LeaderState:
    """
    Track whether this process may reconcile and write. The initial state is leader, which applies without an election.

    `extend` and the read-only checks are thread-safe. Call the other methods in the event loop's thread.
    """

    def __init__(self, now: Callable[[], float] = lambda: 0.0, stats: LeaseCounters | None = None) -> None:
        """Start in the leader state. `now` returns the current time on the clock that measures leadership expiry."""
        self._stats = stats or LeaseCounters()
        self.phase = LeaderPhase.LEADING
        self.period = Period()
        """The period of leadership. Every loss ends a period, with or without an election."""
        self.claims: dict[str, Period] = {}
        """The period of each active run from a shared queue, by UID."""
        self.is_elected = False
        """Whether permission to reconcile can be lost at any time, as with leader election or a shared queue."""
        self.shares: ShardOwnership | None = None
        """This replica's shard ownership, if sharding is enabled. It is set before any controller exists."""
        self.fencing_token: int | None = None
        """It exceeds the token of every earlier leader."""
        self.is_leaving = False
        """Whether shutdown has begun, so running reconciles may finish but no new ones start. Any thread may set it."""
        self.now = now
        self.epoch = 0
        """The election's count of this process's wins, which ties an expiry time to one of them."""
        self._limit = _ALWAYS
        # One tuple, so that no thread sees one epoch's number with another epoch's expiry.
        self._valid = (0, _ALWAYS)
        # Lets polls wait for leadership. Reconcile requests check the cheaper `is_held`.
        self._works = asyncio.Event()
        self._works.set()

    @property
    def is_open(self) -> bool:
        """Return whether this process is the leader, or can resume as soon as its Lease is renewed."""
        return self.phase in _OPEN

    @property
    def is_held(self) -> bool:
        """Return whether this process may start a reconcile or send an API write right now."""
        return self.is_held_since(self.period)

    def period_of(self, uid: str) -> Period:
        """Return the period in which an object's active run may write."""
        return self.claims.get(uid, self.period)

    def is_held_since(self, period: Period) -> bool:
        """
        Return whether this process may work now, and `period` has not ended.

        A handler can keep running after leadership was lost and regained.
        """
        epoch, until = self._valid
        if self.phase not in _OPEN or epoch != self.epoch or period.is_lost or period.leadership.is_lost:
            return False
        return (until == _ALWAYS or self.now() < until) and (self._limit == _ALWAYS or self.now() < self._limit)

    def check(self, period: Period | None = None) -> None:
        """Raise `ApiError` if this process may not write now, or if `period` has ended."""
        if not self.is_held_since(period or self.period):
            self._stats.fenced += 1
            raise self.rejection(period or self.period)

    def rejection(self, period: Period) -> ApiError:
        """Return the error for a request of this period that must not be sent."""
        has_lost_claim = period.is_lost and period is not period.leadership
        return not_leading(in_doubt=self.is_open and not period.has_ended, has_lost_claim=has_lost_claim)

    def begin_call(self, period: Period) -> None:
        """Tie the current task, and all that inherits its context, to a period."""
        _period_of_call.set(period)

    def check_call(self) -> None:
        """Raise `ApiError` if this process may not write now, or if the calling handler began in an earlier period."""
        self.check(_period_of_call.get())

    async def wait(self) -> None:
        await self._works.wait()
        while not self.is_held:
            # The process was suspended, and the election is about to report the outcome.
            await asyncio.sleep(_MOMENT)
            await self._works.wait()

    def extend(self, epoch: int, until: float) -> None:
        """
        Set the time at which the leadership of `epoch` expires. This is thread-safe.

        If `epoch` is not the current one, the current leadership expires immediately.
        """
        self._valid = (epoch, until)

    def limit(self, until: float) -> None:
        """Block reconciles and writes after `until`, when a shared queue may give this worker's objects to another."""
        self._limit = until

    def lose(self) -> None:
        """Record the loss of leadership, which ends the period."""
        self._enter(LeaderPhase.STANDBY)
        self.period.is_lost = True
        self.period = Period()

    def gain(self, epoch: int = 0, fencing_token: int | None = None) -> None:
        self.epoch = epoch
        self.fencing_token = fencing_token
        self._stats.transitions += 1
        self._enter(LeaderPhase.LEADING)

    def note_overdue(self) -> None:
        """Record that the Lease was not renewed in time."""
        self._enter(LeaderPhase.OVERDUE)

    def note_renewed(self) -> None:
        """Record that an overdue Lease was renewed before another replica took it."""
        self._enter(LeaderPhase.LEADING)

    def retire(self) -> None:
        """Record that the operator has stopped, and never leads again."""
        self._enter(LeaderPhase.RETIRED)

    def _enter(self, phase: LeaderPhase) -> None:
        if self.phase is not LeaderPhase.RETIRED:
            self.phase = phase
        if self.phase is LeaderPhase.LEADING:
            self._works.set()
        else:
            self._works.clear()

    def interrupt(self) -> None:
        """Make `wait` block, because the renewal of the Lease or of a shared queue's claims is overdue."""
        self._works.clear()
        self._stats.overdue_renewals += 1

    def resume(self) -> None:
        """Wake the callers of `wait` after `interrupt`."""
        self._works.set()
