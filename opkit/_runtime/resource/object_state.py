"""Define what one controller remembers of one object between its runs."""

import collections
import dataclasses


@dataclasses.dataclass(eq=False, slots=True)
class WriteCount:
    """Count the writes of an object or a child that may belong to a reconcile loop."""

    generation: int | None
    """The generation of the reconciled object."""
    ends: float
    """When the count starts again."""
    writes: int = 0
    digest: int | None = None
    """A hash of the child's last manifest."""
    uid: str = ""
    """The child's UID after the last write."""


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
    write_counts: dict[str, WriteCount] | None = None
    """By the child's kind and name, or "" for the object itself."""


ObjectStates = collections.defaultdict[str, ObjectState]
"""One controller's records by UID. Most objects need none, so read them with `get`."""
