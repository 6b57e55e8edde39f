"""Test that `owns="*"` covers the children of `cluster.apply` and `cluster.create`."""

import pytest

import opkit
from tests.unit.runtime.dynamic.bundles import (
    BUNDLES,
    CONFIG,
    PRIORITY,
    SECRET,
    SHOP,
    WIDGET,
    crd,
    last_error,
    named,
    record,
    target,
    watched,
)

pytestmark = pytest.mark.rule("13.36", "13.37")

SETTINGS = ("configmaps", "settings")


@pytest.fixture(params=["apply", "create"])
def verb(request):
    return request.param


def writing_once(registry, verb, kind=BUNDLES, is_async=True):
    """Declare an operator that writes a child only while it is missing, and copies its labels to the status."""

    def find(spec, secondary, patch):
        ref = target(spec["child"])
        found = secondary((ref["apiVersion"], ref["kind"]), ref["name"])
        patch.status["color"] = found.labels.get("color", "none") if found else "none"
        return found

    async def awaiting(body, spec, cluster, secondary, patch):
        if not find(spec, secondary, patch):
            await getattr(cluster, verb)(spec["child"], owner=body)

    def blocking(body, spec, cluster, secondary, patch):
        if not find(spec, secondary, patch):
            getattr(cluster, verb)(spec["child"], owner=body)

    opkit.reconcile(kind, owns="*", registry=registry)(awaiting if is_async else blocking)
    return named(registry)


def paint(op, ref):
    op.modify(ref, {"metadata": {"labels": {"color": "blue"}}})
    op.advance(5)


@pytest.mark.parametrize("is_async", [True, False], ids=["async", "plain"])
def test_a_change_of_the_child_triggers_a_run(registry, start, verb, is_async):
    op = start(writing_once(registry, verb, is_async=is_async))
    op.add(*SHOP, spec={"child": CONFIG})
    op.advance(5)
    paint(op, SETTINGS)
    assert op.get(SHOP).status["color"] == "blue"
    assert not any(call.error for call in op.calls())


def test_the_kind_is_recorded_first_and_watched_after_a_restart(registry, event_injector, verb):
    op = event_injector(writing_once(registry, verb))
    op.add(*SHOP, spec={"child": CONFIG})
    op.settle()
    assert [(write.verb, write.resource.plural) for write in op.writes()][:2] == [
        ("patch", "bundles"),
        (verb, "configmaps"),
    ]
    op.restart()
    op.advance(3600)
    paint(op, SETTINGS)
    assert op.get(SHOP).status["color"] == "blue"
    assert [write.verb for write in op.writes() if write.resource.plural == "configmaps"] == [verb]


def test_a_cluster_scoped_child_is_watched(registry, event_injector, verb):
    op = event_injector(writing_once(registry, verb, "stacks.v1.parts.example.com"))
    op.apply(crd("Stack", scope="Cluster"))
    stack = op.add("stacks", "shop", spec={"child": PRIORITY})
    op.settle()
    op.restart()
    op.settle()
    paint(op, ("priorityclasses", "shop"))
    assert op.get(stack).status["color"] == "blue"


def test_a_child_that_cant_be_owned_is_not_recorded(registry, event_injector, verb):
    op = event_injector(writing_once(registry, verb))
    op.add(*SHOP, spec={"child": PRIORITY})
    op.drain()
    assert "can't own a cluster-scoped object" in last_error(op)
    assert record(op) is None


def test_a_child_is_written_as_soon_as_its_kind_is_served(registry, event_injector, verb):
    op = event_injector(writing_once(registry, verb))
    op.add(*SHOP, spec={"child": WIDGET})
    op.advance(200)
    op.apply(crd("Widget"))
    op.drain()
    assert op.exists("widgets", "knob")


def test_only_a_child_of_the_handled_object_is_recorded(registry, event_injector, verb):
    @opkit.reconcile(BUNDLES, owns="*", registry=registry)
    async def reconcile(cluster):
        unowned = await getattr(cluster, verb)(CONFIG)
        await getattr(cluster, verb)(SECRET, owner=unowned)

    op = event_injector(named(registry))
    op.add(*SHOP)
    op.settle()
    assert op.exists("secrets", "key")
    assert (record(op), watched(op)) == (None, [])


