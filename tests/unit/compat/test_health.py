"""Check that the condition `Stalled` of a release stays while its cause does, and is removed afterwards."""

import pytest

from tests.compat import each_release_with, read_json
from tests.compat.health import reporting_operator
from tests.compat.objects import restore
from tests.compat.ownership import SHOP

pytestmark = each_release_with("stalled.json")


@pytest.fixture
def op(release, event_injector):
    op = event_injector(reporting_operator())
    restore(op, read_json(release / "stalled.json"))
    return op


def statuses(op):
    return {condition["type"]: condition["status"] for condition in op.get(*SHOP).status["conditions"]}


def test_the_same_failure_leaves_the_status_unchanged(op):
    stored = op.get(*SHOP).status
    op.settle()
    assert op.calls()
    assert op.get(*SHOP).status == stored
    assert statuses(op) == {"Ready": "False", "Stalled": "True"}


def test_a_corrected_object_becomes_ready(op):
    op.modify(SHOP, {"spec": {"isValid": True}})
    op.settle()
    assert statuses(op) == {"Ready": "True"}
    assert op.get(*SHOP).status["observedGeneration"] == 2
