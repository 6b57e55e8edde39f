"""
The town: several replicas of one operator over one API server, in virtual time.

    def test_another_one_takes_over(replicas):
        town = replicas("handlers.py", n=2)
        web = town.add("webapps", "shop", spec={"replicas": 2})
        town.settle()
        town.leader.kill()
        town.modify(web, {"spec": {"replicas": 3}})
        town.settle()
        assert town.get("deployments", "shop")["spec"]["replicas"] == 3

Each replica has an event loop and a clock of its own. What they and the API server send each other takes its time, and
can be cut, late or lost. Whenever a replica works on an object while another one may do so too, the test fails.

The judge of a town: sees to it that no two replicas work on one object.

Is told of each run as it begins, and of each write as it reaches the store. Both are wrong while another replica may
work on the same object, whether it does or not: what keeps them apart is the election, and never luck.

What is served: which objects were reconciled as they are, by whichever replica.

Is told of all runs and refusals; compares them with what stands in the store. That somebody else worked on an object at
some time is no excuse for leaving its last change alone.
"""

from __future__ import annotations

import collections
import contextlib
import datetime
import functools
import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from types import TracebackType
from typing import Any, Protocol

from opkit._apiserver import topology
from opkit._apiserver.storage.watchers import Selection
from opkit._apiserver.store import Store
from opkit._core.api.body import Raw, finalizers, identity, is_deleting, metadata, reference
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
from opkit._runtime.observers.observer import Observer, Refusal
from opkit.errors import OpkitError
from opkit.testing._convergence import History
from opkit.testing._crds import define
from opkit.testing._failures import NotSettled, verify
from opkit.testing._gates import Gates
from opkit.testing._injector import START
from opkit.testing._observations import Records
from opkit.testing._process import Process
from opkit.testing._recorder import Recorder
from opkit.testing._references import endpoint_of
from opkit.testing._replicas.leases import Lease
from opkit.testing._replicas.network import ApiServer, Network, Timeline, Wire
from opkit.testing._replicas.replica import Replica
from opkit.testing._sources import Code, Handlers
from opkit.testing._virtual_time import VirtualLoop, apart_from_running_loop, no_real_sleep

# What every replica may write at any time: the election itself, and what is said of it.
_FREE = frozenset({"leases", "selfsubjectaccessreviews", "events"})


class Overlap(OpkitError):
    """Two replicas could work on one object at the same time."""


class Worker(Protocol):
    """A replica, as far as it can be in the way of another."""

    name: str

    def may_work_on(self, uid: str) -> bool:
        """Whether it would begin a run of this object now, or write for it."""


class Judge:
    """One for all replicas."""

    def __init__(self, workers: Sequence[Worker]) -> None:
        self._workers = workers
        self.is_watching = True
        self.overlap: str | None = None
        """The first that it has seen, until somebody takes it."""

    def of(self, worker: Worker) -> Witness:
        """What is to be told of a replica."""
        return Witness(functools.partial(self._look, worker))

    def _look(self, worker: Worker, uid: str, what: str) -> None:
        if self.overlap is not None or not self.is_watching:
            return
        others = [other.name for other in self._workers if other is not worker and other.may_work_on(uid)]
        if others:
            self.overlap = f"{worker.name} {what}, while {' and '.join(others)} may work on the same object"


class Witness(Observer):
    """Tells the judge what one replica does."""

    def __init__(self, look: Callable[[str, str], None]) -> None:
        self._look = look

    def on_call(self, call: Call) -> None:
        where = f"{call.namespace}/{call.name}" if call.namespace else call.name
        self._look(call.uid, f"runs {call.handler} for {where}")

    def see_write(self, verb: str, plural: str, sent_for: str | None, answer: Any) -> None:
        """A write was carried out; `sent_for` is the object (UID) whose handler has sent it, if one has."""
        if plural not in _FREE:
            body: Raw = answer if isinstance(answer, dict) else {}
            self._look(sent_for or identity(body), f"writes {plural} {reference(body)} ({verb})")


# Refusals of changes that need no run, not of the object.
_NO_NEWS = frozenset({"default", "write-echo"})


