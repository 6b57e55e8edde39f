"""
The coordinator: which request runs now.

Takes requests for the controllers of one resource, gives each a slot of the resource's budget and the lock of its
object together, so that no slot is ever held by one who waits. Turns the outcome of a run into queue
operations: this is the only way back. Never calls Kubernetes, never sees a handler.
"""

from __future__ import annotations

import asyncio
import dataclasses
import inspect
import logging
from collections.abc import Awaitable, Callable, Iterable

from opkit._core.api.body import metadata
from opkit._core.config.settings import ConflictStrategy
from opkit._core.counters import QueueCounters
from opkit._core.reconcile.triggers import Trigger
from opkit._core.timing.clock import Clock
from opkit._leaderelection.leader_state import LeaderState
from opkit._workqueue.queue import Added, Queue
from opkit._workqueue.requests import RESYNC_ONLY, Request

logger = logging.getLogger("opkit.coordinator")

Serve = Callable[[Request], Awaitable[Request | None]]
"""Runs a request; gives what is to wait for the object next, or `None` for nothing."""

# After a fault of opkit's own the request is put back, so that nothing is lost; not at once, so that it can't spin.
_AFTER_A_BUG = 30.0

# Seconds for cancelled runs to end; one that swallows its cancellation must not hold up the exit.
_LAST_WORDS = 3.0

_DELAYED = frozenset({Trigger.RETRY, Trigger.REQUEUE})


@dataclasses.dataclass(eq=False, slots=True)
class ControllerQueue:
    """One controller's way through the coordinator: its queue, and who serves what comes out of it."""

    name: str
    queue: Queue
    serve: Serve
    urgent: bool = False
    """Served before all lanes that are not."""
    stats: QueueCounters = dataclasses.field(default_factory=QueueCounters)


@dataclasses.dataclass(frozen=True, slots=True)
class CoordinatorStatistics:
    """A snapshot of the coordinator."""

    limit: int
    running: int
    most_running: int
    """The most that ever ran at once."""
    waiting: int
    discarded: int
    """Requests that `ConflictStrategy.DISCARD` dropped."""


