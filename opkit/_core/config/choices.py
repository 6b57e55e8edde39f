"""The words that settings take, each with what it means."""

from __future__ import annotations

import enum


class ReconcileStrategy(enum.StrEnum):
    """Which updates of a primary object are worth a run, before the author's own filters."""

    BY_GENERATION = "by-generation"
    """Updates that change `metadata.generation`: those of the spec, not of labels, annotations or status."""

    BY_RESOURCE_VERSION = "by-resource-version"
    """All updates, except the operator's own writes."""


class WatchStrategy(enum.StrEnum):
    """Who applies label selectors if several controllers watch one resource."""

    PER_CONTROLLER = "per-controller"
    """The server: one watch per resource, namespace and selector."""

    SHARED = "shared"
    """opkit: one watch per resource and namespace."""


class ConflictStrategy(enum.StrEnum):
    """What happens to a change of an object that is being reconciled."""

    WAIT = "wait"
    """It is merged with other changes of the object, which is reconciled again right after."""

    DISCARD = "discard"
    """It is dropped and counted; a later event, a relist or the resync brings the change back."""

    REQUEUE_AFTER_DELAY = "requeue-after-delay"
    """It waits for `parallel.requeue_delay` seconds; the attempt count is kept."""


class OnLeave(enum.StrEnum):
    """What happens to this operator's finalizers on an object that no selector matches any more."""

    DETACH = "detach"
    """They are removed without calling their handlers."""

    FINALIZE = "finalize"
    """Their handlers are called, and each is removed once its handler has succeeded."""

    KEEP = "keep"
    """They stay in place, and the object is still watched, so that their handlers are called when it is deleted."""


class QueueStrategy(enum.StrEnum):
    """The queue that comes with opkit; an object that implements the queue protocol may stand in its place."""

    IN_MEMORY = "in-memory"


class Role(enum.StrEnum):
    """What a process does, if several share a queue."""

    ALL = "all"
    """It watches, and runs handlers."""

    WATCH = "watch"
    """It watches, and puts into the queue what is to be run."""

    WORK = "work"
    """It takes from the queue, reads the object, and runs the handler. It watches nothing."""


class LeaderElectionMode(enum.StrEnum):
    """How replicas agree on who works."""

    NONE = "none"
    """They don't: there is only one."""

    SINGLE = "single"
    """One of them works, and the others are ready to take over."""

    SCOPED = "scoped"
    """Each has a part of the objects."""

    CUSTOM = "custom"
    """An object of your own decides: `elector`."""


class OnStuck(enum.StrEnum):
    """What happens if another replica may begin, and a handler of this one does not end."""

    EXIT = "exit"
    """`opkit run` ends the process with the status 70; `Operator.run` raises `LeadershipLost`."""

    LOG = "log"
    """It is logged. Two replicas may work on one object then."""
