"""Hold what a process remembers about one object's cross-namespace children, in order to remove its finalizer."""

import dataclasses
import math


@dataclasses.dataclass(eq=False, slots=True)
class Lifetime:
    """Record why an owner may still need its finalizer and its anchor. Times are on the monotonic clock."""

    listed_by: set[str] = dataclasses.field(default_factory=set)
    """The field managers of the controllers that list a cross-namespace child, which need not exist yet."""
    is_listed_now: bool = False
    """Whether the current run has listed one."""
    unconfirmed_until: float = -math.inf
    """Until when a write without a response may still create one."""
    next_check: float | None = None
    """When to repeat a search that has found a child or has failed, if no secondary object changes before."""
    deleted_anchors: frozenset[str] = frozenset()
    """The UIDs of the anchors that were last deleted, which the cache may still have."""
