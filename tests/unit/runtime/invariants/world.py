"""Run operator processes against one simulated API server, over connections that lag and fail."""

import asyncio
import collections
import contextlib
import copy
import datetime
import math
import random
import types

import opkit
from opkit import PodIdentity
from opkit._apiserver.cluster import bookmark
from opkit._apiserver.storage.watchers import Selection
from opkit._core.api.protocol import Mark
from opkit.observer import Observer
from opkit.testing._time.wall_clock import START
from tests.support.internals import ClusterStore, Gates, Process, ProcessConnection, VirtualLoop
from tests.unit.runtime.invariants.handlers import CRD, PLAN, PLAN_CRD, WIDGETS, registry_of
from tests.unit.runtime.invariants.oracle import Oracle


class Connection(ProcessConnection):
    """Delay each request and response, and apply the faults that the scenario has set for this process."""

    def __init__(self, pod):
        super().__init__(pod.world.store)
        self.pod, self.world = pod, pod.world

    async def _travel(self, fault):
        await asyncio.sleep(self.world.random.uniform(0.01, 0.03) + (1.5 if self.pod.has(fault) else 0))

    async def _request(self, request, execute):
        self.check()
        pod, oracle = self.pod, self.world.oracle
        verb, resource = request.verb, request.resource
        target = request.subresource or self.world.roles.get(resource.plural, "child")
        what = f"{'write' if verb in ('apply', 'create', 'patch', 'update') else verb} {target}"
        self.world.reach(what)
        with oracle.request(pod, what) as record:
            await self._travel(f"slow request: {what}")
            self.check()
            if pod.has(f"fail: {what}"):
                raise opkit.ApiError.of(self.world.random.choice([0, 429, 500, 503]), message="injected")
            for status in (403, 404, 500):
                if pod.has(f"{status}: {what}"):
                    raise opkit.ApiError.of(status, message="injected")
            if request.namespace in self.world.read_only and verb != "get":
                raise opkit.ApiError.of(403, message="the namespace rejects writes")
            try:
                response = oracle.execute(record, lambda: execute(self.store.endpoint_for(resource)))
            finally:
                self.world.reach(f"{what} done")
                await self._travel(f"slow response: {what}")
            if pod.has(f"lose response: {what}"):
                raise opkit.ApiError.of(0, message="the response was lost")
            return response

    async def watch(self, scope, *, since=None, cached=False, **options):
        is_primary, is_listing = scope.resource.plural == "widgets", since is None
        if is_listing and cached and is_primary and self.world.oracle.versions:
            # A server whose watch cache is behind returns an old list, and the later changes only slowly.
            old, endpoint = (
                self.world.random.choice(self.world.oracle.versions[-12:]),
                self.store.endpoint_for(scope.resource),
            )
            yield Mark.BEGIN_LIST
            yield [
                ("LISTED", endpoint.decode(one)) for one in self.store.list(endpoint, Selection(), exactly=old).records
            ]
            yield Mark.END_LIST
            yield [bookmark(endpoint, old)]
            since = str(old)
            self.pod.suffer("stall: widgets", 3)
        role = self.world.roles.get(scope.resource.plural, "children")
        fault = f"stall: {scope.label_selector or 'widgets' if is_primary else role}"
        async with contextlib.aclosing(super().watch(scope, since=since, cached=cached, **options)) as batches:
            async for batch in batches:
                is_listing = is_listing and batch != ()  # an empty batch starts the watch
                if batch and not is_listing:
                    await asyncio.sleep(max(0.01, self.pod.faults.get(fault, 0) - self.world.now))
                yield batch


class Pod(Observer):
    """Run one process of an operator in an event loop of its own."""

    def __init__(self, world, operator):
        self.world, self.operator = world, operator
        self.name = f"{operator}{len(world.loops)}"
        self.faults = {}
        self.is_alive = True
        self.loop = VirtualLoop(world.random.randrange(1000))
        self.loop.sleep_until(world.now)
        world.loops.append(self.loop)
        settings = opkit.Settings()
        settings.parallel.limit = 4
        settings.retry = opkit.Retry(maximum=8)
        settings.events.failures = False
        settings.name = world.name_of(operator) or "opkit"
        if world.has_election and operator == "first":
            settings.leader_election.mode = "single"
            settings.leader_election.lease_name = operator
        registry = world.registry_of(self)
        self.process = Process(
            loop=self.loop,
            cluster=Connection(self),
            registry=registry,
            settings=settings,
            observers=[self],
            gates=Gates(),
            seed=world.random.randrange(1000),
            start=START,
            pod_identity=PodIdentity(self.name),
            give_up=lambda names: self.exit(f"exits, because it can't stop {names}"),
            production_pruning=True,
            installation=world.installation_of(operator),
        )
        world.oracle.log(f"{self.name} starts")

    def on_bug(self, error):
        self.world.oracle.check(not self.is_alive, "bug", f"{self.name} raised {error!r}")

    def has(self, fault):
        return self.faults.get(fault, 0) > self.world.now

    def suffer(self, fault, seconds):
        self.world.oracle.log(f"{self.name} has for {seconds:.1f} s the fault '{fault}'")
        self.faults[fault] = self.world.now + seconds

    def exit(self, why):
        """Cut the process off at once. `World.advance` then ends its tasks and replaces it."""
        self.world.oracle.log(f"{self.name} {why}")
        self.world.oracle.interrupted(self)
        self.is_alive = False
        self.process.cluster.cut()


