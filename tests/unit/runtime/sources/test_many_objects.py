"""Test that the work for one related object does not grow with the number of the others."""

import asyncio

import pytest

import opkit
from tests.support.work import count_calls, count_listed_objects
from tests.unit.sharedqueue.group import Group

APPS = "apps.v1.example.com"
PROVIDERS = "providers.v1.example.com"


def config_map(name):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "labels": {"for": "a"}}}


def references_in_many_namespaces(spec):
    local = [{"kind": "ConfigMap", "name": name} for name in spec["names"]]
    return local, [{"kind": "ConfigMap", "name": f"also-{name}", "namespace": name} for name in spec["names"]]


def declare_relation(registry, relation):
    """Relate the App `a` to the ConfigMaps in `spec.names`. With "owned", its controller does that."""
    if relation == "named":
        opkit.references("configmaps", of=APPS, registry=registry)(lambda spec: spec["names"])
    elif relation == "any kind":
        opkit.references("*", of=APPS, cross_namespace=True, registry=registry)(references_in_many_namespaces)
    elif relation == "selected":
        opkit.references("configmaps", of=APPS, registry=registry)(lambda: opkit.select("for=a"))
    elif relation == "mapped":
        opkit.secondary("configmaps", of=APPS, registry=registry)(lambda: "a")
    elif relation == "chained":
        opkit.references(PROVIDERS, of=APPS, registry=registry)(lambda spec: spec["names"])
        opkit.references("configmaps", of=PROVIDERS, registry=registry)(lambda name: name)


@pytest.mark.parametrize("relation", ["any kind", "named", "selected", "mapped", "chained", "owned"])
@pytest.mark.full(keep=3)
def test_a_read_by_name_costs_the_same_among_many(start, registry, relation):
    declare_relation(registry, relation)
    costs = {}

    @opkit.reconcile(APPS, owns=["configmaps"] if relation == "owned" else [], registry=registry)
    async def reconcile(spec, cluster, secondary):
        def read():
            lookups = [("c1", None), ("c2", "default"), ("c2", "other"), ("missing", None)]
            return [(found := secondary("configmaps", *lookup)) and found.name for lookup in lookups]

        objects = list(map(config_map, spec["names"]))
        await (cluster.sync(objects) if relation == "owned" else asyncio.gather(*map(cluster.apply, objects)))
        read()
        costs[len(spec["names"])] = count_calls(read)

    op = start(registry)
    app = op.add("apps", "a", spec={"names": []})
    for numbers in (range(3), range(3, 30)):
        for number in numbers if relation == "chained" else ():
            op.add("providers", f"c{number}")
        op.advance(5)
        op.modify(app, {"spec": {"names": [f"c{number}" for number in range(numbers.stop)]}})
        op.advance(5)
    assert costs[3][0] == costs[30][0] == ["c1", "c2", None, None]
    assert costs[30][1] <= 1.25 * costs[3][1]  # a result may have to be deserialized


@pytest.mark.parametrize("kind", ["configmaps", "secrets"], ids=["referred to", "not referred to"])
def test_concurrent_runs_read_references_of_any_kind_in_linear_time(event_injector, registry, kind):
    declare_relation(registry, "any kind")

    @opkit.reconcile(APPS, registry=registry)
    async def reconcile(spec, secondary):
        for name in spec["names"]:
            secondary(kind, name)
            await asyncio.sleep(0)

    op = event_injector(registry)

    def add_two(count):
        for name in "ab":
            op.add("apps", f"{name}{count}", spec={"names": [f"c{number}" for number in range(count)]})
        op.settle()

    add_two(1)
    assert count_calls(lambda: add_two(100))[1] <= 10 * count_calls(lambda: add_two(10))[1]


@pytest.mark.parametrize("by_handler", [False, True])
def test_a_read_follows_a_chain_that_changes_during_the_run(event_injector, registry, by_handler):
    opkit.references(PROVIDERS, of=APPS, registry=registry)(lambda: "shared")
    opkit.references("secrets", of=PROVIDERS, registry=registry)(lambda spec: spec["key"])
    change = {"spec": {"key": "new"}}
    seen = []

    @opkit.reconcile(APPS, registry=registry)
    async def reconcile(cluster, secondary):
        seen.append(bool(secondary("secrets", "new")))
        await (cluster.patch(PROVIDERS, "shared", "default", change) if by_handler else asyncio.sleep(5))
        seen.append(bool(secondary("secrets", "new")))

    op = event_injector(registry)
    op.add("secrets", "new")
    provider = op.add("providers", "shared", spec={"key": "old"})
    op.add("apps", "a")
    op.advance(2)
    op.modify(provider, change)
    op.advance(5)
    assert seen[:2] == [False, True]


