"""Compute the delays before watches and discovery are retried. Nothing here sleeps or reads a clock."""

from __future__ import annotations

from collections.abc import Callable

LONGEST_BACKOFF = 32.0

# A connection that lasted this many seconds resets the failure count.
HEALTHY = 30.0

# A connection that ends cleanly in less than this many seconds counts as a failure.
TOO_SHORT = 1.0


def backoff(failures: int, base: float, spread: float) -> float:
    """Return the delay after consecutive failures. It doubles up to 32 seconds; `spread` (0 to 1) is the jitter."""
    longest = min(LONGEST_BACKOFF, base * 2 ** min(max(failures, 1) - 1, 16))
    return float(longest * (0.5 + 0.5 * spread))


class Backoff:
    """Track the reconnect delays of one connection."""

    def __init__(self, base: float, spread: Callable[[], float]) -> None:
        self._base = base
        self._spread = spread
        self.failures = 0
        """The number of consecutive failures, including connections that ended cleanly but too soon."""

    def ended(self, lasted: float) -> float:
        """Return the delay after a clean end. Backoff starts with the second consecutive early end."""
        if lasted >= TOO_SHORT:
            self.failures = 0
            return 0.0
        self.failures += 1
        return 0.0 if self.failures == 1 else backoff(self.failures - 1, self._base, self._spread())

    def failed(self, lasted: float, *, at_least: float | None = None) -> float:
        """Return the delay after a failure, which is no shorter than `at_least`."""
        self.failures = 1 if lasted >= HEALTHY else self.failures + 1
        return max(backoff(self.failures, self._base, self._spread()), at_least or 0.0)


class RateLimit:
    """Allow an action at growing intervals, and reset the interval after a quiet period."""

    def __init__(self, shortest: float, longest: float) -> None:
        self._shortest, self._longest = shortest, longest
        self._interval = 0.0
        self._last = float("-inf")

    def passes(self, now: float) -> bool:
        """Return whether the action is allowed now, and record it if so."""
        since = now - self._last
        if since < self._interval:
            return False
        was_quiet = not self._interval or since > 2 * self._longest
        self._interval = self._shortest if was_quiet else min(2 * self._interval, self._longest)
        self._last = now
        return True
