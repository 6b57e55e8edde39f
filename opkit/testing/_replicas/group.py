"""
Run several replicas of an operator against one simulated API server, and check that they never overlap.

A handler call or an API write is an overlap if another replica is allowed to reconcile the same object at that moment,
even if that replica is idle. A test therefore passes only if leader election keeps the replicas apart, not through
lucky timing.
"""

import collections
import contextlib
import datetime
import functools
import itertools
import math
import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from opkit._apiserver.storage.watchers import Selection
from opkit._apiserver.store import ClusterStore
from opkit._apiserver.webhooks import exchange
from opkit._core.api.body import Raw, finalizers, identity, is_deleting, metadata, reference
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.api.selector import FieldSelector, LabelSelector
from opkit._core.config.settings import LeaderElectionMode, Settings
from opkit._core.reconcile.report import Call, Report
from opkit._core.reconcile.triggers import Trigger
from opkit._leaderelection.pod_identity import PodIdentity
from opkit._leaderelection.shard_ownership import Shards
from opkit._registry.decorators import startup
from opkit._registry.plan.parts import ControllerPlan, ResourcePlan
from opkit._registry.plan.plan import Plan
from opkit._registry.registry import Registry
from opkit._runtime.observers.observer import FilteredEvent, Observer
from opkit.errors import OpkitError
from opkit.testing._failures import REQUEUE_HINT, NotSettled
from opkit.testing._harness import STARTUP_TIMEOUT, Harness
from opkit.testing._loading.load_once import ModuleNames
from opkit.testing._loading.sources import HandlerModules, Handlers, Paths, reject_further_handlers
from opkit.testing._operator.gates import Gates
from opkit.testing._operator.process import PERIODIC, RESYNCS, Process
from opkit.testing._operator.webhooks import REFUSED, can_answer
from opkit.testing._replicas.leases import Lease
from opkit.testing._replicas.network import Network, NetworkConnection, SimulatedApiServer, Timeline
from opkit.testing._replicas.replica import Replica
from opkit.testing._time.loop import call_outside_running_loop

# Resources that any replica may write at any time: those of leader election, and Events.
_FREE = frozenset({"leases", "selfsubjectaccessreviews", "events"})


class Overlap(OpkitError):
    """
    Report that two replicas were allowed to work on one object at the same time.

    ```python
    import pytest

    from opkit.testing import Overlap


    def test_needs_leader_election(replicas):
        group = replicas("handlers.py", n=2, settings=opkit.Settings())  # no leader election
        group.add("webapps", "shop", spec={"replicas": 2})
        with pytest.raises(Overlap):
            group.settle()
    ```
    """


class OverlapChecker:
    """Detect a replica that reconciles or writes an object while another replica is also allowed to reconcile it."""

    def __init__(self, replicas: Sequence[Replica]) -> None:
        self._replicas = replicas
        self.is_watching = True
        self.overlap: str | None = None
        """The message about the first overlap. It is cleared once it is raised."""

    def check(self, replica: Replica, uid: str, what: str) -> None:
        """Note an overlap if another replica may work on the object that this one is acting on."""
        if self.overlap is not None or not self.is_watching:
            return
        others = [other.name for other in self._replicas if other is not replica and other.may_work_on(uid)]
        if others:
            self.overlap = f"{replica.name} {what}, while {' and '.join(others)} may work on the same object"


class OverlapObserver(Observer):
    """Pass one replica's handler calls and API writes to the check that no other replica may handle the same object."""

    def __init__(self, check: Callable[[str, str], None]) -> None:
        self._check = check

    def on_call(self, call: Call) -> None:
        where = f"{call.namespace}/{call.name}" if call.namespace else call.name
        self._check(call.uid, f"runs {call.handler} for {where}")

    def check_write(self, verb: str, plural: str, sent_for: str | None, answer: Any) -> None:
        """
        Check a completed API write for overlap with other replicas.

        `sent_for` is the UID of the object whose handler sent the write, if a handler did.
        """
        if plural not in _FREE:
            body: Raw = answer if isinstance(answer, dict) else {}
            self._check(sent_for or identity(body), f"writes {plural} {reference(body)} ({verb})")


# These filters drop irrelevant changes; they do not exclude the object.
_CHANGE_FILTERS = frozenset({"default", "write-echo"})


