"""
Decide which reconciles can wait at low priority: those of a list or a failover, and those that their writes trigger.

See rules 4.11 and 4.12 in the specification.
"""

from opkit._core.api.body import Raw
from opkit._core.api.resource import TrackedResource
from opkit._core.bounded_dict import BoundedDict
from opkit._runtime.cache.store import Change, ChangeType, WrittenBy

# The number of low-priority runs to remember. The watch events of a run's writes arrive within moments.
_RECENT_RUNS = 2048


def observed_generation(status: object) -> int | None:
    """Return a status's `observedGeneration`, or else the newest of its conditions. Malformed values are ignored."""
    if not isinstance(status, dict):
        return None
    if type(observed := status.get("observedGeneration")) is int:
        return observed
    if not isinstance(conditions := status.get("conditions"), list):
        return None
    # The newest, because a condition that is rarely set keeps an old generation.
    found = (one.get("observedGeneration") for one in conditions if isinstance(one, dict))
    return max((one for one in found if type(one) is int), default=None)


class ListedObjects:
    """Tell which of the objects that a list or a failover queues for one controller have work outstanding."""

    def __init__(self, resource: TrackedResource) -> None:
        self._resource = resource
        self._balance = 0
        """The number of listed objects with an observed generation, minus the number of those without."""
        self._without_status: list[str] = []

    def can_wait(self, uid: str, raw: Raw) -> bool:
        """Return whether a listed object is neither terminating nor behind its generation, and count it."""
        meta, status = raw["metadata"], raw.get("status")
        if meta.get("deletionTimestamp"):
            return False
        if (observed := observed_generation(status)) is None:
            self._balance -= 1
            if not status:
                self._without_status.append(uid)
            return True
        self._balance += 1
        if "status" not in self._resource.current.subresources:
            observed += 1  # writing the status made a new generation
        return type(generation := meta.get("generation")) is not int or observed >= generation

    def pop_new(self) -> list[str]:
        """
        Return the UIDs of the objects listed since the last call that were never reconciled.

        A missing status shows that only if most objects have an observed generation: some operators write no status.
        """
        found = self._without_status if self._balance > 0 else []
        self._balance, self._without_status = 0, []
        return found


class LowPriorityRuns:
    """Remember an operator's latest low-priority runs, so that the runs that their writes trigger are low too."""

    def __init__(self) -> None:
        self._runs: BoundedDict[WrittenBy, None] = BoundedDict(_RECENT_RUNS)

    def note_start(self, written_by: WrittenBy, *, is_low: bool) -> None:
        """Record the priority of the run that starts for this controller and object."""
        self._runs.pop(written_by, None)
        if is_low:
            self._runs[written_by] = None

    def forget(self, written_by: WrittenBy) -> None:
        """Give high priority to whatever the later writes of this controller and object trigger."""
        self._runs.pop(written_by, None)

    def caused(self, change: Change) -> bool:
        """Return whether a low-priority run wrote a change. A deletion always has high priority."""
        if change.written_by not in self._runs or change.type is ChangeType.DELETED:
            return False
        return not change.body["metadata"].get("deletionTimestamp")
