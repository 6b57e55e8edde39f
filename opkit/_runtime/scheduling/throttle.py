"""
Delay a controller's handler calls after one has raised `opkit.Throttled` (rules 6.14 to 6.16).

No call starts during the delay. Calls are then spaced out: at first a little below the rate that the service has just
accepted, and ever faster until the next refusal. That schedule is known in advance, so each waiting object gets a due
time and returns to its queue, whichever kind of queue that is.
"""

from __future__ import annotations

import collections
import logging
from collections.abc import Callable, Hashable

from opkit._core.api.body import Body, Raw, identity, reference
from opkit.errors import describe

logger = logging.getLogger("opkit.objects")

# The share of the accepted rate at which calls resume.
_DECREASE = 0.7

# The periods after which the rate has doubled: if the accepted rate is known, and while it is searched for.
_SLOW_DOUBLING, _FAST_DOUBLING = 10.0, 1.5

# The doubling times after which calls are no longer spaced out. The rate has grown by a factor of 2 ** 16 by then.
_END = 4

# A timer may fire this many seconds early, and a shared queue rounds due times.
_TOLERANCE = 0.005

# The minimum seconds between two log lines about a controller's throttling, or about its failing key function.
_LOG_INTERVAL = 60.0


class _Schedule:
    """Assign start times to the handler calls that share one key."""

    def __init__(self) -> None:
        self.reserved: dict[str, float] = {}
        """The start time of each waiting object, by UID."""
        self._starts: collections.deque[tuple[float, str]] = collections.deque()
        """The time and the UID of the recent calls that were not refused."""
        self._refused_at = self._resumes_at = self._next = float("-inf")
        self._window = self._rate = self._doubling = 1.0

    def slow_down(self, uid: str, delay: float, now: float) -> None:
        """Plan a pause, and the rate after it, because the service has refused an object's call."""
        if now >= self._resumes_at:  # otherwise the call was concurrent with one that was refused earlier
            self._refused_at, self._window = now, self._recent()
        if (own := next((one for one in reversed(self._starts) if one[1] == uid), None)) is not None:
            self._starts.remove(own)
        accepted = sum(at > self._refused_at - self._window for at, _ in self._starts)
        if accepted:
            self._rate = _DECREASE * accepted / self._window
            self._doubling = _SLOW_DOUBLING * max(1.0, delay, 1 / self._rate)
        else:
            self._rate, self._doubling = 1.0, _FAST_DOUBLING
        self._resumes_at = max(self._resumes_at, now + delay)
        self._next = max(self._resumes_at, now + 1 / self._rate)  # or a delay of zero would be a hot loop
        self.reserved.clear()  # each object gets a new time when its old one arrives

    def wait(self, uid: str, now: float) -> float:
        """Return the seconds until an object's call may start. Zero counts as its start."""
        if uid not in self.reserved:
            start = self.reserved[uid] = max(now, self._next)
            age = min((start - self._resumes_at) / self._doubling, _END)
            self._next = start + 1 / (self._rate * 2 ** (age**2))
        if (remaining := self.reserved[uid] - now) > _TOLERANCE:
            return remaining
        del self.reserved[uid]
        while self._starts and self._starts[0][0] <= now - self._recent():
            self._starts.popleft()
        self._starts.append((now, uid))
        return 0.0

    def pause(self, now: float) -> float:
        """Return the seconds that remain of the delay."""
        return remaining if (remaining := self._resumes_at - now) > _TOLERANCE else 0.0

    def is_over(self, now: float) -> bool:
        """Return whether calls have not been refused for so long that they need no schedule."""
        return now > self._resumes_at + _END * self._doubling

    def _recent(self) -> float:
        """Return the seconds over which the accepted rate is measured. They cover at least two calls."""
        return max(1.0, 2 / self._rate)


class Throttle:
    """Decide when each handler call of one controller may start, in this process."""

    def __init__(self, controller: str, key: Callable[[Body], Hashable] | None, now: Callable[[], float]) -> None:
        self._controller = controller
        self._key = key
        self._now = now
        self._schedules: dict[Hashable, _Schedule] = {}
        self.waiting: set[str] = set()
        """The UIDs of the objects whose handler call is delayed."""
        self._logged: dict[str, float] = {}

    def slow_down(self, raw: Raw, delay: float) -> None:
        """Delay all calls with an object's key, because its handler has raised `Throttled`."""
        now, key = self._now(), self._key_of(raw)
        if key not in self._schedules:
            self._schedules = {other: one for other, one in self._schedules.items() if not one.is_over(now)}
        self._schedules.setdefault(key, _Schedule()).slow_down(identity(raw), delay, now)
        self.waiting.add(identity(raw))
        which = "The controller's calls" if self._key is None else "The calls with this object's throttle_key"
        level = logging.INFO if self._should_log("throttled") else logging.DEBUG
        logger.log(level, "%s pause for %g s, as an external service asks, and then resume gradually.", which, delay)

    def wait(self, raw: Raw) -> float:
        """Return the seconds until a handler may be called for an object. After zero, the caller must call it."""
        if not self._schedules and not self.waiting:
            return 0.0
        uid, now, key = identity(raw), self._now(), self._key_of(raw)
        if (schedule := self._schedules.get(key)) is not None and schedule.is_over(now):
            del self._schedules[key]
        elif schedule is not None and (remaining := schedule.wait(uid, now)):
            self.waiting.add(uid)
            return remaining
        self.waiting.discard(uid)
        return 0.0

    def pause(self, raw: Raw) -> float:
        """Return the remaining seconds of a delay that has begun since `wait` admitted an object's call."""
        if not self._schedules or (schedule := self._schedules.get(self._key_of(raw))) is None:
            return 0.0
        if remaining := schedule.pause(self._now()):
            self.waiting.add(identity(raw))
        return remaining

    def _key_of(self, raw: Raw) -> Hashable:
        if self._key is None:
            return None
        try:
            hash(key := self._key(Body.of(raw)))
        except Exception as error:
            if self._should_log("key"):
                what = (self._controller, reference(raw), describe(error))
                logger.error("The throttle_key of %s failed for %s, which gets the key None: %s", *what, exc_info=error)
            return None
        return key

    def _should_log(self, subject: str) -> bool:
        now = self._now()
        if is_due := now - self._logged.get(subject, -_LOG_INTERVAL) >= _LOG_INTERVAL:
            self._logged[subject] = now
        return is_due
