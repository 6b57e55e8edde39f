"""Define the election states, in a module that is cheap to import for operators without an election."""

from __future__ import annotations

import enum


class ElectionState(enum.StrEnum):
    """Enumerate the states of a replica in an election."""

    STANDBY = "standby"
    """Another replica is, or may become, the leader. No requests are queued."""
    LEADING = "leading"
    """This replica starts runs and sends writes."""
    SUSPECT = "suspect"
    """The renewal is overdue. Runs and writes are paused, but no other leader has been seen yet."""
    STOPPED = "stopped"
    """This replica has released its Lease, and will not acquire it again."""
