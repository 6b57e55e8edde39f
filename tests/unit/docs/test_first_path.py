"""Run the examples of a reference and of a finalizer that the first path shows in part."""

import pytest

import opkit

from .blocks import run_block
from .test_recipes import registry_of, source_with


def test_a_missing_reference_is_reported_until_it_exists(event_injector):
    op = event_injector(registry_of(source_with("ConfigMapMissing", "children.md")))
    shop = op.add("webapps", "shop", spec={"configMapName": "settings"})
    op.drain()
    assert [condition["reason"] for condition in op.get(shop).status["conditions"]] == ["ConfigMapMissing"]
    op.add("configmaps", "settings", data={"color": "red"})
    op.drain()
    assert opkit.is_ready(op.get(shop))


@pytest.fixture
def records():
    return set()


@pytest.fixture
def op(event_injector, records):
    dns = {"create_dns": lambda _, zone: records.add(zone), "drop_dns": lambda _, zone: records.discard(zone)}
    with opkit.Registry().as_default() as registry:
        run_block(source_with("remove_records", "handlers.md"), {"opkit": opkit, **dns})
    return event_injector(registry)


def test_an_invalid_object_is_cleaned_up(op, records):
    shop = op.add("webapps", "shop", spec={"zone": "a"})
    op.settle()
    op.modify(shop, {"spec": {"zone": None}})
    op.settle()
    assert records == {"a"}
    op.delete(shop)
    op.settle()
    assert (op.exists(shop), records) == (False, set())


@pytest.mark.parametrize("has_failed", [False, True])
def test_a_crash_between_two_changes_leaks_no_record(op, records, has_failed):
    shop = op.add("webapps", "shop", spec={"zone": "a"})
    op.settle()
    if has_failed:
        op.fail("patch", "webapps", "status").once(status=500)
    op.modify(shop, {"spec": {"zone": "b"}})
    op.drain()
    op.modify(shop, {"spec": {"zone": "c"}})
    op.restart(kill=True)
    op.settle()
    assert records == {"c"}
