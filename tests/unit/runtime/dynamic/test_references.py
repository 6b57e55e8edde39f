"""Test `@opkit.references("*")`."""

import dataclasses

import pytest

import opkit
from tests.unit.runtime.dynamic.bundles import (
    BUNDLES,
    CONFIG,
    PRIORITY,
    SECRET,
    SHOP,
    WIDGET,
    child,
    crd,
    follower,
    last_error,
    target,
    watched,
)


def color(op):
    op.advance(5)
    return op.get(SHOP).status["color"]


def follow(op):
    op.add(*SHOP, spec={"targetRef": target(CONFIG)})
    assert color(op) == "none"
    config = op.add(CONFIG)
    assert color(op) == "red"
    op.modify(config, {"data": {"color": "blue"}})
    assert color(op) == "blue"
    op.delete(config)
    assert color(op) == "none"


def test_a_target_of_any_kind_is_followed(registry, start):
    op = start(follower(registry))
    follow(op)
    assert not any(call.error for call in op.calls())


def test_an_object_of_the_reconciled_kind_is_found_in_any_shard(registry, start):
    op = start(follower(registry))
    for number in range(8):
        op.add("bundles", f"target-{number}", spec={"targetRef": target(CONFIG)})
    op.advance(5)
    op.fail("list", "bundles").delay(1, n=10)
    for number in range(8):
        reference = {"apiVersion": "example.com/v1", "kind": "Bundle", "name": f"target-{number}"}
        op.add("bundles", f"user-{number}", spec={"targetRef": reference})
    op.advance(30)
    colors = [write.body["status"]["color"] for write in op.writes() if write.name.startswith("user-")]
    assert colors == ["found"] * 8


@pytest.mark.opkit_faults
def test_a_target_is_followed_despite_faults(registry, event_injector):
    op = event_injector(follower(registry))
    op.add(*SHOP, spec={"targetRef": target(CONFIG)})
    op.settle()
    config = op.add(CONFIG)
    op.settle()
    op.modify(config, {"data": {"color": "blue"}})
    op.settle()
    assert op.get(SHOP).status["color"] == "blue"


def test_the_first_reference_to_a_kind_needs_one_run(registry, event_injector):
    op = event_injector(follower(registry))
    op.add(CONFIG)
    op.add(*SHOP, spec={"targetRef": target(CONFIG)})
    op.drain()
    assert (len(op.calls()), op.get(SHOP).status["color"]) == (1, "red")


def test_only_the_current_target_triggers_a_run(registry, event_injector):
    op = event_injector(follower(registry))
    op.add(CONFIG)
    op.add(*SHOP, spec={"targetRef": target(CONFIG)})
    op.settle()
    op.modify(SHOP, {"spec": {"targetRef": {**target(SECRET), "name": "settings"}}})
    assert color(op) == "none"
    runs = len(op.calls())
    op.modify(("configmaps", "settings"), {"data": {"color": "blue"}})
    op.add(SECRET)
    op.settle()
    assert len(op.calls()) == runs


@pytest.mark.parametrize(
    ("body", "namespace"), [(PRIORITY, None), (PRIORITY, "other"), (SECRET, "default"), (SECRET, "")]
)
def test_a_target_is_cluster_scoped_or_in_the_objects_namespace(registry, event_injector, body, namespace):
    op = event_injector(follower(registry))
    op.add("namespaces", "other")
    op.add(*SHOP, spec={"targetRef": {**target(body), "namespace": namespace}})
    assert color(op) == "none"
    op.add(body)
    assert color(op) == "found"


@dataclasses.dataclass
class TargetRef:
    apiVersion: str
    kind: str
    name: str


