"""Test which existing objects get an owner reference."""

import asyncio
import itertools

import pytest

import opkit
from tests.support.internals import permissive_crd

TENANTS = ("example.com", "v1", "tenants")
STORAGE = {"accessModes": ["ReadWriteOnce"]}
PROTECTED = {
    "namespaces": {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "data"}},
    "persistentvolumeclaims": {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "data", "namespace": "default"},
        "spec": {**STORAGE, "resources": {"requests": {"storage": "1Gi"}}},
    },
    "persistentvolumes": {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": "data"},
        "spec": {**STORAGE, "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/data"}},
    },
    "customresourcedefinitions": permissive_crd("gadgets", "Gadget", "example.com"),
}


def config(value="1", name="data"):
    meta = {"name": name, "namespace": "default"}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta, "data": {"value": value}}


def labeled(manifest):
    return {**manifest, "metadata": {**manifest["metadata"], "labels": {"tenant": "a"}}}


def provide(op, plural, manifest):
    """Create an object as a user would."""
    parts = {key: value for key, value in manifest.items() if key not in ("apiVersion", "kind")}
    return op.add(plural, manifest["metadata"]["name"], **parts)


def owners(op, ref):
    return [one["uid"] for one in op.get(ref).metadata.get("ownerReferences", [])]


def adoptions(op):
    return [(one["involvedObject"]["name"], one["message"]) for one in op.list("events") if one["reason"] == "Adopted"]


@pytest.fixture
def tenants(registry, event_injector):
    """Return a function that starts an operator for a cluster-scoped kind with these handlers."""

    @opkit.resource(*TENANTS, namespaced=False, registry=registry)
    class Tenant(opkit.Object):
        spec: dict[str, int]

    def start(reconcile, owns=("configmaps",), finalizer=None):
        opkit.reconcile(*TENANTS, owns=owns, registry=registry)(reconcile)
        if finalizer is not None:
            opkit.finalizer(*TENANTS, registry=registry)(finalizer)
        return event_injector(registry)

    return start


async def sync(cluster, body, manifest, adopt=None):
    await cluster.sync([manifest], adopt=adopt)


async def apply(cluster, body, manifest, adopt=None):
    await cluster.apply(manifest, owner=body, force=True, adopt=adopt)


async def apply_with_reference(cluster, body, manifest, adopt=None):
    owner = {"apiVersion": body["apiVersion"], "kind": body["kind"], "name": body.name, "uid": body.uid}
    meta = {**manifest["metadata"], "ownerReferences": [owner]}
    await cluster.apply({**manifest, "metadata": meta}, force=True, adopt=adopt)


WRITES = [sync, apply, apply_with_reference]


@pytest.mark.rule("7.29")
@pytest.mark.parametrize(
    ("write", "watch"),
    [*itertools.product(WRITES, ["current", "lagging"]), (apply, "none"), (apply_with_reference, "none")],
)
@pytest.mark.parametrize("writer", ["finalizer", "run in progress"])
@pytest.mark.full(keep=4)
def test_an_orphan_deletion_keeps_a_child_that_is_written_meanwhile(tenants, write, watch, writer):
    async def reconcile(body, spec, cluster):
        await asyncio.sleep(5)
        await write(cluster, body, config(str(spec["n"])))

    async def drain(body, cluster):
        await asyncio.sleep(5)
        await write(cluster, body, config("drained"))

    op = tenants(reconcile, () if watch == "none" else ["configmaps"], drain if writer == "finalizer" else None)
    tenant = op.add("tenants", "a", spec={"n": 1})
    op.settle()
    child = op.get("configmaps", "data")
    if writer == "run in progress":
        op.modify(tenant, {"spec": {"n": 2}})
        op.drain()
    if watch == "lagging":
        op.watch().silence()
        op.watch("tenants").disconnect()
    op.delete(tenant, propagation="orphan")
    op.advance(600)
    kept = op.get("configmaps", "data")
    assert not op.exists(tenant) and kept.uid == child.uid and "ownerReferences" not in kept.metadata
    assert kept["data"]["value"] == ("drained" if writer == "finalizer" else "1")


@pytest.mark.rule("7.29")
def test_a_child_of_another_terminating_owner_is_not_adopted_again(tenants):
    async def reconcile(cluster):
        await cluster.apply(config("2"), owner=await cluster.get("secrets", "owner", "default"), force=True)

    op = tenants(reconcile)
    owner = op.add("secrets", "owner", finalizers=["example.com/slow"])
    tenant = op.add("tenants", "a", spec={})
    op.settle()
    op.delete(owner, propagation="orphan")
    op.trigger(tenant)
    op.settle()
    assert owners(op, ("configmaps", "data")) == []


@pytest.mark.rule("7.29")
def test_a_child_is_adopted_for_an_owner_that_the_operator_may_not_read(tenants):
    async def reconcile(cluster):
        await cluster.apply(config("2"), owner=owner, force=True, adopt=True)

    op = tenants(reconcile)
    op.add("secrets", "owner")
    owner = op.get("secrets", "owner")
    child = provide(op, "configmaps", config())
    op.fail("get", "secrets").times(100, status=403)
    op.add("tenants", "a", spec={})
    op.settle()
    assert owners(op, child) == [owner.uid]


