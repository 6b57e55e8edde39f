"""
The settings: a tree of dataclasses, changed by startup handlers, frozen from then on.

All times are seconds.

The words that settings take, each with what it means.

A group of settings: a branch of their tree, which checks what is put into it, and is frozen once the operator runs.
"""

from __future__ import annotations

import dataclasses
import enum
import functools
import math
import os
import types
import typing
from collections.abc import Mapping
from typing import Any

from opkit._core.reconcile.retry import Retry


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


_NOTHING = object()


@dataclasses.dataclass(eq=False, repr=False)
class Group:
    """
    A branch of the tree. Once frozen it can't be changed any more.

    Branches have these methods from here: to compile some for each of them would take time at every start.
    """

    def __post_init__(self) -> None:
        self.__dict__["_frozen"] = False

    def __eq__(self, other: object) -> bool:
        return self._content() == other._content() if isinstance(other, type(self)) else NotImplemented

    def __repr__(self) -> str:
        return f"{type(self).__qualname__}({', '.join(f'{name}={value!r}' for name, value in self._content().items())})"

    def _content(self) -> dict[str, Any]:
        return {field.name: getattr(self, field.name) for field in dataclasses.fields(self)}

    def __setattr__(self, name: str, value: Any) -> None:
        # Rooms have copied what they need by now: a later change would hold for some of them only.
        if self.__dict__.get("_frozen"):
            raise AttributeError(
                f"settings are frozen once the operator has started; set {name!r} in a startup handler"
            )
        if "_frozen" in self.__dict__ and name not in self.__dataclass_fields__:
            names = ", ".join(sorted(self.__dataclass_fields__))
            raise AttributeError(f"there is no setting {name!r} here; the settings are: {names}")
        # A word is as good as the enumeration's member, and is checked at the line that sets it.
        default = getattr(type(self), name, _NOTHING)
        if isinstance(default, enum.Enum) and isinstance(value, str) and not isinstance(value, enum.Enum):
            value = _word(name, value, type(default))
        if value is not default:  # to read all annotations takes time, which most operators never need
            group: Any = type(self)
            _check_type(name, value, _types(group).get(name, Any))
        super().__setattr__(name, value)

    def freeze(self) -> None:
        """Refuse every later change, here and in the branches below."""
        for field in dataclasses.fields(self):
            value = getattr(self, field.name)
            if isinstance(value, Group):
                value.freeze()
        self.__dict__["_frozen"] = True


@functools.cache
def _types(group: Any) -> dict[str, Any]:
    return typing.get_type_hints(group)


_IN_WORDS = {int: "an integer", float: "a number", bool: "true or false", str: "a string", type(None): "None"}


def _check_type(name: str, value: Any, wanted: Any) -> None:
    """Raise `TypeError` for a value that would only fail when it is needed, such as a number that is still a text."""
    is_union = typing.get_origin(wanted) in (typing.Union, types.UnionType)
    kinds = typing.get_args(wanted) if is_union else (wanted,)
    # A subclass of an author's own may have fields such as `list[str]`, which no look at the value can tell.
    if Any in kinds or any(typing.get_origin(kind) is not None for kind in kinds):
        return
    if float in kinds and type(value) is int:  # nobody writes 5.0 for seconds
        return
    if not isinstance(value, kinds) or (isinstance(value, bool) and bool not in kinds):
        words = " or ".join(_IN_WORDS.get(kind) or f"a {kind.__name__}" for kind in kinds)
        raise TypeError(f"the setting {name!r} must be {words}, not {value!r}")


def _word(name: str, value: str, kind: type[enum.Enum]) -> enum.Enum:
    """The value that a word stands for. Raises `ValueError` with all that there are."""
    try:
        return kind(value)
    except ValueError:
        words = ", ".join(str(one.value) for one in kind)
        raise ValueError(f"the setting {name!r} must be one of {words}, not {value!r}") from None


# Characters of a message that are shown to the outside.
_LONGEST_SHOWN = 300


@dataclasses.dataclass(eq=False, repr=False)
class ReconcileSettings(Group):
    """When objects are reconciled."""

    strategy: ReconcileStrategy = ReconcileStrategy.BY_GENERATION
    """The strategy of controllers that don't set their own."""

    resync: float | None = 36_000.0
    """Seconds after its last run until an object is reconciled again without a change, +-10 %; `None` turns it off."""

    timeout: float | None = None
    """The time limit for one run, in seconds; `None` means no limit."""