class ReconcileTracker(Observer):
    """Track the generation at which any replica last reconciled or filtered out each object."""

    def __init__(self) -> None:
        self._seen: dict[tuple[str, str], int] = {}
        """The latest generation that was reconciled or filtered out, by object UID and controller name."""

    def on_run(self, uid: str, controller: str, attempt: int, triggers: frozenset[Trigger], report: Report) -> None:
        if report.subject is not None:
            self._note(uid, controller, report.subject.body)

    def on_filtered(self, event: FilteredEvent) -> None:
        if event.by not in _CHANGE_FILTERS:
            self._note(event.uid, event.controller, event.body)

    def _note(self, uid: str, controller: str, body: Raw) -> None:
        self._seen[uid, controller] = max(self._seen.get((uid, controller), 0), _generation(body))

    def missing(self, store: ClusterStore, plan: Plan) -> Iterator[str]:
        for one in plan.resources:
            for found in _reconciled_kinds(one.resource, plan, store.resources()):
                endpoint = store.endpoint_for(found)
                for record in store.list(endpoint, Selection()).records:
                    body = endpoint.decode(record)
                    for controller in one.controllers:
                        if _is_wanted(body, one, controller) and (why := self._why_missing(body, controller.name)):
                            yield (f"{found.plural} {reference(body)} is at generation {_generation(body)}, but {why}")

    def _why_missing(self, body: Raw, controller: str) -> str:
        seen = self._seen.get((identity(body), controller))
        if seen is None:
            return f"controller {controller} never reconciled the object"
        return (
            f"controller {controller} last reconciled the object at generation {seen}"
            if seen < _generation(body)
            else ""
        )


def _generation(body: Raw) -> int:
    """Return 0 for a kind without a generation, so that any one reconcile counts as up to date."""
    return metadata(body).get("generation") or 0


def _reconciled_kinds(name: ResourceSelector, plan: Plan, served: Sequence[Resource]) -> list[Resource]:
    found = [resource for one in name.expand(served, {}) for resource in one.select(served)[:1]]
    named = [one.resource for one in plan.resources if name.is_wildcard and not one.resource.is_wildcard]
    return [resource for resource in found if not any(one.matches_kind(resource) for one in named)]


def _is_wanted(body: Raw, resource: ResourcePlan, controller: ControllerPlan) -> bool:
    if is_deleting(body):
        return any(one.name in finalizers(body) for one in resource.finalizers)
    labels, fields = LabelSelector.parse(controller.label_selector), controller.field_selector
    return labels.matches(metadata(body).get("labels") or {}) and (
        not fields or FieldSelector.parse(fields).matches(body)
    )


# Virtual seconds that stopping replicas get beyond their handlers' grace period.
_STOPPING = 60.0

# The maximum virtual seconds that `drain` waits for messages in flight.
_LONGEST_DRAIN = 600.0

# The number of timeline entries shown with an error.
_LAST = 60

_NO_ELECTION = (
    " (leader election is off; set settings.leader_election.mode, or pass no settings to get a single leader)"
)


def _with_election(registry: Registry) -> Registry:
    """Return a copy of the registry with a final startup handler that turns leader election on if it is off."""

    async def elect_a_leader(settings: Settings) -> None:
        election = settings.leader_election
        if election.mode is LeaderElectionMode.NONE:
            election.mode = LeaderElectionMode.SINGLE
            if election.lease_name is None and settings.name == Settings.name:
                election.lease_name = settings.name

    copied = Registry()
    for declaration in registry.declarations:
        copied.add(declaration)
    startup(registry=copied)(elect_a_leader)
    return copied


