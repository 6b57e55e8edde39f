"""Check that the children that a release synced still belong to their groups."""

import pytest

from tests.compat import each_release_with, read_json
from tests.compat.children import GROUPS, RESOURCES, syncing_operator
from tests.compat.objects import dump, restore, without_annotations

pytestmark = each_release_with("synced.json")

SHOP = ("widgets", "shop")


@pytest.fixture
def stored(release):
    return read_json(release / "synced.json")


@pytest.fixture
def op(stored, event_injector):
    op = event_injector(syncing_operator("second"))
    restore(op, stored)
    return op


def test_an_upgrade_only_annotates_each_child_once(op, stored):
    op.settle()
    assert [call.outcome for call in op.calls()] == ["success"]
    op.restart()
    op.settle()
    written = [(write.resource, write.name) for write in op.writes()]
    assert len(written) == len(set(written))
    for resource, objects in dump(op, *RESOURCES).items():
        assert without_annotations(objects) == without_annotations(stored[resource])


def test_applied_children_follow_the_spec_and_create_only_ones_stay(op, stored):
    op.modify(SHOP, {"spec": {"data": {"kept": "2", "dropped": None}}})
    op.settle()
    assert [child["data"] for child in op.list("configmaps")] == [{"kept": "2"}] * len(GROUPS)
    assert without_annotations(dump(op, "secrets")["secrets"]) == without_annotations(stored["secrets"])


@pytest.mark.parametrize("dropped", GROUPS)
def test_children_are_pruned_by_their_own_group(op, dropped):
    kept = sorted(GROUPS.keys() - {dropped})
    op.modify(SHOP, {"spec": {"groups": kept}})
    op.settle()
    assert [child.name for child in op.list("configmaps")] == [child.name for child in op.list("secrets")] == kept
