"""Test that installing a CRD reconciles the objects that found it missing."""

import contextlib

import pytest

import opkit
from tests.unit.workqueue.backends.group import Group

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
def test_each_installation_reconciles_only_the_objects_that_missed_the_kind(event_injector, registry, use):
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
        assert [(call.name, call.outcome) for call in op.calls()[before:]] == [("a", "success")]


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
