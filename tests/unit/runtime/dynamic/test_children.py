"""Test `owns="*"` and the record of kinds."""

import asyncio

import pytest

import opkit
from tests.unit.runtime.dynamic.bundles import (
    ACCOUNT,
    BUNDLES,
    CONFIG,
    PRIORITY,
    RECORD,
    SECRET,
    SHOP,
    WIDGET,
    child,
    crd,
    installer,
    last_error,
    named,
    record,
    set_objects,
    target,
    watched,
)
from tests.unit.sharedqueue.group import Group

pytestmark = pytest.mark.rule("13.36", "13.37")


def installed(op, *objects):
    op.add(*SHOP, spec={"objects": list(objects)})
    op.settle()
    return op


@pytest.mark.opkit_faults
def test_children_of_any_kind_are_repaired(registry, event_injector):
    op = installed(event_injector(installer(registry)), CONFIG, ACCOUNT)
    op.modify(("configmaps", "settings"), {"data": {"color": "blue"}})
    op.delete(("serviceaccounts", "worker"))
    op.settle()
    assert op.get("configmaps", "settings")["data"] == {"color": "red"}
    assert op.exists("serviceaccounts", "worker")


def test_the_kinds_are_recorded_first_and_a_restart_writes_nothing(registry, event_injector):
    op = installed(event_injector(installer(registry)), CONFIG, ACCOUNT)
    assert [(write.verb, write.resource.plural) for write in op.writes()] == [
        ("patch", "bundles"),
        ("apply", "configmaps"),
        ("apply", "serviceaccounts"),
    ]
    assert record(op) == "configmaps serviceaccounts"
    assert len(op.calls()) == 1
    op.restart()
    op.settle()
    assert len(op.writes()) == 3


@pytest.mark.opkit_faults
def test_one_kind_replaces_another(registry, event_injector):
    op = installed(event_injector(installer(registry)), CONFIG, ACCOUNT)
    set_objects(op, CONFIG, SECRET)
    op.settle()
    assert op.exists("secrets", "key") and not op.exists("serviceaccounts", "worker")


def test_a_kind_that_is_dropped_during_an_outage_is_pruned(registry, event_injector):
    op = event_injector(installer(registry))
    op.add("serviceaccounts", "stranger")
    installed(op, CONFIG, ACCOUNT)
    set_objects(op, CONFIG)
    op.restart(kill=True)
    op.settle()
    assert [account.name for account in op.list("serviceaccounts")] == ["stranger"]


@pytest.mark.parametrize("propagation", ["background", "foreground", "orphan"])
def test_a_cluster_scoped_child_follows_its_owner_after_a_restart(registry, event_injector, propagation):
    op = installed(event_injector(installer(registry, cross_namespace=True)), PRIORITY, CONFIG)
    op.delete(SHOP, propagation)
    op.restart(kill=True)
    op.settle()
    assert not op.exists(SHOP)
    assert op.exists("priorityclasses", "shop") == op.exists("configmaps", "settings") == (propagation == "orphan")


@pytest.mark.opkit_faults
def test_cross_namespace_children_are_pruned_and_deleted(registry, event_injector):
    op = event_injector(installer(registry, cross_namespace=True))
    op.add("namespaces", "other")
    installed(op, PRIORITY, child("Secret", "key", namespace="other"))
    set_objects(op, PRIORITY)
    op.settle()
    assert not op.exists("secrets", "key", "other")
    op.delete(SHOP)
    op.settle()
    assert not op.exists("priorityclasses", "shop")


def test_every_deployment_repairs_prunes_and_deletes(registry, start):
    op = start(installer(registry, cross_namespace=True))
    op.add(*SHOP, spec={"objects": [CONFIG, ACCOUNT, PRIORITY]})
    op.advance(5)
    op.delete(("configmaps", "settings"))
    op.advance(5)
    assert op.exists("configmaps", "settings")
    set_objects(op, CONFIG, PRIORITY)
    op.advance(5)
    assert not op.exists("serviceaccounts", "worker")
    assert record(op) == "configmaps priorityclasses.scheduling.k8s.io"
    op.delete(SHOP)
    op.advance(5)
    assert not op.exists(SHOP) and not op.exists("priorityclasses", "shop")
    assert not any(call.error for call in op.calls())


def test_secondary_shows_a_new_kind_in_the_same_run(registry, start):
    seen = []

    @opkit.reconcile(BUNDLES, owns="*", registry=registry)
    def reconcile(cluster, secondary):
        before = secondary("configmaps")
        cluster.sync([CONFIG])
        seen.append((len(before), len(secondary("ConfigMap"))))

    op = start(named(registry))
    op.add(*SHOP, spec={})
    op.advance(5)
    assert seen[0] == (0, 1)
    assert not any(call.error for call in op.calls())


