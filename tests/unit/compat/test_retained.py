"""Check that the children which a release has retained are kept, and used again."""

import pytest

from opkit.testing import FakeEventInjector
from tests.compat import each_release_with, read_json
from tests.compat.objects import restore
from tests.compat.ownership import SHOP
from tests.compat.retained import RESOURCES, retaining_operator

pytestmark = each_release_with("retained.json")


def contents(op):
    return {child.name: (child.uid, child.get("data")) for resource in RESOURCES for child in op.list(resource)}


@pytest.mark.parametrize("state", ["with owner", "without owner"])
def test_retained_children_survive_pruning_and_deletion(release, state):
    with FakeEventInjector(retaining_operator("second")) as op:
        restore(op, read_json(release / "retained.json")[state])
        stored = contents(op)
        assert set(stored) == {"password", "volume"}
        if state == "without owner":
            op.add(*SHOP, spec={"listed": True})
        op.settle()
        op.modify(SHOP, {"spec": {"listed": False}})
        op.settle()
        op.delete(SHOP)
        op.settle()
        assert {call.outcome for call in op.calls()} == {"success"}
        assert contents(op) == stored
