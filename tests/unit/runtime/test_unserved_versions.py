"""Test that nothing counts as deleted when a CRD stops serving a version."""

import asyncio
import json

import pytest

import opkit

pytestmark = pytest.mark.rule("14.3")

APPS = "apps.v1.example.com"
OLD = "topics.v1beta1.example.org"
NEW = "topics.v1.example.org"
CRD = ("customresourcedefinitions", "topics.example.org")


def versions(*served, names=("v1beta1", "v1")):
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    return [{"name": name, "served": name in served, "storage": name == "v1", "schema": schema} for name in names]


def manifest(kind, name, api_version="v1"):
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}}


@pytest.fixture
def start(event_injector, registry, tmp_path):
    """Return a function that starts the operator, in a cluster with a Topic."""
    spec = {"group": "example.org", "scope": "Namespaced", "names": {"plural": "topics", "kind": "Topic"}}
    crd = manifest("CustomResourceDefinition", CRD[1], "apiextensions.k8s.io/v1")
    (tmp_path / "crd.json").write_text(json.dumps({**crd, "spec": {**spec, "versions": versions("v1beta1", "v1")}}))

    def start(**options):
        op = event_injector(registry, crds=tmp_path / "crd.json", **options)
        op.add(NEW, "orders", spec={"secret": "login"})
        op.advance(1)
        return op

    return start


def serve(op, *served, **options):
    op.modify(CRD, {"spec": {"versions": versions(*served, **options)}})
    op.advance(120)


WITHDRAWALS = {
    "not served": lambda op: serve(op, "v1"),
    "removed": lambda op: serve(op, "v1", names=["v1"]),
    "none served": serve,
}


@pytest.mark.parametrize("withdraw", WITHDRAWALS.values(), ids=WITHDRAWALS)
@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("way", ["named", "dynamic", "chained", "get"])
def test_a_child_that_depends_on_the_kind_stays(start, registry, withdraw, restarts, way):
    @opkit.references("*" if way == "dynamic" else OLD, of=APPS, registry=registry)
    def topic():
        return (
            {"apiVersion": "example.org/v1beta1", "kind": "Topic", "name": "orders"} if way == "dynamic" else "orders"
        )

    if way == "chained":
        opkit.references("secrets", of=OLD, registry=registry)(lambda spec: spec["secret"])

    @opkit.reconcile(APPS, owns=["configmaps", "secrets"], registry=registry)
    async def reconcile(secondary, cluster):
        if way == "get":
            found = await cluster.get(OLD, "orders", missing_ok=True)
        else:
            found = secondary("secrets", "login") if way == "chained" else secondary(OLD, "orders")
        await cluster.sync([found and manifest("ConfigMap", "client")])

    op = start()
    op.add("secrets", "login")
    app = op.add(APPS, "shop", spec={})
    op.settle()
    uid = op.get("configmaps", "client").uid
    withdraw(op)
    op.restart() if restarts else op.trigger(app)
    op.advance(5)
    assert isinstance(op.calls()[-1].error, opkit.ApiError if way == "get" else opkit.NotSynced)
    serve(op, "v1beta1", "v1")
    assert op.calls()[-1].error is None
    assert op.get("configmaps", "client").uid == uid
    op.delete(CRD)
    op.advance(120)
    op.trigger(app)
    op.advance(5)
    assert not op.exists("configmaps", "client")


@pytest.mark.parametrize("withdraw", WITHDRAWALS.values(), ids=WITHDRAWALS)
@pytest.mark.parametrize("end", ["served again", "CRD deleted"])
def test_only_a_deletion_calls_the_delete_handler(start, registry, withdraw, end):
    opkit.reconcile(OLD, registry=registry)(lambda: None)

    @opkit.delete(OLD, registry=registry)
    def forget(): ...

    op = start()
    withdraw(op)
    assert op.calls("forget") == []
    if end == "served again":
        serve(op, "v1")
        op.delete((NEW, "orders"))
        serve(op, "v1beta1", "v1")
    else:
        op.delete(CRD)
        op.advance(120)
    assert len(op.calls("forget")) == 1


def test_an_object_is_not_reconciled_from_its_last_known_state(start, registry):
    sizes = []

    @opkit.reconcile(OLD, registry=registry)
    def reconcile(spec):
        sizes.append(spec.get("size"))
        return opkit.success(requeue_after=1000)

    op = start()
    serve(op, "v1")
    op.modify((NEW, "orders"), {"spec": {"size": 2}})
    op.advance(2000)
    assert sizes == [None]
    serve(op, "v1beta1", "v1")
    op.advance(600)
    assert sizes[:2] == [None, 2]


@pytest.mark.parametrize("withdraw", WITHDRAWALS.values(), ids=WITHDRAWALS)
@pytest.mark.parametrize("restarts", [False, True])
def test_a_protected_object_is_not_released(start, registry, withdraw, restarts):
    opkit.references("secrets", of=OLD, protect=True, registry=registry)(lambda spec: spec["secret"])
    opkit.reconcile(OLD, registry=registry)(lambda: None)
    op = start()
    login = op.add("secrets", "login")
    op.settle()
    withdraw(op)
    if restarts:
        op.restart()
    op.delete(login)
    op.advance(600)
    assert op.exists(login)


def test_the_patch_of_an_interrupted_run_is_kept(start, registry):
    volumes = []

    @opkit.reconcile(OLD, registry=registry)
    async def reconcile(status, patch):
        if "volume" not in status:
            volumes.append(f"volume-{len(volumes)}")
            patch.status["volume"] = volumes[-1]
            await asyncio.sleep(10)

    op = start()
    serve(op, "v1")
    serve(op, "v1beta1", "v1")
    op.advance(600)
    assert [op.get(NEW, "orders").status["volume"]] == volumes


def test_other_kinds_are_still_pruned(start, registry):
    @opkit.reconcile(APPS, owns=["configmaps", OLD], cross_namespace=True, registry=registry)
    async def reconcile(spec, cluster):
        maps = [manifest("ConfigMap", name) for name in spec["maps"]]
        await cluster.sync([one | {"metadata": {**one["metadata"], "namespace": "blog"}} for one in maps])

    op = start()
    op.add("namespaces", "blog")
    app = op.add(APPS, "shop", spec={"maps": ["a", "b"]})
    op.settle()
    serve(op, "v1")
    op.modify(app, {"spec": {"maps": ["a"]}})
    op.advance(120)
    assert [one.name for one in op.list("configmaps", "blog")] == ["a"]


def test_the_controller_of_another_version_finishes_a_deletion(start, registry):
    opkit.reconcile(OLD, controller="old", registry=registry)(lambda: None)
    opkit.reconcile(NEW, controller="new", registry=registry)(lambda: None)

    @opkit.finalizer(NEW, name="example.org/clean", registry=registry)
    def clean(): ...

    op = start()
    serve(op, "v1")
    op.delete((NEW, "orders"))
    op.advance(120)
    assert (op.exists(NEW, "orders"), len(op.calls("clean"))) == (False, 1)


def test_a_new_namespace_does_not_make_the_operator_unready(start, registry):
    opkit.reconcile(APPS, owns=[OLD], registry=registry)(lambda: None)
    op = start(namespaces=["default", "team-*"])
    serve(op, "v1")
    op.add("namespaces", "team-a")
    op.add(APPS, "shop", "team-a", spec={})
    op.advance(60)
    assert op._process.operator.is_ready
    assert len(op.calls()) == 1
