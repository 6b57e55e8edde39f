"""Test that `secondary()` returns a complete result or raises."""

import contextlib

import pytest

import opkit
from tests.support.sizes import seeds
from tests.unit.sharedqueue.group import Group

APPS = ("example.com", "v1", "apps")
CRDS = "customresourcedefinitions"


def child(name=None, **meta):
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": meta | ({"name": name} if name else {"generateName": "c-"}),
    }


def crd(group):
    schema = {"openAPIV3Schema": {"type": "object"}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema}
    return {
        "group": group,
        "scope": "Namespaced",
        "names": {"plural": "routes", "kind": "Route"},
        "versions": [version],
    }


@pytest.fixture(params=["async", "thread", "kwargs"])
def scaler(request, registry):
    """Declare a controller that keeps `spec.size` children with generated names, and runs every second."""

    def requests(body, cluster, secondary):
        found = secondary("configmaps")
        for _ in range(body.spec["size"] - len(found)):
            yield cluster.create(child(), owner=body)
        for one in found[body.spec["size"] :]:
            yield cluster.delete("configmaps", one.name)

    async def in_loop(body, cluster, secondary):
        for one in requests(body, cluster, secondary):
            await one
        return opkit.success(requeue_after=1)

    def in_thread(body, cluster, secondary):
        list(requests(body, cluster, secondary))
        return opkit.success(requeue_after=1)

    async def with_kwargs(body, cluster, **kwargs):
        return await in_loop(body, cluster, kwargs["secondary"])

    handler = {"async": in_loop, "thread": in_thread, "kwargs": with_kwargs}[request.param]
    opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)(handler)
    return registry


def verbs(op):
    return [write.verb for write in op.writes() if write.resource.plural == "configmaps"]


@pytest.mark.rule("13.6")
@pytest.mark.parametrize("status", [403, 429, 500, "no response"])
@pytest.mark.full(keep=2)
def test_an_unlisted_kind_raises(event_injector, scaler, status):
    op = event_injector(scaler)
    op.add("apps", "a", spec={"size": 3})
    op.drain()
    failure = op.fail("list", "configmaps")
    failure.delay(45) if status == "no response" else failure.times(3, status)
    op.restart()
    op.advance(60)
    assert {type(call.error) for call in op.calls() if call.error} == {opkit.NotSynced}
    assert op.calls()[-1].error is None
    assert verbs(op) == ["create"] * 3


@pytest.mark.rule("13.6")
@pytest.mark.full(keep=1)
def test_a_cache_that_cannot_be_listed_again_raises(event_injector, scaler):
    op = event_injector(scaler)
    op.add("apps", "a", spec={"size": 1})
    op.drain()
    op.fail("list", "configmaps").times(4, 403)
    op.watch("configmaps").expire()
    op.delete(("configmaps", op.list("configmaps")[0].name))
    op.advance(2)
    assert isinstance(op.calls()[-1].error, opkit.NotSynced)
    op.advance(120)
    assert op.calls()[-1].error is None
    assert len(op.list("configmaps")) == 1


@pytest.mark.rule("13.6")
@pytest.mark.parametrize("caught", [(), (opkit.TemporaryError,)])
def test_an_empty_list_ends_the_wait_at_once(event_injector, registry, caught):
    seen = []

    @opkit.reconcile(*APPS, owns=["configmaps"], retry=opkit.Retry(initial=300, attempts=1), registry=registry)
    async def reconcile(secondary):
        with contextlib.suppress(*caught):
            seen.append((secondary("configmaps"), op.now))

    op = event_injector(registry)
    op.fail("list", "configmaps").delay(100)
    op.add("apps", "a")
    op.advance(101)
    assert seen == [([], 100)]


@pytest.mark.rule("13.6")
@pytest.mark.parametrize("groups, error", [([], type(None)), (["a.io", "b.io"], opkit.NotSynced)])
def test_a_missing_crd_is_empty_and_an_ambiguous_name_is_not(event_injector, registry, groups, error):
    @opkit.reconcile(*APPS, owns=["routes"], registry=registry)
    async def reconcile(secondary):
        assert secondary("routes") == []

    op = event_injector(registry)
    for one in op.list(CRDS):
        if one.name.startswith("routes."):
            op.delete((CRDS, one.name))
    for group in groups:
        op.add(CRDS, f"routes.{group}", spec=crd(group))
    op.add("apps", "a")
    op.drain()
    assert [type(call.error) for call in op.calls()] == [error]


@pytest.mark.rule("13.8")
@pytest.mark.parametrize("lost", [None, "create", "delete"])
@pytest.mark.full(keep=2)
def test_own_writes_are_seen_while_the_watch_lags(event_injector, scaler, lost):
    op = event_injector(scaler)
    op.watch("configmaps").hold()
    if lost:
        op.fail(lost, "configmaps").reply_lost()
    app = op.add("apps", "a", spec={"size": 3})
    op.advance(15)
    op.modify(app, {"spec": {"size": 1}})
    op.advance(15)
    assert verbs(op) == ["create"] * 3 + ["delete"] * 2
    op.watch("configmaps").release()
    op.advance(3)
    assert (len(verbs(op)), len(op.list("configmaps"))) == (5, 1)


@pytest.mark.parametrize("end", ["release", "expire"])
def test_an_own_child_that_was_deleted_meanwhile_is_replaced(event_injector, scaler, end):
    op = event_injector(scaler)
    op.watch("configmaps").hold()
    op.add("apps", "a", spec={"size": 1})
    op.drain()
    op.delete(("configmaps", op.list("configmaps")[0].name))
    getattr(op.watch("configmaps"), end)()
    op.advance(5)
    assert len(op.list("configmaps")) == 1


