"""Test that leaving a selector leaks no external resource or child, and that a skipped cleanup is reported."""

import asyncio
import copy

import pytest

import opkit
from opkit import Role
from opkit._runtime.writer.field_managers import finalizer_manager, managers_of_finalizer
from opkit.settings import FinalizerSettings
from tests.unit.sharedqueue.group import Group

BUCKETS = "buckets.v1.example.com"
CLEANUP = "example.com/cleanup"
RED = {"team": "red"}
TO_BLUE = {"metadata": {"labels": {"team": "blue"}}}


def declare(registry, resource=BUCKETS, **options):
    """Declare a resource with a finalizer. Return the names of the objects that were cleaned up."""
    cleaned = []

    @opkit.reconcile(resource, registry=registry, **(options or {"label_selector": RED}))
    async def reconcile(): ...

    @opkit.finalizer(resource, name=CLEANUP, registry=registry)
    async def cleanup(name):
        cleaned.append(name)

    return cleaned


def skipped_cleanups(op):
    warnings = [event for event in op.list("events") if event["type"] == "Warning"]
    return [event["message"] for event in warnings if event["reason"] == "CleanupSkipped"]


@pytest.mark.parametrize("strategy", ["shared", "per-controller"])
@pytest.mark.parametrize("selector", [{"label_selector": RED}, {"field_selector": "status.phase!=Failed"}])
@pytest.mark.parametrize("is_observed", [True, False])
@pytest.mark.full(keep=4)
def test_an_unselected_object_is_cleaned_up_at_its_deletion(event_injector, registry, strategy, selector, is_observed):
    cleaned = declare(registry, "pods", **selector)
    settings = opkit.Settings()
    settings.watch.strategy = strategy
    op = event_injector(registry, settings)
    pod = op.add("pods", "a", labels=RED, spec={"containers": [{"name": "app", "image": "app"}]})
    op.settle()
    op.watch().hold()
    op.modify(pod, TO_BLUE)
    op.modify_status(pod, {"phase": "Failed"})
    if not is_observed:
        op.restart(kill=True)
    op.watch().release()
    op.settle()
    assert (op.get(pod).metadata["finalizers"], cleaned) == ([CLEANUP], [])
    op.delete(pod)
    op.settle()
    assert (op.exists(pod), cleaned, skipped_cleanups(op)) == (False, ["a"], [])


