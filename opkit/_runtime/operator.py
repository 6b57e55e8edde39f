"""
Provide `Operator`, which runs an operator inside a Python program.

API clients and leader election are imported lazily, so that commands that never connect don't load them.
"""

import asyncio
import contextlib
import dataclasses
import random
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from pathlib import Path
from typing import Any

from opkit import _kopf_version as kopf_version
from opkit import _tracing
from opkit._core.api import namespace_patterns
from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._core.config.operator_name import lease_name
from opkit._core.config.settings import LeaderElectionMode, Settings
from opkit._core.counters import Counters
from opkit._core.reconcile.results import seconds
from opkit._core.reconcile.triggers import Trigger
from opkit._core.timing.clock import Clock, LoopClock, SuspendAwareClock, moment, time_of
from opkit._leaderelection.leader_state import LeaderState
from opkit._leaderelection.leadership import Leadership
from opkit._logging import guard_library_loggers
from opkit._redaction.records import redact_loggers
from opkit._registry.declarations.binding import protect_bound
from opkit._registry.plan.plan import Plan
from opkit._registry.registry import Registry, default_registry
from opkit._runtime.cache.reflector import WatchStatistics
from opkit._runtime.handlers.invoker import Invoker
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.internals import Internals, ResourceName, selector_of
from opkit._runtime.late_declarations import warn_of_late_declarations
from opkit._runtime.manager.leadership import GiveUp, LeadershipManager
from opkit._runtime.manager.manager import MakeInvoker, Manager
from opkit._runtime.manager.served_resource import ServedResource
from opkit._runtime.manager.watches import Watches
from opkit._runtime.observers.observer import GuardedObserver, Observer, Observers
from opkit._workqueue.requests import Request
lazy from opkit._client.injected.clients import OnWrite, close_clients, make_client
lazy from opkit._client.injected.defaults import configure_defaults
lazy from opkit._client.injected.timeouts import add_timeouts
lazy from opkit._client.injected.writes import ClientWrite
lazy from opkit._client.remote import RemoteCluster
lazy from opkit._core.sharding import ShardMember
lazy from opkit._leaderelection.custom import CustomElection, SharderElector
lazy from opkit._leaderelection.election import Candidate, Election, LeaseElection
lazy from opkit._leaderelection.loops import OwnThread, SameLoop
lazy from opkit._leaderelection.pod_identity import PodIdentity
lazy from opkit._leaderelection.shard_ownership import Shards
lazy from opkit._runtime.webhooks.host import WebhookHost

# A dataclass evaluates its annotations, so an alias keeps this import lazy.
type _PodIdentity = PodIdentity


@dataclasses.dataclass(frozen=True, slots=True)
class Overrides:
    """Store the caller's overrides for the cluster, clock, clients and pod identity."""

    cluster: ClusterApi | None = None
    clock: Clock | None = None
    clients: Mapping[str, Any] | None = None
    """The clients to give handlers that take a `kubernetes` or pykube client, by library name."""
    kubeconfig: str | Path | None = None
    context: str | None = None
    pod_identity: _PodIdentity | None = None


