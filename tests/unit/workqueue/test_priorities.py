"""Test that changes start before listed objects and resyncs, and that those keep their share of the slots."""

import asyncio
import contextlib
import itertools
import random

import pytest

import opkit
from opkit._cli.explain import _controller_state
from opkit._endpoints.status.controllers import snapshots
from opkit._endpoints.status.rows import row
from opkit._sharedqueue.backends.memory import MemoryBackend
from opkit.queue import InMemoryQueue
from tests.support.sizes import IS_FULL
from tests.unit.leaderelection.operators.test_ring import sharded
from tests.unit.sharedqueue.group import Group, settings

WEBAPPS = ("example.com", "v1", "webapps")
OWNED = ["configmaps", "services", "deployments.apps"]
OLD = [f"old{number:03}" for number in range(60)]


class App:
    """Record the runs of a reconcile handler whose duration and result depend on the object's name."""

    def __init__(self):
        self.registry = opkit.Registry()
        self.started = []
        self.running = []
        self.seconds = lambda name: 1.0
        self.result = lambda name: None

    def handle(self, resource=WEBAPPS, id="reconcile", **options):
        async def reconcile(name):
            return await self.run(name)

        reconcile.__name__ = reconcile.__qualname__ = id
        opkit.reconcile(*resource, registry=self.registry, **options)(reconcile)

    async def run(self, name):
        self.started.append(name)
        self.running.append(name)
        try:
            await asyncio.sleep(self.seconds(name))
        finally:
            self.running.remove(name)
        return self.result(name)

    def ahead_of(self, name, op, within=300):
        """Return the number of runs that start from now until the next run of `name`."""
        self.started.clear()
        for _ in range(within):
            op.advance(1)
            if name in self.started:
                return self.started.index(name)
        raise AssertionError(f"{name} was not reconciled")


@pytest.fixture
def app():
    return App()


@pytest.fixture(params=["memory", "shared"])
def start(request, app, event_injector):
    """Return a function that creates an operator with either kind of queue. It starts when time first advances."""
    with contextlib.ExitStack() as stack:

        def start(limit=1, **options):
            chosen = settings(parallel__limit=limit, **options)
            if request.param == "memory":
                return event_injector(app.registry, chosen)
            return stack.enter_context(Group(app.registry, chosen, role=chosen.queue.role))

        yield start


def populate(op, names=OLD, owned=(), **body):
    """Create WebApps with children, and return their handles by name."""
    handles = {name: op.add("webapps", name, spec={"n": 0}, **body) for name in names}
    for (name, handle), resource in itertools.product(handles.items(), owned):
        owner = {"apiVersion": "example.com/v1", "kind": handle.resource.kind, "name": name, "uid": handle.uid}
        op.add(resource, name, metadata={"ownerReferences": [owner]}, **child(resource))
    return handles


def child(resource):
    pod = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "a", "image": "a"}]}}
    return {
        "configmaps": {},
        "services": {"spec": {"ports": [{"port": 80}]}},
        "deployments.apps": {"spec": {"selector": {"matchLabels": {"a": "b"}}, "template": pod}},
    }[resource]


@pytest.mark.parametrize("seconds", [0.02, 1.0])
@pytest.mark.parametrize("limit", [1, 4, 10])
@pytest.mark.full(keep=1)
def test_new_object_overtakes_the_initial_lists(app, start, limit, seconds):
    app.handle(owns=OWNED)
    app.seconds = lambda name: seconds
    op = start(limit)
    names = [f"old{number:03}" for number in range(200 if IS_FULL else 20 * limit)]
    populate(op, names, OWNED)
    op.advance(7.5 * seconds)
    first = list(app.started)
    op.add("webapps", "new")
    assert app.ahead_of("new", op) <= 2 * limit
    op.advance(300)
    assert sorted(first + app.started) == ["new", *names]