def declare_sharing(registry, *, has_cleanup=True):
    """Declare Apps that protect and get one Provider and its Secret."""
    opkit.references(PROVIDERS, of=APPS, protect=True, registry=registry)(lambda: ("default", "shared"))
    opkit.references("secrets", of=PROVIDERS, registry=registry)(lambda: "key")

    @opkit.reconcile(APPS, registry=registry)
    async def reconcile(cluster):
        await cluster.get(PROVIDERS, "shared", namespace="default")
        await cluster.list("secrets", namespace="default")

    if has_cleanup:
        opkit.reconcile(PROVIDERS, registry=registry)(lambda: None)
        opkit.finalizer(PROVIDERS, name="example.com/cleanup", registry=registry)(lambda: None)


@pytest.mark.parametrize("state", ["in use", "terminating", "terminating with a cleanup"])
def test_a_referrer_costs_the_same_among_many(event_injector, registry, state):
    declare_sharing(registry, has_cleanup="cleanup" in state)
    op = event_injector(registry)
    op.add("secrets", "key")
    provider = op.add("providers", "shared")

    def add_and_delete():
        app = op.add("apps", "extra")
        op.advance(2)
        op.delete(app)
        op.advance(2)

    costs = []
    for numbers in (range(5), range(5, 80)):
        for number in numbers:
            op.add("apps", f"a{number}")
        op.advance(5)
        if state != "in use":
            op.delete(provider)
        add_and_delete()
        costs.append(count_calls(add_and_delete)[1])
    assert op.exists(provider)
    assert costs[1] <= 1.05 * costs[0]


@pytest.mark.rule("13.26")
def test_a_worker_does_not_list_the_referrers_after_each_deletion(registry, mocker):
    declare_sharing(registry)
    with Group(registry) as group:
        group.start("worker")
        provider = group.add("providers", "shared")
        apps = [group.add("apps", f"a{number:02}") for number in range(30)]
        group.advance(30)
        group.delete(provider)
        lists = mocker.spy(group.store, "list")
        for app in apps:
            group.advance(1)
            assert "example.com/cleanup" in group.get(provider)["metadata"]["finalizers"]
            group.delete(app)
        group.advance(5)
        assert not group.exists(provider)
        assert sum(call.args[0].kind.plural == "apps" for call in lists.call_args_list) <= 10


@pytest.mark.rule("13.26")
@pytest.mark.parametrize("closed_by", ["reference", "owner"])
def test_a_cycle_that_closes_later_is_reported_among_many_referrers(event_injector, registry, closed_by):
    opkit.references(APPS, of=APPS, protect=True, registry=registry)(lambda spec: spec.get("uses"))
    opkit.reconcile(APPS, registry=registry)(lambda: None)
    op = event_injector(registry)
    shared = op.add("apps", "shared", spec={})
    apps = [op.add("apps", f"a{number}", spec={"uses": "shared"}) for number in range(10)]
    op.advance(5)
    op.delete(shared)
    op.advance(5)
    if closed_by == "reference":
        op.modify(shared, {"spec": {"uses": "a5"}})
    else:
        owner = {"apiVersion": "example.com/v1", "kind": "App", "name": "shared", "uid": shared.uid}
        op.modify(apps[5], {"metadata": {"ownerReferences": [owner]}})
    op.delete(apps[0])
    op.advance(5)
    [cycle] = [event["message"] for event in op.list("events") if event["reason"] == "ReferenceCycle"]
    assert "App default/a5 -> App default/shared" in cycle


@pytest.fixture
def protecting(event_injector, registry):
    """Return an operator with 60 Apps that protect a Secret each. A list takes 5 ms."""
    opkit.references("secrets", of=APPS, protect=True, registry=registry)(lambda spec: spec["secret"])
    opkit.reconcile(APPS, label_selector="!ignored", registry=registry)(lambda: None)
    op = event_injector(registry)
    for number in range(60):
        op.add("secrets", f"s{number}")
        op.add("apps", f"a{number}", spec={"secret": f"s{number}"})
    op.advance(5)
    op.fail("list", "apps").delay(0.005, n=1000)
    return op


@pytest.mark.rule("13.25")
def test_releases_share_lists_and_end_with_the_last_referrer(protecting, mocker):
    op = protecting
    listed = count_listed_objects(op, mocker)
    for number in range(60):
        op.delete(("apps", f"a{number}"))
        op.advance(0.05)
    assert not any(secret.metadata.get("finalizers") for secret in op.list("secrets"))
    assert sum(listed) <= 7 * 60


@pytest.mark.rule("13.25")
def test_a_pause_between_lists_delays_no_deletion_and_misses_no_referrer(protecting):
    op = protecting
    for number in range(4):
        op.delete(("apps", f"a{number}"))
        op.advance(0.05)
    op.delete(("secrets", "s1"))
    op.advance(0.05)
    assert not op.exists("secrets", "s1")
    op.add("apps", "uncached", labels={"ignored": "yes"}, spec={"secret": "s2"})
    op.advance(1)
    assert op.get("secrets", "s2").metadata["finalizers"]
    assert not op.get("secrets", "s3").metadata.get("finalizers")