@dataclasses.dataclass(eq=False, repr=False)
class WatchSettings(Group):
    """How the API server is watched."""

    strategy: WatchStrategy = WatchStrategy.PER_CONTROLLER
    """Who applies label selectors if several controllers watch one resource."""

    keep_managed_fields: bool = False
    """Keep `metadata.managedFields` in memory and pass it to handlers. It is often half of an object's size."""

    chunk_size: int = 500
    """Objects per page of a list."""

    cached_first_list: bool = True
    """Serve the first list from the API server's cache, as other frameworks do; newer changes follow at once. If false,
    the server reads the list from its database, which takes several times as long."""

    reconnect_backoff: float = 1.0
    """Seconds until a failed stream is restarted for the first time; doubles up to 32, with jitter."""

    server_timeout: float = 300.0
    """Seconds after which the server ends a watch, which then resumes. Capped at 5/6 of `inactivity_timeout`."""

    inactivity_timeout: float = 90.0
    """Seconds without any data after which a watch's connection is considered dead. The server ends a quiet watch
    before that, so this does not depend on bookmarks."""


@dataclasses.dataclass(eq=False, repr=False)
class ParallelSettings(Group):
    """How many objects are reconciled in parallel."""

    limit: int = dataclasses.field(default_factory=lambda: (os.cpu_count() or 1) * 2)
    """Maximum number of parallel runs per resource."""

    conflict: ConflictStrategy = ConflictStrategy.WAIT
    """What happens to a change of an object that is being reconciled."""

    requeue_delay: float = 5.0
    """Seconds that `ConflictStrategy.REQUEUE_AFTER_DELAY` waits."""

    threads: int | None = None
    """Threads for handlers written with a plain `def`; `None` means as many as `limit`."""


@dataclasses.dataclass(eq=False, repr=False)
class FinalizerSettings(Group):
    """How finalizers are attached and removed."""

    auto_attach: bool = True
    """Attach declared finalizers before the reconcile handler is called."""

    auto_detach: bool = True
    """Remove a finalizer from the object right after its handler has succeeded."""

    on_leave: OnLeave = OnLeave.DETACH
    """What happens to this operator's finalizers when no selector matches the object any more. Strings work, too."""


@dataclasses.dataclass(eq=False, repr=False)
class LeaderElectionSettings(Group):
    """How replicas agree on who works."""

    mode: LeaderElectionMode = LeaderElectionMode.NONE
    """Whether one replica works, and who decides on that."""

    lease_name: str | None = None
    """The Lease that replicas compete for; `None` means the operator's `name`. If that is not a valid Lease name, it
    is converted to lower case with dashes, and a hash is appended."""

    lease_namespace: str | None = None
    """The namespace of the Lease; `None` means that of the pod, or of the kubeconfig."""

    lease_duration: float = 15.0
    """Seconds after its last renewal until another replica may take the Lease. Whole seconds."""

    renew_deadline: float = 10.0
    """Seconds after its last renewal until the leader pauses its work."""

    retry_period: float = 2.0
    """Seconds between two renewals, and between two attempts."""

    identity: str | None = None
    """The name under which this replica holds the Lease, with random characters behind it; `None` means the pod's."""

    stall: float = 30.0
    """Seconds for which the event loop may be blocked before the Lease is given up."""

    on_stuck: OnStuck = OnStuck.EXIT
    """What happens if another replica may begin, and a handler of this one does not end."""

    scope: Any = None
    """How the objects are shared in the mode `SCOPED`: `opkit.Shards(...)`, or an `opkit.Scope`; `None` means by their
    UIDs."""

    warm: bool = True
    """In the mode `SCOPED`: keep the objects of all replicas in memory, so that each can be taken over at once. If
    false, a replica keeps its own part only, and has to list what it takes over."""

    handover_grace: float = 25.0
    """Seconds that a run gets to end when its object becomes another replica's, before it is cancelled."""

    elector: Any = None
    """The object that decides in the mode `CUSTOM`: see `opkit.Elector`."""


