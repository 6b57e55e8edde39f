"""
Divide a kind's concurrency slots between high-priority and low-priority reconcile requests.

A request has low priority if `Request.low_priority` is set. See rules 4.10 and 5.10 in the specification.
"""

from typing import NamedTuple

from opkit._workqueue.requests import Request

# Low-priority work is guaranteed one in this many slots, or one in this many starts if there are fewer slots.
_ONE_IN = 5


class Fetching(NamedTuple):
    """Report that a shared queue is still asking its backend for requests of one priority."""

    until: float
    """The time until which a free slot is kept for them. The queue wakes the coordinator when the response arrives."""


class LowPriorityShare:
    """
    Decide when a free slot goes to low-priority work although high-priority work is waiting.

    Slots are counted, not starts, so that slow runs of one priority can't occupy the slots of the other.
    """

    def __init__(self, limit: int) -> None:
        self._reserved = limit // _ONE_IN
        self._unreserved = limit - self._reserved
        self._running: set[str] = set()
        """The keys of the active low-priority runs."""
        self._passed_over = 0

    def is_due(self, running: int) -> bool:
        """Return whether the next slot belongs to low-priority work. `running` counts the runs of both priorities."""
        if self._reserved:
            return running - len(self._running) >= self._unreserved
        return self._passed_over >= _ONE_IN - 1 and not self._running

    def note_start(self, request: Request, *, is_low: bool) -> None:
        """Count a run that has started."""
        if is_low:
            self._running.add(request.key)
            self._passed_over = 0
        else:
            self._passed_over += 1

    def note_unused(self) -> None:
        """Record that no low-priority work wanted its slot, so that it can't save the slot up for later."""
        self._passed_over = 0

    def note_end(self, key: str) -> None:
        """Count the end of the run with this key."""
        self._running.discard(key)
