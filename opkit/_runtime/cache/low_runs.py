"""Recognize the changes that low-priority runs have written. See rule 4.12 in docs/reference/guarantees.md."""

from __future__ import annotations

import collections

from opkit._runtime.cache.store import Change, ChangeType, Origin

# The number of low-priority runs to remember. The watch events of a run's writes arrive within moments.
_RECENT_RUNS = 2048


class LowPriorityRuns:
    """Remember an operator's latest low-priority runs, so that the runs that their writes trigger are low too."""

    def __init__(self) -> None:
        self._origins: collections.OrderedDict[Origin, None] = collections.OrderedDict()

    def note_start(self, origin: Origin, *, is_low: bool) -> None:
        """Record the priority of the run whose writes will have this origin."""
        self._origins.pop(origin, None)
        if is_low:
            self._origins[origin] = None
            if len(self._origins) > _RECENT_RUNS:
                self._origins.popitem(last=False)

    def forget(self, origin: Origin) -> None:
        """Give high priority to whatever later writes with this origin trigger."""
        self._origins.pop(origin, None)

    def caused(self, change: Change) -> bool:
        """Return whether a low-priority run wrote a change. A deletion always has high priority."""
        if change.origin not in self._origins or change.type is ChangeType.DELETED:
            return False
        return not change.body["metadata"].get("deletionTimestamp")
