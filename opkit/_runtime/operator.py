"""
The operator, for running it from code.

    operator = opkit.Operator(registry=registry, namespaces=["shop"])
    await operator.run()

Connections: what an operator is connected to, and who decides whether it works.

Takes what was given to the operator for tests, or else finds it: the cluster that the credentials lead to, the real
time, the pod that this process runs in. Clients are imported when they are needed, so that what never connects never
loads them.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import random
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

from opkit._core.api import namespace_patterns
from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._core.config.operator_name import lease_name
from opkit._core.config.settings import LeaderElectionMode, Settings
from opkit._core.counters import Counters
from opkit._core.reconcile.results import seconds
from opkit._core.reconcile.triggers import Trigger
from opkit._core.timing.clock import Clock, LoopClock, WakefulClock, moment, time_of
from opkit._leaderelection.leader_state import LeaderState
from opkit._leaderelection.leadership import Leadership
from opkit._registry.declarations.binding import protect_bound
from opkit._registry.plan.plan import Plan
from opkit._registry.registry import Registry, default_registry
from opkit._runtime.cache.reflector import WatchStatistics
from opkit._runtime.controller.served_resource import ServedResource
from opkit._runtime.handlers.invoker import Invoker
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.internals import Internals, ResourceName, selector_of
from opkit._runtime.manager.leadership import GiveUp, LeadershipManager
from opkit._runtime.manager.manager import MakeInvoker, Manager
from opkit._runtime.manager.watches import Watches
from opkit._runtime.observers.observer import GuardedObserver, Observer, Observers
from opkit._workqueue.requests import Request

if TYPE_CHECKING:
    from opkit._client.injected.clients import OnWrite
    from opkit._client.injected.writes import ClientWrite
    from opkit._client.remote import RemoteCluster
    from opkit._core.sharding import ShardMember
    from opkit._leaderelection.election import Election
    from opkit._leaderelection.pod_identity import PodIdentity
    from opkit._workqueue.queue_client import QueueClient


@dataclasses.dataclass(frozen=True, slots=True)
class Given:
    """What an operator is to use instead of what it would find."""

    cluster: ClusterApi | None = None
    clock: Clock | None = None
    clients: Mapping[str, Any] | None = None
    """Clients of other libraries, by their names."""
    kubeconfig: str | Path | None = None
    context: str | None = None
    pod_identity: PodIdentity | None = None


class Connections:
    """The connections of one operator."""

    def __init__(self, plan: Plan, given: Given, random: random.Random, counters: Counters, on_write: OnWrite) -> None:
        """`on_write` receives the writes of injected clients."""
        self._on_write = on_write
        self._plan = plan
        self._given = given
        self._random = random
        self._counters = counters
        self._clients = dict(given.clients or {})

    @contextlib.asynccontextmanager
    async def open(self, settings: Settings, lead: LeaderState) -> AsyncIterator[ClusterApi]:
        """The operator's own connection, which sends no write without the lead."""
        if self._given.cluster is not None:
            yield self._given.cluster
            return
        from opkit._client.injected.clients import make_client

        fence = lead.check if lead.is_elected else None
        async with self._opened(settings, on_attempt=self._counters.requests.count, fence=fence) as cluster:
            # Only what a handler asks for is imported: these clients are large.
            libraries = {library for handler in self._plan.handlers() for _, library in handler.clients}
            if libraries:
                live = cluster.credentials()
                self._clients = {
                    library: make_client(library, live, fence, self._on_write, cluster.warnings)
                    for library in libraries
                }
            yield cluster

    @contextlib.asynccontextmanager
    async def _opened(self, settings: Settings, **options: Any) -> AsyncIterator[RemoteCluster]:
        from opkit._client.remote import RemoteCluster

        cluster = RemoteCluster(
            settings=settings.touched_kopf,
            logins=[protect_bound(handler.function) for handler in self._plan.logins],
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

    def client(self, library: str) -> Any:
        """The client of another library. Raises `TypeError` where there is no server for it."""
        if library not in self._clients:
            raise TypeError(
                f"a {library} client has no server to talk to in virtual time: give the injector "
                f"clients={{{library!r}: ...}}, or test against an embedded server"
            )
        return self._clients[library]

    # The election.

    def elect(self, settings: Settings, leading: LeadershipManager) -> Election:
        """Take part in the election that the settings want. To be called in the operator's loop."""
        # Most operators take part in none.
        from opkit._leaderelection.custom import CustomElection, ScopeElector
        from opkit._leaderelection.election import Candidate, LeaseElection
        from opkit._leaderelection.loops import OwnThread, SameLoop
        from opkit._leaderelection.pod_identity import PodIdentity
        from opkit._leaderelection.shard_ownership import Shards

        election = settings.leader_election
        elector = election.elector if election.mode is LeaderElectionMode.CUSTOM else None
        if election.mode is LeaderElectionMode.SCOPED and not isinstance(election.scope, Shards | None):
            elector = ScopeElector(election.scope)
        if elector is not None:
            return CustomElection(elector, self._clock(), leading.hear, leading.call_last)
        candidate = Candidate(
            settings=election,
            lease=election.lease_name or lease_name(settings.name),
            pod_identity=self._given.pod_identity or PodIdentity.here(),
            random=self._random,
            shards=(election.scope or Shards()) if election.mode is LeaderElectionMode.SCOPED else None,
            announce=leading.hear,
            last_call=leading.call_last,
            stats=self._counters.lease,
        )
        # With a cluster of its own making comes a time of its own, which no other thread could share.
        place = OwnThread("opkit-lease") if self._given.cluster is None else SameLoop()
        return LeaseElection(candidate, place, lambda: self._open_for_leases(settings), self._clock)

    def _clock(self) -> Clock:
        return self._given.clock or WakefulClock()

    @contextlib.asynccontextmanager
    async def _open_for_leases(self, settings: Settings) -> AsyncIterator[tuple[ClusterApi, str | None]]:
        """A connection that shares nothing with the operator's own, and tries nothing twice: the election does."""
        if self._given.cluster is not None:
            yield self._given.cluster, "default"
            return
        async with self._opened(settings, retries=()) as cluster:
            yield cluster, cluster.default_namespace


T = TypeVar("T")


@dataclasses.dataclass(frozen=True, slots=True)
class OperatorStatistics:
    """A snapshot of a running operator."""

    listed: bool
    """Everything that is served has been listed completely."""
    running: int
    waiting: int
    objects: int
    failing: dict[str, str]
    """Objects (UID) whose last run failed, with the message."""
    streams: tuple[WatchStatistics, ...]


@dataclasses.dataclass(frozen=True, slots=True)
class Pending:
    """One run that waits or goes on."""

    lane: str
    key: str
    """The object's UID."""
    name: str
    due_in: float
    attempt: int
    triggers: frozenset[Trigger]
    running: bool = False


class Operator:
    """
    An operator that runs the handlers of a registry.

    `namespaces` are names, lists (`a,b`) or patterns (`shop-*,!shop-test`); without any, or with `clusterwide`, all
    namespaces are served. Startup handlers may still change the settings given here; after that they are frozen.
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
        whereabouts: PodIdentity | None = None,
        give_up: GiveUp | None = None,
    ) -> None:
        """
        Compile the registry's declarations. Raises `RegistrationError` with every problem at once.

        `kubeconfig` names a file, and `context` one of its contexts, instead of what there is to be found.
        `observers` are told what happens; they change nothing. `cluster`, `clock`, `random_source`, `make_invoker` and
        `clients` are for tests: without them it is the cluster that the credentials lead to, and the real time.
        `whereabouts` tell other replicas of this one; without them it is the pod that this process runs in.

        `give_up` is for whoever owns the process, and has to end it at once: it is called from another thread, with
        what goes on here although another replica is about to work. Without it, `run` raises `LeadershipLost`.
        """
        if namespaces and clusterwide:
            raise TypeError("give either namespaces or clusterwide, not both")
        if isinstance(namespaces, str):
            raise TypeError(f"namespaces must be a collection of names, as in [{namespaces!r}]")
        self.settings = settings or Settings()
        self.plan: Plan = (registry or default_registry()).compile(self.settings)
        self._namespaces = frozenset(namespace_patterns.split(namespaces))
        # As kopf, but without its warning: no namespace means all of them.
        self._clusterwide = clusterwide or not namespaces
        self._clock = clock
        self._random = random_source or random.Random()
        self._observer = Observers(*map(GuardedObserver, observers))
        counters = Counters(
            (one.metrics_name, one.reconcile.name) for resource in self.plan.resources for one in resource.controllers
        )
        self._internals = Internals(counters)
        self._make_invoker = make_invoker
        self._loop: asyncio.AbstractEventLoop | None = None
        self._stop_called = False
        given = Given(
            cluster=cluster,
            clock=clock,
            clients=clients,
            kubeconfig=kubeconfig,
            context=context,
            pod_identity=whereabouts,
        )
        self._connections = Connections(self.plan, given, self._random, self._internals.counters, self._on_client_write)
        self._give_up = give_up

    def _on_client_write(self, write: ClientWrite) -> None:
        if self._manager is not None and self._manager.runtime is not None:
            self._manager.runtime.record(write)

    async def run(self) -> None:
        """
        Run until `stop` is called; then stop gracefully and return.

        Raises `CredentialsError` if no usable credentials are found, `ApiError` with status 401 if the server refuses
        the credentials at the start, `StartupError` if a startup handler fails permanently, `LeadershipLost` if another
        replica is about to work, and a handler does not end.
        """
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
            # Given a clock, there is no other time than that.
            moment=moment if self._clock is None else self._clock.now,
            give_up=self._give_up,
        )
        # Between the making and the running, from another thread or a signal.
        if self._stop_called:
            manager.stop()
        try:
            await manager.run()
        finally:
            self._loop = None

    def stop(self) -> None:
        """Start the graceful stop. Can be called from any thread, and more than once."""
        self._stop_called = True
        loop, manager = self._loop, self._manager
        if loop is not None and manager is not None:
            # At once, and not when the loop comes to it: until then it could begin hundreds of runs.
            manager.hold_back()
            # From whatever thread: a signal handler and a web framework stop it in the same way.
            loop.call_soon_threadsafe(manager.stop)

    @property
    def is_stopping(self) -> bool:
        """Whether `stop` has been called."""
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
        Request a run of an object, from any thread: for webhooks, message consumers and the like.

        `after` is in seconds. Returns `False` if the object is unknown or the operator accepts no requests.
        """
        wait = seconds(after, "trigger(after=...)") or 0.0
        selector = selector_of(resource)
        if self._loop is None or (runtime := self._runtime) is None:
            return False

        def schedule() -> bool:
            served = self._watches.find(selector) if self._watches is not None else None
            return served is not None and served.trigger(name, namespace, wait, controller, Trigger.MANUAL)

        return runtime.in_loop(schedule)

    def in_loop(self, function: Callable[..., T], *args: Any) -> T:
        """Call a function that looks into the operator, from any thread. It waits for the loop while that runs."""
        runtime = self._runtime if self._loop is not None else None
        return function(*args) if runtime is None else runtime.in_loop(function, *args)

    @property
    def cluster(self) -> ClusterApi | None:
        """The connection to the API server, once there is one. For questions: handlers write by their own arguments."""
        return self._runtime.cluster if self._runtime is not None else None

    @property
    def is_ready(self) -> bool:
        """Whether requests are accepted: everything is listed, and the operator is not stopping."""
        return not self._stop_called and self._watches is not None and self._watches.listed

    def knows(self, resource: ResourceName, name: str, namespace: str | None = None) -> bool:
        """Whether an object of this name is known, or may be another replica's. To be called in the loop's thread."""
        served = self._internals.resource(resource)
        if served is None or not served.controllers:
            return False
        is_kept = served.find(name, namespace if served.resource.namespaced else None) is not None
        return is_kept or not self.settings.leader_election.warm

    def explain(self, resource: ResourceName, name: str, namespace: str | None = None) -> list[dict[str, Any]]:
        """
        The last 50 decisions about an object, oldest first: events and the filters that accepted or refused them, runs,
        writes, and what is due next. `at` is in seconds of the operator's monotonic clock, `at_wall` the time of day.
        """
        served = self._internals.resource(resource)
        decisions = served.explain(name, namespace) if served is not None else []
        return [{"at": one["at"], "at_wall": time_of(self.clock, one["at"]), **one} for one in decisions]

    def statistics(self) -> OperatorStatistics:
        """A snapshot of the operator's numbers. Call it in the event loop's thread."""
        served = list(self._watches or ())
        failing = {one.name_of(uid): why for one in served for uid, why in one.failing().items()}
        return OperatorStatistics(
            listed=self._watches is not None and self._watches.listed,
            running=sum(one.coordinator.statistics().running for one in self._kinds()),
            waiting=sum(one.coordinator.statistics().waiting for one in self._kinds()),
            # By UID: two watches, or two versions of a kind, show the same objects.
            objects=len({uid for one in served for store in one.stores.values() for uid in store}),
            failing=failing,
            streams=self.streams(),
        )

    def _kinds(self) -> list[ServedResource]:
        """One of the rooms of each kind: versions of one kind share their coordinator."""
        return list({id(served.coordinator): served for served in self._watches or ()}.values())

    def pending(self) -> list[Pending]:
        """All waiting and running runs. Call it in the event loop's thread."""
        if self._manager is None or self._watches is None:
            return []
        found, now = [], self._manager.clock.now()
        for served in self._kinds():
            for lane, key in served.coordinator.running():
                found.append(Pending(lane, key, served.name_of(key), 0.0, 0, frozenset(), running=True))
            for lane, request in served.coordinator.waiting():
                due = max(0.0, request.due - now)
                name = served.name_of(request.key)
                found.append(Pending(lane, request.key, name, due, request.attempt, request.triggers))
        return found

    @property
    def is_connected(self) -> bool:
        """Whether the startup is over: what there is to serve is being found out."""
        return self._watches is not None

    @property
    def clock(self) -> Clock:
        """The clock of all times that are shown. To be asked for in the loop."""
        return self._manager.clock if self._manager is not None else self._clock or LoopClock()

    def leadership(self) -> Leadership:
        """This replica's part among all of them. Call it in the event loop's thread."""
        mode = self.settings.leader_election.mode
        return Leadership(mode) if self._manager is None else self._manager.leading.leadership(mode)

    def owner(self, resource: ResourceName, name: str, namespace: str | None = None) -> str | None:
        """The name of the replica that works on an object; `None` if nobody does, or the object is not known."""
        found = self._member(resource, name, namespace)
        return found.process if found is not None else None

    async def address(self, resource: ResourceName, name: str, namespace: str | None = None) -> str | None:
        """Where the replica that works on an object takes triggers over HTTP, if it is another. Raises `ApiError`."""
        if self._manager is None or (served := self._internals.resource(resource)) is None:
            return None
        found = await self._manager.leading.seek(served, name, namespace if served.resource.namespaced else None)
        return found.address if found is not None and found.process != self.leadership().identity else None

    def _member(self, resource: ResourceName, name: str, namespace: str | None) -> ShardMember | None:
        served = self._internals.resource(resource)
        raw = served.find(name, namespace if served.resource.namespaced else None) if served is not None else None
        if served is None or raw is None or self._manager is None:
            return None
        return self._manager.leading.owner(served.resource.kind_name, raw)

    @property
    def leads(self) -> bool:
        """Whether this process is the one that works, and no other replica."""
        return self._runtime is None or self._runtime.lead.is_held

    def slots(self) -> dict[str, int] | None:
        """How many slots it has of each kind with handlers, where several replicas share the objects."""
        watches, runtime = self._watches, self._runtime
        if watches is None or runtime is None or (shares := runtime.lead.shares) is None:
            return None
        return {kind: shares.count(kind) for kind in watches.kinds()}

    def streams(self) -> tuple[WatchStatistics, ...]:
        """A snapshot of all streams. Call it in the event loop's thread."""
        return tuple(stream.statistics() for stream in self._watches.streams()) if self._watches is not None else ()

    def unserved(self) -> list[str] | None:
        """The resources with handlers that the cluster does not serve; None before it has said what it serves."""
        if self._watches is None or not self._watches.is_known:
            return None
        return [str(one.resource) for one in self.plan.resources if self._watches.find(one.resource) is None]

    def next_due(self, *, ignoring: frozenset[Trigger]) -> float | None:
        """Seconds until the next waiting request is due that is not only there for one of these triggers."""
        if self._manager is None or self._watches is None:
            return None

        def ignore(request: Request) -> bool:
            return request.triggers <= ignoring

        dues = [due for served in self._watches if (due := served.coordinator.next_due(ignore)) is not None]
        return max(0.0, min(dues) - self._manager.clock.now()) if dues else None

    def lose_lead(self) -> None:
        """
        Stop working, because another replica leads: runs are cancelled, requests and writes refused. Watches go on.

        To be called in the loop's thread by whoever takes part in the election.
        """
        if self._manager is not None:
            self._manager.leading.lose()

    def gain_lead(self) -> None:
        """Start working (again): every known object is reconciled. To be called in the loop's thread."""
        if self._manager is not None:
            self._manager.leading.gain()

    def stuck(self) -> list[str]:
        """Handlers whose threads still run after the stop: nothing can end them but the end of the process."""
        return self._manager.stuck() if self._manager is not None else []

    def dead(self) -> list[str]:
        """Streams whose task has ended though nobody asked for it. There is no way to get there but a bug."""
        return self._watches.dead() if self._watches is not None else []

    def polls(self) -> dict[str, str]:
        """The state of each poll by name: `ok`, or the error of its last call."""
        return {one.name: one.error or "ok" for one in (self._watches.pollers() if self._watches is not None else ())}

    async def probe(self) -> dict[str, Any]:
        """The results of the probes by name; for a probe that raised an error, its text."""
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
        """The resources that are served at this moment."""
        return [served.resource for served in self._watches] if self._watches is not None else []

    @property
    def meters(self) -> Counters:
        """Return the internal counters. Deprecated: use `opkit.metrics.Collector` or `statistics`."""
        return self._internals.counters

    @property
    def exchange(self) -> QueueClient | None:
        """Return the internal client of the shared queue. Deprecated: use the backend's `counts`."""
        return self._internals.queue_client

    def rooms(self) -> list[ServedResource]:
        """Return the internal state of all watched resources. Deprecated: use `served` and `statistics`."""
        return self._internals.resources()

    def room_of(self, resource: ResourceName) -> ServedResource | None:
        """Return the internal state of one watched resource. Deprecated: use `knows` and `explain`."""
        return self._internals.resource(resource)
