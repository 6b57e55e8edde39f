"""Test retained and released children."""

import asyncio
import itertools

import pytest

import opkit
from opkit._apiserver.writes.options import Options
from tests.unit.runtime.children.test_restores import APPS, config, each_namespace, each_wrapper
from tests.unit.sharedqueue.group import Group

CLAIM = {
    "apiVersion": "v1",
    "kind": "PersistentVolumeClaim",
    "metadata": {"name": "web"},
    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
}

pytestmark = pytest.mark.rule("7.30", "13.15")


@each_namespace
@each_wrapper
@pytest.mark.parametrize("earlier", [lambda body: None, dict, opkit.create_only], ids=["new", "applied", "created"])
@pytest.mark.full(keep=6)
def test_a_retained_child_outlives_its_listing_and_its_owner(site, namespace, wrap, earlier):
    site.sync(earlier(config(namespace, "a")))
    site.sync(opkit.retain(wrap(config(namespace, "a"))))
    (child,) = site.op.list("configmaps")
    site.recreate_owner()
    assert site.seen == ["web"]
    site.sync()
    site.delete_owner()
    assert [kept.uid for kept in site.op.list("configmaps")] == [child.uid]


@each_namespace
def test_a_retained_child_is_repaired(site, namespace):
    child = ("configmaps", "web", namespace)
    site.sync(opkit.retain(config(namespace, "a")))
    site.op.modify(child, {"data": {"a": "edited"}, "metadata": {"labels": None}})
    site.op.settle()
    assert site.op.get(child)["data"] == {"a": "1"}
    site.op.delete(child)
    site.op.settle()
    assert site.op.exists(child)


@each_namespace
@each_wrapper
@pytest.mark.parametrize("is_restored", [False, True])
@pytest.mark.full(keep=4)
def test_a_child_that_is_no_longer_retained_is_deleted_with_its_owner(site, namespace, wrap, is_restored):
    site.sync(opkit.retain(wrap(config(namespace, "a"))))
    if is_restored:
        site.restore(("configmaps", "web", namespace), "alone")
    site.sync(wrap(config(namespace, "a")))
    site.delete_owner()
    assert not site.op.list("configmaps")


def test_retain_accepts_what_create_only_does(site):
    listed = {"apiVersion": "v1", "kind": "List", "items": [config(name="item")]}
    site.sync(opkit.retain(None), opkit.retain(listed), opkit.create_only(opkit.retain(config())))
    site.delete_owner()
    assert [child.name for child in site.op.list("configmaps")] == ["item", "web"]


@pytest.mark.opkit_faults
@pytest.mark.full
def test_retained_children_converge_without_further_writes(registry, event_injector):
    @opkit.reconcile(*APPS, owns=["configmaps", "persistentvolumeclaims"], registry=registry)
    async def reconcile(cluster):
        await cluster.sync([opkit.retain(CLAIM), opkit.retain(opkit.create_only(config()))])

    op = event_injector(registry)
    app = op.add("apps", "a")
    op.settle()
    op.trigger(app)
    op.settle()
    assert len(op.writes()) == 2


@pytest.mark.parametrize(
    ("plural", "listed"), [("persistentvolumeclaims", CLAIM), ("configmaps", opkit.create_only(config()))]
)
@pytest.mark.parametrize("is_undone", [False, True])
@pytest.mark.full(keep=4)
def test_a_release_lasts_until_its_annotation_is_removed(site, plural, listed, is_undone):
    child = (plural, "web")
    site.sync(listed)
    site.op.modify(child, {"metadata": {"ownerReferences": None}})
    site.op.settle()
    site.recreate_owner()
    site.restore(child, "with its owner")
    site.sync(listed)
    if is_undone:
        site.op.modify(child, {"metadata": {"annotations": {"opkit/keep": None}}})
        site.sync(listed)
    site.delete_owner()
    assert site.op.exists(child) != is_undone


@each_namespace
@each_wrapper
@pytest.mark.parametrize("is_listed", [False, True])
@pytest.mark.full(keep=4)
def test_an_annotation_releases_any_child(site, namespace, wrap, is_listed):
    site.sync(wrap(config(namespace, "a")))
    site.sync(*site.children)
    (child,) = site.op.list("configmaps")
    site.op.modify(("configmaps", "web", namespace), {"metadata": {"annotations": {"opkit/keep": "true"}}})
    site.sync(*(site.children if is_listed else ()))
    site.recreate_owner()
    site.delete_owner()
    assert [kept.uid for kept in site.op.list("configmaps")] == [child.uid]


