"""Find the updates after which an object's health is wrong until a handler runs."""

from opkit._core.api.body import Raw, is_deleting, metadata
from opkit._core.api.conditions import stored
from opkit._core.api.health import READY, is_observed, observed_generation
from opkit._runtime.cache.store import Change, ChangeType
from opkit._runtime.conditions.error_condition import find_condition
from opkit._runtime.conditions.error_tracker import ErrorTracker


def requires_run(tracker: ErrorTracker, change: Change) -> bool:
    """Return whether an update outdates what a controller has reported in the health, whatever its filters say."""
    new = change.body
    old = change.old
    if change.type is not ChangeType.UPDATED or old is None:
        return False
    if is_deleting(new) or "status" not in tracker.resource.current.subresources:
        return False
    is_new_generation = metadata(new).get("generation") != metadata(old).get("generation")
    if tracker not in tracker.group.with_health:
        has_error = tracker.type == READY and tracker.is_reported(old)
        return has_error and (is_new_generation or _hides_state(tracker, new, old))
    if not is_observed(new) and (is_new_generation or observed_generation(new) != observed_generation(old)):
        return True
    return _hides_state(tracker, new, old) or _changes_controllers(tracker, new, old)


def _hides_state(tracker: ErrorTracker, new: Raw, old: Raw) -> bool:
    """Return whether `Ready` was removed or made True. Two writers that also corrected False would never stop."""
    after = _ready_status(new)
    # The writes of a shared queue's workers look like another client's.
    return tracker.scheduler.runs_here and after in (None, "True") and after != _ready_status(old)


def _changes_controllers(tracker: ErrorTracker, new: Raw, old: Raw) -> bool:
    """Return whether another controller that could have contributed to the health no longer has the object."""
    others = (member.selector for member in tracker.group.by_type[READY] if member is not tracker)
    return any(selector.may_reconcile(old) and not selector.may_reconcile(new) for selector in others)


def _ready_status(raw: Raw) -> object:
    return (find_condition(stored(raw) or [], READY) or {}).get("status")