class Served(Observer):
    """One for all replicas."""

    def __init__(self) -> None:
        self._seen: dict[tuple[str, str], int] = {}
        """The last generation that each controller has dealt with, by the object (UID) and its name."""

    def on_run(self, uid: str, controller: str, attempt: int, triggers: frozenset[Trigger], report: Report) -> None:
        if report.subject is not None:
            self._note(uid, controller, report.subject.body)

    def on_refusal(self, refusal: Refusal) -> None:
        if refusal.by not in _NO_NEWS:
            self._note(refusal.uid, refusal.controller, refusal.body)

    def _note(self, uid: str, controller: str, body: Raw) -> None:
        self._seen[uid, controller] = max(self._seen.get((uid, controller), 0), _generation(body))

    def missing(self, store: Store, plan: Plan) -> Iterator[str]:
        """What has been left alone since its last change, in words."""
        for one in plan.resources:
            for found in one.resource.select(topology.resources(store))[:1]:
                endpoint = endpoint_of(store, found)
                for record in store.list(endpoint, Selection()).records:
                    body = endpoint.decode(record)
                    for controller in one.controllers:
                        if _is_wanted(body, one, controller) and (why := self._why_missing(body, controller.name)):
                            yield f"{found.plural} {reference(body)} is at generation {_generation(body)}, {why}"

    def _why_missing(self, body: Raw, controller: str) -> str:
        seen = self._seen.get((identity(body), controller))
        if seen is None:
            return f"never reconciled by {controller}"
        return f"last reconciled by {controller} at generation {seen}" if seen < _generation(body) else ""


def _generation(body: Raw) -> int:
    """0 for kinds that have none: of these it is only known whether they were looked at."""
    return metadata(body).get("generation") or 0


def _is_wanted(body: Raw, resource: ResourcePlan, controller: ControllerPlan) -> bool:
    if is_deleting(body):
        return any(one.name in finalizers(body) for one in resource.finalizers)
    labels, fields = LabelSelector.parse(controller.label_selector), controller.field_selector
    return labels.matches(metadata(body).get("labels") or {}) and (
        not fields or FieldSelector.parse(fields).matches(body)
    )


# Virtual seconds within which stopping replicas have to be gone, beyond the grace of their handlers.
_STOPPING = 60.0

# Virtual seconds after which there is no hope that all that is under way has arrived.
_LONGEST_DRAIN = 600.0

# Moments of the timeline that are shown with an overlap.
_LAST = 60

_NO_ELECTION = "; leader election is off, so set settings.leader_election.mode, or pass no settings"


def _with_election(registry: Registry) -> Registry:
    """Return a copy of a registry with a last startup handler, which turns leader election on if no other has."""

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