@each_namespace
@each_wrapper
@pytest.mark.full(keep=4)
def test_a_child_that_the_owner_now_refers_to_is_released(site, namespace, wrap):
    site.sync(wrap(config(namespace, "a")), config(namespace, name="obsolete"))
    site.op.modify(("apps", "a"), {"spec": {"existing": [{"namespace": namespace, "name": "web"}]}})
    site.sync()
    assert site.seen == ["web"]
    site.delete_owner()
    assert [child.name for child in site.op.list("configmaps")] == ["web"]


def test_a_user_may_copy_the_annotation_of_a_retained_child(site):
    site.sync(CLAIM)
    site.op.modify(("persistentvolumeclaims", "web"), {"metadata": {"annotations": {"opkit/keep": "retained"}}})
    site.op.settle()
    site.delete_owner()
    assert site.op.exists("persistentvolumeclaims", "web")


def test_a_listed_copy_of_a_retained_child_is_retained(site):
    site.sync(opkit.retain(config("default", "a")))
    copied = site.export(("configmaps", "web"))
    copied["metadata"]["name"] = "copy"
    site.op.add(copied)
    site.adopt = True
    site.sync(opkit.retain(config("default", "b", name="copy")))
    assert site.seen == ["copy", "web"]


def test_nothing_of_a_kind_is_pruned_while_the_references_are_unknown(site):
    site.sync(config())
    site.children = []
    site.op.modify(("apps", "a"), {"spec": {"existing": [{"name": "web"}]}})
    site.op.advance(60)
    assert site.op.exists("configmaps", "web")


@each_wrapper
@pytest.mark.parametrize("part", ["spec", "status", "labels", "annotations"])
@pytest.mark.full(keep=4)
def test_an_outdated_owner_does_not_end_a_retention(registry, event_injector, wrap, part):
    is_metadata = part in ("labels", "annotations")

    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(body, cluster):
        await asyncio.sleep(5)
        policy = (body.metadata if is_metadata else body).get(part, {}).get("policy")
        await cluster.sync([wrap(config()) if policy == "Delete" else opkit.retain(wrap(config()))])

    def choose(policy):
        change = {part: {"policy": policy}}
        modify = op.modify_status if part == "status" else op.modify
        modify(app, {"metadata": change} if is_metadata else change)
        op.trigger(app)

    op = event_injector(registry)
    app = op.add("apps", "a", spec={})
    op.settle()
    choose("Delete")
    op.advance(1)
    choose("Retain")
    op.advance(5)
    op.delete(app)
    assert op.exists("configmaps", "web")


@pytest.mark.parametrize("changed_by", ["the handler", "a heartbeat in the status"])
def test_a_retention_ends_although_the_owner_changes_in_every_run(registry, event_injector, changed_by):
    runs = itertools.count()

    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(spec, cluster):
        await asyncio.sleep(2)
        if changed_by == "the handler":
            await cluster.patch("apps", "a", "default", {"metadata": {"annotations": {"run": str(next(runs))}}})
        await cluster.sync([opkit.retain(config()) if spec["retain"] else config()])

    op = event_injector(registry)
    app = op.add("apps", "a", spec={"retain": True})
    op.advance(3)
    assert op.exists("configmaps", "web")
    op.modify(app, {"spec": {"retain": False}})
    for second in range(120):
        if changed_by != "the handler":
            op.modify_status(app, {"heartbeat": second})
        op.advance(1)
    op.delete(app)
    assert not op.exists("configmaps", "web")


@pytest.mark.parametrize("role", ["watch", "all"])
def test_a_worker_releases_an_annotated_child_of_a_group_that_is_no_longer_synced(registry, role):
    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(spec, cluster):
        await cluster.sync([config(name=spec["group"])], group=spec["group"])

    with Group(registry, role=role) as group:
        group.start("worker")
        app = group.add("apps", "a", spec={"group": "old"})
        group.advance(20)
        group.modify(app, {"spec": {"group": "new"}})
        group.advance(20)
        assert [child.name for child in group.list("configmaps")] == ["new", "old"]
        group.modify(("configmaps", "old"), {"metadata": {"annotations": {"opkit/keep": "true"}}})
        group.advance(20)
        group.delete(app)
        assert [child.name for child in group.list("configmaps")] == ["old"]


def test_a_test_is_warned_if_it_prunes_a_claim_that_production_keeps(registry, event_injector, caplog):
    @opkit.reconcile(*APPS, owns=["persistentvolumeclaims"], registry=registry)
    async def reconcile(spec, cluster):
        await cluster.sync([] if spec else [CLAIM])

    op = event_injector(registry, opkit.Settings(name="opkit"))
    app = op.add("apps", "a", spec={})
    op.settle()
    op.modify(app, {"spec": {"drop": True}})
    op.restart(kill=True)
    op.settle()
    assert not op.list("persistentvolumeclaims")
    assert "pass production_pruning=True" in caplog.text


