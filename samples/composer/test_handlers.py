"""Test the composer sample."""

from pathlib import Path

import pytest

HERE = Path(__file__).parent
DEFINITION = ("definitions", "sites")
SITE = ("sites", "shop")


@pytest.fixture
def op(event_injector):
    op = event_injector(HERE / "handlers.py")
    op.apply(HERE / "manifests/definition.yaml")
    op.settle()
    op.apply(HERE / "site.yaml")
    op.settle()
    return op


def reason(op):
    return next(one["reason"] for one in op.get(SITE).status["conditions"] if one["type"] == "Ready")


def test_an_edited_definition_updates_and_prunes_the_children(op):
    assert op.get("configmaps", "shop-page")["data"] == {"index.html": "<h1>Books</h1>"}
    service = op.get(DEFINITION).spec["templates"][1]
    op.modify(DEFINITION, {"spec": {"parameters": {"port": 8080}, "templates": [service]}})
    op.settle()
    assert op.get("services", "shop").spec["ports"][0]["port"] == 8080
    assert not op.exists("configmaps", "shop-page")


def test_a_deleted_definition_loses_nothing(op):
    op.delete(DEFINITION)
    op.settle()
    assert reason(op) == "DefinitionMissing"
    assert op.exists("configmaps", "shop-page")
    op.apply(HERE / "manifests/definition.yaml")
    op.settle()
    assert reason(op) == "Composed"