@dataclasses.dataclass(eq=False, repr=False)
class QueueSettings(Group):
    """Where waiting requests are kept."""

    strategy: QueueStrategy | Any = QueueStrategy.IN_MEMORY
    """The queue of each controller: a strategy, or an object that implements `opkit.queue.Queue`. Or one queue that
    several processes share: `opkit.backlog.postgres(...)`, `opkit.backlog.redis(...)`, or a `Backlog` of your own."""

    role: Role = Role.ALL
    """What this process does, if several share a queue. Strings work, too."""

    hold: float = 30.0
    """Seconds after which another worker takes an object whose worker was killed, or can't reach the shared queue."""

    limit: int = 100_000
    """Requests that are kept in memory while the shared queue can't be reached."""

    @property
    def is_shared(self) -> bool:
        """Whether several processes may have one queue."""
        return callable(getattr(self.strategy, "reclaim", None))


@dataclasses.dataclass(eq=False, repr=False)
class EventSettings(Group):
    """Which Kubernetes Events opkit posts by itself."""

    failures: bool = True
    """Post a Warning `ReconcileFailed` about an object when its runs begin to fail, or begin to fail in another way."""


@dataclasses.dataclass(eq=False, repr=False)
class ShutdownSettings(Group):
    """How the operator stops."""

    grace: float = 25.0
    """Seconds that running handlers get to finish after the first signal, before they are cancelled."""


@dataclasses.dataclass(eq=False, repr=False)
class MetricsSettings(Group):
    """What `--metrics` shows beside the usual."""

    client_durations: bool = False
    """Show how long the API server takes to respond: 13 more series for each HTTP method."""


@dataclasses.dataclass(eq=False, repr=False)
class PageSettings(Group):
    """What `opkit status`, `opkit explain`, the API of `--page` and `/healthz` show."""

    messages: bool = True
    """Show the messages of failures, as they are in the log. They may contain what handlers have read."""

    def shown(self, message: str) -> str:
        """The message of a failure as anybody from outside may see it."""
        if not self.messages:
            return "(hidden)"
        return message if len(message) <= _LONGEST_SHOWN else f"{message[: _LONGEST_SHOWN - 1]}…"

    def shown_polls(self, polls: Mapping[str, str]) -> dict[str, str]:
        """The same for the state of each poll, which is `ok` or a message."""
        return {name: state if state == "ok" else self.shown(state) for name, state in polls.items()}


