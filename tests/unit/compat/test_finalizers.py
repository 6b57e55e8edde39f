"""Check that a release's records of who attached a finalizer, and of finished cleanups, keep their effect."""

import json

import pytest

from tests.compat import each_release_with, read_json
from tests.compat.finalizers import KOPF_FINALIZER, SELECTORS, migrated_operator, selecting_operator
from tests.compat.objects import dump, restore


@each_release_with("selected.json")
def test_finalizer_is_called_for_an_object_that_left_the_selector_during_the_upgrade(release, event_injector):
    op = event_injector(selecting_operator())
    restore(op, read_json(release / "selected.json"))
    op.modify(("widgets", "labels"), {"metadata": {"labels": {"tier": None}}})
    op.settle()
    op.restart()
    op.delete(("widgets", "labels"))
    op.settle()
    assert (op.exists("widgets", "labels"), len(op.calls("drop_records"))) == (False, 1)
    assert op.get("widgets", "fields").metadata["finalizers"] == ["example.com/drop-records"]


@each_release_with("selected.json")
@pytest.mark.parametrize("name", SELECTORS)
def test_finalizers_get_the_field_manager_that_old_replicas_expect(release, event_injector, name):
    def managers(widget):
        return [one["manager"] for one in widget["metadata"]["managedFields"] if "f:finalizers" in json.dumps(one)]

    (old,) = (one for one in read_json(release / "selected.json")["widgets"] if one["metadata"]["name"] == name)
    op = event_injector(selecting_operator())
    op.add("widgets", name, labels=old["metadata"].get("labels"))
    op.settle()
    (new,) = dump(op, "widgets")["widgets"]
    assert managers(new) == managers(old) != []


@each_release_with("cleanups.json")
def test_only_unfinished_cleanups_are_called(release, event_injector):
    op = event_injector(migrated_operator())
    restore(op, read_json(release / "cleanups.json"))
    finished = op.get("widgets", "done")
    op.settle()
    assert [(call.handler, call.name) for call in op.calls()] == [("back_up", "partly")]
    assert op.get("widgets", "done") == finished
    assert op.get("widgets", "partly").annotations == finished.annotations
    assert op.get("widgets", "partly").metadata["finalizers"] == [KOPF_FINALIZER]
