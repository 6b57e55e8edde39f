"""
Compute the start times of the handler calls that share a rate limit.

After a pause, objects take turns at an interval, and a refused object goes to the back. Each refusal lengthens the
interval, and each accepted call shortens it. First calls and repeated calls have separate intervals, so that objects
that are always refused don't slow down the others.
"""

import bisect
import dataclasses
import itertools
import math

from opkit._core.timing.backoff import exponential

# The seconds between calls after the first refusal, and at most.
_INITIAL_INTERVAL = 0.2
_MAX_INTERVAL = 300.0

# The changes of the interval by a refused and by an accepted call. Both are divided by the number of waiting objects,
# because a few refusals among many objects may be about those objects alone.
_GROWTH = 1.5
_DECAY = 0.2

# The further decay for each accepted call in a row, which restores full speed once a limit is lifted.
_ACCELERATION = 0.0013

# The repeats for which a single waiting object follows the service's delay exactly.
_EXACT_REPEATS = 10

# An object's own backoff, unless it is alone.
_INITIAL_BACKOFF = 0.04
_BACKOFF_FACTOR = 4.0

# The intervals without a call after which calls are no longer spaced out.
_IDLE_INTERVALS = 40

# A refused object lets others go first for this many times its delay, because its next call may pause them again.
_YIELD_FACTOR = 10

# The refusals in a row from which the cause may be the object itself.
_PERSISTENT_REFUSALS = 3

# The seconds after which a late object loses its turn. Another process may have taken it from a shared queue.
_MAX_LATENESS = 1.0

# A timer may fire this many seconds early, and a shared queue rounds due times.
_TOLERANCE = 0.005

# The sort key of the queue: a time, a sequence number and the UID.
_Position = tuple[float, int, str]


@dataclasses.dataclass(eq=False, slots=True)
class _Waiter:
    """Store the state of an object from its first delay until one of its calls is accepted."""

    position: _Position
    due: float = -math.inf
    """The time when the object asks again, unless its call is running."""
    refusals: int = 0
    delay: float = 0.0
    """The seconds that its last refusal has asked for."""
    first_refused_at: float = math.inf
    backoff_ends_at: float = -math.inf


@dataclasses.dataclass(slots=True)
class _Pace:
    """Adapt the interval between calls to their outcomes."""

    interval: float = 0.0
    started_at: float = -math.inf
    refused_at: float = -math.inf
    accepted: int = 0
    """The number of accepted calls since the last refusal."""

    def slow_down(self, waiting: int, now: float) -> None:
        # A service that has just accepted calls at a shorter interval than the initial one resumes at that.
        observed = (now - self.refused_at) / self.accepted if self.accepted else math.inf
        grown = self.interval * min(1 + _GROWTH / waiting, 2)
        self.interval = min(max(grown, min(observed, _INITIAL_INTERVAL)), _MAX_INTERVAL)
        self.refused_at = now
        self.accepted = 0

    def speed_up(self, waiting: int) -> None:
        self.interval *= math.exp(-_DECAY / waiting - _ACCELERATION * self.accepted)
        self.accepted += 1


