"""Define the backoff policy for failed reconciles."""

import dataclasses
import math

from opkit._core.timing.backoff import exponential


@dataclasses.dataclass(frozen=True, slots=True)
class Retry:
    """
    Retry failed reconciles with exponential backoff.

    After the n-th consecutive failure, the delay is `initial * factor ** (n - 1)` seconds, capped at `maximum`. Raises
    `ValueError` for invalid numbers.

    ```python
    @opkit.reconcile("webapps.v1.example.com", retry=opkit.Retry(initial=5, maximum=60, attempts=10))
    def reconcile(spec): ...
    ```
    """

    initial: float = 1.0
    """The delay after the first failure, in seconds."""

    factor: float = 2.0
    """The factor by which each delay grows."""

    maximum: float = 300.0
    """The longest delay, in seconds."""

    jitter: float = 0.1
    """The random fraction of each delay: 0.1 means +-10 %. It spreads out the retries of objects that fail together."""

    attempts: int | None = None
    """
    The number of consecutive failures after which retries stop until the next change or resync; `None` means no limit.
    """

    def __post_init__(self) -> None:
        for name in ("initial", "factor", "maximum", "jitter"):
            value = getattr(self, name)
            if isinstance(value, bool) or not isinstance(value, (int, float)) or not math.isfinite(value) or value < 0:
                raise ValueError(f"Retry({name}={value!r}): expected a finite number that is not negative")
        if self.jitter > 1:
            raise ValueError(f"Retry(jitter={self.jitter!r}): expected a fraction between 0 and 1")
        if self.attempts is not None and (
            isinstance(self.attempts, bool) or not isinstance(self.attempts, int) or self.attempts < 1
        ):
            raise ValueError(f"Retry(attempts={self.attempts!r}): expected a positive integer or None")

    def delay(self, failures: int, spread: float = 0.5) -> float:
        """
        Return the delay in seconds after this many consecutive failures, starting at 1.

        `spread`, between 0 and 1, selects the point in the jitter range; 0.5 means no jitter.
        """
        delay = exponential(self.initial, max(failures, 1) - 1, self.maximum, self.factor)
        return delay * (1 + self.jitter * (2 * spread - 1))

    def exhausted(self, failures: int) -> bool:
        """Return whether this many consecutive failures use up all attempts."""
        return self.attempts is not None and failures >= self.attempts
