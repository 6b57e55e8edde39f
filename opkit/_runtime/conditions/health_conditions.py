"""
Decide what `Ready`, `Reconciling` and `Stalled` say after a reconcile of a kind with `health=True`.

`Ready` is always present, because kstatus takes an object without it for healthy. It is True only if neither of the
others is, because `kubectl wait` reads only `Ready`. `health_edit.py` collects the facts, and writes the result.
"""

import dataclasses
from collections.abc import Mapping
from typing import NamedTuple

from opkit._core.api.health import READY, RECONCILING, STALLED


class State(NamedTuple):
    """Hold what a condition says, without its time and generation."""

    status: str
    reason: str
    message: str


_NOT_SET = State("Unknown", "Progressing", "The handler has not reported Ready with conditions.set()")
_THROTTLED = State("Unknown", "Throttled", "Waiting for an external service's rate limit or quota")


@dataclasses.dataclass(frozen=True, slots=True)
class HealthFacts:
    """Describe what the handlers and their failures say about an object."""

    reported: Mapping[str, State]
    """The conditions that the handler with `health=True` has set in its last run, by type."""
    error: State | None = None
    """The `Ready` condition for the controllers that fail."""
    final_error: State | None = None
    """The `Stalled` condition for the failures that are not retried."""
    is_throttled: bool = False


def decide_health(facts: HealthFacts) -> dict[str, State | None]:
    """Return the three conditions by type. `None` means absent."""
    stalled = facts.final_error or facts.reported.get(STALLED)
    # kstatus goes by whichever of the two comes first in the list.
    reconciling = None if _is_true(stalled) else facts.reported.get(RECONCILING)
    return {READY: facts.error or _ready(facts, stalled, reconciling), RECONCILING: reconciling, STALLED: stalled}


def _ready(facts: HealthFacts, stalled: State | None, reconciling: State | None) -> State:
    reported = facts.reported.get(READY)
    if reported is not None and not _is_true(reported):
        return reported
    for obstacle in (stalled, reconciling):
        if obstacle is not None and _is_true(obstacle):
            return obstacle._replace(status="False")
    if facts.is_throttled:
        return _THROTTLED
    return reported or _NOT_SET


def _is_true(state: State | None) -> bool:
    return state is not None and state.status == "True"