class Connections:
    """Open an operator's API connections and join its leader election."""

    def __init__(
        self, plan: Plan, given: Overrides, random: random.Random, internals: Internals, on_write: OnWrite
    ) -> None:
        """Store the configuration. `on_write` receives the writes that handlers make through third-party clients."""
        self._on_write = on_write
        self._plan = plan
        self._given = given
        self._random = random
        self._internals = internals
        self._counters = internals.counters
        self._clients = dict(given.clients or {})

    @contextlib.asynccontextmanager
    async def open(self, settings: Settings, leader_state: LeaderState) -> AsyncIterator[ClusterApi]:
        """Open the operator's main API connection, which sends writes only while this replica is the leader."""
        if self._given.cluster is not None:
            yield self._given.cluster
            return
        fence = leader_state.check if leader_state.is_elected else None
        async with self._opened(settings, on_attempt=self._counters.requests.count, fence=fence) as cluster:
            # Import only the clients that handlers request, because they are large.
            libraries = {library for handler in self._plan.handlers() for _, library in handler.clients}
            if libraries:
                live = cluster.credentials()
                self._clients = {
                    library: make_client(library, live, leader_state.check_call, self._on_write, cluster.warnings)
                    for library in libraries
                }
                for library, client in self._clients.items():
                    add_timeouts(library, client, settings)
            if self._internals.kopf is not None:
                is_named = self._given.kubeconfig is not None or self._given.context is not None
                configure_defaults(cluster.credentials(), replace=is_named or not self._logins())
            try:
                yield cluster
            finally:
                await close_clients({library: self._clients[library] for library in libraries})

    def _logins(self) -> list[Callable[..., Any]]:
        """Return opkit's login handlers, and those of hosted kopf handlers."""
        kopf = self._internals.kopf
        hosted = [login for _, login in kopf.activities("login")] if kopf is not None else []
        return [*(protect_bound(handler.function) for handler in self._plan.logins), *hosted]

    @contextlib.asynccontextmanager
    async def _opened(self, settings: Settings, **options: Any) -> AsyncIterator[RemoteCluster]:
        cluster = RemoteCluster(
            settings=settings.touched_kopf,
            logins=self._logins(),
            chunk_size=settings.watch.chunk_size,
            server_timeout=settings.watch.server_timeout,
            keep_managed_fields=settings.watch.keep_managed_fields,
            kubeconfig=self._given.kubeconfig,
            context=self._given.context,
            **options,
        )
        await cluster.open()
        try:
            yield cluster
        finally:
            await cluster.close()

    def open_unfenced(self, settings: Settings) -> contextlib.AbstractAsyncContextManager[ClusterApi]:
        """Open a separate API connection that may also write on a standby. It has no retries."""
        if self._given.cluster is not None:
            return contextlib.nullcontext(self._given.cluster)
        return self._opened(settings, on_attempt=self._counters.requests.count, retries=())

    def client(self, library: str) -> Any:
        """
        Return the client of a library such as `kubernetes` or pykube. Raises `TypeError` if there is no real API
        server.
        """
        if library not in self._clients:
            raise TypeError(
                f"opkit can't create a {library} client for an Operator with cluster=: "
                f"also pass clients={{{library!r}: ...}}"
            )
        return self._clients[library]

    def elect(self, settings: Settings, leading: LeadershipManager) -> Election:
        """Join the leader election that the settings configure. Call it in the operator's event loop."""
        election = settings.leader_election
        elector = election.elector if election.mode is LeaderElectionMode.CUSTOM else None
        if election.mode is LeaderElectionMode.SHARDED and not isinstance(election.sharding, Shards | None):
            elector = SharderElector(election.sharding)
        if elector is not None:
            return CustomElection(elector, self._clock(), leading.on_status, leading.handle_stuck_runs)
        candidate = Candidate(
            settings=election,
            lease=election.lease_name or lease_name(settings.name),
            pod_identity=self._given.pod_identity or PodIdentity.here(),
            random=self._random,
            shards=(election.sharding or Shards()) if election.mode is LeaderElectionMode.SHARDED else None,
            announce=leading.on_status,
            on_stop_deadline=leading.handle_stuck_runs,
            stats=self._counters.lease,
            is_ready=leading.is_ready,
        )
        # An injected cluster may run in virtual time, which another thread can't share.
        place = OwnThread("opkit-lease") if self._given.cluster is None else SameLoop()
        return LeaseElection(candidate, place, lambda: self._open_for_leases(settings), self._clock)

    def _clock(self) -> Clock:
        return self._given.clock or SuspendAwareClock()

    @contextlib.asynccontextmanager
    async def _open_for_leases(self, settings: Settings) -> AsyncIterator[tuple[ClusterApi, str | None]]:
        """Open a separate API connection for Leases. It has no retries, because leader election does its own."""
        if self._given.cluster is not None:
            yield self._given.cluster, "default"
            return
        async with self._opened(settings, retries=()) as cluster:
            yield cluster, cluster.default_namespace


