"""Check that finalizers and field managers written by a release stay valid."""

import pytest

from tests.compat import each_release_with, read_json
from tests.compat.objects import dump, parent_operator, restore

pytestmark = each_release_with("children.json")

SHOP = ("widgets", "shop")


@pytest.fixture
def op(release, event_injector):
    op = event_injector(parent_operator())
    restore(op, read_json(release / "children.json"))
    return op


def test_an_upgrade_rewrites_nothing(op, release):
    op.settle()
    assert [call.outcome for call in op.calls()] == ["success", "success"]
    assert dump(op, "widgets", "configmaps") == read_json(release / "children.json")


def test_applied_fields_can_be_changed_and_dropped(op):
    op.modify(SHOP, {"spec": {"data": {"kept": "2", "dropped": None}}})
    op.settle()
    assert [child["data"] for child in op.list("configmaps")] == [{"kept": "2"}] * 2


def test_stored_finalizers_are_called_and_removed(op):
    op.delete(SHOP)
    op.settle()
    assert [call.handler for call in op.calls()] == ["drop_records", "back_up"]
    assert not op.exists(*SHOP)