@pytest.mark.parametrize("what", ["spec", "child", "deleted child", "deletion", "trigger", "relist", "child's relist"])
@pytest.mark.full(keep=2)
def test_change_overtakes_the_initial_list(app, start, what):
    app.handle(owns=["configmaps"])

    @opkit.finalizer(*WEBAPPS, name="example.com/clean", registry=app.registry)
    async def clean(name):
        await app.run(name)

    op = start()
    last = populate(op, owned=["configmaps"], finalizers=["example.com/clean"])[OLD[-1]]
    op.advance(2.5)
    with op.burst() if "relist" in what else contextlib.nullcontext():
        if what in ("spec", "relist"):
            op.modify(last, {"spec": {"n": 1}})
        elif what in ("child", "child's relist"):
            op.modify(("configmaps", last.name), {"data": {"a": "b"}})
        elif what == "trigger":
            op.trigger(last)
        else:
            op.delete(last if what == "deletion" else ("configmaps", last.name))
        if "relist" in what:
            op.watch().expire()
    assert app.ahead_of(last.name, op) <= 2


def test_list_of_a_new_namespace_has_low_priority(app, event_injector):
    app.handle(owns=["configmaps"])
    op = event_injector(app.registry, settings(parallel__limit=1), namespaces=["team-*"])
    op.add("webapps", "first", "team-a")
    op.advance(5)
    with op.burst():
        for name in OLD:
            op.add("webapps", name, "team-b")
    op.advance(2.5)
    assert len(app.started) > 1
    op.add("webapps", "new", "team-a")
    assert app.ahead_of("new", op) == 0


@pytest.mark.full
def test_change_overtakes_resyncs(app, start):
    app.handle(resync=20)
    op = start()
    populate(op)
    op.advance(200.5)
    op.add("webapps", "new")
    assert app.ahead_of("new", op) == 0


def test_first_successful_poll_keeps_the_low_priority(app, event_injector):
    app.handle()
    values = {}

    @opkit.poll(of=WEBAPPS, interval=20, registry=app.registry)
    async def poll():
        return {name: values[name] for name in OLD}

    op = event_injector(app.registry, settings(parallel__limit=1))
    populate(op)
    op.advance(70)
    values.update(dict.fromkeys(OLD, 0))
    assert app.ahead_of(OLD[0], op) == 0
    op.add("webapps", "new")
    assert app.ahead_of("new", op) == 0
    op.advance(1)
    values[OLD[-1]] = 1
    assert app.ahead_of(OLD[-1], op) < 30, "a real change is raised at the next poll"


def condition(generation):
    return {"type": f"Seen{generation}", "status": "True", "observedGeneration": generation}


@pytest.mark.parametrize(
    ("status", "is_first"),
    [
        ({"observedGeneration": 1}, True),
        ({"conditions": [condition(1)]}, True),
        ({"observedGeneration": "2", "conditions": [None, condition(1)]}, True),
        (None, True),
        ({"observedGeneration": 2, "conditions": [condition(1)]}, False),
        ({"conditions": [condition(1), condition(2)]}, False),
        ({"observedGeneration": 3}, False),
        ({"observedGeneration": True}, False),
        ({"observedGeneration": "1", "conditions": 1}, False),
        ({"phase": "Ready"}, False),
    ],
)
@pytest.mark.full(keep=3)
def test_listed_object_goes_first_if_it_is_behind(app, start, status, is_first):
    app.handle()
    op = start()
    populate(op, OLD[:10], status={"observedGeneration": 1})
    op.modify(populate(op, ["subject"], **({"status": status} if status else {}))["subject"], {"spec": {"n": 1}})
    assert (app.ahead_of("subject", op) == 0) is is_first


