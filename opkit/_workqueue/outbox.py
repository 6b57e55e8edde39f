"""
The outbox: what is on its way to a shared queue.

Takes entries, cancellations and the ends of runs; hands them to the backlog in batches. While a batch is on its way the
next one gathers: so one alone is not held up, and many cost little. While the engine is away all of it stays here, the
entries of one place merged. Never takes anything out of the backlog.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from opkit._core.timing.clock import Clock
from opkit._workqueue.backlog import Backlog, End, Entry, Place, merge_entries, moved
from opkit._workqueue.queue import Added

# So many go in one call: a larger one would keep others waiting in the engine.
_BATCH = 500


# Seconds between two calls: under load many gather, while one alone goes at once. For the end of a run nobody waits but
# the next change of that very object.
_PUTS, _ENDS = 0.01, 0.02


class _Pace:
    """Lets something happen at once, but not too often."""

    def __init__(self, clock: Clock, pause: float) -> None:
        self._clock = clock
        self._pause = pause
        self._next = 0.0

    async def keep(self) -> None:
        if (early := self._next - self._clock.now()) > 0:
            await self._clock.sleep(early)
        self._next = self._clock.now() + self._pause


class Outbox:
    """What one process puts into the backlog. The times in it are those of the loop's clock."""

    def __init__(self, backlog: Backlog, clock: Clock, limit: int) -> None:
        """`limit` entries are kept while the engine is away."""
        self._backlog = backlog
        self._clock = clock
        self._limit = limit
        self._pace = _Pace(clock, _PUTS)
        self._entries: dict[Place, Entry] = {}
        self._cancelled: dict[Place, None] = {}
        self._news = asyncio.Event()
        self._next: asyncio.Future[None] | None = None
        """Done when the engine has what is here now, if somebody waits for that."""
        self._current: asyncio.Future[None] | None = None
        """The same for what is on its way."""
        self.is_away = True
        self.has_refused = False
        """Something has been refused, and has to be derived anew from what is known."""

    def __len__(self) -> int:
        return len(self._entries)

    def get(self, place: Place) -> Entry | None:
        """The entry that is still to be sent."""
        return self._entries.get(place)

    def put(self, entry: Entry) -> Added:
        """Take an entry for the backlog."""
        waiting = self._entries.get(entry.place)
        if waiting is not None:
            before = waiting.request.due
            merge_entries(waiting, entry)
            return Added.MERGED_EARLIER if waiting.request.due < before else Added.MERGED
        if self.is_away and len(self._entries) >= self._limit:
            self.has_refused = True
            return Added.REFUSED
        self._entries[entry.place] = entry
        self._news.set()
        return Added.SCHEDULED

    def cancel(self, place: Place, *, everywhere: bool = True) -> Entry | None:
        """Have what waits there removed, here alone or `everywhere`. Gives what was still to be sent."""
        if everywhere:
            self._cancelled[place] = None
            self._news.set()
        return self._entries.pop(place, None)

    async def stored(self) -> None:
        """Wait until the engine has all that is here now. Raises `BacklogUnavailable` if it can't be reached."""
        if self._entries or self._cancelled:
            self._next = self._next or asyncio.get_running_loop().create_future()
            await asyncio.shield(self._next)
        elif self._current is not None:
            await asyncio.shield(self._current)

    async def send(self) -> None:
        """Send what is here, as soon as there is something. Raises `BacklogUnavailable`: it is still here then."""
        await self._news.wait()
        await self._pace.keep()
        self._news.clear()
        self._current, self._next = self._next or asyncio.get_running_loop().create_future(), None
        try:
            # First the cancellations: they take out what is unsent, so whatever is here is newer.
            await self._send_cancellations()
            await self._send_entries()
        except Exception as error:
            self._news.set()
            self._current.set_exception(error)
            self._current.exception()  # nobody may be waiting for it
            raise
        else:
            self._current.set_result(None)
        finally:
            self._current.cancel()  # if this was cancelled itself
            self._current = None

    async def _send_cancellations(self) -> None:
        while cancelled := list(self._cancelled)[:_BATCH]:
            await self._backlog.cancel(cancelled)
            for place in cancelled:
                del self._cancelled[place]

    async def _send_entries(self) -> None:
        left, self._entries = list(self._entries.values()), {}
        try:
            while left:
                now = self._clock.now()
                await self._backlog.put([moved(entry, -now) for entry in left[:_BATCH]])
                del left[:_BATCH]
        finally:
            if left:
                self._take_back(left)

    def _take_back(self, entries: list[Entry]) -> None:
        """These could not be sent, and were here before what has come meanwhile."""
        later, self._entries = self._entries, {entry.place: entry for entry in entries}
        for entry in later.values():
            waiting = self._entries.get(entry.place)
            self._entries[entry.place] = entry if waiting is None else merge_entries(waiting, entry)


class Ends:
    """The ends of runs, on their way to the backlog."""

    def __init__(self, backlog: Backlog, clock: Clock, on_lost: Callable[[End], None]) -> None:
        """`on_lost` hears of runs whose time was over before they ended."""
        self._backlog = backlog
        self._clock = clock
        self._on_lost = on_lost
        self._pace = _Pace(clock, _ENDS)
        self._ends: list[End] = []
        self._news, self._empty = asyncio.Event(), asyncio.Event()
        self._empty.set()

    def add(self, end: End) -> None:
        self._ends.append(end)
        self._news.set()
        self._empty.clear()

    async def sent(self) -> None:
        """Wait until the engine knows of all of them."""
        await self._empty.wait()

    async def send(self) -> None:
        """Send what is here, as soon as there is something. Raises `BacklogUnavailable`: it is still here then."""
        await self._news.wait()
        await self._pace.keep()
        ends, now = self._ends[:_BATCH], self._clock.now()
        lost = await self._backlog.done(
            [End(end.hold, moved(end.again, -now) if end.again is not None else None) for end in ends]
        )
        del self._ends[: len(ends)]
        gone = {(hold.entry.place, hold.token) for hold in lost}  # objects may have the same tokens
        for end in ends:
            if (end.hold.entry.place, end.hold.token) in gone:
                self._on_lost(end)
        if not self._ends:
            self._news.clear()
            self._empty.set()
