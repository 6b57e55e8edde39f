"""The retry policy: how long to wait before a failed object is tried again."""

from __future__ import annotations

import dataclasses
import math


@dataclasses.dataclass(frozen=True, slots=True)
class Retry:
    """
    Exponential backoff: after the n-th failure in a row, wait `initial * factor ** (n - 1)`, at most `maximum`.

    All times are seconds. Raises `ValueError` for invalid numbers.
    """

    initial: float = 1.0
    """The delay after the first failure, in seconds."""

    factor: float = 2.0
    """The factor by which each delay grows."""

    maximum: float = 300.0
    """The longest delay, in seconds."""

    jitter: float = 0.1
    """The random share of each delay: 0.1 means +-10 %, so that objects that fail together are not retried together."""

    attempts: int | None = None
    """The number of failures in a row after which only the resync is scheduled; `None` means no limit."""

    def __post_init__(self) -> None:
        for name in ("initial", "factor", "maximum", "jitter"):
            value = getattr(self, name)
            if isinstance(value, bool) or not isinstance(value, (int, float)) or not math.isfinite(value) or value < 0:
                raise ValueError(f"Retry({name}={value!r}): expected a finite number that is not negative")
        if self.jitter > 1:
            raise ValueError(f"Retry(jitter={self.jitter!r}): expected a share between 0 and 1")
        if self.attempts is not None and (
            isinstance(self.attempts, bool) or not isinstance(self.attempts, int) or self.attempts < 1
        ):
            raise ValueError(f"Retry(attempts={self.attempts!r}): expected a positive integer or None")

    def delay(self, failures: int, spread: float = 0.5) -> float:
        """
        The seconds to wait after so many failures in a row (1 is the first).

        `spread`, between 0 and 1, picks the point within the jitter; one half is the middle.
        """
        try:
            delay = min(self.initial * math.pow(self.factor, max(failures, 1) - 1), self.maximum)
        except OverflowError:
            delay = self.maximum if self.initial else 0.0
        return delay * (1 + self.jitter * (2 * spread - 1))

    def exhausted(self, failures: int) -> bool:
        """Whether so many failures in a row are the end of retrying."""
        return self.attempts is not None and failures >= self.attempts