@pytest.mark.parametrize("on_leave", [None, "detach", "finalize"])
def test_children_in_other_namespaces_are_deleted_or_reported(event_injector, registry, on_leave):
    @opkit.reconcile(BUCKETS, label_selector=RED, owns=["secrets"], cross_namespace=True, registry=registry)
    async def reconcile(cluster):
        await cluster.sync([{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a", "namespace": "apps"}}])

    settings = opkit.Settings()
    if on_leave:
        settings.finalizers.on_leave = on_leave
    op = event_injector(registry, settings)
    op.add("namespaces", "apps")
    bucket = op.add("buckets", "a", labels=RED)
    op.settle()
    op.modify(bucket, TO_BLUE)
    op.settle()
    op.delete(bucket)
    op.settle()
    assert not op.exists(bucket)
    assert op.exists("secrets", "a", "apps") == bool(skipped_cleanups(op)) == bool(on_leave)


@pytest.mark.parametrize("value", ["detach", opkit.OnLeave.DETACH])
@pytest.mark.parametrize("is_argument", [True, False])
def test_an_explicit_detach_skips_the_cleanup_with_a_warning(event_injector, registry, value, is_argument):
    cleaned = declare(registry)
    settings = opkit.Settings()
    assert settings.finalizers.on_leave is opkit.OnLeave.KEEP
    if is_argument:
        settings.finalizers = FinalizerSettings(on_leave=value)
    else:
        settings.finalizers.on_leave = value
    op = event_injector(registry, copy.deepcopy(settings))
    bucket = op.add("buckets", "a", labels=RED)
    op.settle()
    op.modify(bucket, TO_BLUE)
    op.settle()
    assert not op.get(bucket).metadata.get("finalizers") and not cleaned
    assert [CLEANUP in message for message in skipped_cleanups(op)] == [True]


@pytest.mark.parametrize("restarts", [True, False])
def test_an_external_resource_is_cleaned_up_after_its_object_has_left(event_injector, registry, restarts):
    cleaned = []

    @opkit.reconcile(BUCKETS, label_selector=RED, registry=registry)
    async def reconcile(**kwargs):
        await kwargs["external"].create_once("id", lambda token: "bucket-1", find=lambda token: None)

    opkit.finalizer(BUCKETS, name=CLEANUP, registry=registry)(lambda status: cleaned.append(status["id"]))
    op = event_injector(registry)
    bucket = op.add("buckets", "a", labels=RED)
    op.settle()
    op.modify(bucket, TO_BLUE)
    if restarts:
        op.restart(kill=True)
    op.settle()
    assert cleaned == []
    op.delete(bucket)
    op.settle()
    assert (cleaned, op.exists(bucket)) == (["bucket-1"], False)


def test_a_failed_detach_does_not_count_as_a_cleanup(event_injector, registry):
    cleaned = declare(registry)
    op = event_injector(registry, opkit.Settings(finalizers=FinalizerSettings(on_leave="detach")))
    bucket = op.add("buckets", "a", labels=RED)
    op.settle()
    op.fail("patch", "buckets").times(1, status=403)
    op.modify(bucket, TO_BLUE)
    op.drain()
    op.modify(bucket, {"metadata": {"labels": RED}})
    op.settle()
    op.delete(bucket)
    op.settle()
    assert cleaned == ["a"]


@pytest.mark.rule("8.12")
@pytest.mark.parametrize("returns", [True, False])
def test_the_installation_that_selected_an_object_last_cleans_it_up(event_injector, registry, returns):
    cleaned = declare(registry)
    red, blue = (finalizer_manager("opkit", "", f"team={team}", None) for team in ("red", "blue"))
    op = event_injector(registry)
    bucket = op.add("buckets", "a", labels=RED)
    op.settle()
    op.modify(bucket, TO_BLUE)
    entries = op.get(bucket).metadata["managedFields"]
    taken_over = [{**entry, "manager": entry["manager"].replace(red, blue)} for entry in entries]
    op.modify(bucket, {"metadata": {"managedFields": taken_over}})
    op.settle()
    for labels in [RED, None] if returns else []:
        op.modify(bucket, {"metadata": {"labels": labels}})
        op.settle()
    assert managers_of_finalizer(dict(op.get(bucket)), CLEANUP) == {red if returns else blue}
    op.delete(bucket)
    op.settle()
    assert cleaned == (["a"] if returns else [])


@pytest.mark.rule("8.12")
def test_a_restored_finalizer_is_called_after_the_object_has_left(event_injector, registry):
    cleaned = declare(registry)
    op = event_injector(registry)
    bucket = op.add("buckets", "a", labels=RED, finalizers=[CLEANUP])
    op.settle()
    op.modify(bucket, TO_BLUE)
    op.restart()
    op.delete(bucket)
    op.settle()
    assert cleaned == ["a"]


def unselected(event_injector, registry):
    """Return an injector, and a bucket that has left the selector with its finalizer."""
    op = event_injector(registry)
    bucket = op.add("buckets", "a", labels=RED)
    op.settle()
    op.modify(bucket, TO_BLUE)
    op.settle()
    return op, bucket


@pytest.mark.rule("8.12")
def test_the_cleanup_waits_while_an_unselected_object_cannot_be_read(event_injector, registry):
    cleaned = declare(registry)
    op, bucket = unselected(event_injector, registry)
    op.fail("get", "buckets").times(2, status=500)
    op.delete(bucket)
    op.drain()
    assert (cleaned, op.exists(bucket)) == ([], True)
    op.settle()
    assert (cleaned, op.exists(bucket)) == (["a"], False)


@pytest.mark.rule("8.12")
def test_an_unselected_object_that_is_gone_when_it_is_read_gets_no_cleanup(event_injector, registry):
    cleaned = declare(registry)
    op, bucket = unselected(event_injector, registry)
    op.fail("get", "buckets").delay(10, n=2)  # the second request reads the field managers
    op.delete(bucket)
    op.advance(15)
    op.modify(bucket, {"metadata": {"finalizers": None}})
    op.settle()
    assert (cleaned, op.exists(bucket)) == ([], False)


@pytest.mark.rule("8.12")
def test_a_finalizer_that_another_installation_has_taken_over_is_left_to_it(event_injector, registry):
    cleaned = declare(registry)
    opkit.finalizer(BUCKETS, name="example.com/other", registry=registry)(lambda: cleaned.append("other"))
    op, bucket = unselected(event_injector, registry)
    entries = copy.deepcopy(list(op.get(bucket).metadata["managedFields"]))
    (ours,) = (entry for entry in entries if entry["manager"] == finalizer_manager("opkit", "", "team=red", None))
    key = 'v:"example.com/other"'
    moved = {key: ours["fieldsV1"]["f:metadata"]["f:finalizers"].pop(key)}
    theirs = {
        **ours,
        "manager": finalizer_manager("opkit", "", "team=blue", None),
        "fieldsV1": {"f:metadata": {"f:finalizers": moved}},
    }
    op.modify(bucket, {"metadata": {"managedFields": [*entries, theirs]}})
    op.delete(bucket)
    op.settle()
    assert (cleaned, op.get(bucket).metadata["finalizers"]) == (["a"], ["example.com/other"])


@pytest.mark.rule("8.12")
def test_a_failed_takeover_of_a_restored_finalizer_is_repeated(event_injector, registry):
    cleaned = declare(registry)
    op = event_injector(registry)
    op.fail("get", "buckets").once(status=500)
    bucket = op.add("buckets", "a", labels=RED, finalizers=[CLEANUP])
    op.settle()
    op.modify(bucket, TO_BLUE)
    op.restart()
    op.delete(bucket)
    op.settle()
    assert (cleaned, op.exists(bucket)) == (["a"], False)


@pytest.mark.rule("8.12")
def test_a_forbidden_takeover_is_logged_and_does_not_stop_the_reconcile(event_injector, registry, outcomes, caplog):
    declare(registry)
    op = event_injector(registry)
    op.fail("patch", "buckets").times(100, status=403)
    op.add("buckets", "a", labels=RED, finalizers=[CLEANUP])
    op.settle()
    assert outcomes(op) == ["success"]
    assert "Failed to take over the finalizers of default/a" in caplog.text


def test_a_finalizer_is_attached_by_hand_after_the_object_has_left(event_injector, registry):
    cleaned = []

    @opkit.reconcile(BUCKETS, label_selector=RED, registry=registry)
    async def reconcile(cluster):
        await asyncio.sleep(10)
        await cluster.attach_finalizer(CLEANUP)

    opkit.finalizer(BUCKETS, name=CLEANUP, registry=registry)(lambda name: cleaned.append(name))
    op = event_injector(registry, opkit.Settings(finalizers=FinalizerSettings(auto_attach=False)))
    bucket = op.add("buckets", "a", labels=RED)
    op.advance(5)
    op.modify(bucket, TO_BLUE)
    op.advance(10)
    op.delete(bucket)
    op.settle()
    assert (cleaned, op.exists(bucket)) == (["a"], False)


def test_false_conditions_do_not_prevent_the_cleanup(event_injector, registry):
    cleaned = []

    def is_red(body):
        return body.labels == RED

    opkit.reconcile(BUCKETS, label_selector=RED, when=is_red, registry=registry)(lambda: None)
    opkit.finalizer(BUCKETS, name=CLEANUP, when=is_red, registry=registry)(lambda name: cleaned.append(name))
    op, bucket = unselected(event_injector, registry)
    op.delete(bucket)
    op.settle()
    assert (cleaned, op.exists(bucket)) == (["a"], False)


def test_an_object_that_leaves_and_is_deleted_while_the_operator_is_down_is_cleaned_up(event_injector, registry):
    cleaned = declare(registry)
    op = event_injector(registry)
    bucket = op.add("buckets", "a", labels=RED)
    op.settle()
    op.watch().hold()
    op.modify(bucket, TO_BLUE)
    op.delete(bucket)
    op.restart(kill=True)
    op.watch().release()
    op.settle()
    assert (cleaned, op.exists(bucket)) == (["a"], False)


@pytest.mark.parametrize("role", [Role.WATCH, Role.ALL])
def test_a_shared_queue_cleans_up_an_unselected_object(registry, role):
    cleaned = declare(registry)
    with Group(registry, role=role) as group:
        group.start("worker")
        bucket = group.add("buckets", "a", labels=RED)
        group.advance(10)
        group.modify(bucket, TO_BLUE)
        group.advance(10)
        assert cleaned == []
        group.delete(bucket)
        group.advance(10)
        assert (cleaned, group.exists(bucket)) == (["a"], False)


@pytest.mark.parametrize("caches_all", [True, False])
def test_unselected_objects_are_cleaned_up_once_after_their_shards_have_moved(replicas, registry, caches_all):
    cleaned = declare(registry)
    settings = opkit.Settings(name="buckets.example.com")
    settings.leader_election.mode, settings.leader_election.cache_all_shards = "sharded", caches_all
    group = replicas(registry, n=2, settings=settings)
    names = [f"bucket-{number}" for number in range(8)]
    buckets = [group.add("buckets", name, labels=RED) for name in names]
    group.advance(60)
    for bucket in buckets:
        group.modify(bucket, TO_BLUE)
    group.advance(10)
    group[0].kill()
    group.advance(120)
    for bucket in buckets:
        group.delete(bucket)
    group.advance(60)
    assert (sorted(cleaned), group.list("buckets")) == (names, [])


def test_an_unselected_object_is_cleaned_up_without_the_permission_to_get_it(event_injector, registry):
    opkit.reconcile("shops.v1.example.com", label_selector="managed", registry=registry)(lambda: None)

    @opkit.finalizer("shops.v1.example.com", name="example.com/clean", registry=registry)
    def clean(): ...

    op = event_injector(registry)
    op.fail("get", "shops").times(1000, status=403)
    shop = op.add("shops", "shop", labels={"managed": "yes"}, spec={})
    op.settle()
    op.modify(shop, {"metadata": {"labels": {"managed": None}}})
    op.delete(shop)
    op.advance(60)
    assert (op.exists(shop), len(op.calls("clean"))) == (False, 1)
