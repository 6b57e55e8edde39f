"""
The backlog of Events: which series are to be written, and when.

Takes series and the time; gives the next one that is due. Those of one object keep their order, also when one of them
has to be tried again; objects don't wait for each other. Pure: it never writes, and never looks at a clock.
"""

from __future__ import annotations

import collections
import dataclasses
import heapq
import itertools
import math

from opkit._core.slotted import slotted
from opkit._runtime.recorder.event_series import Series

# An outage must not fill the memory with old news.
_WAITING = 1000


@slotted(eq=False)
class _Lane:
    """What waits of one object, the oldest first."""

    uid: str | None = None
    """The object; `None` for a count by itself, which need not keep any order."""
    waiting: collections.deque[Series] = dataclasses.field(default_factory=collections.deque)
    is_queued: bool = False


class Backlog:
    """The series that wait to be written. One at a time is taken out, and then finished or put back."""

    def __init__(self) -> None:
        self._lanes: dict[str, _Lane] = {}
        # Those of them with more than one: where everything fails at once there are none, and many lanes.
        self._crowded: dict[_Lane, None] = {}
        self._size = 0
        self._taken: _Lane | None = None  # one of it is being written, which the others of its object have to wait for
        self._queue: list[tuple[float, int, _Lane]] = []
        self._order = itertools.count()

    @property
    def due(self) -> float | None:
        """When the next one is due."""
        while self._queue and not self._queue[0][2].waiting:  # what waited there was dropped
            heapq.heappop(self._queue)
        return self._queue[0][0] if self._queue else None

    def add(self, series: Series, now: float) -> Series | None:
        """
        Add a series that the server does not know yet; what is dropped for it, if too many wait.

        That is the oldest of the object that has most of them: an object that tells much must not silence the others.
        """
        lane = self._lane(series)
        lane.waiting.append(series)
        self._note(lane, now)
        return self._drop() if self._size > _WAITING else None

    def add_count(self, series: Series, due: float) -> None:
        """Add one whose count has to be brought up to date then."""
        self._queue_up(_Lane(waiting=collections.deque([series])), due)

    def take(self, now: float = math.inf) -> Series | None:
        """The next one, if any is due by then."""
        due = self.due
        if due is None or due > now:
            return None
        lane = heapq.heappop(self._queue)[2]
        lane.is_queued, self._taken = False, lane
        self._size -= lane.uid is not None
        return lane.waiting.popleft()

    def hurry(self, now: float) -> None:
        """All counts that wait for their time are due now."""
        self._queue = [(min(due, now) if lane.uid is None else due, order, lane) for due, order, lane in self._queue]
        heapq.heapify(self._queue)

    def finish(self, series: Series, now: float) -> None:
        """What was taken is over and done with: the next one of its object may follow."""
        self._taken = None
        lane = self._lanes.get(series.event.uid)
        if lane is None:
            return
        if lane.waiting:
            self._queue_up(lane, now)
        else:
            del self._lanes[series.event.uid]

    def put_back(self, series: Series, due: float) -> None:
        """What was taken has to be tried again then, before everything else of its object."""
        self._taken = None
        lane = self._lane(series)
        lane.waiting.appendleft(series)
        self._note(lane, due)

    def _lane(self, series: Series) -> _Lane:
        return self._lanes.setdefault(series.event.uid, _Lane(series.event.uid))

    def _note(self, lane: _Lane, due: float) -> None:
        """One more waits there."""
        self._size += 1
        if len(lane.waiting) > 1:
            self._crowded[lane] = None
        self._queue_up(lane, due)

    def _queue_up(self, lane: _Lane, due: float) -> None:
        if not lane.is_queued and lane is not self._taken:
            lane.is_queued = True
            heapq.heappush(self._queue, (due, next(self._order), lane))

    def _drop(self) -> Series:
        self._crowded = {lane: None for lane in self._crowded if len(lane.waiting) > 1}
        if self._crowded:
            fullest = max(self._crowded, key=lambda lane: len(lane.waiting))
        else:
            fullest = next(lane for lane in self._lanes.values() if lane.waiting)
        dropped = fullest.waiting.popleft()
        self._size -= 1
        if not fullest.waiting and fullest is not self._taken:
            del self._lanes[dropped.event.uid]
        return dropped
