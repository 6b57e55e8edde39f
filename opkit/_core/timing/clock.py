"""
Provide the clock that runtime components use, and the only access to wall-clock time.

Durations use the event loop's monotonic time. Wall-clock jumps therefore move no deadline, and on a virtual-time loop
all waits are virtual, including those in user code. Only code outside the loop (credential renewal, signals, the
watchdog) reads the system's monotonic clock.
"""

import asyncio
import contextvars
import datetime
import time
from collections.abc import Callable
from typing import Any, Protocol


def time_of_day() -> datetime.datetime:
    """Return the wall-clock time in UTC, for timestamps and credential expiry."""
    return datetime.datetime.now(datetime.UTC)


def moment() -> float:
    """
    Return monotonic seconds that include system suspend where supported, for deadlines that other machines rely on.

    An event loop's clock stops during suspend.
    """
    return time.monotonic() if _CLOCK is None else time.clock_gettime(_CLOCK)


# Windows has neither, and its monotonic clock includes sleep.
_CLOCK = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))


class Clock(Protocol):
    """Provide monotonic time, wall-clock time and timers."""

    def now(self) -> float:
        """Return monotonic seconds. Only differences are meaningful."""

    def wall(self) -> datetime.datetime:
        """Return the wall-clock time in UTC, for timestamps. Do not use it to measure durations."""

    def call_at(self, when: float, callback: Callable[..., Any], *args: Any) -> asyncio.TimerHandle:
        """Schedule a callback at the monotonic time `when`."""

    async def sleep(self, seconds: float) -> None:
        """Sleep for a number of seconds. The sleep can be cancelled."""


def time_of(clock: Clock, at: float) -> str:
    """Format a monotonic time of this clock as an ISO 8601 timestamp, for display only."""
    return (clock.wall() - datetime.timedelta(seconds=clock.now() - at)).isoformat(timespec="milliseconds")


class LoopClock:
    """Implement `Clock` with an event loop, by default the running one."""

    def __init__(self, loop: asyncio.AbstractEventLoop | None = None) -> None:
        self._loop = loop or asyncio.get_running_loop()
        # Timers are often set during a run. Inheriting its context would keep the object alive and mislabel logs.
        self._context = contextvars.copy_context()
        # Bound once, because it is called several times per event. Real-time loops use the system clock directly:
        # asyncio's wrapper is slower, and uvloop's time does not advance during a callback.
        self.now: Callable[[], float] = time.monotonic if _has_real_time(self._loop) else self._loop.time

    def wall(self) -> datetime.datetime:
        return time_of_day()

    def call_at(self, when: float, callback: Callable[..., Any], *args: Any) -> asyncio.TimerHandle:
        return self._loop.call_at(when, callback, *args, context=self._context)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)


class SuspendAwareClock(LoopClock):
    """Implement `Clock` with a monotonic clock that keeps counting during system suspend, for Lease deadlines."""

    def __init__(self) -> None:
        super().__init__()
        self.now = moment

    def call_at(self, when: float, callback: Callable[..., Any], *args: Any) -> asyncio.TimerHandle:
        return self._loop.call_later(when - moment(), callback, *args, context=self._context)


def _has_real_time(loop: asyncio.AbstractEventLoop) -> bool:
    kind = type(loop)
    return getattr(kind, "time", None) is asyncio.BaseEventLoop.time or kind.__module__.partition(".")[0] == "uvloop"
