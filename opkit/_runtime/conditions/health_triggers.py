"""Find the updates after which an object's health is wrong until a handler runs (rule 17.15)."""

import dataclasses

from opkit._core.api.body import Raw, is_deleting, metadata
from opkit._core.api.conditions import stored
from opkit._core.api.health import READY, is_observed, observed_generation
from opkit._runtime.cache.store import Change, ChangeType
from opkit._runtime.conditions.error_condition import find_condition
from opkit._runtime.conditions.error_tracker import ErrorTracker


@dataclasses.dataclass(frozen=True, slots=True)
class HealthTriggers:
    """Tell which updates one controller must reconcile, whatever its default and update filters say."""

    tracker: ErrorTracker
    has_workers: bool
    """Whether other processes run the handlers, so that their writes look like another client's."""

    def requires_run(self, change: Change) -> bool:
        """Return whether an update outdates what this controller has reported in an object's health."""
        tracker = self.tracker
        new = change.body
        old = change.old
        if not tracker.group.with_health or change.type is not ChangeType.UPDATED or old is None:
            return False
        if is_deleting(new) or "status" not in tracker.resource.current.subresources:
            return False
        is_new_generation = metadata(new).get("generation") != metadata(old).get("generation")
        if tracker not in tracker.group.with_health:
            has_error = tracker.type == READY and tracker.is_reported(old)
            return has_error and (is_new_generation or self._hides_state(new, old))
        if not is_observed(new) and (is_new_generation or observed_generation(new) != observed_generation(old)):
            return True
        return self._hides_state(new, old) or self._changes_controllers(new, old)

    def _hides_state(self, new: Raw, old: Raw) -> bool:
        """Return whether `Ready` was removed or made True. Two writers that also corrected False would never stop."""
        after = _ready_status(new)
        return not self.has_workers and after in (None, "True") and after != _ready_status(old)

    def _changes_controllers(self, new: Raw, old: Raw) -> bool:
        """Return whether another controller that could have contributed to the health no longer has the object."""
        others = (member.selector for member in self.tracker.group.by_type[READY] if member is not self.tracker)
        return any(selector.may_reconcile(old) and not selector.may_reconcile(new) for selector in others)


def _ready_status(raw: Raw) -> object:
    return (find_condition(stored(raw) or [], READY) or {}).get("status")
