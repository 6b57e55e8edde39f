"""Define what one controller remembers of one object between its runs."""

import collections
import dataclasses
from typing import NamedTuple

from opkit._core.reconcile.report import Outcome


class FinalizerRun(NamedTuple):
    """Describe how a run ended at a finalizer."""

    name: str
    outcome: Outcome
    why: str
    is_requeued: bool


@dataclasses.dataclass(eq=False, slots=True)
class ObjectState:
    """Hold the record that `Controller.forget` drops when the object is deleted, unselected or reassigned."""

    has_lost_child: bool = False
    """Whether the object has lost a child since it was last read for that reason."""
    is_invalid: bool = False
    """Whether the object is failing, because it fails validation against the handler's models."""
    posted_failures: tuple[int, ...] = ()
    """The hashes of the failures that have an Event, since the object began to fail."""
    own_condition: tuple[int, int] | None = None
    """The hashes of the False condition that the failing handler set itself, and of that failure."""
    outdated_runs: int = 0
    """The number of consecutive runs that have left the observed generation behind."""
    last_finalizer: FinalizerRun | None = None


ObjectStates = collections.defaultdict[str, ObjectState]
"""One controller's records by UID. Most objects need none, so read them with `get`."""
