"""Test what an operator watches and caches if its objects keep their finalizers after leaving a selector."""

import pytest

import opkit

CLEANUP = "example.com/cleanup"
RED = {"team": "red"}
NO_LABELS = {"metadata": {"labels": None}}
CONTAINERS = [{"name": "app", "image": "app"}]


def declare(registry, resource, **options):
    """Declare a controller with a finalizer. Return the names that were reconciled, and those that were cleaned up."""
    reconciled, cleaned = [], []
    opkit.reconcile(resource, registry=registry, **options)(lambda name: reconciled.append(name))
    opkit.finalizer(resource, name=CLEANUP, registry=registry)(lambda name: cleaned.append(name))
    return reconciled, cleaned


@pytest.mark.parametrize(
    ("resource", "fields", "watched"),
    [
        ("configmaps", "metadata.name=a", "metadata.name=a"),
        ("configmaps", "metadata.namespace!=kube-system", "metadata.namespace!=kube-system"),
        ("secrets", "type!=Opaque", "type!=Opaque"),
        ("events", "type=Warning", None),
        ("pods", "spec.nodeName=node-1,status.phase=Running", "spec.nodeName=node-1"),
        ("pods", "spec.nodeName!=", "spec.nodeName!="),
        ("pods", "spec.nodeName=", None),
        ("pods", "spec.nodeName!=node-1", None),
    ],
)
def test_only_fields_that_no_object_can_leave_stay_in_the_watch(replicas, registry, resource, fields, watched):
    declare(registry, opkit.watch(resource, label_selector=RED, field_selector=fields))
    group = replicas(registry, n=1)
    group.settle()
    (watch,) = group[0].operator.statistics().watches
    assert (watch.scope.label_selector, watch.scope.field_selector) == (None, watched)
    (printed,) = registry.compile().as_dict()["watches"]
    assert (printed["label_selector"], printed["field_selector"]) == (None, watched)


@pytest.mark.parametrize("fields", ["spec.nodeName=node-1,status.phase=Pending", "spec.hostNetwork=false"])
def test_the_other_fields_still_select(event_injector, registry, fields):
    reconciled, _ = declare(registry, "pods", field_selector=fields)
    op = event_injector(registry)
    op.add("pods", "a", spec={"containers": CONTAINERS, "nodeName": "node-1"})
    op.add("pods", "b", spec={"containers": CONTAINERS, "nodeName": "node-2", "hostNetwork": True})
    op.watch().hold()
    pod = op.add("pods", "c", spec={"containers": CONTAINERS, "nodeName": "node-1", "hostNetwork": True})
    op.modify_status(pod, {"phase": "Failed"})
    op.restart(kill=True)
    op.watch().release()
    op.settle()
    assert set(reconciled) == {"a"}


def test_a_limited_watch_of_metadata_cleans_up_an_unselected_secret(event_injector, registry):
    watch = opkit.watch("secrets", label_selector=RED, field_selector="type=ours", metadata_only=True)
    _, cleaned = declare(registry, watch)
    op = event_injector(registry)
    secret = op.add("secrets", "a", labels=RED, type="ours")
    op.settle()
    op.modify(secret, NO_LABELS)
    op.settle()
    op.delete(secret)
    op.settle()
    assert cleaned == ["a"]


def test_only_objects_that_are_selected_or_have_a_finalizer_are_cached(replicas, registry):
    reconciled, _ = declare(registry, "configmaps", label_selector=RED)
    group = replicas(registry, n=1)

    def count_after(*change):
        group.modify(("configmaps", "a"), *change)
        group.settle()
        return group[0].operator.statistics().objects

    for name in "abc":
        group.add("configmaps", name, finalizers=["example.org/other"])
    assert count_after({"data": {"key": "value"}}) == 0
    assert count_after({"metadata": {"labels": RED}}) == 1
    assert count_after(NO_LABELS) == 1
    assert count_after({"metadata": {"finalizers": None}}) == 0
    assert count_after({"metadata": {"labels": RED}}) == 1
    assert reconciled == ["a", "a"]


def test_an_object_without_a_finalizer_leaves_the_selector_once(event_injector, registry):
    reasons = []
    opkit.reconcile("configmaps", label_selector=RED, registry=registry)(lambda: None)
    opkit.finalizer("configmaps", name=CLEANUP, when=lambda body: False, registry=registry)(lambda: None)
    opkit.delete("configmaps", registry=registry)(lambda reason: reasons.append(reason))
    op = event_injector(registry)
    config = op.add("configmaps", "a", labels=RED)
    op.settle()
    op.modify(config, NO_LABELS)
    op.settle()
    op.delete(config)
    op.settle()
    assert reasons == [opkit.DeleteReason.LEFT_SELECTOR]


def test_unselected_objects_can_be_children_and_references(event_injector, registry):
    @opkit.references("configmaps", of="configmaps", registry=registry)
    def original(labels):
        return labels.get("copy-of")

    @opkit.reconcile("configmaps", label_selector="copy-of", owns=["configmaps"], registry=registry)
    async def reconcile(name, labels, secondary, cluster):
        source = secondary("configmaps", labels["copy-of"])
        copy = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": f"{name}-copy"}}
        await cluster.sync([source and {**copy, "data": source["data"]}])

    opkit.finalizer("configmaps", name=CLEANUP, registry=registry)(lambda: None)
    op = event_injector(registry)
    op.add("configmaps", "colors", data={"sky": "blue"})
    op.add("configmaps", "order", labels={"copy-of": "colors"})
    op.settle()
    op.restart()
    op.settle()
    assert op.get("configmaps", "order-copy")["data"] == {"sky": "blue"}


def test_a_kind_that_is_installed_later_finds_unselected_references(event_injector, registry):
    found = []
    declare(registry, "configmaps", label_selector=RED)
    opkit.references("configmaps", of="shops.v1.example.com", registry=registry)(lambda: "colors")

    @opkit.reconcile("shops.v1.example.com", registry=registry)
    def shop(secondary):
        found.append(secondary("configmaps", "colors") is not None)

    op = event_injector(registry)
    crd = dict(op.get("customresourcedefinitions", "shops.example.com"))
    op.delete(("customresourcedefinitions", "shops.example.com"))
    op.add("configmaps", "colors")
    op.settle()
    op.restart()
    op.settle()
    op.add({**crd, "metadata": {"name": "shops.example.com"}})
    op.add("shops.v1.example.com", "a")
    op.advance(60)
    assert found and all(found)