def test_an_annotation_releases_a_child_without_a_recorded_provenance(site):
    child = ("configmaps", "web")
    site.sync(config())
    site.children = ()
    site.op.modify(child, {"metadata": {"annotations": {"opkit/origin": None, "opkit/keep": "true"}}})
    site.sync()
    assert not site.op.get(child).metadata.get("ownerReferences")
    site.delete_owner()
    assert site.op.exists(child)


def test_an_unlisted_retained_child_stays_if_its_annotation_is_removed(site):
    child = ("configmaps", "web")
    site.sync(opkit.retain(config()))
    site.sync()
    site.op.modify(child, {"metadata": {"annotations": {"opkit/keep": None}}})
    site.sync()
    site.delete_owner()
    assert site.op.exists(child)


def test_another_owner_does_not_get_a_retained_child(site):
    site.sync(opkit.retain(config()))
    before = site.op.get("configmaps", "web")
    site.op.add("apps", "b", spec={})
    site.op.drain()
    error = site.op.calls()[-1].error
    assert isinstance(error, opkit.AlreadyOwned) and "if that owner is gone, remove the label opkit/owner" in str(error)
    assert site.op.get("configmaps", "web") == before


def test_a_finalizer_of_an_unselected_object_stays_until_its_pruning_is_done(registry, event_injector):
    @opkit.reconcile(*APPS, owns=["configmaps"], label_selector="on", registry=registry)
    async def reconcile(cluster):
        await cluster.sync([config()])

    @opkit.finalizer(*APPS, name="example.com/clean-up", registry=registry)
    async def clean_up(cluster):
        await cluster.sync([])

    settings = opkit.Settings(name="opkit")
    settings.finalizers.on_leave = opkit.OnLeave.FINALIZE
    op = event_injector(registry, settings, production_pruning=True)
    app = op.add("apps", "a", labels={"on": "yes"})
    op.settle()
    op.modify(app, {"metadata": {"labels": None}})
    op.restart(kill=True)
    op.advance(60)
    assert not op.list("configmaps")
    assert not op.get(app).metadata.get("finalizers")


@each_namespace
@each_wrapper
@pytest.mark.parametrize("value", ["retained", "released", "false", ""])
@pytest.mark.parametrize("adopt", [None, True])
@pytest.mark.parametrize("edit", [{}, {"ownerReferences": None}], ids=["annotated", "detached"])
@pytest.mark.full(keep=16)
def test_a_user_keeps_a_child_with_any_value(site, namespace, wrap, value, adopt, edit):
    child = ("configmaps", "web", namespace)
    site.adopt = adopt
    site.sync(wrap(config(namespace, "a")))
    site.op.modify(child, {"metadata": {"annotations": {"opkit/keep": value}, **edit}})
    site.op.settle()
    site.restore(child, "alone")  # this loses the annotation's field manager
    site.sync(wrap(config(namespace, "a")))
    site.delete_owner()
    assert site.op.exists(child)


@each_namespace
@each_wrapper
def test_a_user_keeps_a_restored_child_before_its_first_sync(site, namespace, wrap):
    child = ("configmaps", "web", namespace)
    site.sync(wrap(config(namespace, "a")))
    site.restore(child, "with its owner")
    edit = {"metadata": {"annotations": {"opkit/keep": "retained"}}}
    endpoint = site.op.store.endpoint_of(config())
    site.op.store.patch(endpoint, "web", namespace, edit, "merge", Options(manager="kubectl-annotate"))
    site.sync(wrap(config(namespace, "a")))
    site.delete_owner()
    assert site.op.exists(child)


@each_namespace
def test_a_users_value_stays_if_no_sync_would_undo_it(site, namespace):
    child = ("configmaps", "web", namespace)
    site.sync(config(namespace, "a"))
    site.op.modify(child, {"metadata": {"annotations": {"opkit/keep": "released"}}})
    site.sync(config(namespace, "b"))
    assert site.op.get(child).annotations["opkit/keep"] == "released"


@each_namespace
@each_wrapper
def test_a_restore_does_not_turn_a_retained_child_into_a_released_one(site, namespace, wrap):
    child = ("configmaps", "web", namespace)
    site.sync(opkit.retain(wrap(config(namespace, "a"))))
    site.restore(child, "with its owner")
    site.op.modify(child, {"metadata": {"labels": {"opkit/group": "earlier-name"}}})
    site.sync(opkit.retain(wrap(config(namespace, "a"))))
    site.sync(wrap(config(namespace, "a")))
    site.delete_owner()
    assert not site.op.exists(child)