def test_status_write_without_a_status_subresource_is_not_behind(app, event_injector):
    app.handle()
    op = event_injector(app.registry, settings(parallel__limit=1))
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema}
    spec = {"group": "example.com", "scope": "Namespaced", "names": {"plural": "webapps", "kind": "WebApp"}}
    op.delete(("customresourcedefinitions", "webapps.example.com"))
    op.add("customresourcedefinitions", "webapps.example.com", spec={**spec, "versions": [version]})
    for handle in populate(op, [*OLD[:10], "subject"]).values():
        op.modify(handle, {"status": {"observedGeneration": 1}})
    op.modify(handle, {"spec": {"n": 1}})
    assert op.get(handle).metadata["generation"] == 3
    assert app.ahead_of("subject", op) == 0


def fail(name):
    raise opkit.TemporaryError("not yet", delay=1)


@pytest.mark.parametrize("result", [fail, lambda name: opkit.success(requeue_after=1)], ids=["retry", "requeue"])
@pytest.mark.full(keep=2)
def test_retries_and_requeues_keep_their_priority(app, start, result):
    app.handle()
    app.result = result
    op = start()
    populate(op)
    op.advance(100.5)
    op.add("webapps", "new")
    assert app.ahead_of("new", op) == 0
    assert app.ahead_of("new", op) <= 2


@pytest.mark.parametrize("how", ["own requeue", "other's requeue", "write"])
@pytest.mark.full(keep=1)
def test_runs_that_a_low_priority_run_causes_are_low(app, event_injector, how):
    @opkit.reconcile(*WEBAPPS, registry=app.registry)
    async def reconcile(name, requeue, cluster):
        if how == "write":
            await cluster.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}})
            return
        await app.run(name)
        for other in [None] if how == "own requeue" else OLD:
            requeue(name=other)

    app.handle(("secrets",), id="secret")
    op = event_injector(app.registry, settings(parallel__limit=1))
    populate(op)
    op.advance(70.5 if how == "own requeue" else 2.5)
    op.add("webapps", "new")
    assert app.ahead_of("new", op) == 0


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("how", ["retry meets a low requeue", "requeue after the run"])
def test_follow_up_of_a_new_object_stays_high(app, start, how):
    failed = []

    @opkit.reconcile(*WEBAPPS, registry=app.registry)
    async def reconcile(name, requeue):
        if name != "new" and failed == ["new"] and how == "retry meets a low requeue":
            failed.append(requeue(name="new"))
        await app.run(name)
        if name == "new" and not failed:
            failed.append(name)
            if how == "retry meets a low requeue":
                raise opkit.TemporaryError("not yet", delay=5)
            asyncio.get_running_loop().call_later(3, requeue)

    op = start()
    populate(op)
    op.advance(2.5)
    op.add("webapps", "new")
    assert app.ahead_of("new", op) <= 2
    assert app.ahead_of("new", op) <= 8


def test_first_polled_value_of_a_new_object_is_high(app, event_injector):
    app.handle()
    reconciled = set()
    app.result = reconciled.add

    @opkit.poll(of=WEBAPPS, each=True, interval=5, registry=app.registry)
    async def poll(name):
        if name == "new" and name not in reconciled:
            raise RuntimeError("not created yet")
        return 1

    op = event_injector(app.registry, settings(parallel__limit=1))
    populate(op)
    op.advance(2.5)
    op.add("webapps", "new")
    assert app.ahead_of("new", op) <= 2
    assert app.ahead_of("new", op) <= 20


def test_write_of_a_delete_handler_triggers_a_high_priority_run(app, event_injector):
    app.handle()

    @opkit.delete(*WEBAPPS, registry=app.registry)
    async def deleted(cluster):
        await cluster.patch("webapps", OLD[-1], "default", {"spec": {"n": 1}})

    op = event_injector(app.registry, settings(parallel__limit=1))
    old = populate(op)
    op.advance(3.5)
    op.delete(old[OLD[0]])
    assert app.ahead_of(OLD[-1], op) <= 3