@dataclasses.dataclass(eq=False, repr=False)
class Settings(Group):
    """All that can be set. See each group."""

    reconcile: ReconcileSettings = dataclasses.field(default_factory=ReconcileSettings)
    watch: WatchSettings = dataclasses.field(default_factory=WatchSettings)
    parallel: ParallelSettings = dataclasses.field(default_factory=ParallelSettings)
    retry: Retry = dataclasses.field(default_factory=Retry)
    finalizers: FinalizerSettings = dataclasses.field(default_factory=FinalizerSettings)
    leader_election: LeaderElectionSettings = dataclasses.field(default_factory=LeaderElectionSettings)
    queue: QueueSettings = dataclasses.field(default_factory=QueueSettings)
    events: EventSettings = dataclasses.field(default_factory=EventSettings)
    shutdown: ShutdownSettings = dataclasses.field(default_factory=ShutdownSettings)
    metrics: MetricsSettings = dataclasses.field(default_factory=MetricsSettings)
    page: PageSettings = dataclasses.field(default_factory=PageSettings)

    name: str = "opkit"
    """The operator's name, used as the field manager of its writes and the source of its Events."""

    def check(self) -> None:
        """Raise `ValueError`, in one line, for values that no operator can work with."""
        if self.parallel.limit < 1 or (self.parallel.threads is not None and self.parallel.threads < 1):
            raise ValueError("parallel.limit and parallel.threads must be integers of at least 1")
        if self.watch.chunk_size < 1:
            raise ValueError(f"watch.chunk_size must be at least 1, not {self.watch.chunk_size}")
        if not self.name:
            raise ValueError("name must not be empty: it is the field manager of the operator's writes")
        if not self.name.isprintable():
            raise ValueError(f"name is a field manager, so it must have only printable characters, not {self.name!r}")
        times = {
            "reconcile.resync": self.reconcile.resync,
            "reconcile.timeout": self.reconcile.timeout,
            "parallel.requeue_delay": self.parallel.requeue_delay,
            "shutdown.grace": self.shutdown.grace,
            "watch.reconnect_backoff": self.watch.reconnect_backoff,
            "watch.server_timeout": self.watch.server_timeout,
            "watch.inactivity_timeout": self.watch.inactivity_timeout,
            "leader_election.lease_duration": self.leader_election.lease_duration,
            "leader_election.renew_deadline": self.leader_election.renew_deadline,
            "leader_election.retry_period": self.leader_election.retry_period,
            "leader_election.handover_grace": self.leader_election.handover_grace,
            "leader_election.stall": self.leader_election.stall,
            "queue.hold": self.queue.hold,
        }
        for name, value in times.items():
            if value is not None and not (math.isfinite(value) and value >= 0):
                raise ValueError(f"{name} must be a finite, non-negative number of seconds, not {value!r}")
        self._check_queue()
        self._check_election()

    def _check_queue(self) -> None:
        """Raise `ValueError` for a shared queue that would lose something."""
        queue = self.queue
        if queue.role not in tuple(Role):
            raise ValueError(f"queue.role must be one of {', '.join(Role)}, not {queue.role!r}")
        if not queue.is_shared:
            if queue.role != Role.ALL:
                raise ValueError(
                    f"queue.role {queue.role} needs a queue that several processes share: set queue.strategy to "
                    "opkit.backlog.postgres(...) or opkit.backlog.redis(...), or use `opkit run --queue URL`"
                )
            return
        if queue.hold < 1 or queue.limit < 1:
            raise ValueError("queue.hold must be at least 1 second, and queue.limit at least 1")
        if self.finalizers.on_leave is OnLeave.FINALIZE and queue.role is not Role.ALL:
            raise ValueError(
                "finalizers.on_leave finalize calls handlers where objects are watched, while a worker may still run "
                "them: with workers, use detach or keep"
            )
        if self.leader_election.mode is LeaderElectionMode.SCOPED:
            raise ValueError(
                "leader_election.mode scoped shares the objects among replicas, and queue.strategy shares them among "
                "workers: use one of the two"
            )

    def _check_election(self) -> None:
        """Raise `ValueError` for an election that could have two leaders, or none."""
        election = self.leader_election
        if election.mode is LeaderElectionMode.NONE:
            return
        if not election.warm and (election.mode is not LeaderElectionMode.SCOPED or hasattr(election.scope, "owns")):
            raise ValueError("leader_election.warm can be false only in the mode scoped, with opkit.Shards or no scope")
        if election.mode is LeaderElectionMode.CUSTOM:
            if not callable(getattr(election.elector, "run", None)):
                raise ValueError("leader_election.mode custom needs leader_election.elector, with a method `run(lead)`")
            return
        if election.mode is LeaderElectionMode.SCOPED and callable(getattr(election.scope, "owns", None)):
            return
        if election.lease_name is None and self.name == type(self).name:
            raise ValueError(
                "leader_election.lease_name is missing: without a name of its own, this operator and any other would "
                "wait for each other"
            )
        if election.lease_duration != int(election.lease_duration):
            raise ValueError(f"leader_election.lease_duration must be whole seconds, not {election.lease_duration}")
        if not 1.2 * election.retry_period < election.renew_deadline <= 0.8 * election.lease_duration:
            raise ValueError(
                "leader_election.renew_deadline must be more than 1.2 times retry_period, and at most 0.8 times "
                f"lease_duration, not {election.renew_deadline:g} with {election.retry_period:g} and "
                f"{election.lease_duration:g}"
            )

    @property
    def kopf(self) -> Any:
        """
        Return kopf's settings object, importing kopf on first use.

        `networking.request_timeout`, `connect_timeout` and `trust_env` apply. Other changes log a warning at startup.
        """
        existing = self.__dict__.get("_kopf")
        if existing is None:
            import kopf

            existing = self.__dict__["_kopf"] = kopf.OperatorSettings()
        return existing

    @property
    def touched_kopf(self) -> Any:
        """The same if anybody has asked for it, else `None`: then all of it is as kopf has it by default."""
        return self.__dict__.get("_kopf")