@pytest.mark.rule("7.30")
@pytest.mark.parametrize("plural", PROTECTED)
@pytest.mark.parametrize("write", WRITES)
@pytest.mark.full(keep=4)
def test_an_object_that_was_applied_without_an_owner_gets_the_fields_but_no_owner(tenants, caplog, plural, write):
    async def reconcile(body, spec, cluster):
        if not op.writes():
            await cluster.apply(labeled(PROTECTED[plural]))
        await (write(cluster, body, labeled(PROTECTED[plural])) if spec else cluster.sync([]))

    op = tenants(reconcile, [plural])
    foreign = provide(op, plural, PROTECTED[plural])
    tenant = op.add("tenants", "a", spec={"n": 1})
    op.settle()
    op.trigger(tenant)
    op.settle()
    assert caplog.text.count("is not adopted") == 1
    labels = op.get(foreign).labels
    assert labels["tenant"] == "a" and "opkit/group" not in labels and owners(op, foreign) == []
    op.modify(tenant, {"spec": {"n": None}})
    op.settle()
    op.delete(tenant)
    op.settle()
    assert "deletionTimestamp" not in op.get(foreign).metadata and not adoptions(op)


@pytest.mark.rule("7.30")
def test_a_foreign_namespace_is_written_only_if_it_differs(tenants):
    async def reconcile(cluster):
        body = labeled(PROTECTED["namespaces"])
        body["metadata"]["labels"]["tier"] = "gold"  # a field that stays the operator's
        if not op.writes():
            await cluster.apply(body)
        await cluster.sync([body])

    op = tenants(reconcile, ["namespaces"])
    namespace = provide(op, "namespaces", PROTECTED["namespaces"])
    tenant = op.add("tenants", "a", spec={})
    op.settle()
    op.restart()
    op.settle()
    assert len(op.writes()) == 1
    op.modify(namespace, {"metadata": {"labels": {"tenant": "edited"}}})
    op.trigger(tenant)
    op.settle()
    assert op.get(namespace).labels["tenant"] == "a"


def syncing(manifest, adopt=None, wrap=lambda body: body):
    def reconcile(spec, cluster):
        cluster.sync([] if spec.get("none") else [wrap(manifest)], adopt=adopt)

    return reconcile


CHILDREN = [
    pytest.param("persistentvolumes", PROTECTED["persistentvolumes"], lambda body: body, id="protected"),
    pytest.param("configmaps", config(), opkit.create_only, id="create-only"),
    pytest.param("configmaps", config(), lambda body: body, id="ordinary"),
]


@pytest.mark.rule("7.30")
@pytest.mark.parametrize(("plural", "manifest", "wrap"), CHILDREN)
def test_adopt_true_makes_any_object_a_child(tenants, plural, manifest, wrap):
    op = tenants(syncing(manifest, True, wrap), [plural])
    foreign = provide(op, plural, manifest)
    tenant = op.add("tenants", "a", spec={})
    op.settle()
    assert owners(op, foreign) == [tenant.uid] and len(adoptions(op)) == 1
    op.modify(tenant, {"spec": {"none": 1}})
    op.settle()
    assert not op.exists(foreign)


@pytest.mark.rule("7.30")
@pytest.mark.parametrize(("plural", "manifest", "wrap"), CHILDREN)
@pytest.mark.parametrize("selector", [None, "tenant=a"])
def test_adopt_false_rejects_any_foreign_object(tenants, plural, manifest, wrap, selector):
    op = tenants(syncing(labeled(manifest), False, wrap), [opkit.watch(plural, label_selector=selector)])
    foreign = provide(op, plural, manifest)
    before = op.get(foreign)
    op.add("tenants", "a", spec={})
    op.drain()
    error = op.calls()[0].error
    assert isinstance(error, opkit.AlreadyOwned) and isinstance(error, opkit.AlreadyExists)
    assert op.get(foreign) == before


@pytest.mark.rule("7.30")
@pytest.mark.parametrize(("plural", "manifest", "wrap"), CHILDREN)
@pytest.mark.parametrize("adopt", [None, False])
def test_a_recreated_owner_adopts_the_children_that_the_operator_created(tenants, plural, manifest, wrap, adopt):
    op = tenants(syncing(manifest, adopt, wrap), [plural])
    first = op.add("tenants", "a", spec={})
    op.settle()
    child = op.get(plural, "data")
    op.delete(first, propagation="orphan")
    op.settle()
    second = op.add("tenants", "a", spec={})
    op.settle()
    assert op.get(plural, "data").uid == child.uid and owners(op, (plural, "data")) == [second.uid]