def test_overdue_requeues_in_a_shared_queue_have_low_priority_after_a_restart(app):
    app.handle(owns=["configmaps"])
    app.seconds, app.result = lambda name: 0.01, lambda name: opkit.success(requeue_after=100)
    chosen = settings(parallel__limit=1)
    with Group(app.registry, chosen, role=chosen.queue.role) as op:
        op.advance(1)
        populate(op, owned=["configmaps"])
        op.advance(10)
        for entry in op.data.waiting.values():
            entry.request.due -= 120  # as after two minutes of downtime
        app.seconds = lambda name: 1.0
        op.restart(kill=True)
        op.advance(2.5)
        op.add("webapps", "new")
        assert app.ahead_of("new", op) <= 2


def test_raised_object_is_ordered_by_the_time_of_its_change(app, start):
    app.handle()
    app.seconds = lambda name: 10.0
    op = start()
    old = populate(op)
    op.advance(1)
    for change in (lambda: op.add("webapps", "a"), lambda: op.modify(old[OLD[30]], {"spec": {"n": 1}})):
        change()
        op.advance(1)
    op.trigger(old[OLD[20]])
    op.advance(1)
    op.add("webapps", "b")
    op.advance(50)
    assert app.started[:5] == [OLD[0], "a", OLD[30], OLD[20], "b"]


def test_trigger_for_later_neither_raises_nor_delays_a_listed_object(app, start):
    app.handle()
    op = start()
    old = populate(op)
    op.advance(0.7)
    op.trigger(old[OLD[30]], after=3600)
    assert app.ahead_of(OLD[30], op) > 20


def test_change_during_a_low_priority_run_is_high(app, start):
    app.handle()
    app.result = lambda name: opkit.success(requeue_after=0)
    op = start()
    old = populate(op)
    op.advance(0.5)
    op.modify(old[OLD[0]], {"spec": {"n": 1}})
    assert app.ahead_of(OLD[0], op) <= 1


@pytest.mark.rule("11.4")
def test_objects_with_a_requeue_have_low_priority_after_a_restart(app, start):
    app.handle()
    app.result = lambda name: opkit.success(requeue_after=3600)
    op = start()
    op.drain()
    populate(op)
    op.advance(100)
    op.restart()
    op.advance(2.5)
    op.add("webapps", "new")
    assert app.ahead_of("new", op) == 0


def flood(app, op, count, **body):
    """Create objects that stay due at high priority."""
    app.result = lambda name: opkit.success(requeue_after=0) if name.startswith("live") else None
    populate(op, [f"live{number}" for number in range(count)], **body)


@pytest.mark.parametrize(("live", "low"), [(1.0, 1.0), (7.0, 0.6), (0.6, 7.0)])
@pytest.mark.parametrize("limit", [5, 10, 23])
@pytest.mark.parametrize("controllers", [1, 2])
@pytest.mark.full(keep=2)
def test_low_priority_gets_a_fifth_of_the_slots(app, start, controllers, limit, live, low):
    for label in "ab"[:controllers]:
        app.handle(id=label, label_selector=label)
    rng = random.Random(limit)
    app.seconds = lambda name: (live if name.startswith("live") else low) * rng.choice([1, 1, 1.1])
    op = start(limit)
    populate(op, [f"old{number}" for number in range(200)], labels={"a": ""})
    op.advance(0.1)
    flood(app, op, 3 * limit, labels={"ab"[controllers - 1]: ""})
    op.advance(9)
    for _ in range(10):
        op.advance(1.013)
        assert len(app.running) == limit
        assert sum(name.startswith("old") for name in app.running) == limit // 5


@pytest.mark.parametrize(("live", "low"), [(1.0, 1.0), (5.0, 0.01), (0.1, 5.0)])
@pytest.mark.full(keep=2)
def test_low_priority_gets_every_fifth_run_of_a_single_slot(app, start, live, low):
    app.handle()
    app.seconds = lambda name: live if name.startswith("live") else low
    op = start()
    populate(op)
    op.advance(0.005)
    flood(app, op, 10)
    op.advance(150)
    lows = [position for position, name in enumerate(app.started) if name.startswith("old")]
    assert [after - before for before, after in itertools.pairwise(lows[-6:])] == [5] * 5