class World:
    """Hold the cluster, the processes and the clock of one scenario."""

    oracle_type = Oracle
    registry_of = staticmethod(registry_of)
    manifests = (CRD, PLAN_CRD, PLAN)
    has_dynamic_kinds = False
    """Whether the handlers declare `"*"` in place of their kinds."""
    election_probability = 0.5
    second_operators = (None, "named", None, "installed", None, "anonymous")
    roles = types.MappingProxyType({"widgets": "owner", "leases": "lease", "events": "event"})
    """The word for each resource in the names of faults and points. Any other is a child."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.now = 0.0
        self.second_operator = self.second_operators[seed % len(self.second_operators)]
        """How the second operator differs from the first, if there is one."""
        self.has_election = self.second_operator != "anonymous" and self.random.random() < self.election_probability
        self.has_audit = self.random.random() < 0.5
        data = self.random.choice(["persistentvolumeclaims", "persistentvolumes"])
        self.plurals = collections.defaultdict(lambda: "configmaps", plain="configmaps", once="secrets", data=data)
        self.work = {}
        """The seconds that the next handler call spends in a thread, by operator and widget."""
        self.read_only = set()
        """The namespaces that reject the operators' writes."""
        self.store = ClusterStore(
            lambda: START + datetime.timedelta(seconds=self.now), random.Random(seed), collect_garbage=True
        )
        for body in self.manifests:
            self.store.create(self.store.endpoint_of(body), copy.deepcopy(body))
        self.oracle = self.oracle_type(self)
        # Go before the garbage collector, whose own writes would otherwise be reported ahead of their cause.
        self.store._storage._subscribers.insert(0, self.oracle.on_commit)
        self.loops, self._reached = [], set()
        self.reach = self._reached.add
        operators = ["first"] * (1 + self.has_election) + ["second"] * bool(self.second_operator)
        self.pods = [Pod(self, operator) for operator in operators]

    def owns(self, *kinds):
        return "*" if self.has_dynamic_kinds else list(kinds)

    def name_of(self, operator):
        return operator if self.second_operator == "named" else None

    def installation_of(self, operator):
        return operator if self.second_operator == "installed" else None

    def endpoint(self, plural):
        return self.store.endpoint(*WIDGETS) if plural == "widgets" else self.store.endpoint("", "v1", plural)

    def pause_collector(self, is_paused):
        """Make the garbage collector lag, as a real one does, or let it catch up."""
        self.store._garbage._is_running = is_paused
        self.store._garbage.collect()

    def advance(self, seconds, until=None):
        """Run all processes for some seconds, or until one reaches the named point, and replace those that exit."""
        end = self.now + seconds
        self._reached.clear()
        while until not in self._reached and not self.oracle.violations:
            dues = [self.now if pod.loop.has_work else pod.loop.next_timer() or math.inf for pod in self.pods]
            self.now = max(self.now, min([end, *dues]))
            for pod in self.pods:
                pod.loop.sleep_until(self.now)
            for index, (pod, due) in enumerate(zip(self.pods, dues, strict=True)):
                if pod.is_alive and due <= self.now:
                    pod.loop.run_now()
                if pod.is_alive and pod.process.has_ended:
                    self.oracle.check(not pod.process.error(), "bug", f"{pod.name} raised {pod.process.error()!r}")
                    pod.exit("has stopped")
                if not pod.is_alive:
                    pod.process.kill()
                    self.pods[index] = Pod(self, pod.operator)
            if min(dues, default=math.inf) > end:
                return

    def close(self):
        for pod in self.pods:
            pod.is_alive = False
            pod.process.kill()
        for loop in self.loops:
            loop.close()