def test_a_kind_stays_recorded_until_its_last_child_is_gone(registry, event_injector):
    held = {**ACCOUNT, "metadata": {"name": "worker", "finalizers": ["example.com/hold"]}}
    op = installed(event_injector(installer(registry)), CONFIG, held)
    set_objects(op, CONFIG)
    op.settle()
    assert record(op) == "configmaps serviceaccounts"
    op.modify(("serviceaccounts", "worker"), {"metadata": {"finalizers": None}})
    op.settle()
    assert record(op) == "configmaps"
    set_objects(op)
    op.settle()
    assert record(op) is None


def test_a_kind_that_cant_be_listed_stays_recorded_and_is_pruned_later(registry, event_injector):
    op = installed(event_injector(installer(registry)), CONFIG, SECRET)
    op.fail("list", "secrets").times(5, status=403)
    set_objects(op, CONFIG)
    op.restart(kill=True)
    op.drain()
    assert record(op) == "configmaps secrets"
    op.advance(300)
    assert not op.exists("secrets", "key")
    assert record(op) == "configmaps"


def test_groups_share_the_record_without_further_writes(registry, event_injector):
    @opkit.reconcile(BUNDLES, owns="*", registry=registry)
    async def reconcile(cluster):
        await cluster.sync([CONFIG], group="first")
        await cluster.sync([opkit.retain(ACCOUNT)], group="second")

    op = installed(event_injector(named(registry)))
    op.check_idempotent(SHOP)
    assert record(op) == "configmaps serviceaccounts"
    op.delete(SHOP)
    op.settle()
    assert op.exists("serviceaccounts", "worker") and not op.exists("configmaps", "settings")


def test_controllers_share_the_record(registry, event_injector):
    @opkit.reconcile(BUNDLES, owns="*", registry=registry)
    async def secrets(cluster):
        await cluster.sync([SECRET])

    op = installed(event_injector(installer(registry)), CONFIG, ACCOUNT)
    set_objects(op, CONFIG)
    op.settle()
    assert record(op) == "configmaps secrets"
    op.check_idempotent(SHOP)


def test_a_named_kind_is_recorded_and_can_be_retired_in_one_release(event_injector):
    old = installed(event_injector(installer(opkit.Registry(), owns=["secrets", "*"])), CONFIG, SECRET)
    assert (record(old), watched(old)) == ("configmaps secrets", ["configmaps"])
    old._code.registry = installer(opkit.Registry())
    set_objects(old, CONFIG)
    old.restart(kill=True)
    old.settle()
    assert not old.exists("secrets", "key")
    assert watched(old) == ["configmaps", "secrets"]


def test_the_selector_of_a_named_kind_still_applies(registry, event_injector):
    op = event_injector(installer(registry, owns=[opkit.watch("secrets", label_selector="app=shop"), "*"]))
    op.add(*SHOP, spec={"objects": [SECRET]})
    op.drain()
    assert "don't match the selector" in last_error(op)


def test_a_removed_record_is_restored_and_a_kind_dropped_with_it_is_pruned(registry, event_injector):
    op = installed(event_injector(installer(registry)), CONFIG, ACCOUNT)
    op.modify(SHOP, {"metadata": {"annotations": None}})
    op.settle()
    assert record(op) == "configmaps serviceaccounts"
    op.modify(SHOP, {"metadata": {"annotations": None}, "spec": {"objects": [CONFIG]}})
    op.settle()
    assert not op.exists("serviceaccounts", "worker")
    assert record(op) == "configmaps"


def test_a_deletion_without_the_record_warns(registry, event_injector, caplog):
    op = installed(event_injector(installer(registry, cross_namespace=True)), PRIORITY)
    op.modify(SHOP, {"metadata": {"annotations": None}})
    op.delete(SHOP)
    op.restart(kill=True)
    op.settle()
    assert not op.exists(SHOP)
    assert f"lacks the annotation {RECORD}" in caplog.text


@pytest.mark.parametrize("cross_namespace", [False, True])
def test_a_forged_record_deletes_nothing_and_is_corrected(registry, event_injector, cross_namespace):
    op = installed(event_injector(installer(registry, cross_namespace=cross_namespace)), CONFIG, ACCOUNT)
    op.add("secrets", "strangers", labels={"opkit/group": "reconcile"})
    forged = "configmaps serviceaccounts secrets namespaces foos gone.example.com ../x *"
    copy = op.add("bundles", "copy", annotations={RECORD: forged}, spec={"objects": []})
    op.settle()
    assert record(op, copy) is None
    op.modify(copy, {"metadata": {"annotations": {RECORD: forged}, "finalizers": ["opkit/children-of-installer"]}})
    op.delete(copy)
    op.advance(60)
    assert op.exists(copy) != cross_namespace
    assert not [write for write in op.writes() if write.verb == "delete"]