@pytest.mark.rule("7.30")
def test_a_copy_of_a_create_only_child_is_not_adopted(tenants):
    async def reconcile(name, cluster):
        await cluster.sync([opkit.create_only(config("generated", name))])

    op = tenants(reconcile)
    op.add("tenants", "a", spec={})
    op.settle()
    saved = op.get("configmaps", "a")
    copied = op.add("configmaps", "b", labels=saved.labels, annotations=saved.annotations, data={"value": "kept"})
    op.add("tenants", "b", spec={})
    op.drain()
    assert isinstance(op.calls()[-1].error, opkit.AlreadyOwned)
    assert owners(op, copied) == [] and op.get(copied)["data"] == {"value": "kept"}


GUARDED = [
    pytest.param("persistentvolumes", PROTECTED["persistentvolumes"], lambda body: body, None, id="protected"),
    pytest.param("configmaps", config(), opkit.create_only, None, id="create-only"),
    pytest.param("configmaps", config(), lambda body: body, False, id="adopt=False"),
]


@pytest.mark.rule("7.30")
@pytest.mark.parametrize(("plural", "manifest", "wrap", "adopt"), GUARDED)
@pytest.mark.parametrize("history", ["new", "adopted again", "earlier release"])
@pytest.mark.full(keep=4)
def test_a_removed_owner_reference_stays_removed(tenants, caplog, plural, manifest, wrap, adopt, history):
    op = tenants(syncing(manifest, adopt, wrap), [plural])
    tenant = op.add("tenants", "a", spec={})
    op.settle()
    if history == "adopted again":
        op.delete(tenant, propagation="orphan")
        op.settle()
        tenant = op.add("tenants", "a", spec={})
        op.settle()
    annotations = {"annotations": None} if history == "earlier release" else {}
    op.modify((plural, "data"), {"metadata": {"ownerReferences": None, **annotations}})
    op.settle()
    written = len(op.writes())
    op.restart()
    op.settle()
    assert len(op.writes()) == written and "has lost its owner reference" in caplog.text
    op.delete(tenant)
    op.settle()
    assert op.exists(plural, "data")


@pytest.mark.rule("7.30")
@pytest.mark.parametrize(("plural", "manifest", "wrap", "adopt"), GUARDED)
def test_another_owner_does_not_adopt_an_orphaned_child(tenants, plural, manifest, wrap, adopt):
    op = tenants(syncing(manifest, adopt, wrap), [plural])
    first = op.add("tenants", "a", spec={})
    op.settle()
    op.delete(first, propagation="orphan")
    op.settle()
    op.add("tenants", "b", spec={})
    op.advance(10)
    assert owners(op, (plural, "data")) == []


@pytest.mark.rule("7.30")
@pytest.mark.parametrize(("plural", "manifest", "wrap", "adopt"), GUARDED)
@pytest.mark.parametrize("restored", ["with its owner", "alone"])
def test_a_restored_child_is_adopted(tenants, plural, manifest, wrap, adopt, restored):
    op = tenants(syncing(manifest, adopt, wrap), [plural])
    tenant = op.add("tenants", "a", spec={})
    op.settle()
    saved = op.get(plural, "data")
    op.lose_leadership()
    op.delete((plural, "data"))
    if restored == "with its owner":
        op.delete(tenant)
        tenant = op.add("tenants", "a", spec={})
    meta = {key: saved.metadata[key] for key in ("name", "labels", "annotations")}
    child = provide(op, plural, {**manifest, "metadata": meta})
    op.gain_leadership()
    op.settle()
    assert owners(op, child) == [tenant.uid]


@pytest.mark.rule("7.30")
def test_the_reference_of_a_create_only_child_follows_the_owners_version(tenants):
    op = tenants(syncing(config(), wrap=opkit.create_only))
    op.add("tenants", "a", spec={})
    op.settle()
    (reference,) = op.get("configmaps", "data").metadata["ownerReferences"]
    op.modify(
        ("configmaps", "data"), {"metadata": {"ownerReferences": [{**reference, "apiVersion": "example.com/v0"}]}}
    )
    op.settle()
    assert op.get("configmaps", "data").metadata["ownerReferences"] == [reference] and not adoptions(op)


@pytest.mark.rule("7.30")
@pytest.mark.parametrize("write", WRITES)
@pytest.mark.parametrize("selector", [None, "tenant=a"])
def test_every_adoption_is_logged_and_posted_once(tenants, caplog, write, selector):
    async def reconcile(body, cluster):
        await write(cluster, body, labeled(config()), adopt=True)

    caplog.set_level("INFO")
    op = tenants(reconcile, [opkit.watch("configmaps", label_selector=selector)])
    provide(op, "configmaps", config("theirs"))
    tenant = op.add("tenants", "a", spec={})
    op.settle()
    op.trigger(tenant)
    op.settle()
    message = "Adopting ConfigMap default/data, which already exists; it will be deleted with Tenant a."
    assert adoptions(op) == [("a", message)] and caplog.messages.count(message) == 1


def test_adopt_must_be_a_boolean(tenants):
    op = tenants(syncing(config(), adopt="no"))
    op.add("tenants", "a", spec={})
    op.drain()
    assert "adopt must be True, False or None" in str(op.calls()[0].error) and not op.list("configmaps")
