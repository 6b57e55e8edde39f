"""Test that installing a CRD reconciles the owners of its kind, and the objects that found it missing."""

import contextlib

import pytest

import opkit
from tests.unit.leaderelection.operators.test_ring import sharded
from tests.unit.sharedqueue.group import Group

pytestmark = pytest.mark.rule("13.6")

APPS = "apps.v1.example.com"
ROUTES = "routes.v1.other.io"
ROUTE = {"apiVersion": "other.io/v1", "kind": "Route", "metadata": {"name": "a"}}
CRD = ("customresourcedefinitions", "routes.other.io")

USES = {
    "secondary": lambda cluster, secondary: secondary(ROUTES),
    "get": lambda cluster, secondary: cluster.get(ROUTES, "a", missing_ok=True),
    "list": lambda cluster, secondary: cluster.list("routes", "default"),
    "create": lambda cluster, secondary: cluster.create(ROUTE),
    "sync": lambda cluster, secondary: cluster.sync([ROUTE]),
    "delete": lambda cluster, secondary: cluster.delete(ROUTES, "a"),
}


@pytest.mark.parametrize("use", USES)
@pytest.mark.full(keep=2)
def test_each_installation_reconciles_every_owner_once(event_injector, registry, use):
    @opkit.reconcile(APPS, owns=[ROUTES], registry=registry)
    def reconcile(spec, cluster, secondary):
        with contextlib.suppress(opkit.NotFound):
            if spec:
                USES[use](cluster, secondary)

    op = event_injector(registry, namespaces=["another", "default"])
    definition = op.get(*CRD).spec
    app = op.add("apps", "a")
    op.add("apps", "without-route")
    for revision in (1, 2):
        op.delete(CRD)
        op.modify(app, {"spec": {"revision": revision}})
        op.advance(60)
        before = len(op.calls())
        op.add(*CRD, spec=definition)
        op.advance(60)
        calls = sorted((call.name, call.outcome) for call in op.calls()[before:])
        assert calls == [("a", "success"), ("without-route", "success")]


def test_a_kind_that_is_not_owned_reconciles_only_the_objects_that_missed_it(event_injector, registry):
    @opkit.references(ROUTES, of=APPS, registry=registry)
    def routes(spec):
        return spec.get("route")

    @opkit.reconcile(APPS, registry=registry)
    def reconcile(spec, secondary):
        if spec:
            secondary(ROUTES)

    op = event_injector(registry)
    definition = op.get(*CRD).spec
    op.delete(CRD)
    op.add("apps", "a", spec={"route": "a"})
    op.add("apps", "without-route")
    op.advance(60)
    before = len(op.calls())
    op.add(*CRD, spec=definition)
    op.advance(60)
    assert [call.name for call in op.calls()[before:]] == ["a"]


def sync_a_route_if_its_crd_exists(registry):
    @opkit.reconcile(APPS, owns=[ROUTES], registry=registry)
    async def reconcile(name, cluster):
        if await cluster.get(*CRD, missing_ok=True):
            await cluster.sync([{**ROUTE, "metadata": {"name": name}}])


@pytest.mark.parametrize("namespaces", [[], ["another", "default"]], ids=["clusterwide", "namespaces"])
def test_a_handler_that_looks_up_the_crd_runs_when_it_appears(event_injector, registry, namespaces):
    sync_a_route_if_its_crd_exists(registry)
    op = event_injector(registry, namespaces=namespaces)
    definition = op.get(*CRD).spec
    op.delete(CRD)
    op.add("apps", "a")
    op.add("apps", "b", "another")
    op.settle()
    op.restart()
    op.settle()
    op.add(*CRD, spec=definition)
    op.advance(60)
    assert sorted(route.name for route in op.list("routes")) == ["a", "b"]


@pytest.mark.parametrize("mode", ["leader", "shards"])
def test_the_installation_reaches_the_owners_of_every_replica(replicas, registry, mode):
    sync_a_route_if_its_crd_exists(registry)
    group = replicas(registry, n=2, settings=sharded() if mode == "shards" else None)
    definition = group.get(*CRD).spec
    group.delete(CRD)
    for name in "abcdefgh":
        group.add("apps", name)
    group.advance(60)
    before = len(group.calls())
    group.add(*CRD, spec=definition)
    group.advance(60)
    assert sorted(route.name for route in group.list("routes")) == list("abcdefgh")
    assert len(group.calls()) == before + 8


@pytest.mark.parametrize(("status", "runs"), [(404, 1), (500, 0)])
def test_only_the_end_of_a_404_counts_as_an_installation(event_injector, registry, status, runs):
    """Without the permission to watch CRDs, only the watch of the kind shows that it was missing."""

    @opkit.reconcile(APPS, owns=[ROUTES], registry=registry)
    async def reconcile():
        pass

    op = event_injector(registry)
    op.add("apps", "a")
    op.settle()
    op.fail("list", "routes").times(5, status=status)
    op.restart()
    op.drain()
    before = len(op.calls())
    op.advance(300)
    assert len(op.calls()) == before + runs


def test_a_start_with_the_crd_in_place_reconciles_once(event_injector, registry):
    @opkit.reconcile(APPS, owns=[ROUTES], registry=registry)
    async def reconcile():
        pass

    op = event_injector(registry)
    op.add("apps", "a")
    op.advance(60)
    op.restart()
    op.advance(60)
    assert [call.name for call in op.calls()] == ["a", "a"]


def test_the_installation_ends_a_backoff(event_injector, registry):
    @opkit.reconcile(APPS, owns=[ROUTES], registry=registry)
    async def reconcile(cluster):
        await cluster.sync([ROUTE])

    op = event_injector(registry)
    definition = op.get(*CRD).spec
    op.delete(CRD)
    op.add("apps", "a")
    op.advance(600)
    op.add(*CRD, spec=definition)
    op.drain()
    assert op.exists("routes", "a")


def test_the_installation_reaches_the_workers_of_a_shared_queue(registry):
    @opkit.reconcile(APPS, owns=[ROUTES], registry=registry)
    async def reconcile(cluster):
        with contextlib.suppress(opkit.NotFound):
            await cluster.sync([ROUTE])

    with Group(registry) as group:
        definition = group.get(*CRD).spec
        group.delete(CRD)
        group.start("worker")
        group.add("apps", "a")
        group.advance(10)
        group.add(*CRD, spec=definition)
        group.advance(10)
        assert group.exists("routes", "a")