class ReplicaGroup(Harness):
    """
    Run `n` replicas of one operator against a simulated API server, in virtual time.

    The replicas are named `pod-0`, `pod-1` and so on, and are available as `group[0]`, `group[1]`. Each has its own
    event loop, clock and network connection, which a test can pause, skew or cut. The test fails with `Overlap` if a
    replica works on an object while another one is allowed to.

    The arguments are those of `FakeEventInjector`, with these differences:

    - The replicas of a release share the handler modules, and therefore their global variables, unlike in a cluster.
    - Each replica gets a copy of `settings`. Without settings, several replicas elect a leader, as with
      `--leader-election single`.
    - `seed` also selects the network latencies. With 0, every message takes 10 ms.

    The `replicas` fixture creates groups and closes them; otherwise use a `with` block.

    ```python
    def test_failover(replicas):
        group = replicas("handlers.py", n=2)
        shop = group.add("webapps", "shop", spec={"replicas": 2})
        group.settle()
        assert group.leader is not None
        group.leader.kill()
        group.modify(shop, {"spec": {"replicas": 3}})
        group.settle()
        assert group.get("deployments", "shop").spec["replicas"] == 3
    ```
    """

    def __init__(
        self,
        handlers: Handlers | HandlerModules,
        n: int = 3,
        settings: Settings | None = None,
        seed: int = 0,
        start: datetime.datetime | None = None,
        *,
        namespaces: Sequence[str] = (),
        clients: Mapping[str, Any] | None = None,
        collect_garbage: bool = True,
        crds: Paths = None,
        production_pruning: bool = False,
        production_rbac: bool = False,
        installation: str | None = None,
        real_io: bool = False,
        real_timeout: float | None = None,
        load_once: ModuleNames = (),
    ) -> None:
        reject_further_handlers(n)
        self._timeline = timeline = Timeline()
        super().__init__(
            handlers,
            settings,
            seed,
            start,
            namespaces=namespaces,
            clients=clients,
            collect_garbage=collect_garbage,
            crds=crds,
            production_pruning=production_pruning,
            production_rbac=production_rbac,
            installation=installation,
            real_io=real_io,
            real_timeout=real_timeout,
            load_once=load_once,
            now=lambda: timeline.now,
        )
        self._webhook_calls = itertools.count()
        self._elects = settings is None and n > 1
        self._has_peers = n > 1
        self._replicas: list[Replica] = []
        self._overlaps, self._served = OverlapChecker(self._replicas), ReconcileTracker()
        rng = random.Random(seed) if seed else None
        self._network = Network(timeline, rng)
        self.api = SimulatedApiServer(timeline, self._faults, rng)
        with self._releasing_on_error():
            for _ in range(n):
                self.join()

    def join(self) -> Replica:
        """Start another replica in a new pod, with the release that was applied last, and return it."""
        name = f"pod-{len(self._replicas)}"
        loop = self._new_loop(self._seed_of(name) if self.seed else 0)
        replica = Replica(
            name, loop, self._network, self._recorder, self._code, self._upgrade, self._new_process, self._running
        )
        self._replicas.append(replica)
        return replica

    def _upgrade(self, handlers: Handlers | None, crds: Paths) -> HandlerModules:
        # The replicas of a rolling update share their modules, so that one patch reaches all of them.
        is_loaded = handlers is not None and self._code.is_loaded_from(handlers)
        release = self._prepare(handlers, crds, self._code if is_loaded else None)
        self._recorder.note("release", release)
        with self._following_crds():
            self._install(release)
        return release.code

    def _seed_of(self, what: str) -> int:
        """Derive a seed from the group's seed and a replica's name, so that the replicas do not act in lockstep."""
        return random.Random(f"{self.seed} {what}").getrandbits(32)

    def _new_process(self, replica: Replica) -> Process:
        observer = OverlapObserver(functools.partial(self._overlaps.check, replica))
        registry = _with_election(replica._code.registry) if self._elects else replica._code.registry
        process = Process(
            loop=replica.loop,
            cluster=NetworkConnection(self.store, self._guesses, self.api, replica, observer.check_write),
            registry=registry,
            settings=self._settings,
            observers=[self._recorder, self._served, observer],
            gates=Gates(),
            seed=self._seed_of(f"{replica.name} {self.now}"),
            start=self._start,
            namespaces=self._namespaces,
            clients=self._clients,
            pod_identity=PodIdentity(replica.name, container_id=f"{replica.name}/main"),
            give_up=replica.give_up,
            has_peers=self._has_peers or replica.name != "pod-0",
            production_pruning=self._production_pruning,
            installation=self._initial_installation if replica._installation is None else replica._installation,
        )
        process.cluster.authorizer = self._authorizer
        for method in ("gain_lead", "lose_lead") if self._elects else ():
            setattr(process.operator, method, functools.partial(self._set_leadership_manually, replica, method))
        return process

    def _restart_all(self) -> None:
        running = [one for one in self._replicas if one.is_running]
        for replica in running:
            replica.kill()
        for code in dict.fromkeys(one._code for one in self._replicas):
            code.restart(store=self.store)
        for replica in running:
            replica.restart()

    def _deliver(self, call: exchange.Call, reply: Callable[[exchange.Outcome], None]) -> None:
        """Send a webhook call over the network to the ready replicas that have it, in turn, as a Service does."""
        ready = [one for one in self._replicas if one.process.serves_webhooks and can_answer(one.operator.plan, call)]
        # A paused or partitioned pod fails its readiness probe.
        candidates = [one for one in ready if not one.is_stuck] or ready
        if not candidates:
            reply(REFUSED)
            return
        replica = candidates[next(self._webhook_calls) % len(candidates)]

        def respond(outcome: exchange.Outcome) -> None:
            replica.requests.send(functools.partial(reply, outcome))

        arrive = functools.partial(replica.process.call_webhook, call, respond)
        replica.replies.send(functools.partial(replica.receive, arrive))

    def _after(self, seconds: float, callback: Callable[[], None]) -> None:
        self._timeline.after(seconds, callback)

    def _wake(self, process: Process, callback: Callable[[], None]) -> None:
        for replica in self._replicas:
            if replica.process is process:
                replica.receive(callback)

    def _run_until_done(self, request: exchange.Exchange[Any]) -> None:
        def has_started() -> bool:
            alive = [one for one in self._replicas if one.is_running and not one.is_paused]
            # An earlier release may lack the webhook.
            latest = [one for one in alive if one._code is self._code and not one.is_stuck]
            return not alive or any(one.process.serves_webhooks for one in latest or alive)

        with self._running():
            self._run_until(self.now + STARTUP_TIMEOUT, has_started)
            request.finish(lambda: None)
            self._run_until(math.inf, lambda: request.is_done)

    def _set_leadership_manually(self, replica: Replica, method: str) -> None:
        """
        Call `gain_lead` or `lose_lead` on a replica, for a test that chooses the leader itself.

        On the first such call, all replicas are restarted without the leader election that the group turns on by
        default.
        """
        if self._elects:
            self._elects = False
            for one in self._replicas:
                if one.is_running:
                    one.restart()
            self.advance(0)
        getattr(replica.operator, method)()

    def __getitem__(self, number: int) -> Replica:
        return self._replicas[number]

    def __iter__(self) -> Iterator[Replica]:
        return iter(list(self._replicas))

    def __len__(self) -> int:
        return len(self._replicas)

    @property
    def leader(self) -> Replica | None:
        """Return the current leader, or `None`."""
        return next((replica for replica in self._replicas if replica.is_leader), None)

    def lease(self, name: str, namespace: str = "default") -> Lease:
        """Return a handle for reading, editing or deleting a Lease."""
        return Lease(self, name, namespace)

    def drain(self) -> None:
        """Deliver all network messages in flight and run the reconciles that they cause, without waiting for timers."""
        with self._running():
            self._run_until(self.now + _LONGEST_DRAIN, lambda: not self._network.in_flight and self._next() > self.now)

    def advance(self, seconds: float | datetime.timedelta) -> None:
        """Advance virtual time, running all work that becomes due."""
        if isinstance(seconds, datetime.timedelta):
            seconds = seconds.total_seconds()
        with self._running():
            self._run_until(self.now + seconds)

    def settle(self, within: float = 600, *, allow_requeues: bool = False) -> None:
        """
        Advance virtual time until there is a leader and the replicas are idle, apart from periodic resyncs.

        Pauses and partitions that were given a duration must have ended too. Raises `NotSettled`, naming the
        outstanding work, if that takes more than `within` virtual seconds. Pass `allow_requeues` for a handler that
        always returns `requeue_after`: the requeues that are due in that time run, and later ones stay.
        """
        with self._running():
            pending_work = self._wait_until_idle(within, RESYNCS)
            if pending_work and allow_requeues:
                pending_work = self._wait_until_idle(within, PERIODIC)
            if pending_work:
                self._raise_errors()  # such as a failed startup, which is the better explanation
                if not self._pending_work(PERIODIC):
                    pending_work += f"; {REQUEUE_HINT}"
                raise NotSettled(
                    f"the replicas did not become idle within {within:g} s of virtual time: {pending_work}"
                )
            for replica in self._replicas:
                if replica.is_running and not replica.is_paused:
                    replica.process.flush_event_counts()
        self.drain()

    def _wait_until_idle(self, within: float, ignoring: frozenset[Trigger]) -> str:
        """Run the replicas until only requests with these triggers are left. Describe the work left after `within`."""
        self._run_until(self.now + within, lambda: not self._pending_work(ignoring))
        return self._pending_work(ignoring)

    def _pending_work(self, ignoring: frozenset[Trigger]) -> str:
        """Describe what keeps the replicas from being idle, or return "" if they are idle."""
        if self._network.in_flight or self._next() <= self.now:
            return "network messages are still in flight, or a replica has tasks that are ready to run"
        if self.store.webhooks.dispatcher.in_flight:
            return "the API server is waiting for a webhook"
        if self.api.is_down:
            return "the API server is down"
        if not any(replica.is_leader for replica in self._replicas):
            return "there is no leader"
        if self._has_unowned_shards():
            return "some shards are not owned by any replica"
        return next((pending_work for one in self._replicas if (pending_work := one.pending_work(ignoring))), "")

    def _has_unowned_shards(self) -> bool:
        shares = [counts for one in self._replicas if one.is_leader and (counts := one.operator.slots()) is not None]
        held: collections.Counter[str] = collections.Counter()
        for counts in shares:
            held.update(counts)
        return bool(shares) and (not held or min(held.values()) < self._shard_count)

    @property
    def _shard_count(self) -> int:
        scope = self._replicas[0].operator.settings.leader_election.sharding or Shards()
        return scope.count if isinstance(scope, Shards) else 0

    def _next(self) -> float:
        """Return the time of the next event in the network or in any replica."""
        return min(self._timeline.next(), *(replica.due() for replica in self._replicas))

    def _run_until(self, when: float, should_stop: Callable[[], bool] = lambda: False) -> None:
        """Process messages and replica tasks in time order, until virtual time `when` or until `should_stop()`."""

        def run() -> None:
            timeline, replicas = self._timeline, self._replicas
            while self._overlaps.overlap is None and not should_stop():
                first = min(replicas, key=Replica.due)
                moment = min(timeline.next(), first.due())
                if moment > when:
                    timeline.now = when
                    break
                if moment == timeline.next():
                    timeline.run_next()
                else:
                    timeline.now = max(timeline.now, moment)
                    with self._modules_of(first):
                        first.run_due_work()

        call_outside_running_loop(run)
        overlap, self._overlaps.overlap = self._overlaps.overlap, None
        if overlap is not None:
            is_off = self[0].operator.settings.leader_election.mode is LeaderElectionMode.NONE
            raise Overlap(f"{overlap}{_NO_ELECTION if is_off else ''}\n{self.timeline(_LAST)}")

    def _modules_of(self, replica: Replica) -> contextlib.AbstractContextManager[None]:
        """Let a replica of an earlier release import its own modules, in place of those that `_running` activates."""
        if replica._code is self._code:
            return contextlib.nullcontext()
        return replica._code.activated(self._running_process)

    def check_reconciled(self) -> None:
        """
        Wait until the replicas are idle, and check that every object was reconciled after its last spec change.

        Raises `AssertionError` listing the objects that were not. Objects that your filters exclude are exempt.
        """
        self._require_reconciles("check_reconciled")
        self.settle(allow_requeues=True)
        plans = [one.operator.plan for one in self._replicas if one.is_leader]  # a standby may run another release
        if missing := self._request(lambda: [one for plan in plans for one in self._served.missing(self.store, plan)]):
            lines = "\n  ".join(dict.fromkeys(missing))
            raise AssertionError(
                f"these objects were not reconciled after their last change:\n  {lines}\n{self.timeline(_LAST)}"
            )

    def __enter__(self) -> ReplicaGroup:
        return self

    def _processes(self) -> Sequence[Process]:
        return [replica.process for replica in self._replicas]

    def _stop(self) -> list[str]:
        self._overlaps.is_watching = False
        with self._running():
            leftovers = self._stop_all()
            for replica in self._replicas:
                replica.process.kill()
        return leftovers

    def _stop_all(self) -> list[str]:
        """Gracefully stop the replicas that can reach the API server, and return the names of their leftover tasks."""
        within = self._settings.shutdown.grace + _STOPPING
        running = [one for one in self._replicas if one.is_running and not one.is_stuck and not self.api.is_down]
        for replica in running:
            replica.stop()
        self._run_until(self.now + within, lambda: not any(one.is_running for one in running))
        return [left for replica in running for left in replica.process.leftovers()]

    @contextlib.contextmanager
    def _running(self) -> Iterator[None]:
        """Forbid `time.sleep` in a block that runs replicas, and then raise any error from outside handler calls."""
        for replica in self._replicas:
            replica.invalidate_due()
        with self._guarded():
            yield
