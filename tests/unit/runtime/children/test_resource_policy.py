"""Test that `helm.sh/resource-policy: keep` retains a child."""

import pytest

import opkit
from tests.support.drift_cases import manifest
from tests.support.immutable_cases import claim

APPS = "apps.v1.example.com"
APP = ("apps", "a")
POLICY = "helm.sh/resource-policy"
KEEP = {POLICY: "keep"}
SECRET = ("secrets", "data")


def secret(annotations=KEEP, **meta):
    return {**manifest("v1", "Secret"), "metadata": {"name": "data", "annotations": annotations, **meta}}


@pytest.fixture
def children():
    return []


@pytest.fixture
def op(registry, event_injector, children):
    owns = ["secrets", "persistentvolumeclaims", "namespaces"]

    @opkit.reconcile(APPS, owns=owns, cross_namespace=True, registry=registry)
    async def reconcile(cluster):
        await cluster.sync(children)

    op = event_injector(registry, opkit.Settings(name="apps.example.com"))
    op.add("namespaces", "other")
    op.add(*APP, spec={})
    return op


@pytest.fixture
def sync(op, children):
    def sync(*listed):
        children[:] = listed
        op.trigger(APP)
        op.advance(3)

    op.settle()
    return sync


@pytest.fixture(params=["pruning", "deletion"])
def end(request, op, sync):
    """Return a function that would delete an ordinary child."""

    def end():
        if request.param == "pruning":
            sync()
        else:
            op.delete(APP)
            op.advance(60)
            assert not op.exists(APP)

    return end


@pytest.mark.parametrize("wrap", [dict, opkit.create_only, opkit.recreate])
@pytest.mark.parametrize("exists", [False, True])
def test_the_child_is_retained(op, sync, end, wrap, exists):
    if exists:
        sync(wrap(secret({})))
    sync(wrap(secret()))
    assert op.get(SECRET).annotations["opkit/keep"] == "retained"
    op.check_idempotent(APP)
    end()
    assert op.exists(SECRET)
    assert not any(call.error for call in op.calls())


@pytest.mark.parametrize(("value", "stays"), [(" Keep\n", True), ("delete", False), ("", False)])
def test_the_value_is_read_as_by_helm(op, sync, end, value, stays):
    sync(secret({POLICY: value}))
    end()
    assert op.exists(SECRET) == stays


def test_removing_the_annotation_from_the_manifest_ends_the_retention(op, sync, end):
    sync(secret())
    sync(secret({}))
    end()
    assert not op.exists(SECRET)


@pytest.mark.parametrize("wrap", [dict, opkit.create_only])
def test_a_user_can_annotate_the_stored_child(op, sync, end, wrap):
    sync(wrap(secret({})))
    op.modify(SECRET, {"metadata": {"annotations": KEEP}})
    op.settle()
    op.check_idempotent(APP)
    end()
    assert op.exists(SECRET)


@pytest.mark.parametrize("namespace", ["default", "other"])
def test_an_annotated_child_that_is_never_listed_again_is_not_pruned(op, sync, children, namespace):
    sync(secret({}, namespace=namespace))
    children.clear()
    op.modify((*SECRET, namespace), {"metadata": {"annotations": KEEP}})
    op.advance(3)
    op.delete(APP)
    op.advance(60)
    assert op.exists(*SECRET, namespace)


def test_the_finalizer_spares_an_annotated_child_in_another_namespace(op, sync):
    sync(secret({}, namespace="other"))
    op.delete(APP)
    op.modify((*SECRET, "other"), {"metadata": {"annotations": KEEP}})
    op.advance(60)
    assert (op.exists(APP), op.exists(*SECRET, "other")) == (False, True)


@pytest.mark.parametrize("is_copy", [False, True])
def test_a_failed_sync_still_retains_the_child(op, sync, is_copy):
    op.modify(APP, {"metadata": {"annotations": KEEP if is_copy else {}}})
    sync(secret({}))
    sync({"kind": "Invalid"}, secret())
    assert op.calls()[-1].error
    op.delete(APP)
    op.advance(60)
    assert op.exists(SECRET) != is_copy


def test_a_copy_of_the_owners_annotation_retains_only_data(op, sync, end):
    op.modify(APP, {"metadata": {"annotations": KEEP}})
    sync(secret(), {**claim("ReadWriteOnce"), "metadata": {"name": "data", "annotations": KEEP}})
    op.check_idempotent(APP)
    end()
    assert (op.exists(SECRET), op.exists("persistentvolumeclaims", "data")) == (False, True)


def test_a_copy_retains_nothing_after_the_owner_has_lost_the_annotation(op, sync):
    op.modify(APP, {"metadata": {"annotations": KEEP}})
    sync(secret())
    op.modify(APP, {"metadata": {"annotations": {POLICY: None}}})
    sync()
    assert not op.exists(SECRET)


def test_the_namespace_of_the_child_is_retained_too(op, sync, end):
    sync({**manifest("v1", "Namespace"), "metadata": {"name": "team"}}, secret(namespace="team"))
    op.check_idempotent(APP)
    end()
    assert op.exists(*SECRET, "team")
    assert not any(call.error for call in op.calls())


def test_a_users_annotation_needs_no_successful_run(op, sync):
    sync(secret({}))
    sync("not a manifest")
    op.modify(SECRET, {"metadata": {"annotations": KEEP}})
    op.advance(3)
    op.delete(APP)
    op.advance(60)
    assert (op.exists(APP), op.exists(SECRET)) == (False, True)


def test_a_finalizer_does_not_wait_for_the_child(event_injector, registry):
    @opkit.reconcile(APPS, owns=["secrets"], registry=registry)
    async def reconcile(cluster):
        await cluster.sync([secret()])

    @opkit.finalizer(APPS, name="example.com/tear-down", registry=registry)
    async def tear_down(secondary, cluster):
        await cluster.sync([])
        return opkit.success(requeue_after=5 if secondary("secrets") else None)

    op = event_injector(registry)
    op.add(*APP, spec={})
    op.settle()
    op.delete(APP)
    op.advance(60)
    assert (op.exists(APP), op.exists(SECRET)) == (False, True)


def test_a_child_with_a_copy_is_not_recreated(op, sync):
    op.modify(APP, {"metadata": {"annotations": KEEP}})
    for value in ("AAAA", "BBBB"):
        sync(opkit.recreate({**secret(), "immutable": True, "data": {"key": value}}))
    assert op.get(SECRET)["data"] == {"key": "AAAA"}
