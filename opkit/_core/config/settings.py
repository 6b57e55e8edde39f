"""
Define the settings: a tree of dataclasses that startup handlers can change and that is then frozen.

All durations are in seconds.
"""

import dataclasses
import enum
import functools
import math
import os
import typing
from collections.abc import Mapping
from typing import Any

lazy import kopf

from opkit._core.config.operator_name import DefaultName
from opkit._core.reconcile.retry import Retry
from opkit.errors import shortened


class ReconcileStrategy(enum.StrEnum):
    """
    Select which updates of a primary object trigger a reconcile, before your own filters apply.

    ```python
    settings = opkit.Settings()
    settings.reconcile.strategy = opkit.ReconcileStrategy.BY_RESOURCE_VERSION
    ```
    """

    BY_GENERATION = "by-generation"
    """Reconcile when `metadata.generation` changes: on spec changes, but not label, annotation or status changes."""

    BY_RESOURCE_VERSION = "by-resource-version"
    """Reconcile on every update of an object, except the operator's own writes."""


class WatchStrategy(enum.StrEnum):
    """
    Select where label selectors are applied when several controllers watch one resource.

    ```python
    settings = opkit.Settings()
    settings.watch.strategy = opkit.WatchStrategy.SHARED
    ```
    """

    PER_CONTROLLER = "per-controller"
    """The API server applies the label selectors, with one watch per resource, namespace and selector."""

    SHARED = "shared"
    """The operator applies the label selectors, with one watch per resource and namespace."""


class ConflictStrategy(enum.StrEnum):
    """
    Select how to handle a change to an object that is currently being reconciled.

    ```python
    settings = opkit.Settings()
    settings.parallel.conflict = opkit.ConflictStrategy.REQUEUE_AFTER_DELAY
    ```
    """

    WAIT = "wait"
    """Merge the changes that arrive during a reconcile, and reconcile the object once more right afterwards."""

    DISCARD = "discard"
    """Drop and count a change that arrives during a reconcile. A later event, relist or resync picks it up."""

    REQUEUE_AFTER_DELAY = "requeue-after-delay"
    """Requeue the object after `parallel.requeue_delay` seconds, keeping its attempt count."""


class OnLeave(enum.StrEnum):
    """
    Select what happens to this operator's finalizers when an object stops matching all selectors.

    ```python
    settings = opkit.Settings()
    settings.finalizers.on_leave = opkit.settings.OnLeave.FINALIZE
    ```
    """

    DETACH = "detach"
    """Remove the finalizers without calling their handlers."""

    FINALIZE = "finalize"
    """Call the finalizer handlers, and remove each finalizer when its handler succeeds."""

    KEEP = "keep"
    """Keep the finalizers and keep watching the object, so that the handlers run when it is deleted."""


class QueueStrategy(enum.StrEnum):
    """
    Select the built-in work queue. An object that implements the queue protocol can be used instead.

    ```python
    settings = opkit.Settings()
    settings.queue.strategy = opkit.QueueStrategy.IN_MEMORY
    ```
    """

    IN_MEMORY = "in-memory"


class Role(enum.StrEnum):
    """
    Select the role of a process that uses a shared queue.

    ```python
    settings = opkit.Settings()
    settings.queue.role = opkit.settings.Role.WORK
    ```
    """

    ALL = "all"
    """The process watches objects and also runs handlers."""

    WATCH = "watch"
    """Watch objects and enqueue reconcile requests, without running handlers."""

    WORK = "work"
    """Take reconcile requests from the shared queue, read each object and run its handler, without watching."""


