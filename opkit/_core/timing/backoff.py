"""Compute exponential backoffs and rate limits. Nothing here sleeps or reads a clock."""

import math
from collections.abc import Callable

LONGEST_BACKOFF = 32.0

# A connection that lasted this many seconds resets the failure count.
HEALTHY = 30.0

# A connection that ends cleanly in less than this many seconds counts as a failure.
TOO_SHORT = 1.0


def exponential(initial: float, steps: int, maximum: float, factor: float = 2.0) -> float:
    """Return `initial * factor ** steps`, but at most `maximum`."""
    try:
        return min(initial * math.pow(factor, steps), maximum)
    except OverflowError:
        return maximum if initial else 0.0


def backoff(failures: int, base: float, spread: float) -> float:
    """
    Return the delay after this many consecutive failures, which doubles from `base` up to 32 seconds.

    `spread` is a random number from 0 to 1, which scales the delay to between 50 % and 100 %.
    """
    return exponential(base, max(failures, 1) - 1, LONGEST_BACKOFF) * (0.5 + 0.5 * spread)


class Backoff:
    """Track the reconnect delays of one connection."""

    def __init__(self, base: float, spread: Callable[[], float]) -> None:
        self._base = base
        self._spread = spread
        self.failures = 0
        """The number of consecutive failures, including connections that ended cleanly but too soon."""

    def ended(self, lasted: float) -> float:
        """
        Return the reconnect delay after a connection that lasted `lasted` seconds closed without an error.

        The delay is zero until two connections in a row have closed within `TOO_SHORT` seconds.
        """
        if lasted >= TOO_SHORT:
            self.failures = 0
            return 0.0
        self.failures += 1
        return 0.0 if self.failures == 1 else backoff(self.failures - 1, self._base, self._spread())

    def failed(self, lasted: float, *, at_least: float | None = None) -> float:
        """Return the reconnect delay, no shorter than `at_least`, after a connection failed after `lasted` seconds."""
        self.failures = 1 if lasted >= HEALTHY else self.failures + 1
        return max(backoff(self.failures, self._base, self._spread()), at_least or 0.0)


class RateLimit:
    """Rate-limit an action with an interval that doubles each time, and resets after a quiet period."""

    def __init__(self, shortest: float, longest: float) -> None:
        self._shortest, self._longest = shortest, longest
        self._interval = 0.0
        self._last = float("-inf")

    def passes(self, now: float) -> bool:
        since = now - self._last
        if since < self._interval:
            return False
        was_quiet = not self._interval or since > 2 * self._longest
        self._interval = self._shortest if was_quiet else min(2 * self._interval, self._longest)
        self._last = now
        return True


class TokenBucket:
    """Allow a burst of `size` actions, and then one every `interval` seconds."""

    __slots__ = ("_at", "_interval", "_size", "_tokens")

    def __init__(self, size: float, interval: float) -> None:
        self._size = self._tokens = size
        self._interval = interval
        self._at = -math.inf

    def wait(self, now: float) -> float:
        """Return the seconds until a token is available."""
        self._refill(now)
        return max(0.0, 1.0 - self._tokens) * self._interval

    def take(self, now: float) -> None:
        """Remove one token from the bucket, or empty the bucket if less than one is left."""
        self._refill(now)
        self._tokens = max(0.0, self._tokens - 1.0)

    def try_take(self, now: float) -> bool:
        if self.wait(now):
            return False
        self.take(now)
        return True

    def _refill(self, now: float) -> None:
        self._tokens = min(self._size, self._tokens + (now - self._at) / self._interval)
        self._at = now
