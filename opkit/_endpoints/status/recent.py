"""Compute each controller's rates and durations of the last five minutes, from snapshots of its counters."""

import asyncio
import collections
import itertools
import weakref
from collections.abc import Sequence

import msgspec

from opkit._core.counters import ControllerCounters, Counters
from opkit._core.timing.clock import LoopClock
from opkit._endpoints.server.lag import meter
from opkit._endpoints.server.shared_task import SharedTask

INTERVAL = 10.0
"""Seconds between two snapshots of the controllers' counters."""

WINDOW = 300.0
"""The period, in seconds, over which reconcile rates and durations are computed."""

# The minimum window. Otherwise one run in the first second would count as 60 per minute.
_SHORTEST = 60.0


class _Snapshot(msgspec.Struct, frozen=True):
    at: float
    errors: int
    took: tuple[int, ...]


class RecentRates(msgspec.Struct, frozen=True):
    """Store a controller's recent rates, and percentiles in seconds, which are `None` if nothing ran."""

    runs_per_minute: float
    failures_per_minute: float
    p50: float | None
    p99: float | None
    history: list[int]
    """The number of reconciles in each 10-second interval, oldest first. The last interval ends now."""


class RecentCounters:
    """Keep five minutes of snapshots of each controller's reconcile counters, to compute recent rates from."""

    def __init__(self, counters: Counters) -> None:
        self._counters = counters
        self.started_at: float | None = None
        """The monotonic time of the first counter snapshot, which counts as the operator's start time."""
        self.running = SharedTask(self._run, "counter snapshots")
        """A context manager that takes snapshots of the counters, and measures the event loop's lag."""
        # Weak, because the controllers of a wildcard come and go.
        self._snapshots = weakref.WeakKeyDictionary[ControllerCounters, collections.deque[_Snapshot]]()

    async def _run(self) -> None:
        async with meter.running():
            while True:
                self.take_snapshot(LoopClock().now())
                await asyncio.sleep(INTERVAL)

    def take_snapshot(self, now: float) -> None:
        if self.started_at is None:
            self.started_at = now
        for counters in self._counters.controllers.values():
            snapshots = self._snapshots.setdefault(counters, collections.deque(maxlen=int(WINDOW / INTERVAL) + 1))
            snapshots.append(_Snapshot(now, counters.errors, tuple(counters.took.counts)))

    def rates(self, counters: ControllerCounters, now: float) -> RecentRates:
        """Return a controller's reconcile rates and duration percentiles over the last five minutes."""
        started_at = self.started_at if self.started_at is not None else now
        snapshots = self._snapshots.get(counters, ())
        before = next((snapshot for snapshot in snapshots if now - snapshot.at <= WINDOW), None)
        if before is None or now - started_at <= WINDOW:
            before = _Snapshot(started_at, 0, (0,) * len(counters.took.counts))
        counts = counters.took.counts
        took = [now - then for now, then in zip(counts, before.took, strict=True)]
        minutes = max(now - before.at, _SHORTEST) / 60
        return RecentRates(
            runs_per_minute=sum(took) / minutes,
            failures_per_minute=(counters.errors - before.errors) / minutes,
            p50=quantile(0.5, counters.took.bounds, took),
            p99=quantile(0.99, counters.took.bounds, took),
            history=_differences(
                [sum(snapshot.took) for snapshot in snapshots if now - snapshot.at <= WINDOW] + [sum(counts)]
            ),
        )


def _differences(sums: Sequence[int]) -> list[int]:
    return [later - earlier for earlier, later in itertools.pairwise(sums)]


def quantile(share: float, bounds: Sequence[float], counts: Sequence[int]) -> float | None:
    """
    Estimate a quantile from histogram counts by linear interpolation, as Prometheus does.

    Values above the last bound count as that bound.
    """
    rank = share * sum(counts)
    if not rank:
        return None
    sums = itertools.accumulate((0, *counts))
    for low, high, count, below in zip((0.0, *bounds), bounds, counts, sums, strict=False):
        if count and below + count >= rank:
            return low + (high - low) * (rank - below) / count
    return bounds[-1]
