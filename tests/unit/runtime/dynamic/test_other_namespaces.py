"""Test that a reference of `"*"` leaves its object's namespace only with `cross_namespace=True`."""

import dataclasses

import pytest

import opkit
from tests.unit.runtime.dynamic.bundles import BUNDLES, SECRET, SHOP, child, follower, last_error, named, target

FOREIGN = child("Secret", "database", namespace="payments", data={"color": "cmVk"})
TO_FOREIGN = {**target(FOREIGN), "namespace": "payments"}
REFUSAL = "the reference to Secret payments/database leaves the object's namespace"


@dataclasses.dataclass
class TargetRef:
    kind: str
    namespace: str
    name: str


def test_a_refusal_does_not_depend_on_the_other_object(registry, start):
    op = start(follower(registry))
    op.add(*SHOP, spec={"targetRef": TO_FOREIGN})
    op.advance(60)
    runs, error = len(op.calls()), last_error(op)
    assert REFUSAL in error and "cross_namespace=True" in error
    op.modify(op.add(FOREIGN), {"data": {"color": "Ymx1ZQ=="}})
    op.advance(60)
    assert len(op.calls()) == runs
    op.modify(SHOP, {"spec": {"size": 2}})
    op.advance(5)
    assert (len(op.calls()), last_error(op)) == (runs + 1, error)
    op.modify(SHOP, {"spec": {"targetRef": {"namespace": None}}})
    op.advance(5)
    assert op.get(SHOP).status["color"] == "none"


def test_the_option_allows_another_namespace(registry, event_injector):
    op = event_injector(follower(registry, cross_namespace=True))
    op.add(*SHOP, spec={"targetRef": TO_FOREIGN})
    op.settle()
    op.add(FOREIGN)
    op.settle()
    assert op.get(SHOP).status["color"] == "cmVk"


def test_the_option_of_one_function_does_not_cover_another(registry, event_injector):
    opkit.references("*", of=BUNDLES, cross_namespace=True, registry=registry)(lambda: {**TO_FOREIGN, "name": "ca"})
    op = event_injector(follower(registry))
    op.add(FOREIGN)
    op.add(*SHOP, spec={"targetRef": TO_FOREIGN})
    op.advance(5)
    assert REFUSAL in last_error(op)


def test_no_object_with_the_same_name_stands_in_for_a_refused_one(registry, event_injector):
    opkit.references("secrets", of=BUNDLES, registry=registry)(lambda: ("payments", "database"))
    op = event_injector(follower(registry))
    op.add(FOREIGN)
    op.add(*SHOP, spec={"targetRef": {**TO_FOREIGN, "namespace": "other"}})
    op.advance(5)
    assert "leaves the object's namespace" in last_error(op) and "color" not in op.get(SHOP).status


def test_a_cluster_scoped_object_needs_no_option(registry, event_injector):
    opkit.references("*", of="nodes", registry=registry)(lambda: TO_FOREIGN)
    found = []
    opkit.reconcile("nodes", registry=registry)(lambda secondary: found.append(secondary("secrets", "database").name))
    op = event_injector(registry)
    op.add(FOREIGN)
    op.add("nodes", "first")
    op.settle()
    assert found == ["database"]


@pytest.mark.parametrize(
    "result", [TargetRef("Secret", "payments", "database"), (target(SECRET), [TO_FOREIGN])], ids=["model", "nested"]
)
def test_a_reconcile_fails_even_if_it_reads_nothing(registry, event_injector, result):
    opkit.references("*", of=BUNDLES, registry=registry)(lambda: result)
    opkit.reconcile(BUNDLES, registry=registry)(lambda: None)
    op = event_injector(registry)
    op.add(*SHOP, spec={})
    op.advance(5)
    assert REFUSAL in last_error(op)


@pytest.mark.parametrize(
    ("read", "is_refused"),
    [
        (("secrets",), True),
        (("secrets", "database"), True),
        (("secrets", "database", "payments"), True),
        (("secrets", "database", "default"), False),
        (("secrets", "key"), False),
        (("secrets", "missing"), False),
        (("configmaps",), False),
    ],
)
def test_a_finalizer_fails_only_if_it_reads_the_refused_reference(registry, event_injector, read, is_refused):
    opkit.references("*", of=BUNDLES, registry=registry)(lambda: [target(SECRET), TO_FOREIGN])
    opkit.reconcile(BUNDLES, registry=registry)(lambda: None)

    @opkit.finalizer(BUNDLES, name="example.com/clean-up", registry=registry)
    async def clean_up(secondary):
        secondary(*read)

    op = event_injector(registry)
    op.add(SECRET)
    op.add(FOREIGN)
    op.add(*SHOP, spec={})
    op.advance(5)
    op.delete(SHOP)
    op.advance(5)
    assert (op.exists(SHOP), REFUSAL in str(op.calls()[-1].error)) == (is_refused, is_refused)


def test_a_refused_reference_still_keeps_a_child_from_being_pruned(registry, event_injector):
    opkit.references("*", of=BUNDLES, registry=registry)(lambda spec: spec.get("existing"))

    @opkit.reconcile(BUNDLES, owns=["secrets"], cross_namespace=True, registry=registry)
    async def reconcile(spec, cluster):
        await cluster.sync([] if "existing" in spec else [FOREIGN])

    op = event_injector(named(registry))
    op.add("namespaces", "payments")
    op.add(*SHOP, spec={})
    op.settle()
    op.modify(SHOP, {"spec": {"existing": TO_FOREIGN}})
    op.advance(60)
    assert REFUSAL in last_error(op) and op.exists("secrets", "database", "payments")
