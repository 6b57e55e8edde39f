"""Simulate one pod of a replica group, with its own process, clock and network connection."""

import contextlib
import datetime
import functools
import math
from collections.abc import Callable, Sequence

from opkit._core.reconcile.report import Call
from opkit._core.reconcile.triggers import Trigger
from opkit._runtime.operator import Operator
from opkit.testing._cluster.recorder import Recorder, is_call_of
from opkit.testing._loading.sources import HandlerModules, Handlers, Paths
from opkit.testing._operator.process import Process
from opkit.testing._replicas.network import Channel, Network
from opkit.testing._time.loop import VirtualLoop

# Seconds until a container that exited is restarted.
_RESTART = 1.0


class Replica:
    """
    Represent one simulated operator replica, and let a test inject faults into it.

    The effects of a fault show when the test next advances virtual time.
    """

    def __init__(
        self,
        name: str,
        loop: VirtualLoop,
        network: Network,
        recorder: Recorder,
        code: HandlerModules,
        upgrade: Callable[[Handlers | None, Paths], HandlerModules],
        make_process: Callable[[Replica], Process],
        running: Callable[[], contextlib.AbstractContextManager[None]],
    ) -> None:
        """
        Start the process. `running` returns a context manager to enter whenever its handlers may run.

        `upgrade` installs a release in the cluster, and returns its modules.
        """
        self.name = name
        self.loop = loop
        self.requests, self.replies = Channel(network), Channel(network)
        self._timeline = network.timeline
        self._recorder = recorder
        self._code = code
        """The modules of the release that this pod runs."""
        self._upgrade = upgrade
        self._make_process = make_process
        self._installation: str | None = None
        """The value with which `restart` has replaced the group's installation."""
        self._running = running
        self.ahead = datetime.timedelta(0)
        """The amount by which a test has set this pod's wall clock ahead, on top of any clock drift."""
        self._rate = 1.0
        # A reference time, on this pod's clock and on the group's.
        self._local_base = self._shared_base = self._timeline.now
        loop.sleep_until(self._local_base)
        self._arrived: list[Callable[[], None]] = []
        self._pauses = 0
        self._recoveries = 0
        """The number of pauses, partitions and pending restarts that are scheduled to end but have not ended yet."""
        self.is_paused = False
        self._due: float | None = None
        self.process = self._new_process()

    def __repr__(self) -> str:
        return f"<{self.name}>"

    @property
    def operator(self) -> Operator:
        """Return the replica's `Operator`."""
        return self.process.operator

    @property
    def is_running(self) -> bool:
        """Return whether the process is alive, even if paused."""
        return not self.process.has_ended

    @property
    def is_leader(self) -> bool:
        """Return whether the replica is currently allowed to reconcile."""
        self.loop.sleep_until(self._now())  # the operator reads its clock for this
        operator = self.operator
        return self.is_running and operator.is_connected and operator.leads

    @property
    def is_stuck(self) -> bool:
        """Return whether the replica is paused or cut off by a network partition."""
        return self.is_paused or self.requests.is_cut or self.replies.is_cut

    def pending_work(self, ignoring: frozenset[Trigger]) -> str:
        """
        Describe what keeps the replica from being idle, apart from queued runs with the triggers in `ignoring`.

        Return "" if it is idle, has exited, or is paused or partitioned with no scheduled end.
        """
        if not self.is_running or (self.is_stuck and not self._recoveries):
            return ""
        if self._recoveries:
            return f"replica {self.name} is temporarily paused or cut off from the network"
        if not self.operator.is_ready:
            return f"replica {self.name} has not synced its caches, or is stopping"
        if any(stream.pausing and not stream.is_unserved for stream in self.operator.streams()):
            return f"replica {self.name} is waiting to reconnect a watch"
        if self.process.cluster.pending_watches:
            return f"replica {self.name} is waiting for a watch to start"
        if self.operator.statistics().running:
            return f"replica {self.name} is running a handler"
        if work := self.process.kopf_work():
            return f"on replica {self.name}, {work[0]}"
        due = self.operator.next_due(ignoring=ignoring)
        return "" if due is None else f"replica {self.name} has a reconcile that is due in {due:g} s"

    def calls(self, handler: str | None = None) -> Sequence[Call]:
        """Return this replica's handler calls, in order."""
        moments = [moment for moment in self._recorder.moments if moment.replica == self.name]
        return [one.what for one in moments if isinstance(one.what, Call) and is_call_of(handler, one.what)]

    def may_work_on(self, uid: str) -> bool:
        """Return whether the replica currently considers itself allowed to reconcile this object."""
        if not (self.is_leader and self.operator.leads):
            return False
        if self.process.kopf is not None:  # kopf handlers rule out sharding
            return True
        for served in self.operator._internals.resources():
            if served.coordinator.is_running(uid):
                return True
            raw = served.body(uid)
            if raw is not None and served.controllers and served.selection.is_ours(raw):
                return True
        return False

    def cut(self, seconds: float | None = None, *, requests: bool = True, replies: bool = True) -> None:
        """
        Simulate a network partition between the replica and the API server, for `seconds` or until `heal` is called.

        `requests` and `replies` select the blocked directions. Blocked messages arrive after the partition, unless the
        operator has closed the connection by then.
        """
        self._note(f"cut off: {' and '.join(['requests'] * requests + ['replies'] * replies)}")
        self.requests.is_cut |= requests
        self.replies.is_cut |= replies
        if seconds is not None:
            self._recover(seconds, self.heal)

    def heal(self) -> None:
        """End the network partition in both directions."""
        self._note("healed")
        self.requests.heal()
        self.replies.heal()

    def pause(self, seconds: float | None = None) -> None:
        """
        Pause the process as with SIGSTOP, for `seconds` or until `resume` is called. Its clock keeps running.

        Messages that it has already sent still arrive. Incoming messages and expired timers are handled when it
        resumes.
        """
        self._note("paused")
        self.is_paused = True
        self._pauses += 1
        self.requests.drop_blocked()
        self.invalidate_due()
        if seconds is not None:
            self._recover(seconds, functools.partial(self._end_pause, self._pauses))

    def _end_pause(self, pause: int) -> None:
        if pause == self._pauses:
            self.resume()

    def _recover(self, seconds: float, end: Callable[[], None]) -> None:
        """Schedule `end`, which undoes an injected fault, to run after `seconds` of virtual time."""

        def recover() -> None:
            self._recoveries -= 1
            end()

        self._recoveries += 1
        self._timeline.after(seconds, recover)

    def resume(self) -> None:
        """Resume the process, as with SIGCONT."""
        if not self.is_paused:
            return
        self._note("resumed")
        self.is_paused, self.requests.retransmits = False, True
        self.loop.sleep_until(self._now())
        arrived, self._arrived = self._arrived, []
        for callback in arrived:
            self.loop.call_soon(callback)
        self.invalidate_due()

    def drift(self, rate: float) -> None:
        """Set the rate of the replica's clock: 1.2 gains 12 seconds per minute."""
        self._note(f"clock rate {rate:g}")
        self._local_base, self._shared_base = self._now(), self._timeline.now
        self._rate = rate
        self.invalidate_due()

    def set_clock(self, ahead: float) -> None:
        """Set the replica's wall clock `ahead` seconds ahead, or behind if negative. Durations are unaffected."""
        self._note(f"wall clock offset set to {ahead:+g} s")
        self.ahead = datetime.timedelta(seconds=ahead)
        self.process.clock.ahead = self.ahead

    def stop(self) -> None:
        """Start a graceful shutdown, as with SIGTERM."""
        self._note("asked to stop")
        self.operator.stop()
        self.invalidate_due()

    def kill(self) -> None:
        """Kill the process, as with SIGKILL."""
        if self.is_running:
            self._note("killed")
            with self._running():
                self._end()

    def _end(self) -> None:
        self.requests.drop_blocked()
        self._arrived.clear()
        self.is_paused = False
        self._pauses += 1
        self.loop.sleep_until(self._now())
        self.process.kill()
        self.invalidate_due()

    def give_up(self, names: Sequence[str]) -> None:
        """
        Simulate how `opkit run` exits with status 70 when the handlers in `names` keep running after leadership is
        lost.

        The container is then restarted, as the kubelet would do.
        """
        self._note(f"the process exits with status 70, because these handlers cannot be stopped: {', '.join(names)}")
        self.process.cluster.cut()
        # This runs inside the process, which can only be killed from outside its loop.
        self._timeline.after(0, functools.partial(self._leave, self.process))

    def _leave(self, process: Process) -> None:
        if self.process is process:
            self._end()
            self._recover(_RESTART, functools.partial(self._start_again, process))

    def _new_process(self) -> Process:
        with self._code.visible():
            process = self._make_process(self)
        process.on_exit_for_restart(lambda: self._recover(_RESTART, functools.partial(self._start_again, process)))
        return process

    def _start_again(self, process: Process) -> None:
        if self.process is process:  # otherwise it was already restarted
            self.restart()

    def restart(self, *, handlers: Handlers | None = None, crds: Paths = None, installation: str | None = None) -> None:
        """
        Restart the container in the same pod, killing the process if it is still running.

        `installation` changes this replica's `OPKIT_INSTALLATION` from now on; an empty string unsets it.

        `handlers` and `crds` are those of `FakeEventInjector.restart`. Only this replica and those that join later run
        the new release, but its CRDs, webhooks and roles apply to the whole cluster.
        """
        if handlers is not None:
            self._code = self._upgrade(handlers, crds)
        elif crds is not None:
            self._upgrade(None, crds)
        if self.is_running:
            self.kill()
        else:
            self.process.exit()
        if installation is not None:
            self._installation = installation
        self._note("restarted")
        self.requests.retransmits = True
        self.process = self._new_process()
        self.process.clock.ahead = self.ahead
        self.invalidate_due()

    def _note(self, what: str) -> None:
        self._recorder.replica = self.name
        self._recorder.note("fault", what)
        self._recorder.replica = ""

    def _now(self) -> float:
        return self._local_base + (self._timeline.now - self._shared_base) * self._rate

    def invalidate_due(self) -> None:
        """Discard the cached result of `due`, which a fault or a test action may have changed."""
        self._due = None

    def due(self) -> float:
        """
        Return the virtual time at which the replica's event loop next has work, or `math.inf`.

        The time is on the clock that all replicas share, not on this replica's own clock, which may drift.
        """
        if self._due is None:
            self._due = self._next_due()
        return self._due

    def _next_due(self) -> float:
        if self.is_paused:
            return math.inf
        if self.loop.has_work:
            return self._timeline.now
        timer = self.loop.next_timer()
        return math.inf if timer is None else self._to_shared_time(timer)

    def _to_shared_time(self, time: float) -> float:
        """Convert a time on this replica's own, possibly drifting clock to the clock that all replicas share."""
        return self._shared_base + (time - self._local_base) / self._rate

    def run_due_work(self) -> None:
        until, timer = self._now(), self.loop.next_timer()
        if timer is not None and self._to_shared_time(timer) <= self._timeline.now:
            until = max(until, timer)  # run the timer despite rounding between the two clocks
        self._recorder.replica = self.name
        self.loop.run_until(until)
        self._recorder.replica = ""
        self._due = None

    def receive(self, callback: Callable[[], None]) -> None:
        """Run a network callback in the replica's event loop, or after the replica resumes if it is paused."""
        if self.is_paused:
            self._arrived.append(callback)
        else:
            self.loop.sleep_until(self._now())
            self.loop.call_soon(callback)
            self._due = self._timeline.now
