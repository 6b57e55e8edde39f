"""
Time: what rooms are given as `Clock`, and the one place that reads the time of day.

Durations are the event loop's monotonic time. So a jump of the wall clock moves no due time, what waits by means of
asyncio (`asyncio.timeout`, `call_later`) waits in the same time as the rooms, and on a loop with virtual time all of it
is virtual, in the author's own code too. Only what works outside of the loop (the renewal of credentials, signals, the
watchdog) reads the system's monotonic clock, since it must not depend on the loop.
"""

from __future__ import annotations

import asyncio
import contextvars
import datetime
import time
from collections.abc import Callable
from typing import Any, Protocol


def time_of_day() -> datetime.datetime:
    """The time of day in UTC, for what is given as one from outside: stamps, and the end of credentials."""
    return datetime.datetime.now(datetime.UTC)


def moment() -> float:
    """
    Monotonic seconds that go on while the machine sleeps, where the system counts them: for what others wait for.

    An event loop's time stands still then.
    """
    return time.monotonic() if _CLOCK is None else time.clock_gettime(_CLOCK)


# Windows has neither, and its monotonic clock includes sleep.
_CLOCK = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))


class Clock(Protocol):
    """Time, as the rooms see it."""

    def now(self) -> float:
        """Monotonic seconds. Only differences mean something."""

    def wall(self) -> datetime.datetime:
        """The time of day in UTC, for stamps in objects. Never subtracted for a decision."""

    def call_at(self, when: float, callback: Callable[..., Any], *args: Any) -> asyncio.TimerHandle:
        """Call back at the monotonic time `when`."""

    async def sleep(self, seconds: float) -> None:
        """Wait. Can be cancelled."""


def time_of(clock: Clock, at: float) -> str:
    """The time of day of a moment of this clock, in ISO 8601. For people, never for a decision."""
    return (clock.wall() - datetime.timedelta(seconds=clock.now() - at)).isoformat(timespec="milliseconds")


class LoopClock:
    """The clock of the running event loop. To be made inside of it."""

    def __init__(self, loop: asyncio.AbstractEventLoop | None = None) -> None:
        self._loop = loop or asyncio.get_running_loop()
        # Timers are often set in the context of a run, whose object they must neither keep alive nor name in logs.
        self._context = contextvars.copy_context()
        # Bound once, as it is asked several times per event. Loops with real time have the system's clock: asyncio
        # puts a frame around it, and uvloop lets it stand still while a callback runs, which would take no time then.
        self.now: Callable[[], float] = time.monotonic if _has_real_time(self._loop) else self._loop.time

    def wall(self) -> datetime.datetime:
        return time_of_day()

    def call_at(self, when: float, callback: Callable[..., Any], *args: Any) -> asyncio.TimerHandle:
        return self._loop.call_at(when, callback, *args, context=self._context)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)


class WakefulClock(LoopClock):
    """The same, in the time of `moment`: for what other machines wait for."""

    def __init__(self) -> None:
        super().__init__()
        self.now = moment

    def call_at(self, when: float, callback: Callable[..., Any], *args: Any) -> asyncio.TimerHandle:
        return self._loop.call_later(when - moment(), callback, *args, context=self._context)


def _has_real_time(loop: asyncio.AbstractEventLoop) -> bool:
    kind = type(loop)
    return getattr(kind, "time", None) is asyncio.BaseEventLoop.time or kind.__module__.partition(".")[0] == "uvloop"
