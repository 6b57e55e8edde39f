"""
The timeline: a town's own time, in which its network and its faults live.

Takes callbacks with the moment at which each is due; calls them when whoever drives the town gets there. No process can
stop it, whatever becomes of that process and its clock.
"""

from __future__ import annotations

import heapq
import itertools
import math
from collections.abc import Callable


class Timeline:
    """What is due, in order. Times are virtual seconds since the start of the town."""

    def __init__(self) -> None:
        self.now = 0.0
        self._due: list[tuple[float, int, Callable[[], None]]] = []
        self._numbers = itertools.count()

    def after(self, seconds: float, callback: Callable[[], None]) -> None:
        """Call back in so many seconds. What is due at the same moment is called in the order of these calls."""
        heapq.heappush(self._due, (self.now + seconds, next(self._numbers), callback))

    def next(self) -> float:
        """When something is due next; `math.inf` for never."""
        return self._due[0][0] if self._due else math.inf

    def go_on(self) -> None:
        """Go to what is due next, and let it happen."""
        when, _, callback = heapq.heappop(self._due)
        self.now = max(self.now, when)
        callback()
