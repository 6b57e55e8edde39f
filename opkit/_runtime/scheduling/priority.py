"""Decide which reconciles of a list or a failover can wait at low priority."""

from opkit._core.api.body import Raw
from opkit._core.api.resource import TrackedResource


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
