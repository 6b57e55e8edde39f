"""Keep the reconciles of each object a minimum time apart."""

import collections
from collections.abc import Callable

from opkit._core.api.body import Raw, identity, is_deleting


class MinInterval:
    """Remember when each object's reconcile handler was last called, for as long as that delays the next call."""

    def __init__(self, seconds: float, now: Callable[[], float]) -> None:
        self.seconds = seconds
        self._now = now
        self._ends: collections.OrderedDict[str, float] = collections.OrderedDict()
        """By UID: the end of the current interval, earliest first."""

    def note_call(self, uid: str) -> None:
        """Start an object's interval."""
        now = self._now()
        while self._ends and next(iter(self._ends.values())) <= now:
            self._ends.popitem(last=False)
        self._ends[uid] = now + self.seconds
        self._ends.move_to_end(uid)

    def end_of_wait(self, raw: Raw) -> float | None:
        """Return the time until which an object must wait, or `None` if it may be reconciled now."""
        end = self._ends.get(identity(raw))
        return None if end is None or end <= self._now() or is_deleting(raw) else end