def test_an_oversized_record_is_reported(registry, event_injector):
    op = event_injector(installer(registry))
    forged = " ".join(f"kind{number}s.example.com" for number in range(5000))
    op.add(*SHOP, annotations={RECORD: forged}, spec={"objects": [CONFIG]})
    op.drain()
    assert f"{RECORD} names more than 200 kinds" in last_error(op)
    assert watched(op) == ["configmaps"]


def test_a_child_does_not_inherit_the_record(registry, event_injector):
    @opkit.reconcile(BUNDLES, owns="*", registry=registry)
    async def reconcile(annotations, cluster):
        await cluster.sync([{**CONFIG, "metadata": {"name": "settings", "annotations": dict(annotations)}}])

    op = installed(event_injector(named(registry)))
    op.check_idempotent(SHOP)
    assert RECORD not in op.get("configmaps", "settings").annotations


def test_someone_elses_object_is_not_taken(registry, event_injector):
    @opkit.reconcile(BUNDLES, owns="*", registry=registry)
    async def reconcile(spec, cluster):
        await cluster.sync(spec["objects"], adopt=False)

    op = event_injector(named(registry))
    op.add({**CONFIG, "data": {"color": "blue"}})
    op.add(*SHOP, spec={"objects": [CONFIG]})
    op.drain()
    assert isinstance(op.calls()[-1].error, opkit.AlreadyOwned)
    assert op.get("configmaps", "settings")["data"] == {"color": "blue"}


def test_a_referenced_child_is_released_instead_of_pruned(registry, event_injector):
    opkit.references("*", of=BUNDLES, registry=registry)(lambda spec: spec.get("existing"))
    op = installed(event_injector(installer(registry)), CONFIG)
    op.modify(SHOP, {"spec": {"objects": [], "existing": target(CONFIG)}})
    op.settle()
    assert "ownerReferences" not in op.get("configmaps", "settings")["metadata"]


def test_a_finalizer_can_sync_a_new_kind(registry, event_injector, caplog):
    @opkit.finalizer(BUNDLES, registry=registry)
    async def back_up(cluster):
        await cluster.sync([PRIORITY], group="backup")

    op = installed(event_injector(installer(registry, cross_namespace=True)), PRIORITY)
    set_objects(op)
    op.settle()
    op.check_idempotent(SHOP)
    op.delete(SHOP)
    op.settle()
    verbs = [write.verb for write in op.writes() if write.resource.plural == "priorityclasses"]
    assert verbs == ["apply", "delete"] * 2
    assert not caplog.text


def test_a_crd_and_its_object_are_installed_in_one_run(registry, event_injector):
    op = installed(event_injector(installer(registry, cross_namespace=True)), crd("Widget"), WIDGET)
    assert not any(call.error for call in op.calls())
    assert record(op) == "customresourcedefinitions.apiextensions.k8s.io widgets.parts.example.com"
    set_objects(op)
    op.settle()
    assert record(op) is None


@pytest.mark.parametrize("status", [403, 404])
def test_an_unserved_kind_stays_recorded_until_its_crd_is_known_to_be_gone(registry, event_injector, status):
    op = event_injector(installer(registry))
    definition = op.add(crd("Widget"))
    installed(op, WIDGET)
    op.fail("get", "customresourcedefinitions").once(status=status)
    op.delete(definition)
    set_objects(op, CONFIG)
    op.advance(60)
    assert (record(op), last_error(op)) == ("configmaps widgets.parts.example.com", "")
    set_objects(op, CONFIG, SECRET)
    op.settle()
    assert record(op) == "configmaps secrets"


def test_a_child_is_repaired_and_pruned_after_its_version_is_removed(registry, event_injector):
    op = event_injector(installer(registry))
    definition = op.add(crd("Widget"))
    installed(op, WIDGET)
    op.modify(definition, {"spec": crd("Widget", "v1", "v2")["spec"]})
    set_objects(op, {**WIDGET, "apiVersion": "parts.example.com/v2"})
    op.settle()
    versions = crd("Widget", "v1", "v2")["spec"]["versions"]
    op.modify(definition, {"spec": {"versions": [{**versions[0], "served": False}, versions[1]]}})
    op.settle()
    op.modify(("widgets", "knob"), {"spec": {"size": 2}})
    op.settle()
    assert op.get("widgets", "knob").spec == {"size": 1}
    set_objects(op)
    op.settle()
    assert not op.list("widgets")


def test_a_controller_keeps_the_kinds_of_children_that_only_another_can_see(registry, start):
    @opkit.reconcile(BUNDLES, owns="*", registry=registry)
    async def local(cluster):
        await cluster.sync([CONFIG])

    op = start(installer(registry, cross_namespace=True))
    op.add(*SHOP, spec={"objects": [PRIORITY]})
    op.advance(30)
    op.modify(SHOP, {"spec": {"note": "again"}})
    version = op.get(SHOP).metadata["resourceVersion"]
    op.advance(30)
    assert record(op) == "configmaps priorityclasses.scheduling.k8s.io"
    assert op.get(SHOP).metadata["resourceVersion"] == version


