"""
The exchange: one process, and the backlog that it shares with others.

Connects to the engine and stays connected; sends what the queues have for it, and fetches what they want. What this
process holds is extended for as long as it runs. When that can't be done in time, another worker may begin: so writes
are refused by the clock, and runs are cancelled, before it can. Never knows what an object is.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import math
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Protocol, TypeVar

from opkit._core.counters import BacklogCounters
from opkit._core.timing.clock import Clock
from opkit._leaderelection.leader_state import LeaderState
from opkit._workqueue.backlog import PATIENCE, Backlog, End, Entry, Hold, Taken, WritesRejectedError, moved
from opkit._workqueue.outbox import Ends, Outbox
from opkit.errors import BacklogError, BacklogUnavailable

logger = logging.getLogger("opkit.backlog")

# Of the time that objects are held: when runs are cancelled that could not be extended, and when none may go on.
_SURE, _LAST = 0.8, 0.95

# Seconds for runs to end that are cancelled.
_MOMENT = 1.0

# Seconds between two looks at what has become of the engine and of what is held.
_LOOKS = 5.0

# Seconds between two counts of all that waits.
_COUNTS = 15.0

# Seconds between two warnings of an engine that comes and goes.
_WORDS = 60.0

T = TypeVar("T")

Step = Callable[[], Awaitable[None]]
"""One turn of something that goes on for ever. Raises `BacklogError`."""

# Seconds between two tries while the engine is away, and for it to take the last words of this process.
_PAUSE, _LAST_WORDS = 0.5, 5.0


class Listener(Protocol):
    """The operator, as far as its shared queue is concerned."""

    def put_again(self) -> None:
        """Entries may have been lost: everything that is known has to be put again."""

    def pause(self) -> None:
        """Others may soon take what runs here: cancel it, and begin nothing."""

    def go_on(self) -> None:
        """That is over."""

    def call_last(self) -> None:
        """Others are about to begin: nothing may run here any more."""

    def cancel(self, resource: str, uid: str) -> None:
        """Somebody else may have this object: cancel its run."""


class QueueClient:
    """A client of a backlog, for all queues of a process. To be made in the operator's loop."""

    def __init__(
        self,
        backlog: Backlog,
        *,
        clock: Clock,
        lead: LeaderState,
        hold: float,
        limit: int,
        holder: str,
        delay: Callable[[int], float],
        listener: Listener,
        stats: BacklogCounters,
        watches: bool = True,
    ) -> None:
        """
        `hold` is for how many seconds objects are held, unless that is extended. `limit` entries are kept while the
        engine is away. `delay` gives the seconds that an object waits after so many failures. `watches` says whether
        this process puts objects into the queue, and counts, for its metrics, what waits.
        """
        self._backlog = backlog
        self._clock = clock
        self._lead = lead
        self._hold = hold
        self._holder = holder
        self._delay = delay
        self._listener = listener
        self._stats = stats
        self._watches = watches
        self._loop = asyncio.get_running_loop()
        self.outbox = Outbox(backlog, clock, limit)
        self._ends = Ends(backlog, clock, self._ended_late)
        self._holds: dict[tuple[str, str], Hold] = {}
        self._identity: str | None = None
        self._opened, self._begun, self._leaving = asyncio.Event(), asyncio.Event(), asyncio.Event()
        self._look_now = asyncio.Event()
        self._timer: asyncio.TimerHandle | None = None
        self._is_paused = False
        self._takers: set[asyncio.Task[None]] = set()
        self.error = "it has not answered yet"
        """Why the engine can't be used at the moment; empty while it can."""
        # By whether the cause is rejected writes, which is logged even if the outage began with a lost connection.
        self._logged: set[bool] = set()
        self._next_warning = {False: -math.inf, True: -math.inf}
        self._failed_senders: set[Step] = set()

    # From the beginning to the end.

    async def run(self) -> None:
        """Connect, and do what is to be done, until cancelled. Raises `BacklogError` if the engine refuses."""
        await self._when_available(self._backlog.open)
        self._identity = await self._when_available(self._backlog.identity)
        self._answered()
        self._opened.set()
        steps: list[Step] = [functools.partial(self._send, sender) for sender in (self.outbox.send, self._ends.send)]
        await asyncio.gather(*map(self._repeat, [*steps, self._look] + [self._count] * self._watches))

    async def _when_available(self, call: Callable[[], Awaitable[T]]) -> T:
        while True:
            try:
                return await call()
            except BacklogUnavailable as error:
                await self._fail(error)

    async def _send(self, sender: Step) -> None:
        """Run a sender, and record whether its writes fail: successful reads do not end such an outage."""
        try:
            await sender()
        except Exception:
            self._failed_senders.add(sender)
            raise
        if sender in self._failed_senders:
            self._failed_senders.remove(sender)
            self._look_now.set()

    def serve(self, fill: Step) -> None:
        """Let a queue fetch what it wants, until `leave`."""
        self._takers.add(self._loop.create_task(self._repeat(fill), name="taking from the shared queue"))

    def begin(self) -> None:
        """Entries may be taken from now on: the objects are known that they are for."""
        self._begun.set()

    def leave(self) -> None:
        """Take nothing any more."""
        self._leaving.set()

    async def finish(self) -> None:
        """Everything has ended: give the engine a moment to hear of it, and disconnect."""
        self.leave()
        if self._opened.is_set():
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_LAST_WORDS):
                    await self._say_last()
        for task in self._takers:
            task.cancel()
        self._forget_timer()
        if not self._holds:
            self._lead.limit(math.inf)  # what is written from now on is about no run
        with contextlib.suppress(TimeoutError, BacklogError):
            async with asyncio.timeout(_LAST_WORDS):
                await self._backlog.close()

    async def _say_last(self) -> None:
        if self._takers:
            await asyncio.wait(self._takers)  # what is on its way to us would be held for nobody
        await self._ends.sent()
        while True:
            try:
                return await self.outbox.stored()
            except BacklogError:
                await self._clock.sleep(_PAUSE)

    async def _repeat(self, step: Step) -> None:
        """Do something again and again, also while the engine is away."""
        await self._opened.wait()
        while not (self._leaving.is_set() and asyncio.current_task() in self._takers):
            try:
                await step()
            except BacklogError as error:
                await self._fail(error)
            except Exception as error:  # an engine of the author's own, or a bug: nobody else would tell
                await self._fail(BacklogError(f"it has failed in an unknown way, {error!r}"), error)

    async def _fail(self, error: BacklogError, unknown: Exception | None = None) -> None:
        """Say it once until it is over; once a minute, if it comes and goes. What is `unknown` is shown whole."""
        now, cause = self._clock.now(), isinstance(error, WritesRejectedError)
        if not self._logged & {cause, True} and now >= self._next_warning[cause]:
            self._logged.add(cause)
            self._next_warning[cause] = now + _WORDS
            why = str(error).rstrip(".")
            logger.warning(
                "The shared queue can't be used: %s. Trying until it works; nothing is lost.", why, exc_info=unknown
            )
        self.error, self.outbox.is_away = str(error), True
        self._look_now.set()
        await self._clock.sleep(_PAUSE)

    def _answered(self) -> None:
        self.error, self.outbox.is_away = "", False
        if self._logged:
            self._logged.clear()
            logger.info("The shared queue works again.")

    # Taking, and giving back.

    async def take(self, resource: str, controller: str, limit: int) -> Taken:
        """Fetch entries that are due, once this process works. Raises `BacklogError`."""
        if not await self._may_take():
            return Taken(())
        sent, started = self._lead.now(), self._clock.now()
        taken = await self._backlog.take(resource, controller, limit, holder=self._holder, hold=self._hold)
        self._stats.takes.observe(self._clock.now() - started)
        if self._lead.now() - sent > (1 - _SURE) * self._hold:
            # Their time would be over before that of others, which were extended while this answer was on its way.
            for hold in taken.holds:
                self._ends.add(End(hold, moved(hold.entry, self._clock.now())))
            return Taken((), 0.0)
        is_first = not self._holds
        for hold in taken.holds:
            self._holds[resource, hold.entry.request.key] = hold
        if is_first and taken.holds:
            self._sure_since(sent)  # what was there before ends earlier
        return taken

    async def _may_take(self) -> bool:
        """Wait until this process may begin runs; whether it still may."""
        if self._begun.is_set() and self._lead.is_held:
            return not self._leaving.is_set()
        await self._or_leave(self._begun.wait())
        while not (self._lead.is_held or self._leaving.is_set()):
            await self._or_leave(self._lead.wait())
        return not self._leaving.is_set()

    async def news(self, resource: str, controller: str, taken: Taken) -> None:
        """Wait until there may be more than what was taken last. Raises `BacklogError`."""
        patience = _LOOKS if taken.next_in is None else min(max(0.0, taken.next_in), _LOOKS)
        await self._or_leave(self._backlog.wait(resource, controller, patience))

    async def _or_leave(self, waiting: Coroutine[Any, Any, Any]) -> None:
        """Wait for something, but not any more when this process stops."""
        tasks = {self._loop.create_task(waiting), self._loop.create_task(self._leaving.wait())}
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()
        for task in done:
            task.result()

    @property
    def puts(self) -> bool:
        """Whether this process sees to it that each object is in the queue: it watches, and does not stand by."""
        return self._watches and self._lead.is_open

    def has(self, hold: Hold) -> bool:
        """Whether this process still has the object."""
        return self._holds.get((hold.entry.resource, hold.entry.request.key)) is hold

    def end(self, hold: Hold, again: Entry | None) -> None:
        """The run of an entry is over, or it has not begun and is given back."""
        if self.has(hold):
            del self._holds[hold.entry.resource, hold.entry.request.key]
        self._ends.add(End(hold, again))

    def _ended_late(self, end: End) -> None:
        """Somebody else may have had the object since: what follows from the run is one more wish."""
        if end.again is not None:
            self.outbox.put(end.again)

    # Looking after what is held, and after the engine.

    async def _look(self) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(min(_LOOKS, self._hold / 5)):
                await self._look_now.wait()
        self._look_now.clear()
        await self._extend()
        for entry in await self._backlog.reclaim(self._delay_of):
            self._tell_return(entry)
        identity = await self._backlog.identity()
        if self._failed_senders:
            return
        self._answered()  # first: while it counts as away, the outbox refuses what is put again
        if identity != self._identity or self.outbox.has_refused:
            self.outbox.has_refused = False
            if identity != self._identity:
                again = ": all that is known is put again" if self._watches else ""
                logger.warning("The shared queue was restarted, restored or emptied%s.", again)
                # Before another worker begins, those whose holds are lost have to see it: each looks as often as this.
                self._clock.call_at(self._clock.now() + _LOOKS + _PAUSE, self._listener.put_again)
            else:
                self._listener.put_again()
            self._identity = identity

    async def _count(self) -> None:
        """See how much there is. The more that is, the longer it takes, and the less often it is done."""
        begun = self._clock.now()
        with contextlib.suppress(BacklogUnavailable):  # others find out, and say so
            counts = await self._backlog.counts()
            self._stats.counts = {place: (one.due, one.scheduled, one.held) for place, one in counts.items()}
        await self._clock.sleep(max(_COUNTS, 100 * (self._clock.now() - begun)))

    async def _extend(self) -> None:
        sent, holds = self._lead.now(), list(self._holds.values())
        lost = await self._backlog.extend(holds, self._hold) if holds else ()
        for hold in lost:
            if self.has(hold):
                key = (hold.entry.resource, hold.entry.request.key)
                del self._holds[key]
                self._stats.lost += 1
                self._listener.cancel(*key)
        self._sure_since(sent)

    def _sure_since(self, sent: float) -> None:
        """All that is held is so since that moment at least, which counts, and not when the answer came."""
        self._forget_timer()
        if self._holds:
            self._lead.limit(sent + _SURE * self._hold)
            start = self._clock.now() - (self._lead.now() - sent)
            last = start + _LAST * self._hold
            self._timer = self._clock.call_at(start + _SURE * self._hold, self._doubt, last)
        else:
            self._lead.limit(math.inf)
        if self._is_paused:
            self._is_paused = False
            self._listener.go_on()

    def _forget_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _doubt(self, last: float) -> None:
        """What runs here could not be extended for so long that others may soon begin, and do so after `last`."""
        if self._holds:
            # A process that stood still for longer is late: what it cancels now still needs a moment to end.
            self._timer = self._clock.call_at(max(last, self._clock.now() + _MOMENT), self._call_last)
            self._is_paused = True
            logger.warning("The shared queue does not answer, and others may take what runs here: it is cancelled.")
            self._listener.pause()

    def _call_last(self) -> None:
        if self._holds:
            self._listener.call_last()

    def _delay_of(self, entry: Entry) -> float:
        return self._delay(entry.returns - PATIENCE + 1)

    def _tell_return(self, entry: Entry) -> None:
        self._stats.expired += 1
        where = f"{entry.namespace}/{entry.name}" if entry.namespace else entry.name
        if entry.returns < PATIENCE:
            logger.info("The worker of %s %s did not come back: another one takes it.", entry.resource, where)
        else:
            logger.warning(
                "%d workers in a row did not come back from %s %s: it waits %.0f s. Its handler may end its process.",
                entry.returns,
                entry.resource,
                where,
                entry.request.due,
            )
