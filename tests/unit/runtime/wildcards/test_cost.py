"""Test that the kinds of a wildcard cost nothing while they are idle, or after their CRD is deleted."""

import gc
import weakref

import pytest

import opkit
from opkit._runtime.cache.store import MAX_DECODED
from tests.support.work import count_calls
from tests.unit.runtime.wildcards.kinds import ALL, GROUP, SHOPS, SITES, composer, config_map, crd, crd_of


def calls_for_changes(event_injector, owns, kinds):
    registry = composer(opkit.Registry(), owns=owns)
    opkit.references("secrets", of=ALL, registry=registry)(lambda resource: resource.singular)
    opkit.references("secrets", of=ALL, registry=registry)(lambda resource: opkit.select({"for": resource.singular}))
    op = event_injector(registry)
    secret = op.add("secrets", "kind0")
    for number in range(kinds):
        op.apply(crd(f"Kind{number}"))
        op.add(f"kind{number}s.v1.{GROUP}", "books", spec={"text": "a"})
    op.settle()
    changed = (f"kind0s.v1.{GROUP}", "books")

    def count(text):
        op.modify(changed, {"spec": {"text": text}})
        op.modify(secret, {"metadata": {"labels": {"for": "kind1" if text else None}}})
        op.add(config_map(f"unrelated-{text}x{len(op.calls())}"))
        return count_calls(op.drain)[1]

    return [count(text) for text in ("b", "", "c", "d", "", "e")][3:]  # the first ones fill caches


@pytest.mark.parametrize("owns", ["*", ["configmaps"]], ids=["any", "named"])
def test_an_update_a_deletion_and_a_creation_cost_the_same_with_more_kinds(event_injector, owns, monkeypatch):
    # Freeing memory visits every cache. --serialize-bodies would do so for each body, instead of rarely.
    monkeypatch.setattr("opkit._runtime.cache.store.MAX_DECODED", MAX_DECODED)
    few, many = (calls_for_changes(event_injector, owns, kinds) for kinds in (5, 50))
    # For a deletion, the simulated server makes two calls for each kind.
    assert all(larger <= smaller + 2 * 45 + 10 for smaller, larger in zip(few, many, strict=True)), (few, many)


def with_every_feature(registry):
    opkit.finalizer(ALL, name="example.com/cleanup", registry=registry)(lambda: None)
    opkit.delete(ALL, registry=registry)(lambda: None)
    opkit.references("secrets", of=ALL, registry=registry)(lambda name: name)
    opkit.references("services", of="secrets", registry=registry)(lambda name: name)
    opkit.references("*", of=ALL, registry=registry)(lambda name: {"apiVersion": "v1", "kind": "Pod", "name": name})
    opkit.secondary("serviceaccounts", of=ALL, registry=registry)(lambda name: name)
    opkit.poll(of=ALL, interval=60, each=True, registry=registry)(lambda: 1)
    options = {"label_selector": "!ignored", "cross_namespace": True, "error_condition": "Ready", "min_interval": 1}
    return composer(registry, owns=["configmaps", "*"], **options)


def as_secondary_resource_too(registry):
    opkit.reconcile("secrets", owns=[SITES], registry=registry)(lambda: None)
    return composer(registry)


def controller_of(op, resource):
    return weakref.ref(op._process.operator._internals.resource(resource).controllers[0])


@pytest.mark.parametrize("declare", [composer, with_every_feature, as_secondary_resource_too])
@pytest.mark.parametrize("leads", [True, False])
def test_the_controller_of_a_deleted_crd_is_freed(event_injector, registry, declare, leads):
    op = event_injector(declare(registry))
    for kind, resource in (("Site", SITES), ("Shop", SHOPS)):
        op.apply(crd(kind))
        op.add(resource, "books")
    op.settle()
    removed, kept = controller_of(op, SITES), controller_of(op, SHOPS)

    if not leads:
        op.lose_leadership()
        op.modify((SITES, "books"), {"metadata": {"finalizers": None}})
    op.delete(crd_of("sites"))
    op.settle()
    gc.collect()

    assert removed() is None
    assert kept() is not None
    assert op.metric("controller_runtime_reconcile_total", controller="sites") == 0


def test_a_kind_works_again_after_its_crd_was_deleted(event_injector, registry):
    op = event_injector(with_every_feature(registry))
    for text in "ab":
        op.apply(crd("Site"))
        op.add(SITES, "books", spec={"text": text})
        op.settle()
        op.delete(("configmaps", "sites-books"))
        op.settle()
        assert op.get("configmaps", "sites-books")["data"] == {"text": text}
        op.delete(crd_of("sites"))
        op.settle()
        assert not op.exists("configmaps", "sites-books")


def test_a_delete_handler_finishes_before_its_controller_is_removed(event_injector, registry):
    @opkit.delete(ALL, registry=registry)
    def forget(attempt):
        if attempt < 3:
            raise opkit.TemporaryError("not yet")

    op = event_injector(composer(registry))
    op.apply(crd("Site"))
    op.add(SITES, "books")
    op.settle()
    op.delete(crd_of("sites"))
    op.settle()

    assert [str(call.outcome) for call in op.calls("forget")] == ["failure", "failure", "success"]
    assert op._process.operator._internals.resource(SITES) is None
