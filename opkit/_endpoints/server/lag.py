"""
Lag: by how much the event loop is late.

There is one meter in a process, `meter`: health, metrics and the state show the same number. It runs while any door is
open, and costs one timer a second then.
"""

from __future__ import annotations

from opkit._core.timing.clock import Clock, LoopClock
from opkit._endpoints.server.shared_task import SharedTask

_INTERVAL = 1.0


class LagMeter:
    """Measures by how much the event loop is late."""

    def __init__(self) -> None:
        self.running = SharedTask(self._run, "lag meter")
        """Measure until the block ends."""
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
                # It fades, so that one slow moment does not count against the operator for ever.
                self._worst = max(self._worst * 0.9, clock.now() - self._due)
        finally:
            self._clock = None

    @property
    def is_running(self) -> bool:
        """Whether it knows anything."""
        return self._clock is not None

    def lag(self) -> float:
        """Seconds: the worst of late, or of this moment; 0 while it does not run. To be called in the loop's thread."""
        return max(self._worst, self._clock.now() - self._due, 0.0) if self._clock is not None else 0.0


stats = LagMeter()
"""The process's meter."""
