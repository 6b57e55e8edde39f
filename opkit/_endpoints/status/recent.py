"""
Recent: what controllers did in the last minutes.

Takes meters, whose numbers only grow; notes them now and then, and gives rates and durations since the oldest note of
the last five minutes. An operator that has just started is compared with its beginning.
"""

from __future__ import annotations

import asyncio
import collections
import dataclasses
import itertools
from collections.abc import Sequence

from opkit._core.counters import ControllerCounters, Counters
from opkit._core.timing.clock import LoopClock
from opkit._endpoints.server.lag import stats
from opkit._endpoints.server.shared_task import SharedTask

INTERVAL = 10.0
"""Seconds between two notes."""

WINDOW = 300.0
"""Seconds that are looked back."""

# A rate of one run in the first second of an operator would be sixty a minute.
_SHORTEST = 60.0


@dataclasses.dataclass(frozen=True, slots=True)
class _Note:
    at: float
    errors: int
    took: tuple[int, ...]


@dataclasses.dataclass(frozen=True, slots=True)
class Pace:
    """What one controller did lately. Durations are seconds; `None` without any run."""

    runs_per_minute: float
    failures_per_minute: float
    p50: float | None
    p99: float | None
    history: list[int]
    """Runs between two notes each, oldest first; the last one counts until now."""


class Recent:
    """The notes about all controllers of one operator."""

    def __init__(self, counters: Counters) -> None:
        self._counters = counters
        self.began: float | None = None
        """When the first note was taken, which is when the operator was started."""
        self.running = SharedTask(self._run, "recent numbers")
        """Take notes, and measure the loop's lag, until the block ends."""
        kept = int(WINDOW / INTERVAL) + 1
        self._notes: dict[str, collections.deque[_Note]] = collections.defaultdict(
            lambda: collections.deque(maxlen=kept)
        )

    async def _run(self) -> None:
        async with stats.running():
            while True:
                self.note(LoopClock().now())
                await asyncio.sleep(INTERVAL)

    def note(self, now: float) -> None:
        """Note the numbers of this moment."""
        if self.began is None:
            self.began = now
        for name, one in self._counters.controllers.items():
            self._notes[name].append(_Note(now, one.errors, tuple(one.took.counts)))

    def pace(self, one: ControllerCounters, now: float) -> Pace:
        """What a controller did since the oldest note that is not too old."""
        began = self.began if self.began is not None else now
        notes = self._notes.get(one.name, ())
        before = next((note for note in notes if now - note.at <= WINDOW), None)
        if before is None or now - began <= WINDOW:
            before = _Note(began, 0, (0,) * len(one.took.counts))
        counts = one.took.counts
        took = [now - then for now, then in zip(counts, before.took, strict=True)]
        minutes = max(now - before.at, _SHORTEST) / 60
        return Pace(
            runs_per_minute=sum(took) / minutes,
            failures_per_minute=(one.errors - before.errors) / minutes,
            p50=quantile(0.5, one.took.bounds, took),
            p99=quantile(0.99, one.took.bounds, took),
            history=_differences([sum(note.took) for note in notes if now - note.at <= WINDOW] + [sum(counts)]),
        )


def _differences(sums: Sequence[int]) -> list[int]:
    return [later - earlier for earlier, later in itertools.pairwise(sums)]


def quantile(share: float, bounds: Sequence[float], counts: Sequence[int]) -> float | None:
    """
    The value below which this share of all lies, as Prometheus estimates it: evenly spread within each bound.

    What lies above the last bound counts as that bound.
    """
    rank = share * sum(counts)
    if not rank:
        return None
    sums = itertools.accumulate((0, *counts))
    for low, high, count, below in zip((0.0, *bounds), bounds, counts, sums, strict=False):
        if count and below + count >= rank:
            return low + (high - low) * (rank - below) / count
    return bounds[-1]