@pytest.mark.full(keep=2)
@pytest.mark.rule("13.8")
@pytest.mark.parametrize("lags", [False, True])
@pytest.mark.parametrize("seed", seeds(3))
def test_every_verb_is_reflected_at_once(event_injector, registry, lags, seed):
    seen = []

    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(body, cluster, secondary):
        def patch(**meta):
            return cluster.patch("configmaps", "c", None, {"metadata": meta})

        steps = [
            lambda: cluster.apply(child("c", labels={"v": "1"}), owner=body),
            lambda: patch(labels={"v": "2"}),
            lambda: patch(ownerReferences=None, annotations=None, managedFields=[{}]),
            lambda: cluster.apply(
                child("c", labels={"v": "3"}, finalizers=["a.io/b"]), owner=body, force=True, adopt=True
            ),
            lambda: cluster.delete("configmaps", "c"),
            lambda: patch(finalizers=None),
            lambda: cluster.create(child("c", labels={"v": "4"}), owner=body),
            lambda: cluster.replace(child("c")),
        ]
        for step in steps[len(seen) :]:
            await step()
            found = secondary("configmaps")
            seen.append([one.labels["v"] + " deleting" * bool(one.meta.deletion_timestamp) for one in found])

    op = event_injector(registry, seed=seed)
    if lags:
        op.watch("configmaps").hold()
    op.add("apps", "a")
    op.drain()
    assert seen == [["1"], ["2"], [], ["3"], ["3 deleting"], [], ["4"], []]


@pytest.mark.rule("13.8")
def test_an_unknown_outcome_raises_until_it_is_checked(event_injector, registry):
    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(body, cluster, secondary):
        while not secondary("configmaps"):
            with contextlib.suppress(opkit.Unreachable):
                await cluster.create(child(), owner=body)

    op = event_injector(registry)
    op.watch("configmaps").hold()
    op.fail("create", "configmaps").reply_lost()
    op.fail("list", "configmaps").once()
    op.add("apps", "a")
    op.advance(30)
    assert [type(call.error) for call in op.calls()] == [opkit.NotSynced, opkit.NotSynced, type(None)]
    assert len(op.list("configmaps")) == 1


@pytest.mark.rule("13.9")
@pytest.mark.full(keep=1)
def test_a_new_leader_sees_the_children_of_the_previous_one(replicas, scaler):
    settings = opkit.Settings()
    settings.leader_election.mode, settings.leader_election.lease_name = "single", "apps"
    group = replicas(scaler, n=2, settings=settings)
    group.settle()
    group._faults.watch("configmaps").hold()
    group.add("apps", "a", spec={"size": 3})
    group.advance(10)
    group.leader.kill()
    group.advance(40)
    assert group.leader.calls()[-1].error is None
    assert len(group.list("configmaps")) == 3


@pytest.mark.rule("13.9")
@pytest.mark.parametrize("role", ["watch", "all"])
@pytest.mark.full(keep=2)
def test_workers_see_each_others_children(scaler, role):
    with Group(scaler, role=role) as group:
        group.watch("configmaps").hold()
        group.start("first")
        group.fail("create", "configmaps").reply_lost()
        app = group.add("apps", "a", spec={"size": 3})
        group.add("apps", "b", spec={"size": 2})
        group.advance(20)
        group.processes["first"].stop()
        group.fail("list", "configmaps").once()
        group.start("second")
        group.modify(app, {"spec": {"size": 2}})
        group.advance(20)
        assert verbs(group) == ["create"] * 5 + ["delete"]


def test_a_finalizer_sees_the_children_of_all_controllers(event_injector, registry):
    opkit.reconcile(*APPS, controller="first", owns=["secrets"], registry=registry)(lambda: None)
    seen = []

    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    def second(body, cluster):
        cluster.apply(child("c"), owner=body)

    @opkit.finalizer(*APPS, registry=registry)
    def cleanup(secondary):
        seen.append([one.name for one in secondary("secrets") + secondary("configmaps")])

    op = event_injector(registry)
    app = op.add("apps", "a")
    op.drain()
    op.delete(app)
    op.drain()
    assert seen == [["c"]]


def test_a_child_in_an_unwatched_namespace_is_reported_and_not_duplicated(event_injector, registry, caplog):
    opkit.secondary("configmaps", of=APPS, registry=registry)(lambda: ("default", "a"))

    @opkit.reconcile(*APPS, registry=registry)
    def reconcile(cluster, secondary):
        if not secondary("configmaps"):
            cluster.create(child(namespace="kube-public"))
        return opkit.success(requeue_after=1)

    op = event_injector(registry, namespaces=["default"])
    op.add("apps", "a")
    op.advance(5)
    assert verbs(op) == ["create"]
    assert caplog.text.count("Add the namespace with --watch-namespace") == 1


def test_a_mapper_of_a_cluster_scoped_kind_needs_a_namespace(event_injector, registry, caplog):
    opkit.secondary("namespaces", of=APPS, registry=registry)(lambda: "a")
    opkit.reconcile(*APPS, registry=registry)(lambda: None)
    event_injector(registry).drain()
    assert "must return (namespace, name)" in caplog.text


def test_a_mapper_is_called_for_a_deleted_object(event_injector, registry):
    index = []
    opkit.secondary("secrets", of=APPS, registry=registry)(lambda: index)
    opkit.reconcile(*APPS, registry=registry)(lambda name: index.append(name))
    op = event_injector(registry)
    secret = op.add("secrets", "config")
    op.settle()
    op.add("apps", "a")
    op.settle()
    op.delete(secret)
    op.settle()
    assert index == ["a", "a"]