@pytest.mark.parametrize(
    "result",
    [
        TargetRef("v1", "ConfigMap", "settings"),
        [None, {}, {**target(SECRET), "name": ""}, target(CONFIG)],
        {"a": target(CONFIG)}.values(),
        {"group": "", "kind": "ConfigMap", "name": "settings"},
        {"apiGroup": "", "kind": "ConfigMap", "name": "settings"},
        {"apiGroup": None, "kind": "ConfigMap", "name": "settings"},
        {"kind": "ConfigMap", "name": "settings"},
    ],
    ids=["model", "list", "iterable", "group", "apiGroup", "null apiGroup", "no group"],
)
def test_ordinary_forms_of_a_reference_work(registry, event_injector, result):
    opkit.references("*", of=BUNDLES, registry=registry)(lambda spec: result)

    @opkit.reconcile(BUNDLES, registry=registry)
    async def reconcile(secondary, patch):
        patch.status["color"] = len(secondary("configmaps"))

    op = event_injector(registry)
    op.add(*SHOP, spec={})
    assert color(op) == 0
    op.add(CONFIG)
    assert color(op) == 1
    assert watched(op) == ["configmaps"]


@pytest.mark.parametrize(
    ("result", "message"),
    [
        ("settings", "must return references with apiVersion, kind and name"),
        (opkit.select({"app": "shop"}), "supports no selectors"),
        ({"apiVersion": "v1", "name": "settings"}, "needs a kind"),
        ({"apiGroup": 1, "kind": "ConfigMap", "name": "settings"}, "the group of a reference must be a string"),
        ({"apiVersion": "v1", "kind": "Pod", "selector": {}}, "has no name"),
        ({**target(CONFIG), "name": 3}, "the name of a reference must be a string"),
        ({**target(CONFIG), "apiVersion": "../v1"}, "not a valid API group"),
        ([{**target(CONFIG), "kind": f"Kind{number}"} for number in range(101)], "at most 100 kinds"),
    ],
)
def test_a_bad_result_fails_the_object_and_starts_no_watch(registry, event_injector, result, message):
    opkit.references("*", of=BUNDLES, registry=registry)(lambda spec: result)
    opkit.reconcile(BUNDLES, registry=registry)(lambda name: None)
    op = event_injector(registry)
    op.add(*SHOP, spec={})
    op.drain()
    assert message in last_error(op)
    assert watched(op) == []


def test_a_missing_kind_fails_until_its_crd_is_installed(registry, event_injector):
    op = event_injector(follower(registry))
    op.add(*SHOP, spec={"targetRef": target(WIDGET)})
    op.advance(3000)
    assert "Widget.v1.parts.example.com can't be watched" in last_error(op) and "install its CRD" in last_error(op)
    op.add(crd("Widget"))
    op.drain()
    assert op.get(SHOP).status["color"] == "none"


@pytest.mark.parametrize("body", [WIDGET, child("Secrett", "knob")])
def test_a_missing_or_misspelled_kind_does_not_block_a_finalizer(registry, event_injector, body):
    @opkit.finalizer(BUNDLES, registry=registry)
    async def clean_up(secondary):
        assert secondary((body["apiVersion"], body["kind"]), "knob") is None

    op = event_injector(follower(registry))
    op.add(*SHOP, spec={"targetRef": target(body)})
    op.drain()
    op.delete(SHOP)
    op.drain()
    assert not op.exists(SHOP)


def test_a_cluster_scoped_object_must_give_a_namespace(registry, event_injector):
    opkit.references("*", of="namespaces", registry=registry)(lambda body: target(CONFIG))

    @opkit.reconcile("namespaces", registry=registry)
    async def reconcile(secondary):
        secondary("configmaps")

    op = event_injector(registry)
    op.drain()
    assert "returned a ConfigMap without a namespace" in str(op.calls()[-1].error)


def test_the_options_of_a_watch_apply_to_every_kind(registry, event_injector):
    op = event_injector(follower(registry, opkit.watch("*", metadata_only=True, on_update=lambda new, old: False)))
    op.add(*SHOP, spec={"targetRef": target(CONFIG)})
    config = op.add(CONFIG)
    assert color(op) == "found"
    runs = len(op.calls())
    op.modify(config, {"data": {"color": "blue"}})
    op.settle()
    assert len(op.calls()) == runs