@dataclasses.dataclass(frozen=True, slots=True)
class OperatorStatistics:
    """
    Summarize a running operator's objects, reconciles and watches, as returned by `Operator.statistics`.

    ```python
    def is_idle(operator: opkit.Operator) -> bool:
        statistics = operator.statistics()
        return statistics.synced and statistics.running == 0
    ```
    """

    synced: bool
    """Whether all caches are synced."""
    running: int
    waiting: int
    objects: int
    failing: dict[str, str]
    """The error message of each object whose last reconcile failed, by `namespace/name`."""
    watches: tuple[WatchStatistics, ...]


@dataclasses.dataclass(frozen=True, slots=True)
class Pending:
    """
    Describe one queued or active reconcile, as returned by `Operator.pending`. `queue` is the name of its work queue.

    ```python
    def retrying(operator: opkit.Operator) -> list[str]:
        return [run.name for run in operator.pending() if run.attempt > 1]
    ```
    """

    queue: str
    key: str
    """The UID of the object to reconcile."""
    name: str
    due_in: float
    attempt: int
    triggers: frozenset[Trigger]
    running: bool = False


class Operator:
    """
    Run an operator's registered handlers from your own code, instead of with `opkit run`.

    `namespaces` are names, lists (`a,b`) or patterns (`shop-*,!shop-test`). Without any, or with `clusterwide`, all
    namespaces are watched. Startup handlers can still change the settings; after that, they are frozen.

    ```python
    @opkit.reconcile("widgets.v1.example.com")
    def reconcile(name, logger):
        logger.info("Reconciling %s", name)


    async def main():
        await opkit.Operator(namespaces=["shop"]).run()
    ```
    """

    def __init__(
        self,
        *,
        registry: Registry | None = None,
        settings: Settings | None = None,
        namespaces: Collection[str] = (),
        clusterwide: bool = False,
        cluster: ClusterApi | None = None,
        clock: Clock | None = None,
        random_source: random.Random | None = None,
        observers: Collection[Observer] = (),
        make_invoker: MakeInvoker = Invoker,
        clients: Mapping[str, Any] | None = None,
        kubeconfig: str | Path | None = None,
        context: str | None = None,
        pod_identity: PodIdentity | None = None,
        on_stuck: GiveUp | None = None,
    ) -> None:
        """
        Validate the registry's handlers and prepare to run them. Raises `RegistrationError`, which lists all problems.

        `kubeconfig` and `context` select a kubeconfig file and one of its contexts, instead of the defaults.
        `observers` are notified of watch events, reconciles and writes. `cluster`, `clock`, `random_source`,
        `make_invoker` and `clients` are replacements for tests. `pod_identity` identifies this replica to the others,
        and defaults to the current pod.

        `on_stuck` must exit the process at once. It is called from another thread, with the names of the active
        reconciles, if any are left when another replica may take over. Without it, `Operator.run` raises
        `LeadershipLost`.
        """
        redact_loggers()
        guard_library_loggers()
        if namespaces and clusterwide:
            raise TypeError("pass either namespaces or clusterwide, not both")
        if isinstance(namespaces, str):
            raise TypeError(f"namespaces must be a collection of names, as in [{namespaces!r}]")
        kopf_version.require_supported()
        self.settings = settings or Settings()
        self._registry = registry or default_registry()
        self.plan: Plan = self._registry.compile(self.settings)
        patterns = namespace_patterns.split(namespaces)
        if problem := namespace_patterns.separate_exclusion(patterns):
            raise ValueError(f"the namespace pattern {problem}")
        self._namespaces = frozenset(patterns)
        # No namespaces means all, as in kopf, but without its warning.
        self._clusterwide = clusterwide or not namespaces
        self._clock = clock
        self._random = random_source or random.Random()
        self._observer = Observers(*map(GuardedObserver, observers))
        named = [resource for resource in self.plan.resources if not resource.resource.is_wildcard]
        counters = Counters((one.metrics_name, one.reconcile.name) for plan in named for one in plan.controllers)
        self._internals = Internals(counters)
        self._internals.needs_names = cluster is None
        if self.plan.has_webhooks:
            self._internals.webhooks = WebhookHost(self.plan)
        self._make_invoker = make_invoker
        self._loop: asyncio.AbstractEventLoop | None = None
        self._stop_called = False
        given = Overrides(
            cluster=cluster,
            clock=clock,
            clients=clients,
            kubeconfig=kubeconfig,
            context=context,
            pod_identity=pod_identity,
        )
        self._connections = Connections(self.plan, given, self._random, self._internals, self._on_client_write)
        self._on_stuck = on_stuck

    def _on_client_write(self, write: ClientWrite) -> None:
        if self._manager is not None and self._manager.runtime is not None:
            self._manager.runtime.record(write)

    async def run(self) -> None:
        """
        Run until `stop` is called, then shut down gracefully and return.

        Raises `CredentialsError` if no usable credentials are found, and `ApiError` with status 401 if the API server
        rejects them at startup. Raises `StartupError` if a startup handler fails permanently or a required name is
        missing, and `LeadershipLost` if a handler is still running when another replica may take over.
        """
        with _tracing.outside_spans(), warn_of_late_declarations(self._registry, lambda: self._stop_called):
            await self._run()

    async def _run(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._internals.manager = manager = Manager(
            self.plan,
            settings=self.settings,
            connect=self._connections.open,
            namespaces=self._namespaces,
            clusterwide=self._clusterwide,
            clock=self._clock or LoopClock(),
            random=self._random,
            observer=self._observer,
            counters=self._internals.counters,
            clients=self._connections.client,
            make_invoker=self._make_invoker,
            elect=self._connections.elect,
            # An injected clock also drives the election.
            moment=moment if self._clock is None else self._clock.now,
            give_up=self._on_stuck,
            webhooks=self._internals.webhooks,
            installation=self._internals.installation,
            switches=self._internals,
            trigger=self.trigger,
        )
        # Another thread or a signal may have called `stop` before the manager existed.
        if self._stop_called:
            manager.stop()
        try:
            await manager.run()
        finally:
            self._loop = None

    def stop(self) -> None:
        """Start a graceful shutdown. You can call this from any thread, and more than once."""
        self._stop_called = True
        loop, manager = self._loop, self._manager
        if loop is not None and manager is not None:
            # Block new reconciles immediately: hundreds could start before the loop runs the callback.
            manager.block_new_runs()
            loop.call_soon_threadsafe(manager.stop)

    @property
    def is_stopping(self) -> bool:
        """Return whether `stop` has been called."""
        return self._stop_called

    def trigger(
        self,
        resource: ResourceName,
        name: str,
        namespace: str | None = None,
        after: float = 0,
        controller: str | None = None,
    ) -> bool:
        """
        Queue a reconcile of an object, for example from a webhook or a message consumer. This works from any thread.

        `after` is a delay in seconds. Returns `False` if the object is unknown, or the operator is stopping or is a
        standby.
        """
        wait = seconds(after, "trigger(after=...)") or 0.0
        selector = selector_of(resource)
        if self._loop is None or (runtime := self._runtime) is None:
            return False

        def schedule() -> bool:
            served = self._watches.find(selector) if self._watches is not None else None
            return served is not None and served.trigger(name, namespace, wait, controller, Trigger.MANUAL)

        return runtime.in_loop(schedule)

    def in_loop[T](self, function: Callable[..., T], *args: Any) -> T:
        """Call a function in the operator's event loop from any thread, and block until it returns its result."""
        runtime = self._runtime if self._loop is not None else None
        return function(*args) if runtime is None else runtime.in_loop(function, *args)

    @property
    def cluster(self) -> ClusterApi | None:
        """
        Return the Kubernetes API client, or `None` before it is connected.

        Use it only for reads. Handlers write through their own `cluster` argument.
        """
        return self._runtime.cluster if self._runtime is not None else None

    @property
    def is_ready(self) -> bool:
        """Return whether the caches are synced, except in forbidden namespaces, and the operator is not stopping."""
        if self._stop_called or self._watches is None or not self._watches.listed:
            return False
        return (kopf := self._internals.kopf) is None or not kopf.blocking_readiness()

    def knows(self, resource: ResourceName, name: str, namespace: str | None = None) -> bool:
        """
        Return whether the operator may be handling an object. Call it in the event loop's thread.

        That is true if the object is cached, or if this replica caches only its own shards and so can't rule the object
        out.
        """
        served = self._internals.resource(resource)
        if served is None or not served.controllers:
            return False
        is_kept = served.find(name, namespace if served.resource.namespaced else None) is not None
        return is_kept or not self.settings.leader_election.cache_all_shards

    def explain(self, resource: ResourceName, name: str, namespace: str | None = None) -> list[dict[str, Any]]:
        """
        Return the last 50 entries of an object's history, oldest first, as `opkit explain` shows them.

        They cover watch events and their filter results, reconciles, writes, and the next scheduled reconcile. `at` is
        in seconds on the operator's monotonic clock, and `at_wall` is the wall-clock time.
        """
        served = self._internals.resource(resource)
        decisions = served.explain(name, namespace) if served is not None else []
        return [{"at": one["at"], "at_wall": time_of(self.clock, one["at"]), **one} for one in decisions]

    def statistics(self) -> OperatorStatistics:
        """Return a snapshot of the operator's objects, reconciles and watches. Call it in the event loop's thread."""
        served = list(self._watches or ())
        failing = {one.name_of(uid): why for one in served for uid, why in one.failing().items()}
        return OperatorStatistics(
            synced=self._watches is not None and self._watches.listed,
            running=sum(one.coordinator.statistics().running for one in self._kinds()),
            waiting=sum(one.coordinator.statistics().waiting for one in self._kinds()),
            # Count UIDs, because several watches or API versions can contain the same object.
            objects=len({uid for one in served for store in one.stores.values() for uid in store}),
            failing=failing,
            watches=self.streams(),
        )

    def _kinds(self) -> list[ServedResource]:
        """Return one resource per kind, so that the queues that its versions share are counted once."""
        return list({id(served.coordinator): served for served in self._watches or ()}.values())

    def pending(self) -> list[Pending]:
        """Return all queued and active reconciles. Call it in the event loop's thread."""
        if self._manager is None or self._watches is None:
            return []
        found, now = [], self._manager.clock.now()
        for served in self._kinds():
            for queue, key in served.coordinator.running():
                found.append(Pending(queue, key, served.name_of(key), 0.0, 0, frozenset(), running=True))
            for queue, request in served.coordinator.waiting():
                due = max(0.0, request.due - now)
                name = served.name_of(request.key)
                found.append(Pending(queue, request.key, name, due, request.attempt, request.triggers))
        return found

    @property
    def is_connected(self) -> bool:
        """Return whether the startup handlers and the login have finished, and API discovery has begun."""
        return self._watches is not None

    @property
    def clock(self) -> Clock:
        """Return the clock that all reported times refer to. Call it in the event loop's thread."""
        return self._manager.clock if self._manager is not None else self._clock or LoopClock()

    def leadership(self) -> Leadership:
        """Return a snapshot of this replica's leader election state. Call it in the event loop's thread."""
        mode = self.settings.leader_election.mode
        return Leadership(mode) if self._manager is None else self._manager.leading.leadership(mode)

    def owner(self, resource: ResourceName, name: str, namespace: str | None = None) -> str | None:
        """Return the identity of the replica that owns an object, or `None` if it has no owner or is not cached."""
        found = self._member(resource, name, namespace)
        return found.process if found is not None else None

    async def address(self, resource: ResourceName, name: str, namespace: str | None = None) -> str | None:
        """
        Return the address for HTTP reconcile triggers of the replica that handles an object, or `None` if no other one
        does.

        Raises `ApiError` if the object is not cached and can't be read.
        """
        if self._manager is None or (served := self._internals.resource(resource)) is None:
            return None
        found = await self._manager.leading.find_owner(served, name, namespace if served.resource.namespaced else None)
        return found.address if found is not None and found.process != self.leadership().identity else None

    def _member(self, resource: ResourceName, name: str, namespace: str | None) -> ShardMember | None:
        served = self._internals.resource(resource)
        raw = served.find(name, namespace if served.resource.namespaced else None) if served is not None else None
        if served is None or raw is None or self._manager is None:
            return None
        return self._manager.leading.owner(served.resource.kind_name, raw)

    @property
    def leads(self) -> bool:
        """Return whether this replica currently holds leadership. Without leader election, it always does."""
        return self._runtime is None or self._runtime.leader_state.is_held

    def slots(self) -> dict[str, int] | None:
        """Return the number of shards that this replica owns for each primary kind, or `None` without sharding."""
        watches, runtime = self._watches, self._runtime
        if watches is None or runtime is None or (shares := runtime.leader_state.shares) is None:
            return None
        return {kind: shares.count(kind) for kind in watches.kinds()}

    def streams(self) -> tuple[WatchStatistics, ...]:
        """Return a snapshot of every watch. Call it in the event loop's thread."""
        return tuple(stream.statistics() for stream in self._watches.streams()) if self._watches is not None else ()

    def unserved(self) -> list[str] | None:
        """Return the primary resources that the cluster does not serve, or `None` before API discovery."""
        if self._watches is None or not self._watches.is_known:
            return None
        named = [one.resource for one in self.plan.resources if not one.resource.is_wildcard]
        own = [str(one) for one in named if self._watches.find(one) is None]
        hosted = self._internals.kopf.unserved() if self._internals.kopf is not None else []
        return [*own, *(one for one in hosted if one not in own)]

    def next_due(self, *, ignoring: frozenset[Trigger]) -> float | None:
        """
        Return the seconds until the next queued reconcile is due. Skip those whose triggers are all in `ignoring`.
        """
        if self._manager is None or self._watches is None:
            return None

        def ignore(request: Request) -> bool:
            return request.triggers <= ignoring

        dues = [due for served in self._watches if (due := served.coordinator.next_due(ignore)) is not None]
        return max(0.0, min(dues) - self._manager.clock.now()) if dues else None

    def lose_lead(self) -> None:
        """
        Stop working as the leader: cancel the active reconciles, and reject new ones and all writes. Watches continue.

        A handler call that began earlier can't write again, even after `gain_lead`.

        This is for applications that run their own election. Call it in the event loop's thread.
        """
        if self._manager is not None:
            self._manager.leading.lose()

    def gain_lead(self) -> None:
        """Start working as the leader, and reconcile every cached object. Call it in the event loop's thread."""
        if self._manager is not None:
            self._manager.leading.regain()

    def stuck(self) -> list[str]:
        """Return the handlers whose threads are still running after shutdown. Only exiting the process stops them."""
        return self._manager.stuck() if self._manager is not None else []

    def dead(self) -> list[str]:
        """Return the watches and polls whose tasks have ended unexpectedly, which indicates a bug."""
        return self._watches.dead() if self._watches is not None else []

    def polls(self) -> dict[str, str]:
        """Return the state of each poll handler by name: `ok`, or the error of its last call."""
        return self._internals.polls(is_public=False)

    async def probe(self) -> dict[str, Any]:
        """
        Call the `@opkit.probe` handlers, and return their results by name. One that raises gives its error,
        as `/healthz` shows it.
        """
        return await self._manager.probe() if self._manager is not None else {}

    @property
    def _manager(self) -> Manager | None:
        return self._internals.manager

    @property
    def _runtime(self) -> Runtime | None:
        return self._manager.runtime if self._manager is not None else None

    @property
    def _watches(self) -> Watches | None:
        return self._manager.watches if self._manager is not None else None

    @property
    def served(self) -> list[Resource]:
        return [served.resource for served in self._watches or () if served.stores or not served.is_dynamic]