class Coordinator:
    """Slots and locks of one resource, shared by all of its controllers."""

    def __init__(
        self,
        *,
        clock: Clock,
        limit: int,
        conflict: ConflictStrategy = ConflictStrategy.WAIT,
        requeue_delay: float = 5.0,
        lead: LeaderState | None = None,
        on_bug: Callable[[BaseException], None] = lambda error: None,
    ) -> None:
        self._clock = clock
        self._limit = limit
        self._conflict = conflict
        self._requeue_delay = requeue_delay
        self._lead = lead or LeaderState()
        self._on_bug = on_bug
        self._loop = asyncio.get_running_loop()
        self._lanes: list[ControllerQueue] = []
        self._urgent: list[ControllerQueue] = []
        self._ordinary: list[ControllerQueue] = []
        self._turn = 0
        self._running: dict[str, tuple[ControllerQueue, asyncio.Task[None], Request]] = {}
        self._cancelled: set[str] = set()
        self._most_running = 0
        self._discarded = 0
        self._awake = False
        self._closed: frozenset[str | None] = frozenset()
        self._gated: dict[str, str | None] = {}
        self._stopped = False
        self._timer: asyncio.TimerHandle | None = None
        self._timer_due: float | None = None
        self._idle = asyncio.Event()
        self._idle.set()

    def join(self, lane: ControllerQueue) -> None:
        """Serve one more lane."""
        lane.queue.bind(self.wake)
        # A lane that comes later must not run what the others are not allowed to.
        for key in (*self._running, *self._gated):
            lane.queue.hold(key)
        self._lanes.append(lane)
        (self._urgent if lane.urgent else self._ordinary).append(lane)

    # Requests come in.

    def add(self, lane: ControllerQueue, request: Request) -> Added | None:
        """
        Take a request; what became of it. `None`: dropped by `ConflictStrategy.DISCARD`.

        Only changes from outside meet the conflict strategy; what a run or a person asks for is always kept, and so is
        the start of a deletion. Urgent lanes are not about the run that goes on, so nothing of theirs meets it.
        """
        if not self._lead.is_open:
            return Added.REFUSED  # another process works, and sees this change too
        if self._conflict is not ConflictStrategy.WAIT and not lane.urgent and self._conflicts(request):
            if self._conflict is ConflictStrategy.DISCARD:
                self._discarded += 1
                lane.stats.discarded += 1
                return None
            request.due += self._requeue_delay
        if self._closed and request.body is not None:
            self._keep_back(request.key, metadata(request.body).get("namespace"))
        added = _hand_over(lane, request)
        self.wake()
        return added

    def _keep_back(self, key: str, namespace: str | None) -> None:
        if namespace in self._closed and key not in self._running:
            self._gated[key] = namespace
            for lane in self._lanes:
                lane.queue.hold(key)

    def _conflicts(self, request: Request) -> bool:
        return request.key in self._running and request.is_change and not request.afresh

    def wake(self) -> None:
        """Look for work in the next turn of the loop; many calls before that are one."""
        if not self._awake:
            self._awake = True
            self._loop.call_soon(self._pump)

    # Runs start and end.

    def _pump(self) -> None:
        """Start all that can start now, and set the timer for what comes next."""
        self._awake = False
        # `None` is the gate of everything. The gates of single namespaces hold their objects' keys back in the queues.
        if self._stopped or self._lead.is_leaving or not self._lead.is_held or None in self._closed:
            return
        now = self._clock.now()
        # In one turn: what became due at the same moment starts at the same moment.
        while len(self._running) < self._limit:
            if (found := self._next(now)) is None:
                break
            self._start(*found, now)
        self._set_timer()

    def _next(self, now: float) -> tuple[ControllerQueue, Request] | None:
        """The request whose turn it is: urgent lanes first, the others one after another."""
        for lane in self._urgent:
            if (request := lane.queue.take(now)) is not None:
                return lane, request
        lanes = self._ordinary
        for step in range(len(lanes)):
            position = (self._turn + step) % len(lanes)
            if (request := lanes[position].queue.take(now)) is not None:
                self._turn = (position + 1) % len(lanes)
                return lanes[position], request
        return None

    def _set_timer(self) -> None:
        due = None
        if len(self._running) < self._limit:  # else the end of a run looks again
            for lane in self._lanes:
                first = lane.queue.next_due()
                if first is not None and (due is None or first < due):
                    due = first
        if due == self._timer_due:
            return  # most runs end without moving what is due next
        if self._timer is not None:
            self._timer.cancel()
        self._timer_due = due
        self._timer = None if due is None else self._clock.call_at(due, self._on_timer)

    def _on_timer(self) -> None:
        # Forgotten first: asyncio may fire a moment early, and the same due time has to set a new timer then.
        self._timer = self._timer_due = None
        self.wake()

    def _start(self, lane: ControllerQueue, request: Request, now: float) -> None:
        for other in self._lanes:
            other.queue.hold(request.key)
        if not self._running:
            self._idle.clear()
        if request.triggers == RESYNC_ONLY:  # it had been waiting for nothing: each object always has one of these
            lane.stats.adds += 1
        request.started = now
        task = self._loop.create_task(self._run(lane, request), name=f"{lane.name} {request.key}")
        self._running[request.key] = (lane, task, request)
        if len(self._running) > self._most_running:
            self._most_running = len(self._running)

    async def _run(self, lane: ControllerQueue, request: Request) -> None:
        again: Request | None = request
        try:
            # A stop may come between the start of the task and its first line: nothing has begun then.
            if not self._lead.is_leaving:
                again = await lane.serve(request)
        except asyncio.CancelledError:
            again = self._interrupted(request)
        except BaseException as error:
            again = self._after_a_bug(lane, request, error)
            if not isinstance(error, Exception):
                raise
        finally:
            self._finish(lane, request.key, again)

    def _interrupted(self, request: Request) -> Request | None:
        """
        What becomes of a request whose run was cancelled, which only the runtime does.

        The lead is lost, and the queue goes with it; or the lead is in doubt, and nothing may be lost. When the process
        stops, the queue knows: one in memory is closed, and one that is shared has others who go on.
        """
        if not self._lead.is_open:
            return None
        request.due = self._clock.now()
        return request

    def _after_a_bug(self, lane: ControllerQueue, request: Request, error: BaseException) -> Request:
        logger.error("opkit itself failed while processing %s; this is a bug in opkit", request.key, exc_info=error)
        self._on_bug(error)
        lane.stats.count_panic(self._clock.now() - request.started)
        request.due = self._clock.now() + _AFTER_A_BUG
        return request

    def _finish(self, lane: ControllerQueue, key: str, again: Request | None) -> None:
        """The one place where the outcome of a run becomes queue operations."""
        del self._running[key]
        self._cancelled.discard(key)
        # Put back before the lock is released, so that nobody sees the object with nothing waiting for it.
        if again is not None and self._lead.is_open:
            if again.triggers == RESYNC_ONLY:  # which is all that most runs are followed by
                lane.queue.add(again)
            else:
                _hand_over(lane, again)
        for other in self._lanes:
            other.queue.release(key)
        if not self._running:
            self._idle.set()
        self.wake()

    # The end, and looking on.

    async def wait_idle(self, within: float) -> None:
        """Wait until nothing runs, at most so many seconds."""
        try:
            async with asyncio.timeout(within):
                while not self._idle.is_set():
                    await self._idle.wait()
                    await asyncio.sleep(0)  # what is due next begins in the turn after the end of a run
        except TimeoutError:
            pass

    def is_running(self, key: str) -> bool:
        return key in self._running

    def running(self) -> Iterable[tuple[str, str]]:
        """What runs now, as (lane's name, key)."""
        return [(lane.name, key) for key, (lane, _, _) in self._running.items()]

    def running_requests(self) -> Iterable[tuple[ControllerQueue, Request]]:
        """What runs now, with the request that it began with."""
        return [(lane, request) for lane, _, request in self._running.values()]

    def running_tasks(self) -> Iterable[tuple[Request, asyncio.Task[None]]]:
        """What runs now, each with the task that ends with it."""
        return [(request, task) for _, task, request in self._running.values()]

    def waiting(self) -> Iterable[tuple[str, Request]]:
        """What waits now, as (lane's name, request)."""
        return [(lane.name, request) for lane in self._lanes for request in lane.queue.waiting()]

    def next_due(self, ignore: Callable[[Request], bool]) -> float | None:
        """When the next request is due that is not to be ignored, held ones included."""
        dues = (request.due for lane in self._lanes for request in lane.queue.waiting() if not ignore(request))
        return min(dues, default=None)

    def lanes(self) -> Iterable[ControllerQueue]:
        """All lanes, in the order in which they have joined."""
        return list(self._lanes)

    def held(self) -> list[str]:
        """The keys whose requests don't start now, though they may be due: they run, or stand behind a gate."""
        return [*self._running, *self._gated]

    def set_gates(self, closed: frozenset[str | None]) -> None:
        """
        Close the gates of these namespaces, and open all others; `None` stands for everything.

        Requests for objects behind a closed gate are taken and merged, and do not start until it is opened.
        """
        self._closed = closed
        for key in [key for key, namespace in self._gated.items() if namespace not in closed]:
            del self._gated[key]
            for lane in self._lanes:
                lane.queue.release(key)
        self.wake()

    def interrupt(self) -> None:
        """Cancel what runs, and keep it with what waits: the lead is in doubt, and nothing begins until it is sure."""
        self.cancel_runs(self._running)

    def suspend(self) -> None:
        """
        Drop what waits and cancel what runs: the lead is lost, and another process works now.

        Runs in threads can't be cancelled; their locks are held until they end. A queue of the author's own may keep
        what it holds: nothing is taken from it without the lead.
        """
        for lane in self._lanes:
            lane.queue.clear()
        self.cancel_runs(self._running)

    def close(self) -> None:
        """Refuse requests and start nothing any more. What runs, runs."""
        self._stopped = True
        for lane in self._lanes:
            lane.queue.close()
        if self._timer is not None:
            self._timer.cancel()

    async def drain(self, grace: float) -> list[tuple[str, str]]:
        """
        Wait for what runs, at most `grace` seconds; then cancel it. To be called after `close`.

        Gives what had to be cancelled, as (lane's name, key).
        """
        await self.wait_idle(grace)
        unfinished = list(self.running())
        self._cancelled.clear()  # a second cancellation lets go of threads
        tasks = self.cancel_runs(self._running)
        if tasks:
            await asyncio.wait(tasks, timeout=_LAST_WORDS)
        return unfinished

    def cancel_runs(self, keys: Iterable[str]) -> list[asyncio.Task[None]]:
        """Cancel the runs of these keys, once each; the tasks that are about to end."""
        running = [(key, *self._running[key]) for key in keys if key not in self._cancelled]
        self._cancelled.update(key for key, *_ in running)
        for key, lane, task, request in running:
            task.cancel()
            # A task that is cancelled before its first line never reaches its last one either, where it lets go.
            coroutine = task.get_coro()
            if inspect.iscoroutine(coroutine) and inspect.getcoroutinestate(coroutine) == inspect.CORO_CREATED:
                self._finish(lane, key, self._interrupted(request))
        return [task for _, _, task, _ in running]

    def is_cancelling(self, key: str) -> bool:
        """Whether the run of this key is being cancelled by the runtime, not by its own doing."""
        return key in self._cancelled

    def statistics(self) -> CoordinatorStatistics:
        return CoordinatorStatistics(
            limit=self._limit,
            running=len(self._running),
            most_running=self._most_running,
            waiting=sum(len(lane.queue) for lane in self._lanes),
            discarded=self._discarded,
        )


def _hand_over(lane: ControllerQueue, request: Request) -> Added:
    """Add a request for more than a resync to its queue, and count it."""
    waiting, stats = lane.queue.get(request.key), lane.stats
    added = lane.queue.add(request)
    if added is Added.REFUSED:
        return added
    # Each object has its resync waiting, which nobody takes for work before its time.
    if waiting is None or waiting.triggers == RESYNC_ONLY:
        stats.adds += 1
    else:
        stats.merged += 1
    stats.retries += not request.triggers.isdisjoint(_DELAYED)
    return added
