"""
Measure the event loop's lag.

The probes, metrics and status API share one meter per process. It costs one timer per second while in use.
"""

from opkit._core.timing.clock import Clock, LoopClock
from opkit._endpoints.server.shared_task import SharedTask

_INTERVAL = 1.0


class LagMeter:
    """Measure how late the event loop runs a periodic timer."""

    def __init__(self) -> None:
        self.running = SharedTask(self._run, "lag meter")
        """A context manager that keeps the lag measurement running for the duration of its block."""
        self._clock: Clock | None = None
        self._due = 0.0
        self._worst = 0.0

    async def _run(self) -> None:
        clock, self._worst = LoopClock(), 0.0
        self._due, self._clock = clock.now(), clock
        try:
            while True:
                self._due = clock.now() + _INTERVAL
                await clock.sleep(_INTERVAL)
                # Decay the maximum, so that one stall does not count forever.
                self._worst = max(self._worst * 0.9, clock.now() - self._due)
        finally:
            self._clock = None

    @property
    def is_running(self) -> bool:
        return self._clock is not None

    def lag(self) -> float:
        """
        Return the event loop's lag in seconds: the recent peak or the current delay, whichever is larger.

        Returns 0 while the meter is stopped. Call this in the event loop.
        """
        return max(self._worst, self._clock.now() - self._due, 0.0) if self._clock is not None else 0.0


meter = LagMeter()
"""The event loop lag meter that all endpoints of this process share."""