class ReplicaGroup(Records):
    """
    `n` replicas of one operator, `pod-0`, `pod-1` and so on: `town[0]`, `town[1]`.

    `handlers` are a path, a module or a registry, and all replicas run the same: what handlers keep in their modules
    is shared here, and would not be in a cluster. `settings` are as in production, and each replica has a copy.
    Without them, several replicas elect a leader, as with `--leader-election single`.
    `seed` draws how long messages take, and the order of what is due at the same moment; 0 is the natural order, in
    which all messages take 10 ms. `start` is the time of day.

    `namespaces` are those that the operator serves (default: all). `clients` stand in for those of other libraries.

    Objects are deleted with their owners and namespaces, as in a cluster, unless `collect_garbage` is false.

    A context manager: at its end all replicas are stopped, and whatever went wrong unnoticed is raised.
    """

    def __init__(
        self,
        handlers: Handlers | Code,
        n: int = 3,
        settings: Settings | None = None,
        seed: int = 0,
        start: datetime.datetime | None = None,
        *,
        namespaces: Sequence[str] = (),
        clients: Mapping[str, Any] | None = None,
        collect_garbage: bool = True,
    ) -> None:
        self.seed = seed
        self.history = History()
        self._code = handlers if isinstance(handlers, Code) else Code.of(handlers)
        self._settings = settings or Settings()
        self._elects = settings is None and n > 1
        self._start = start or START
        self._namespaces = tuple(namespaces)
        self._clients = clients
        self._timeline = timeline = Timeline()
        self._replicas: list[Replica] = []
        self._judge, self._served = Judge(self._replicas), Served()
        self._told: list[BaseException] = []
        self._errors: list[BaseException] = []
        self._closed = False
        chance = random.Random(seed) if seed else None
        try:
            store = Store(self._wall, random.Random(seed), collect_garbage=collect_garbage)
            plan = self._code.registry.compile(self._settings)
            super().__init__(store, plan, Recorder(lambda: timeline.now))
            self._plan = plan
            define(store, plan, self._code.folders)
            self._guesses.define_missing()
            self._network = Network(timeline, chance)
            self.api = ApiServer(timeline, self._faults, chance)
            for _ in range(n):
                self.join()
        except BaseException:
            for replica in self._replicas:
                replica.loop.close()
            self._code.close()
            raise

    def _wall(self) -> datetime.datetime:
        return self._start + datetime.timedelta(seconds=self._timeline.now)

    # Who is there.

    def join(self) -> Replica:
        """Start one more replica, in a pod of its own."""
        name = f"pod-{len(self._replicas)}"
        loop = VirtualLoop(self._seed_of(name) if self.seed else 0)
        loop.set_exception_handler(self._on_loop_error)
        replica = Replica(name, loop, self._network, self._recorder, self._new_process, self._running)
        self._replicas.append(replica)
        return replica

    def _seed_of(self, what: str) -> int:
        """Another one for each: replicas that draw the same would do everything at the same moment."""
        return random.Random(f"{self.seed} {what}").getrandbits(32)

    def _new_process(self, replica: Replica) -> Process:
        witness = self._judge.of(replica)
        registry = _with_election(self._code.registry) if self._elects else self._code.registry
        process = Process(
            loop=replica.loop,
            cluster=Wire(self.store, self._guesses, self.api, replica, witness.see_write),
            registry=registry,
            settings=self._settings,
            observers=[self._recorder, self._served, witness],
            gates=Gates(),
            seed=self._seed_of(f"{replica.name} {self.now}"),
            start=self._start,
            namespaces=self._namespaces,
            clients=self._clients,
            pod_identity=PodIdentity(replica.name, place=f"{replica.name}/main"),
            give_up=replica.give_up,
        )
        for method in ("gain_lead", "lose_lead") if self._elects else ():
            setattr(process.operator, method, functools.partial(self._lead_by_hand, replica, method))
        return process

    def _lead_by_hand(self, replica: Replica, method: str) -> None:
        """Restart the replicas without the default election, for a test that chooses the leader itself."""
        if self._elects:
            self._elects = False
            for one in self._replicas:
                if one.is_running:
                    one.restart()
            self.advance(0)
        getattr(replica.operator, method)()

    def _on_loop_error(self, _loop: object, context: dict[str, Any]) -> None:
        self._errors.append(context.get("exception") or RuntimeError(str(context.get("message"))))

    def __getitem__(self, number: int) -> Replica:
        return self._replicas[number]

    def __iter__(self) -> Iterator[Replica]:
        return iter(list(self._replicas))

    def __len__(self) -> int:
        return len(self._replicas)

    @property
    def leader(self) -> Replica | None:
        """The one that works at this moment; `None` if there is none."""
        return next((replica for replica in self._replicas if replica.leads), None)

    def lease(self, name: str, namespace: str = "default") -> Lease:
        """A Lease, to be changed or deleted by hand."""
        return Lease(self, name, namespace)

    # Time.

    def drain(self) -> None:
        """Let all that is under way arrive, and run what follows from it at once. No timer is waited for."""
        with self._running():
            self._run_until(self.now + _LONGEST_DRAIN, lambda: not self._network.under_way and self._next() > self.now)

    def advance(self, seconds: float | datetime.timedelta) -> None:
        """Move the clock, and run all that becomes due on the way."""
        if isinstance(seconds, datetime.timedelta):
            seconds = seconds.total_seconds()
        with self._running():
            self._run_until(self.now + seconds)

    def settle(self, within: float = 600) -> None:
        """
        Go on until somebody leads, nothing but resyncs is due, and each fault with an end is over.

        Raises `NotSettled`, which says who waits for what, if that takes more than `within` virtual seconds.
        """
        deadline = self.now + within
        with self._running():
            self._run_until(deadline, lambda: not self._unrest())
            if unrest := self._unrest():
                verify(self._unnoticed(), ())  # such as a failed startup, which is the better explanation
                raise NotSettled(f"not settled within {within:g} s of virtual time: {unrest}")
            for replica in self._replicas:
                if replica.is_running and not replica.is_paused:
                    replica.process.count_events()
        self.drain()

    def _unrest(self) -> str:
        """Why it is too early to look at the result; empty if it is not."""
        if self._network.under_way or self._next() <= self.now:
            return "something is under way"
        if self.api.is_down:
            return "the API server is down"
        if not any(replica.leads for replica in self._replicas):
            return "nobody leads"
        if self._has_gap():
            return "a part of the objects is nobody's"
        return next((f"{one.name} {unrest}" for one in self._replicas if (unrest := one.unrest())), "")

    def _has_gap(self) -> bool:
        """Whether replicas that share the objects leave some of them out."""
        shares = [slots for one in self._replicas if one.leads and (slots := one.operator.slots()) is not None]
        held: collections.Counter[str] = collections.Counter()
        for slots in shares:
            held.update(slots)
        return bool(shares) and (not held or min(held.values()) < self._slots)

    @property
    def _slots(self) -> int:
        """Into how many parts the objects are divided."""
        scope = self._replicas[0].operator.settings.leader_election.scope or Shards()
        return scope.slots if isinstance(scope, Shards) else 0

    def _next(self) -> float:
        """When something happens next."""
        return min(self._timeline.next(), *(replica.due() for replica in self._replicas))

    def _run_until(self, when: float, is_enough: Callable[[], bool] = lambda: False) -> None:
        """Let whoever is due first have its turn, up to a moment or until it is enough."""

        def run() -> None:
            timeline, replicas = self._timeline, self._replicas
            while self._judge.overlap is None and not is_enough():
                first = min(replicas, key=Replica.due)
                moment = min(timeline.next(), first.due())
                if moment > when:
                    timeline.now = when
                    break
                if moment == timeline.next():
                    timeline.go_on()
                else:
                    timeline.now = max(timeline.now, moment)
                    first.go_on()

        apart_from_running_loop(run)
        overlap, self._judge.overlap = self._judge.overlap, None
        if overlap is not None:
            is_off = self[0].operator.settings.leader_election.mode is LeaderElectionMode.NONE
            raise Overlap(f"{overlap}{_NO_ELECTION if is_off else ''}\n{self.timeline(_LAST)}")

    def check_served(self) -> None:
        """
        Settle, and see to it that somebody has reconciled every object since its spec was changed last.

        Raises `AssertionError` with those that were left alone. What your filters refuse may be.
        """
        self.settle()
        if missing := list(self._served.missing(self.store, self._plan)):
            lines = "\n  ".join(missing)
            raise AssertionError(f"left alone:\n  {lines}\n{self.timeline(_LAST)}")

    # Its end, and what went wrong.

    def __enter__(self) -> ReplicaGroup:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if error is None:
            self.close()
        else:
            with contextlib.suppress(BaseException):  # the test's own error is what has to be seen
                self.close()

    def close(self) -> None:
        """
        Stop all replicas. Raises what went wrong in the runtime unnoticed: a bug, a task that is left, a real sleep.
        """
        if self._closed:
            return
        self._closed, self._judge.is_watching = True, False
        leftovers: list[str] = []
        try:
            with self._running():
                leftovers = self._stop_all()
                for replica in self._replicas:
                    replica.process.kill()
        finally:
            for replica in self._replicas:
                replica.loop.close()
            self._code.close()
        verify(self._errors, leftovers)

    def _stop_all(self) -> list[str]:
        """Stop those in order that can hear it and reach the API server. Gives what they have left running."""
        within = self._settings.shutdown.grace + _STOPPING
        running = [one for one in self._replicas if one.is_running and not one.is_stuck and not self.api.is_down]
        for replica in running:
            replica.stop()
        self._run_until(self.now + within, lambda: not any(one.is_running for one in running))
        return [left for replica in running for left in replica.process.leftovers()]

    @contextlib.contextmanager
    def _running(self) -> Iterator[None]:
        """A block in which handlers run: real sleeps are forbidden, and what has gone wrong in it is raised."""
        for replica in self._replicas:
            replica.reconsider()
        with no_real_sleep(*(replica.loop for replica in self._replicas)), self._code.in_place():
            yield
        verify(self._unnoticed(), ())

    def _unnoticed(self) -> list[BaseException]:
        """What has gone wrong in the runtime since this was asked last."""
        errors = [*self._recorder.bugs, *self._recorder.take_mistakes()]
        self._recorder.bugs.clear()
        for replica in self._replicas:
            errors += replica.loop.errors
            replica.loop.errors.clear()
            if (ended := replica.process.error()) is not None:
                errors.append(ended)
        errors = [error for error in errors if error not in self._told]
        # Raised once: a test that expects it must not fail with it again at the end.
        self._told += errors[:1]
        return errors


Town = ReplicaGroup
"""The released name of `ReplicaGroup`."""
