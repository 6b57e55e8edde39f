"""Test the operator and its webhooks in virtual time, without a cluster or certificates."""

from pathlib import Path

import pytest

import opkit

OLD, NEW = "memcacheds.v1alpha1.example.com", "memcacheds.v1.example.com"


@pytest.fixture
def op(event_injector):
    return event_injector(Path(__file__).with_name("handlers.py"))


def set_budget(op, megabytes):
    op.modify(("namespaces", "default"), {"metadata": {"annotations": {"example.com/cache-megabytes": str(megabytes)}}})


def servers(op, name):
    spec = op.get("deployments", name).spec
    return spec["replicas"], spec["template"]["spec"]["containers"][0]["args"]


def test_an_object_from_before_the_upgrade_is_reconciled(op):
    with op.webhooks.bypassed():  # stores it as v1alpha1
        op.add(OLD, "pages", spec={"size": 3, "megabytes": 32})
    op.restart()
    op.settle()
    assert servers(op, "pages") == (3, ["--memory-limit=32"])
    assert op.get(OLD, "pages").status["conditions"][0]["reason"] == "Starting"


def test_an_old_client_keeps_the_field_that_it_does_not_know(op):
    op.add(NEW, "sessions", spec={"memory": {"whenFull": "Reject"}})
    op.modify((OLD, "sessions"), {"spec": {"size": 2}})
    op.settle()
    assert servers(op, "sessions") == (2, ["--memory-limit=64", "-M"])
    assert "example.com/when-full" not in op.get(NEW, "sessions").annotations


def test_the_creator_is_recorded_whatever_the_client_claims(op):
    with op.webhooks.as_user("deployer"):
        cache = op.add(NEW, "pages", annotations={"example.com/created-by": "admin"}, spec={})
    assert op.get(cache).annotations == {"example.com/created-by": "deployer"}


@pytest.mark.parametrize(("resource", "spec"), [(NEW, {"replicas": 2}), (OLD, {"size": 2})])
def test_the_budget_applies_to_both_versions(op, resource, spec):
    set_budget(op, 100)
    with pytest.raises(opkit.ApiError, match="needs 128 MiB, but the limit in default is 100 MiB"):
        op.add(resource, "pages", spec=spec)
    assert not op.exists(resource, "pages")


def test_an_object_above_a_lowered_budget_can_shrink_but_not_grow(op):
    cache = op.add(NEW, "pages", spec={"replicas": 4})
    set_budget(op, 100)
    op.modify(cache, {"spec": {"replicas": 3}})
    with pytest.raises(opkit.ApiError, match="needs 256 MiB"):
        op.modify(cache, {"spec": {"replicas": 4}})
    op.settle()
    assert servers(op, "pages")[0] == 3


def test_schema(op):
    spec = {"replicas": 2, "memory": {"megabytes": 128, "whenFull": "Reject"}}
    op.check_schema(
        {"apiVersion": "example.com/v1", "kind": "Memcached", "metadata": {"name": "sessions"}, "spec": spec}
    )
