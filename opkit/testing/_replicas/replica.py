"""
A replica: one pod of a town, with a process, a clock and a way to the API server of its own.

Takes what goes wrong with it from a test, and its turns from the town; gives moments of its own clock as moments of the
town, and the other way round. Never runs anything while it is paused.
"""

from __future__ import annotations

import contextlib
import datetime
import functools
import math
from collections.abc import Callable, Sequence

from opkit._core.reconcile.report import Call
from opkit._core.reconcile.triggers import Trigger
from opkit._runtime.operator import Operator
from opkit.testing._process import Process
from opkit.testing._recorder import Recorder
from opkit.testing._replicas.network import Network, Way
from opkit.testing._virtual_time import VirtualLoop

_RESYNC = frozenset({Trigger.RESYNC})

# Seconds until a container that has ended by itself is started again.
_RESTART = 1.0


class Replica:
    """One pod. What is done to it takes effect at once, and shows when time moves: `town.advance()`, `.settle()`."""

    def __init__(
        self,
        name: str,
        loop: VirtualLoop,
        network: Network,
        recorder: Recorder,
        make_process: Callable[[Replica], Process],
        running: Callable[[], contextlib.AbstractContextManager[None]],
    ) -> None:
        """`running` is the block in which handlers may run."""
        self.name = name
        self.loop = loop
        self.requests, self.replies = Way(network), Way(network)
        self._timeline = network.timeline
        self._recorder = recorder
        self._make_process = make_process
        self._running = running
        self.ahead = datetime.timedelta(0)
        """By how much its time of day is ahead of the town's, whatever its clock's rate adds to that."""
        self._rate = 1.0
        # A moment at which both clocks are known.
        self._here = self._there = self._timeline.now
        loop.sleep_until(self._here)
        self._arrived: list[Callable[[], None]] = []
        self._pauses = 0
        self._recoveries = 0
        """Faults that will end by themselves."""
        self.is_paused = False
        self._due: float | None = None
        self.process = make_process(self)

    def __repr__(self) -> str:
        return f"<{self.name}>"

    # What a test asks.

    @property
    def operator(self) -> Operator:
        """The operator in it: its `explain(...)`, `statistics()` and so on."""
        return self.process.operator

    @property
    def is_running(self) -> bool:
        """Whether there is a process, be it paused."""
        return not self.process.has_ended

    @property
    def leads(self) -> bool:
        """Whether it may work at this moment."""
        self.loop.sleep_until(self._now())  # it may look at its clock
        operator = self.operator
        return self.is_running and operator.is_connected and operator.leads

    @property
    def is_stuck(self) -> bool:
        """Whether it is paused, or cut off."""
        return self.is_paused or self.requests.is_cut or self.replies.is_cut

    def unrest(self) -> str:
        """What it has yet to do, in words; empty if that is nothing, or if only a test can end what keeps it."""
        if not self.is_running or (self.is_stuck and not self._recoveries):
            return ""
        if self._recoveries:
            return "is cut off or paused for a while"
        if not self.operator.is_ready:
            return "has not listed everything, or is stopping"
        if any(stream.pausing for stream in self.operator.streams()):
            return "waits before it watches again"
        if self.process.cluster.beginning:
            return "waits for the answer to a watch"
        if self.operator.statistics().running:
            return "runs a handler"
        due = self.operator.next_due(ignoring=_RESYNC)
        return "" if due is None else f"has a run that is due in {due:g} s"

    def calls(self, handler: str | None = None) -> Sequence[Call]:
        """The calls of handlers in this replica, in order."""
        moments = [moment for moment in self._recorder.moments if moment.who == self.name]
        return [one.what for one in moments if isinstance(one.what, Call) and handler in (None, one.what.handler)]

    def may_work_on(self, uid: str) -> bool:
        """Whether it would begin a run of this object now, or write for it."""
        if not (self.leads and self.operator.leads):
            return False
        for served in self.operator._internals.resources():
            if served.coordinator.is_running(uid):
                return True
            raw = served.body(uid)
            if raw is not None and any(controller.is_ours(raw) for controller in served.controllers):
                return True
        return False

    # What goes wrong with it.

    def cut(self, seconds: float | None = None, *, requests: bool = True, replies: bool = True) -> None:
        """
        Cut it off from the API server, for so many seconds or until `heal`: what it asks, what it is told, or both.

        What is sent meanwhile arrives after it, unless the operator has closed the connection by then.
        """
        self._note(f"cut off: {' and '.join(['requests'] * requests + ['replies'] * replies)}")
        self.requests.is_cut |= requests
        self.replies.is_cut |= replies
        if seconds is not None:
            self._recover(seconds, self.heal)

    def heal(self) -> None:
        """End all cuts."""
        self._note("healed")
        self.requests.heal()
        self.replies.heal()

    def pause(self, seconds: float | None = None) -> None:
        """
        Stop the process as by SIGSTOP, for so many seconds or until `resume`. Its clock goes on.

        What it has sent arrives all the same; what has come for it and what has become due meanwhile is there at once
        when it wakes.
        """
        self._note("paused")
        self.is_paused = True
        self._pauses += 1
        self.requests.forget()
        self.reconsider()
        if seconds is not None:
            self._recover(seconds, functools.partial(self._end_pause, self._pauses))

    def _end_pause(self, pause: int) -> None:
        if pause == self._pauses:
            self.resume()

    def _recover(self, seconds: float, end: Callable[[], None]) -> None:
        """Let a fault end after so many seconds."""

        def recover() -> None:
            self._recoveries -= 1
            end()

        self._recoveries += 1
        self._timeline.after(seconds, recover)

    def resume(self) -> None:
        """Let the process go on, as by SIGCONT."""
        if not self.is_paused:
            return
        self._note("resumed")
        self.is_paused, self.requests.sends_again = False, True
        self.loop.sleep_until(self._now())
        arrived, self._arrived = self._arrived, []
        for callback in arrived:
            self.loop.call_soon(callback)
        self.reconsider()

    def drift(self, rate: float) -> None:
        """Let its clock run at this rate from now on: 1.2 gains 12 seconds a minute."""
        self._note(f"clock rate {rate:g}")
        self._here, self._there = self._now(), self._timeline.now
        self._rate = rate
        self.reconsider()

    def set_clock(self, ahead: float) -> None:
        """Set its time of day to so many seconds ahead of everybody else's, or behind. No duration changes by that."""
        self._note(f"time of day {ahead:+g} s")
        self.ahead = datetime.timedelta(seconds=ahead)
        self.process.clock.ahead = self.ahead

    def stop(self) -> None:
        """Ask the process to stop in order, as by SIGTERM."""
        self._note("asked to stop")
        self.operator.stop()
        self.reconsider()

    def kill(self) -> None:
        """End the process at once, as by SIGKILL."""
        if self.is_running:
            self._note("killed")
            with self._running():
                self._end()

    def _end(self) -> None:
        self.requests.forget()
        self._arrived.clear()
        self.is_paused = False
        self._pauses += 1
        self.loop.sleep_until(self._now())
        self.process.kill()
        self.reconsider()

    def give_up(self, names: Sequence[str]) -> None:
        """
        End the process with the status 70, as `opkit run` does while `names` go on and another replica may begin.

        Its container is started again, as by the kubelet.
        """
        self._note(f"leaves with the status 70, since this does not end: {', '.join(names)}")
        self.process.cluster.cut()
        # It is at work at this moment, and can only be ended from outside.
        self._timeline.after(0, functools.partial(self._leave, self.process))

    def _leave(self, process: Process) -> None:
        if self.process is process:
            self._end()
            self._recover(_RESTART, functools.partial(self._start_again, process))

    def _start_again(self, process: Process) -> None:
        if self.process is process:  # else somebody was faster
            self.restart()

    def restart(self) -> None:
        """Start its container again, in the same pod. A process that still runs is killed."""
        self.kill()
        self._note("started again")
        self.requests.sends_again = True
        self.process = self._make_process(self)
        self.process.clock.ahead = self.ahead
        self.reconsider()

    def _note(self, what: str) -> None:
        self._recorder.who = self.name
        self._recorder.note("fault", what)
        self._recorder.who = ""

    # Its time.

    def _now(self) -> float:
        """What its clock shows."""
        return self._here + (self._timeline.now - self._there) * self._rate

    def reconsider(self) -> None:
        """Something has been done to the process from outside: it may be due earlier."""
        self._due = None

    def due(self) -> float:
        """When it has something to do next, in the town's time; `math.inf` for never."""
        if self._due is None:
            self._due = self._next_due()
        return self._due

    def _next_due(self) -> float:
        if self.is_paused:
            return math.inf
        if self.loop.has_work:
            return self._timeline.now
        timer = self.loop.next_timer()
        return math.inf if timer is None else self._moment_of(timer)

    def _moment_of(self, time: float) -> float:
        """When its clock shows this time."""
        return self._there + (time - self._here) / self._rate

    def go_on(self) -> None:
        """Do all that is due by now."""
        until, timer = self._now(), self.loop.next_timer()
        if timer is not None and self._moment_of(timer) <= self._timeline.now:
            until = max(until, timer)  # it is due, however the two clocks are rounded
        self._recorder.who = self.name
        self.loop.run_until(until)
        self._recorder.who = ""
        self._due = None

    def receive(self, callback: Callable[[], None]) -> None:
        """Something has arrived for the process: call back in it, as soon as it runs."""
        if self.is_paused:
            self._arrived.append(callback)
        else:
            self.loop.sleep_until(self._now())
            self.loop.call_soon(callback)
            self._due = self._timeline.now