class LeaderElectionMode(enum.StrEnum):
    """
    Select the leader election mode.

    ```python
    settings = opkit.Settings()
    settings.leader_election.mode = opkit.LeaderElectionMode.SINGLE
    ```
    """

    NONE = "none"
    """No leader election, for a single replica."""

    SINGLE = "single"
    """One leader reconciles, and the other replicas are on standby."""

    SHARDED = "scoped"
    """The objects are sharded across the replicas. Write it as `"sharded"`; the value is that of the status API."""

    CUSTOM = "custom"
    """Your own `leader_election.elector` object decides when this replica is the leader."""

    @property
    def word(self) -> str:
        """Return the mode as it is written in settings and on the command line."""
        return self.name.lower()

    @classmethod
    def _missing_(cls, value: object) -> LeaderElectionMode | None:
        return next((mode for mode in cls if mode.word == value), None)

    def __eq__(self, other: object) -> bool:
        return other in (self.value, self.word) if type(other) is str else str.__eq__(self, other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = str.__hash__


class OnStuck(enum.StrEnum):
    """
    Select what happens when a handler does not stop after the loss of leadership, or of its claim in a shared queue.

    ```python
    settings = opkit.Settings()
    settings.leader_election.on_stuck = opkit.settings.OnStuck.LOG
    ```
    """

    EXIT = "exit"
    """Stop the operator: `opkit run` exits with status 70, and `Operator.run` raises `LeadershipLost`."""

    LOG = "log"
    """Log that the handler is still running, and reject its writes. Two replicas may then reconcile one object."""


_NOTHING = sentinel("_NOTHING")


@dataclasses.dataclass(eq=False, repr=False)
class Group:
    """
    Validate assignments to a group of settings, and reject them once the group is frozen.

    Subclasses inherit `__eq__` and `__repr__`, because generating them for each dataclass slows down startup.
    """

    def __post_init__(self) -> None:
        self.__dict__["_frozen"] = False

    def __eq__(self, other: object) -> bool:
        return self._content() == other._content() if isinstance(other, type(self)) else NotImplemented

    def __repr__(self) -> str:
        return f"{type(self).__qualname__}({', '.join(f'{name}={value!r}' for name, value in self._content().items())})"

    def _content(self) -> dict[str, Any]:
        return {name: getattr(self, name) for name in _names(type(self))}

    def __setattr__(self, name: str, value: Any) -> None:
        # Components have copied their settings by now, so a later change would apply only to some of them.
        if self.__dict__.get("_frozen"):
            raise AttributeError(
                f"settings are frozen once the operator has started; set {name!r} in a startup handler"
            )
        group: Any = type(self)
        if "_frozen" in self.__dict__ and name not in _names(group):
            names = ", ".join(sorted(_names(group)))
            raise AttributeError(f"there is no setting {name!r} here; the settings are: {names}")
        # Accept an enum's string value, and validate it at the assignment.
        default = getattr(type(self), name, _NOTHING)
        if isinstance(default, enum.Enum) and isinstance(value, str) and not isinstance(value, enum.Enum):
            value = _parse_enum(name, value, type(default))
        if value is not default:  # resolving annotations is slow, so skip it for defaults
            _check_type(name, value, _types(group).get(name, Any))
        super().__setattr__(name, value)

    def freeze(self) -> None:
        """Reject all later changes to this group and its subgroups."""
        for field in dataclasses.fields(self):
            value = getattr(self, field.name)
            if isinstance(value, Group):
                value.freeze()
        self.__dict__["_frozen"] = True


def _names(group: Any) -> list[str]:
    return [field.name for field in dataclasses.fields(group)]


@functools.cache
def _types(group: Any) -> dict[str, Any]:
    return typing.get_type_hints(group)


_TYPE_NAMES = {int: "an integer", float: "a number", bool: "true or false", str: "a string", type(None): "None"}


def _check_type(name: str, value: Any, wanted: Any) -> None:
    """Raise `TypeError` for a value of the wrong type, such as a string for a number."""
    is_union = typing.get_origin(wanted) is typing.Union
    kinds = typing.get_args(wanted) if is_union else (wanted,)
    # A user's subclass may have generic fields such as `list[str]`, which `isinstance` can't check.
    if Any in kinds or any(typing.get_origin(kind) is not None for kind in kinds):
        return
    if float in kinds and type(value) is int:  # accept 5 for 5.0
        return
    if not isinstance(value, kinds) or (isinstance(value, bool) and bool not in kinds):
        words = " or ".join(_TYPE_NAMES.get(kind) or f"a {kind.__name__}" for kind in kinds)
        raise TypeError(f"the setting {name!r} must be {words}, not {value!r}")


def _parse_enum(name: str, value: str, kind: type[enum.Enum]) -> enum.Enum:
    """Convert a string to an enum member. Raises `ValueError` with the valid values."""
    try:
        return kind(value)
    except ValueError:
        words = ", ".join(str(getattr(one, "word", one.value)) for one in kind)
        raise ValueError(f"the setting {name!r} must be one of {words}, not {value!r}") from None


# The maximum length of an error message in HTTP responses.
_LONGEST_SHOWN = 300


@dataclasses.dataclass(eq=False, repr=False)
class ReconcileSettings(Group):
    """
    Configure when objects are reconciled.

    ```python
    settings = opkit.Settings()
    settings.reconcile.timeout = 120
    ```
    """

    strategy: ReconcileStrategy = ReconcileStrategy.BY_GENERATION
    """Which updates trigger a reconcile, for controllers that don't set `strategy=` themselves."""

    resync: float | None = 36_000.0
    """
    Seconds (+-10 %) after its last reconcile until an unchanged object is reconciled again; `None` disables resync.
    """

    timeout: float | None = 600.0
    """The time limit for one reconcile, in seconds; `None` means no limit."""

    skip_no_op_applies: bool = True
    """Skip an apply of a child in `owns=` if the cached child shows that it would change nothing."""


@dataclasses.dataclass(eq=False, repr=False)
class WatchSettings(Group):
    """
    Configure watches.

    ```python
    settings = opkit.Settings()
    settings.watch.chunk_size = 1000
    ```
    """

    strategy: WatchStrategy = WatchStrategy.PER_CONTROLLER
    """Where label selectors are applied when several controllers watch one resource."""

    keep_managed_fields: bool = False
    """Keep `metadata.managedFields` in memory and pass it to handlers. It is often half of an object's size."""

    chunk_size: int = 500
    """The number of objects to request per page when listing a resource."""

    cached_first_list: bool = False
    """
    Accept a possibly outdated first list from the API server's watch cache, which is faster before Kubernetes 1.31.
    Handlers may then be called with states that the previous process has already handled, and repeat their work.
    """

    reconnect_backoff: float = 1.0
    """The initial backoff in seconds before a failed watch is restarted. It doubles up to 32, with jitter."""

    server_timeout: float = 300.0
    """Seconds after which the server ends a watch, which then resumes. Capped at 5/6 of `inactivity_timeout`."""

    inactivity_timeout: float = 90.0
    """Seconds without any data after which a watch's connection is considered dead. The server ends a quiet watch
    before that, so this does not depend on bookmarks."""


@dataclasses.dataclass(eq=False, repr=False)
class ParallelSettings(Group):
    """
    Configure concurrency.

    ```python
    settings = opkit.Settings()
    settings.parallel.limit = 20
    ```
    """

    limit: int = dataclasses.field(default_factory=lambda: (os.cpu_count() or 1) * 2)
    """The maximum number of concurrent reconciles per resource. The default is twice the number of CPUs."""

    conflict: ConflictStrategy = ConflictStrategy.WAIT
    """How to handle a change to an object that is currently being reconciled."""

    requeue_delay: float = 5.0
    """Seconds before an object that changed during its reconcile is requeued, with `REQUEUE_AFTER_DELAY`."""

    threads: int | None = None
    """The number of threads for the synchronous handlers of each resource; `None` means as many as `limit`."""


@dataclasses.dataclass(eq=False, repr=False)
class FinalizerSettings(Group):
    """
    Configure how finalizers are added and removed.

    ```python
    settings = opkit.Settings()
    settings.finalizers.on_leave = "finalize"
    ```
    """

    auto_attach: bool = True
    """Attach declared finalizers before the reconcile handler is called."""

    auto_detach: bool = True
    """Remove a finalizer from the object right after its handler has succeeded."""

    on_leave: OnLeave = OnLeave.KEEP
    """What happens to this operator's finalizers when an object stops matching all selectors. Accepts a string."""


@dataclasses.dataclass(eq=False, repr=False)
class LeaderElectionSettings(Group):
    """
    Configure leader election and sharding.

    ```python
    settings = opkit.Settings()
    settings.leader_election.mode = "single"
    settings.leader_election.lease_name = "webapp-operator"
    ```
    """

    mode: LeaderElectionMode = LeaderElectionMode.NONE
    """The leader election mode."""

    lease_name: str | None = None
    """The Lease that replicas compete for; `None` means the operator's `name`. If that is not a valid Lease name, it
    is converted to lower case with dashes, and a hash is appended."""

    lease_namespace: str | None = None
    """The namespace of the Lease; `None` means that of the pod, or of the kubeconfig."""

    lease_duration: float = 15.0
    """Seconds after the last renewal until another replica may acquire the Lease. Must be a whole number."""

    renew_deadline: float = 10.0
    """Seconds after the last successful Lease renewal until the leader stops reconciling and writing."""

    retry_period: float = 2.0
    """Seconds between attempts to acquire or renew the Lease."""

    identity: str | None = None
    """This replica's holder identity, to which a random suffix is added; `None` means the pod name."""

    max_loop_block: float = 30.0
    """Seconds for which the operator's event loop may be blocked before the Lease is no longer renewed."""

    on_stuck: OnStuck = OnStuck.EXIT
    """What happens when a handler does not stop after the loss of leadership, or of its claim in a shared queue."""

    sharding: Any = None
    """How objects are sharded in `SHARDED` mode: `opkit.Shards(...)` or an `opkit.Sharder`; `None` means by UID."""

    cache_all_shards: bool = True
    """
    In `SHARDED` mode, cache the objects of all shards for immediate failover. If false, a replica caches only its own
    shards and must list those that it takes over.
    """

    handover_grace: float = 25.0
    """Seconds that a reconcile gets to finish when its shard moves to another replica, before it is cancelled."""

    elector: Any = None
    """The `opkit.Elector` to use in `CUSTOM` mode."""


@dataclasses.dataclass(eq=False, repr=False)
class QueueSettings(Group):
    """
    Configure the work queue.

    ```python
    settings = opkit.Settings()
    settings.queue.visibility_timeout = 60
    ```
    """

    strategy: QueueStrategy | Any = QueueStrategy.IN_MEMORY
    """
    The queue of each controller: a strategy, or an object that implements `opkit.queue.Queue`. For a queue shared
    between processes, use `opkit.shared_queue.postgres(...)`, `opkit.shared_queue.redis(...)` or your own
    `QueueBackend`.
    """

    role: Role = Role.ALL
    """Whether a process that uses a shared queue watches objects, runs handlers, or does both. Accepts a string."""

    visibility_timeout: float = 30.0
    """The visibility timeout of a shared queue: seconds until an unresponsive worker's objects go to another worker."""

    limit: int = 100_000
    """The maximum number of reconcile requests buffered in memory while the shared queue is unreachable."""

    @property
    def is_shared(self) -> bool:
        """Return whether the queue is shared between processes."""
        return callable(getattr(self.strategy, "reclaim", None))


@dataclasses.dataclass(eq=False, repr=False)
class EventSettings(Group):
    """
    Configure the Kubernetes Events that opkit posts automatically.

    ```python
    settings = opkit.Settings()
    settings.events.failures = False
    ```
    """

    failures: bool = True
    """
    Post a `ReconcileFailed` Warning Event when an object's reconciles start to fail, or fail with a new error, and a
    `Throttled` one when a rate limit delays it for ten minutes.
    """


@dataclasses.dataclass(eq=False, repr=False)
class ShutdownSettings(Group):
    """
    Configure graceful shutdown.

    ```python
    settings = opkit.Settings()
    settings.shutdown.grace = 50
    ```
    """

    grace: float = 25.0
    """Seconds that running handlers get to finish after the first SIGTERM or SIGINT, before they are cancelled."""


@dataclasses.dataclass(eq=False, repr=False)
class MetricsSettings(Group):
    """
    Configure the optional metrics of `--metrics`.

    ```python
    settings = opkit.Settings()
    settings.metrics.client_durations = True
    ```
    """

    client_durations: bool = False
    """Export API request latencies, which adds 13 series per HTTP method."""


@dataclasses.dataclass(eq=False, repr=False)
class UISettings(Group):
    """
    Configure what `opkit status`, `opkit explain`, the status API and `/healthz` show.

    ```python
    settings = opkit.Settings()
    settings.ui.messages = False
    ```
    """

    messages: bool = True
    """Show the messages of errors and of a False `Ready` condition. They may contain data that handlers have read."""

    def shown(self, message: str) -> str:
        """Return an error message for an HTTP response, truncated or hidden."""
        if not self.messages:
            return "(hidden)"
        return shortened(message, _LONGEST_SHOWN)

    def shown_polls(self, polls: Mapping[str, str]) -> dict[str, str]:
        """Truncate or hide the error messages in the statuses of poll handlers. A status of `ok` is kept."""
        return {name: state if state == "ok" else self.shown(state) for name, state in polls.items()}


@dataclasses.dataclass(eq=False, repr=False)
class Settings(Group):
    """
    Store all settings of an operator. Change them in a startup handler; they are frozen afterwards.

    ```python
    @opkit.startup()
    def configure(settings: opkit.Settings):
        settings.name = "webapp-operator"
        settings.parallel.limit = 20
    ```
    """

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
    ui: UISettings = dataclasses.field(default_factory=UISettings)

    name: str = DefaultName("opkit")
    """
    The operator's name, used as the field manager of its writes and the source of its Events. Give each new operator
    its own, and keep it: it is how `cluster.sync` recognizes the operator's children. On a real cluster, you must
    assign it to use `cluster.sync`, `cluster.apply` or `protect=True`.
    """

    ignore_kopf_handlers: bool = False
    """Whether to skip the handlers that the operator's files register with kopf, instead of hosting them."""

    def check(self) -> None:
        """Raise `ValueError` for an invalid value or combination of values."""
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
            "leader_election.max_loop_block": self.leader_election.max_loop_block,
            "queue.visibility_timeout": self.queue.visibility_timeout,
        }
        for name, value in times.items():
            if value is not None and not (math.isfinite(value) and value >= 0):
                raise ValueError(f"{name} must be a finite, non-negative number of seconds, not {value!r}")
        self._check_queue()
        self._check_election()

    def _check_queue(self) -> None:
        """Raise `ValueError` for invalid queue settings."""
        queue = self.queue
        if queue.role not in tuple(Role):
            raise ValueError(f"queue.role must be one of {', '.join(Role)}, not {queue.role!r}")
        if not queue.is_shared:
            if queue.role != Role.ALL:
                raise ValueError(
                    f"queue.role='{queue.role}' needs a queue that several processes share: set queue.strategy to "
                    "opkit.shared_queue.postgres(...) or opkit.shared_queue.redis(...), or use `opkit run --queue URL`"
                )
            return
        if queue.visibility_timeout < 1 or queue.limit < 1:
            raise ValueError("queue.visibility_timeout must be at least 1 second, and queue.limit at least 1")
        if self.finalizers.on_leave is OnLeave.FINALIZE and queue.role is not Role.ALL:
            raise ValueError(
                "finalizers.on_leave='finalize' can't be used with separate worker processes, because the watching "
                "process and a worker could call the same handler at once; set it to 'detach' or 'keep'"
            )
        if self.leader_election.mode is LeaderElectionMode.SHARDED:
            raise ValueError(
                "leader_election.mode='sharded' shards the objects among replicas, and a shared queue spreads them "
                "among workers: use one of the two"
            )

    def _check_election(self) -> None:
        """Raise `ValueError` for election settings that could result in two leaders or none."""
        election = self.leader_election
        if election.mode is LeaderElectionMode.NONE:
            return
        if not election.cache_all_shards and (
            election.mode is not LeaderElectionMode.SHARDED or hasattr(election.sharding, "owns")
        ):
            raise ValueError(
                "leader_election.cache_all_shards can be false only in the mode sharded, and not with an opkit.Sharder"
            )
        if election.mode is LeaderElectionMode.CUSTOM:
            if not callable(getattr(election.elector, "run", None)):
                raise ValueError(
                    "leader_election.mode='custom' needs leader_election.elector, with a method `run(lead)`"
                )
            return
        if election.mode is LeaderElectionMode.SHARDED and callable(getattr(election.sharding, "owns", None)):
            return
        if election.lease_name is None and self.name == type(self).name:
            raise ValueError(
                "leader_election.lease_name is missing: set it or settings.name, or this operator would "
                "compete with other operators for the default Lease"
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

        Hosted kopf handlers receive it as `settings`. opkit's own handlers use only its `networking.request_timeout`,
        `connect_timeout`, `trust_env` and `persistence.finalizer`. Changing a field that has no effect logs a warning
        at startup.
        """
        existing = self.__dict__.get("_kopf")
        if existing is None:
            existing = self.__dict__["_kopf"] = kopf.OperatorSettings()
        return existing

    @property
    def touched_kopf(self) -> Any:
        """Return kopf's settings object if it has been accessed, or else `None`."""
        return self.__dict__.get("_kopf")