def test_delete_handlers_do_not_starve_low_priority(app, event_injector):
    app.handle()

    @opkit.delete(*WEBAPPS, registry=app.registry)
    async def deleted(name):
        await app.run("deleted")

    op = event_injector(app.registry, settings(parallel__limit=1))
    old = populate(op)
    op.advance(0.5)
    for name in OLD[30:]:
        op.delete(old[name])
    assert app.ahead_of(OLD[1], op) == 4


@pytest.mark.rule("11.4")
@pytest.mark.parametrize("mode", ["single", "warm shards", "cold shards"])
@pytest.mark.full(keep=1)
def test_failover_starts_outstanding_work_and_changes_first(app, replicas, mode):
    app.handle(owns=["configmaps"])

    @opkit.finalizer(*WEBAPPS, name="example.com/clean", registry=app.registry)
    async def clean(name):
        await app.run(name)

    chosen = sharded(mode="single") if mode == "single" else sharded(cache_all_shards=mode == "warm shards")
    chosen.parallel.limit = 1
    group = replicas(app.registry, n=2, settings=chosen)
    old = populate(group, owned=["configmaps"], status={"observedGeneration": 1})
    group.settle()
    victim = group.leader if mode == "single" else group[0]
    *_, edited, deleted = (name for name in OLD if victim.may_work_on(old[name].uid))
    victim.kill()
    group.modify(old[edited], {"spec": {"n": 1}})
    group.delete(old[deleted])
    app.ahead_of(edited, group)
    group.advance(3)
    assert set(app.started[:2]) == {edited, deleted}
    group.add("webapps", "new")
    assert app.ahead_of("new", group) <= 1


def test_explain_and_status_report_the_priority(app, event_injector):
    app.handle()
    op = event_injector(app.registry, settings(parallel__limit=1))
    populate(op, OLD[:2])
    op.advance(0.5)
    op.add("webapps", "new")
    op.drain()
    (snapshot,) = snapshots(operator := op._process.operator)
    rows = [row(snapshot, uid, snapshot.body(uid), operator.clock) for uid in snapshot.controller.store]
    assert {one["name"]: one["priority"] for one in rows} == {OLD[0]: "low", OLD[1]: "low", "new": "high"}
    found = {"deleted": None, "shared_queue": False}
    assert ["at low priority" in _controller_state(one, found) for one in rows] == [False, True, False]


def test_subclass_of_the_default_queue_inherits_the_priorities(app, event_injector):
    taken = []

    class Counting(InMemoryQueue):
        def take(self, now):
            if (request := super().take(now)) is not None:
                taken.append(request.low_priority)
            return request

    app.handle()
    op = event_injector(app.registry, settings(parallel__limit=1, queue__strategy=Counting()))
    populate(op)
    op.advance(0.5)
    op.add("webapps", "new")
    op.advance(2)
    assert app.started == [OLD[0], "new", OLD[1]]
    assert taken == [True, False, True]


@pytest.mark.full
def test_backend_without_low_limit_serves_both_priorities(app, event_injector):
    class Custom(MemoryBackend):
        async def take(self, resource, controller, limit, *, holder, hold):
            return await super().take(resource, controller, limit, holder=holder, hold=hold)

    app.handle(owns=["configmaps"])
    op = event_injector(app.registry, settings(parallel__limit=1, queue__strategy=Custom()))
    populate(op, owned=["configmaps"])
    op.advance(2.5)
    op.add("webapps", "new")
    assert app.ahead_of("new", op) == 0
    op.advance(100)
    assert len(app.started) == len(OLD) - 2