def test_the_record_of_a_paused_object_is_restored(registry, event_injector):
    op = installed(event_injector(installer(registry, when=lambda body: "paused" not in body.spec)), CONFIG)
    op.modify(SHOP, {"metadata": {"annotations": None}, "spec": {"paused": True}})
    op.settle()
    assert record(op) == "configmaps"


def test_a_worker_warns_of_a_removed_record(registry, caplog):
    with Group(installer(registry, cross_namespace=True)) as group:
        group.start("worker")
        group.add(*SHOP, spec={"objects": [PRIORITY]})
        group.advance(30)
        group.modify(SHOP, {"metadata": {"annotations": None}, "spec": {"objects": [CONFIG]}})
        group.advance(30)
    assert f"lacks the annotation {RECORD}" in caplog.text


def test_a_record_that_was_removed_during_an_outage_gets_a_warning(registry, event_injector, caplog):
    op = installed(event_injector(installer(registry, cross_namespace=True)), PRIORITY, CONFIG)
    assert not caplog.text
    op.modify(SHOP, {"metadata": {"annotations": None}, "spec": {"objects": [CONFIG]}})
    op.restart(kill=True)
    op.settle()
    assert caplog.text.count(f"lacks the annotation {RECORD}") == 1


def test_another_name_for_a_listed_kind_leaves_the_record(registry, event_injector):
    op = event_injector(installer(registry))
    op.add(*SHOP, annotations={RECORD: "cm ConfigMap"}, spec={"objects": [CONFIG]})
    op.settle()
    assert record(op) == "configmaps"


@pytest.mark.parametrize("read", ["secondary", "cluster"])
def test_a_run_follows_the_first_child_of_a_kind_that_was_found_missing(registry, event_injector, read):
    @opkit.reconcile(BUNDLES, owns="*", registry=registry)
    async def reconcile(cluster, secondary):
        if read == "secondary":
            secret = secondary("secrets", "key")
        else:
            secret = await cluster.get("secrets", "key", missing_ok=True)
        await cluster.sync([SECRET, CONFIG if secret else None])

    op = installed(event_injector(named(registry)))
    assert op.exists("configmaps", "settings")


def test_concurrent_groups_record_their_kinds_in_turn(registry, event_injector):
    parts = [child(f"Part{number}", "a", "parts.example.com/v1") for number in range(12)]

    @opkit.reconcile(BUNDLES, owns="*", registry=registry)
    async def reconcile(cluster):
        await asyncio.gather(*(cluster.sync([part], group=part["kind"]) for part in parts))

    op = event_injector(named(registry))
    op.apply(*(crd(part["kind"]) for part in parts))
    op.fail("patch", "bundles").delay(0.1, n=100)
    installed(op)
    assert len(record(op).split()) == len(op.writes(SHOP)) == 12


def test_a_record_that_is_removed_while_the_child_is_written_is_restored(registry, event_injector):
    op = event_injector(installer(registry))
    op.fail("apply", "configmaps").delay(1)
    op.add(*SHOP, spec={"objects": [CONFIG]})
    op.advance(0.5)
    op.modify(SHOP, {"metadata": {"annotations": None}})
    op.settle()
    assert record(op) == "configmaps"


def test_the_watch_of_an_unrecorded_child_outlasts_a_long_interval(registry, event_injector):
    op = installed(event_injector(installer(registry, min_interval=900)), CONFIG)
    op.modify(SHOP, {"metadata": {"annotations": None}, "spec": {"objects": []}})
    op.advance(1000)
    assert not op.exists("configmaps", "settings")


def test_a_child_that_was_never_written_causes_no_anchor_or_warning(registry, event_injector, caplog):
    op = event_injector(installer(registry, cross_namespace=True))
    op.fail("list", "priorityclasses").times(1_000_000, status=403)
    op.add(*SHOP, spec={"objects": [PRIORITY]})
    op.advance(60)
    assert not op.writes(SHOP) and "lacks the annotation" not in caplog.text


def test_no_child_is_written_if_admission_removes_the_record(registry, event_injector):
    @opkit.mutate(BUNDLES, registry=registry)
    async def strip(annotations, patch):
        if RECORD in annotations:
            patch.metadata.annotations[RECORD] = None

    op = event_injector(installer(registry))
    op.add(*SHOP, spec={"objects": [CONFIG]})
    op.drain()
    assert f"has not stored the annotation {RECORD}" in str(op.calls("reconcile")[-1].error)
    assert not op.exists("configmaps", "settings")
