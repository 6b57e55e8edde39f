"""Test that a test's `apply` updates objects as `kubectl apply` does."""

import pytest

import opkit

SHOPS = "shops.v1.example.com"


@pytest.fixture
def op(event_injector):
    registry = opkit.Registry()

    @opkit.reconcile(SHOPS, registry=registry)
    def reconcile(spec, patch):
        patch.status["size"] = spec["size"]
        patch.metadata.annotations["operator"] = "yes"

    @opkit.finalizer(SHOPS, name="example.com/close", registry=registry)
    def close(): ...

    return event_injector(registry)


def shop(spec, **meta):
    return {"apiVersion": "example.com/v1", "kind": "Shop", "metadata": {"name": "a", **meta}, "spec": spec}


def pods(*containers, **meta):
    template = {"metadata": {"labels": {"app": "a"}}, "spec": {"containers": list(containers)}}
    spec = {"selector": {"matchLabels": {"app": "a"}}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "a", **meta}, "spec": spec}


def test_an_update_removes_omitted_fields_and_keeps_those_of_others(op):
    op.apply(shop({"size": 1, "theme": {"color": "red"}}, annotations={"note": "new"}))
    op.settle()
    op.modify(("shops", "a"), {"spec": {"owner": "other"}})
    uid = op.get("shops", "a").uid
    op.apply(shop({"size": 2}))
    stored = op.get("shops", "a")
    assert (stored.uid, stored.spec, stored.status) == (uid, {"size": 2, "owner": "other"}, {"size": 1})
    assert stored.metadata["annotations"] == {"operator": "yes"}
    assert stored.metadata["finalizers"] == ["example.com/close"]
    op.settle()
    assert op.get("shops", "a").status == {"size": 2}
    op.check_converges()


def test_an_object_from_another_client_loses_no_field(op):
    op.apply(shop({"size": 1, "theme": "red"}))
    op.delete(("shops", "a"))
    op.add(shop({"size": 1, "theme": "blue"}))
    op.apply(shop({"size": 2}))
    assert op.get("shops", "a").spec == {"size": 2, "theme": "blue"}


def test_lists_of_a_built_in_kind_are_merged_by_their_keys(op):
    web = {"name": "web", "image": "web:1", "args": ["-v"]}
    op.apply(pods(web, {"name": "old", "image": "old:1"}, finalizers=["example.com/old"]))
    containers = [*op.get("deployments", "a").spec["template"]["spec"]["containers"], {"name": "mesh", "image": "m:1"}]
    meta = {"finalizers": ["example.com/old", "example.com/other"]}
    op.modify(("deployments", "a"), {"metadata": meta, "spec": {"template": {"spec": {"containers": containers}}}})
    op.apply(pods({"name": "web", "image": "web:2"}, finalizers=["example.com/new"]))
    stored = op.get("deployments", "a")
    found = [(one["image"], one.get("args")) for one in stored.spec["template"]["spec"]["containers"]]
    assert found == [("web:2", None), ("m:1", None)]
    assert sorted(stored.metadata["finalizers"]) == ["example.com/new", "example.com/other"]


def test_a_new_strategy_replaces_the_defaults_of_the_old_one(op):
    manifest = pods({"name": "web", "image": "web:1"})
    op.apply(manifest)
    op.apply({**manifest, "spec": {**manifest["spec"], "strategy": {"type": "Recreate"}}})
    assert op.get("deployments", "a").spec["strategy"] == {"type": "Recreate"}


PORTS = [{"name": protocol.lower(), "port": 53, "protocol": protocol} for protocol in ("TCP", "UDP")]
SERVICE = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "a"}, "spec": {"ports": PORTS}}
NAMESPACE = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "a"}}


@pytest.mark.parametrize("manifest", [shop({"size": 1}), pods({"name": "web", "image": "web:1"}), SERVICE, NAMESPACE])
def test_the_same_manifest_changes_nothing(op, manifest):
    op.apply(manifest)
    op.settle()
    before = op.get(manifest["kind"], "a")
    op.apply(manifest)
    assert op.get(manifest["kind"], "a") == before


def test_an_exported_object_can_be_applied(op):
    op.apply(shop({"size": 1}))
    exported = op.get("shops", "a")
    op.apply({**exported, "spec": {"size": 2}})
    op.apply(shop({"size": 3}))
    stored = op.get("shops", "a")
    assert (stored.spec, stored.namespace, stored.metadata["generation"]) == ({"size": 3}, "default", 3)
    assert stored.metadata["creationTimestamp"] == exported.metadata["creationTimestamp"]


@pytest.mark.opkit_faults
def test_the_fault_search_follows_an_update(op):
    for size in 1, 2:
        op.apply(shop({"size": size}))
        op.settle()
    assert op.get("shops", "a").status == {"size": 2}
