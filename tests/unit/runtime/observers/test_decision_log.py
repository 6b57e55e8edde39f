"""Test the decision log and its retention limits."""

import json
import weakref

import pytest

import opkit
from opkit import Resource
from opkit._runtime.observers.decision_log import KEPT, DecisionLog
from opkit.observer import Outcome, Report, Write


@pytest.fixture
def decision_log():
    return DecisionLog(lambda: 1.0)


def note(decision_log, uid, number=0):
    decision_log.on_next(uid, "controller", number, frozenset(), 1)


def come(decision_log, uid):
    decision_log.on_event(uid, "ADDED", "controller", True, "every filter")


def test_most_recent_decisions_are_kept(decision_log):
    come(decision_log, "u")
    for number in range(500):
        note(decision_log, "u", number)
    assert [one["due_in"] for one in decision_log.explain("u")] == list(range(500 - KEPT, 500))


def test_external_changes_are_kept_longer_than_retries(decision_log):
    """Retries of a failing object would otherwise evict them within minutes."""
    come(decision_log, "u")
    for number in range(8):
        decision_log.on_event("u", "UPDATED", "controller", False, f"filter {number}")
        decision_log.on_event("u", "UPDATED", "controller", False, "write-echo")
    for number in range(500):
        note(decision_log, "u", number)
    found = decision_log.explain("u")
    assert [one["by"] for one in found[:5]] == [f"filter {number}" for number in range(3, 8)]
    assert [one["due_in"] for one in found[5:]] == list(range(500 - KEPT + 5, 500)) and len(found) == KEPT


def test_ignored_change_records_field_names_but_no_values(decision_log):
    old = {"kind": "Web", "metadata": {"name": "a", "labels": {"x": "1"}, "resourceVersion": "1"}, "status": {"n": 1}}
    new = {**old, "metadata": {**old["metadata"], "labels": {"x": "2"}, "resourceVersion": "2"}, "status": {"n": 2}}
    come(decision_log, "u")
    decision_log.on_event("u", "UPDATED", "controller", False, "default")
    decision_log.on_ignored("u", new, old)
    assert [one["changed"] for one in decision_log.explain("u")] == [[], ["labels", "status"]]


def test_entries_per_object_are_bounded(decision_log):
    come(decision_log, "u")
    for number in range(500):
        note(decision_log, "u", number)
    assert len(decision_log._decisions["u"]) <= KEPT + 10


@pytest.mark.parametrize(
    "record",
    [
        lambda decision_log: decision_log.on_request("u", "c", frozenset(), "merged", 0.0, 1),
        lambda decision_log: decision_log.on_run("u", "c", 1, frozenset(), Report(Outcome.SUCCESS)),
    ],
    ids=["requests", "runs"],
)
def test_entries_are_bounded_with_only_requests_or_only_runs(decision_log, record):
    come(decision_log, "u")
    for _ in range(500):
        record(decision_log)
    assert len(decision_log._decisions["u"]) <= KEPT + 10


def test_decisions_are_json_serializable(decision_log):
    come(decision_log, "u")
    triggers = frozenset({opkit.Trigger.RESYNC, opkit.Trigger.ADDED})
    decision_log.on_next("u", "controller", 2.5, triggers, 1)
    webs = Resource("example.com", "v1", "webs")
    decision_log.on_settled_write("u", Write("patch", webs, "a", "default", None, {}), True, "status")
    event, due, write = decision_log.explain("u")
    assert event == {
        "at": 1.0,
        "what": "event",
        "type": "ADDED",
        "controller": "controller",
        "accepted": True,
        "by": "every filter",
        "changed": [],
    }
    assert due == {
        "at": 1.0,
        "what": "next",
        "controller": "controller",
        "due_in": 2.5,
        "attempt": 1,
        "trigger": sorted(str(trigger) for trigger in triggers),
    }
    assert write["subresource"] is None and write["sent"] is True and "webs" in write["resource"]
    assert json.loads(json.dumps([event, due, write])) == [event, due, write]


def test_closing_an_unknown_uid_keeps_the_entries_for_its_name(decision_log):
    come(decision_log, "u")
    decision_log.close("u", "default/a")
    decision_log.close("stranger", "default/a")
    assert len(decision_log.explain_gone("default/a")) == 1


def test_recently_deleted_objects_can_be_explained_by_name(decision_log):
    for number in range(300):
        come(decision_log, f"u{number}")
        decision_log.close(f"u{number}", f"default/o{number}")
    assert decision_log.explain_gone("default/o299") and decision_log.explain_gone("default/o100")
    assert not decision_log.explain_gone("default/o99") and len(decision_log) == 0


def test_evicted_objects_are_released(decision_log):

    class Name(str):
        pass

    first = Name("default/first")
    seen = weakref.ref(first)
    come(decision_log, "first")
    decision_log.close("first", first)
    del first
    assert seen() is not None
    for number in range(300):
        come(decision_log, f"u{number}")
        decision_log.close(f"u{number}", f"default/o{number}")
    assert seen() is None


def test_entry_for_an_unknown_object_is_discarded(decision_log):
    note(decision_log, "u")
    assert not decision_log.explain("u") and len(decision_log) == 0


def test_returning_object_keeps_its_decisions(decision_log):
    come(decision_log, "u")
    decision_log.close("u", "default/a")
    come(decision_log, "u")
    assert len(decision_log.explain("u")) == 2 and len(decision_log) == 1