def test_an_owner_reference_in_the_manifest_counts_too(registry, event_injector, verb):
    @opkit.reconcile(BUNDLES, owns="*", registry=registry)
    async def reconcile(body, cluster):
        owners = [{**target(body), "uid": body.uid}]
        await getattr(cluster, verb)({**CONFIG, "metadata": {"name": "settings", "ownerReferences": owners}})

    op = event_injector(named(registry))
    op.add(*SHOP)
    op.settle()
    assert (record(op), watched(op)) == ("configmaps", ["configmaps"])


def test_a_kind_that_may_not_be_listed_is_written_with_a_warning(registry, start, verb, caplog):
    @opkit.reconcile(BUNDLES, owns="*", registry=registry)
    async def reconcile(body, cluster):
        await getattr(cluster, verb)(SECRET, owner=body)

    op = start(named(registry))
    op.fail("list", "secrets").times(1_000_000, status=403)
    op.add(*SHOP)
    op.advance(5)
    assert op.exists("secrets", "key") and record(op) is None
    assert last_error(op) == ""
    assert sum("Changes of a Secret trigger no reconcile" in message for message in caplog.messages) == 1


def test_a_child_waits_for_a_list_that_fails_briefly(registry, event_injector, verb):
    op = event_injector(writing_once(registry, verb))
    op.fail("list", "configmaps").times(4, status=500)
    op.add(*SHOP, spec={"child": CONFIG})
    op.advance(3)
    assert not op.exists(SETTINGS)
    op.advance(120)
    assert op.exists(SETTINGS) and record(op) == "configmaps"


def test_a_kind_stays_recorded_for_as_long_as_it_has_a_child(registry, event_injector, verb):
    @opkit.reconcile(BUNDLES, owns="*", registry=registry)
    async def reconcile(body, spec, cluster):
        if spec["isFirst"]:
            await getattr(cluster, verb)(CONFIG, owner=body)
        await cluster.sync([SECRET])

    op = event_injector(named(registry))
    op.add(*SHOP, spec={"isFirst": True})
    op.settle()
    op.modify(SHOP, {"spec": {"isFirst": False}})
    op.settle()
    assert op.exists(SETTINGS) and record(op) == "configmaps secrets"
    op.delete(SETTINGS)
    op.settle()
    assert record(op) == "secrets"


def test_a_reference_sees_the_content_of_a_kind_that_was_watched_for_children(registry, event_injector):
    @opkit.references("*", of=BUNDLES, registry=registry)
    def source(spec):
        return spec.get("source")

    @opkit.reconcile(BUNDLES, owns="*", registry=registry)
    async def reconcile(body, spec, cluster, secondary, patch):
        await cluster.apply(CONFIG, owner=body)
        if "source" in spec:
            patch.status["data"] = secondary("configmaps", "other")["data"]

    op = event_injector(named(registry))
    op.add("configmaps", "other", data={"color": "green"})
    op.add(*SHOP, spec={})
    op.settle()
    op.modify(SHOP, {"spec": {"source": {"kind": "ConfigMap", "name": "other"}}})
    op.settle()
    assert op.get(SHOP).status["data"] == {"color": "green"}
    assert not any(call.error for call in op.calls())


def test_a_child_stays_cached_when_another_controller_stops_watching_its_kind(event_injector, registry):
    @opkit.reconcile(BUNDLES, owns="*", label_selector="extras", registry=registry)
    async def extras(cluster):
        await cluster.sync([{**CONFIG, "metadata": {"name": "extra"}}])

    @opkit.reconcile(BUNDLES, owns="*", label_selector="!extras", registry=registry)
    async def main(body, cluster, secondary, patch):
        found = secondary(*SETTINGS) or await cluster.create(CONFIG, owner=body)
        patch.status["data"] = found.get("data")

    op = event_injector(named(registry))
    op.add(*SHOP)
    other = op.add(BUNDLES, "other", labels={"extras": "yes"})
    op.settle()
    op.delete(other)
    op.advance(1300)
    op.modify(SETTINGS, {"data": {"color": "red"}})
    op.settle()

    assert op.get(SHOP).status["data"]["color"] == "red"


def test_a_child_is_written_although_admission_rejects_the_record(event_injector, registry, caplog):
    @opkit.reconcile(BUNDLES, owns="*", registry=registry)
    async def reconcile(body, cluster):
        await cluster.apply(CONFIG, owner=body)

    op = event_injector(named(registry))
    op.fail("patch", "bundles").times(100, status=422)
    op.add(*SHOP)
    op.settle()

    assert op.exists(SETTINGS)
    assert "Changes of a ConfigMap trigger no reconcile" in caplog.text
