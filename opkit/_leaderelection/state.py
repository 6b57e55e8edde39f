"""Define the election states, in a module that is cheap to import for operators without an election."""

import enum


class ElectionState(enum.StrEnum):
    STANDBY = "standby"
    """Another replica is, or may become, the leader. This replica queues no reconciles."""
    LEADING = "leading"
    """This replica is the leader: it reconciles objects and writes to the API server."""
    SUSPECT = "suspect"
    """The Lease renewal is overdue. Reconciles and writes are paused, but no other leader has been seen yet."""
    STOPPED = "stopped"
    """This replica has released its Lease, and will not acquire it again."""
