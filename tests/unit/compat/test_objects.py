"""Check that finalizers and field managers written by a release stay valid."""

import pytest

from tests.compat import each_release_with, read_json
from tests.compat.objects import dump, parent_operator, restore, without_annotations

pytestmark = each_release_with("children.json")

SHOP = ("widgets", "shop")


@pytest.fixture
def op(release, event_injector):
    op = event_injector(parent_operator())
    restore(op, read_json(release / "children.json"))
    return op


def test_an_upgrade_only_adds_the_origin_to_the_owned_child_once(op, release):
    stored = read_json(release / "children.json")
    child, copy = stored["configmaps"]
    op.settle()
    assert [call.outcome for call in op.calls()] == ["success", "success"]
    upgraded = dump(op, "widgets", "configmaps")
    new_child, new_copy = upgraded["configmaps"]
    assert (upgraded["widgets"], new_copy) == (stored["widgets"], copy)
    assert without_annotations([new_child]) == without_annotations([child])
    assert new_child["metadata"]["annotations"] == {
        "opkit/origin": f"opkit:default/shop:Widget/shop:{op.get(*SHOP).uid}",
        "opkit/owner-kind": "Widget.example.com",
    }
    op.restart()
    op.settle()
    assert dump(op, "widgets", "configmaps") == upgraded


def test_applied_fields_can_be_changed_and_dropped(op):
    op.modify(SHOP, {"spec": {"data": {"kept": "2", "dropped": None}}})
    op.settle()
    assert [child["data"] for child in op.list("configmaps")] == [{"kept": "2"}] * 2


def test_stored_finalizers_are_called_and_removed(op):
    op.delete(SHOP)
    op.settle()
    assert [call.handler for call in op.calls()] == ["drop_records", "back_up"]
    assert not op.exists(*SHOP)