class Pacer:
    """Assign start times to the handler calls with one throttle key. The caller passes in the time."""

    def __init__(self) -> None:
        self._waiters: dict[str, _Waiter] = {}
        self._queue: list[_Position] = []
        self._order = itertools.count()
        self._first = _Pace()
        self._repeated = _Pace()
        self._resumes_at = -math.inf
        self._persistent_resume_at = -math.inf
        self._accepted_at = -math.inf
        self._idle_at = -math.inf
        self._shared_delay = 0.0
        """The longest delay after which the refused object was accepted."""

    def admit(self, uid: str, now: float) -> float:
        """Return the seconds after which an object must ask again. Zero counts as the start of its call."""
        waiter = self._waiters.get(uid) or self._add(uid, now)
        waiter.due = self._due(waiter, now)
        if waiter.due - now > _TOLERANCE:
            return waiter.due - now
        waiter.due = -math.inf
        self._first.started_at = now
        if waiter.refusals:
            self._repeated.started_at = now
        return 0.0

    def note_refused(self, uid: str, delay: float, started: float, now: float) -> float:
        """Pause and slow down the calls after a refusal, and return the seconds that the refused object waits."""
        # The calls that were already running at the first refusal count as one.
        is_concurrent = uid not in self._waiters and started <= self._first.refused_at
        waiter = self._waiters.get(uid) or self._add(uid, now)
        if waiter.refusals:
            self._repeated.interval = self._interval(waiter, now)
            if not self._is_alone(waiter) or waiter.refusals >= _EXACT_REPEATS:
                self._repeated.slow_down(len(self._waiters), now)
        elif not is_concurrent:
            self._first.interval = self._first_interval(started)
            self._first.slow_down(len(self._waiters), now)
            self._repeated.interval = max(self._repeated.interval, self._first.interval)
        backoff = self._move_to_back(uid, delay, now)
        if all(map(self._is_persistent, self._waiters.values())):
            self._persistent_resume_at = max(self._persistent_resume_at, now + delay)
        else:
            self._resumes_at = max(self._resumes_at, now + delay)
        if waiter.refusals == 1:
            self._postpone_idle(now)
        return backoff

    def note_accepted(self, uid: str, started: float, now: float) -> None:
        """Speed up the calls after one that was not refused."""
        waiter = self._waiters.get(uid)
        self.remove(uid)
        self._accepted_at = max(self._accepted_at, started)
        if waiter is not None and waiter.refusals:
            self._shared_delay = max(self._shared_delay, waiter.delay)
            self._repeated.interval = self._interval(waiter, now)
            self._repeated.speed_up(len(self._waiters) + 1)
            self._first.interval = min(self._first.interval, self._repeated.interval)
        else:
            self._first.interval = self._first_interval(started)
            self._first.speed_up(len(self._waiters) + 1)
        self._postpone_idle(now)

    def remove(self, uid: str) -> None:
        if (waiter := self._waiters.pop(uid, None)) is not None:
            del self._queue[bisect.bisect_left(self._queue, waiter.position)]

    def pause(self, now: float) -> float:
        """Return the seconds that remain of the pause of all calls."""
        return remaining if (remaining := self._resumes_at - now) > _TOLERANCE else 0.0

    def is_idle(self, now: float) -> bool:
        """Return whether the pacer no longer delays any call."""
        return not self._waiters and now > max(self._idle_at, self._resumes_at)

    def _add(self, uid: str, now: float) -> _Waiter:
        waiter = _Waiter((now, next(self._order), uid))
        self._waiters[uid] = waiter
        bisect.insort(self._queue, waiter.position)
        return waiter

    def _move_to_back(self, uid: str, delay: float, now: float) -> float:
        """Count an object's refusal, move it back in the queue, and return its backoff in seconds."""
        waiter = self._waiters[uid]
        backoff = max(delay, 1.0)
        if not self._is_alone(waiter):
            backoff = max(backoff, exponential(_INITIAL_BACKOFF, waiter.refusals, _MAX_INTERVAL, _BACKOFF_FACTOR))
        waiter.refusals += 1
        waiter.delay = delay
        waiter.first_refused_at = min(waiter.first_refused_at, now)
        waiter.backoff_ends_at = now + backoff
        waiter.due = now + backoff
        del self._queue[bisect.bisect_left(self._queue, waiter.position)]
        waiter.position = (now + max(backoff, _YIELD_FACTOR * delay), next(self._order), uid)
        bisect.insort(self._queue, waiter.position)
        return backoff

    def _postpone_idle(self, now: float) -> None:
        self._idle_at = max(now, self._resumes_at) + _IDLE_INTERVALS * self._first.interval

    def _due(self, waiter: _Waiter, now: float) -> float:
        interval = self._interval(waiter, now)
        turn = max(now, self._resumes_at, self._first.started_at + self._first_interval(now))
        if waiter.refusals:
            turn = max(turn, self._repeated.started_at + interval)
        if self._is_persistent(waiter):
            turn = max(turn, self._persistent_resume_at)
        ahead = self._count_ahead(waiter, turn + interval, now) if interval > _TOLERANCE else 0
        # An object far back returns early, because the interval may have shrunk by then.
        return max(waiter.backoff_ends_at, turn + interval * math.pow(ahead, 0.75))

    def _count_ahead(self, waiter: _Waiter, next_turn: float, now: float) -> int:
        """Count the objects ahead in the queue, from the first that is worth waiting for."""
        place = bisect.bisect_left(self._queue, waiter.position)
        # A long delay may be this object's own, and its next call would then pause the others again.
        own_delay = max(0.0, waiter.delay - self._shared_delay)
        # Objects with more refusals may never succeed, so they go first only while calls are being accepted.
        yields_until = max(self._accepted_at, waiter.backoff_ends_at) + min(own_delay, _MAX_INTERVAL) / 2
        for index in range(place):
            other = self._waiters[self._queue[index][-1]]
            is_due_soon = now - _MAX_LATENESS <= other.due < next_turn + own_delay
            if is_due_soon and (other.refusals <= waiter.refusals + 1 or other.due < yields_until):
                return place - index
        return 0

    def _interval(self, waiter: _Waiter, now: float) -> float:
        if not waiter.refusals:
            return self._first_interval(now)
        # Other objects may have driven up the interval by being refused for hours.
        base = max(self._first.interval, _INITIAL_INTERVAL)
        return exponential(base, waiter.refusals, self._repeated.interval, _BACKOFF_FACTOR)

    def _first_interval(self, now: float) -> float:
        return self._first.interval if now <= self._idle_at else 0.0

    def _is_alone(self, waiter: _Waiter) -> bool:
        """Return whether no other object waits, or has been accepted since this one was first refused."""
        return len(self._waiters) == 1 and waiter.first_refused_at >= self._accepted_at

    def _is_persistent(self, waiter: _Waiter) -> bool:
        """Return whether the service keeps refusing an object although it has accepted another."""
        return waiter.refusals >= _PERSISTENT_REFUSALS and waiter.first_refused_at < self._accepted_at
