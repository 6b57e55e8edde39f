"""The journal: decisions about objects, and how long those of what is gone are kept."""

import json
import weakref

import pytest

import opkit
from opkit._core.api.resource import Resource
from opkit._core.reconcile.report import Outcome, Report
from opkit._runtime.observers.decision_log import KEPT, DecisionLog
from opkit._runtime.observers.observer import Write


@pytest.fixture
def decision_log():
    return DecisionLog(lambda: 1.0)


def note(decision_log, uid, number=0):
    decision_log.on_next(uid, "controller", number, frozenset(), 1)


def come(decision_log, uid):
    decision_log.on_event(uid, "ADDED", "controller", True, "every filter")


def test_the_last_decisions_are_kept(decision_log):
    """No more than so many, oldest first."""
    come(decision_log, "u")
    for number in range(500):
        note(decision_log, "u", number)
    assert [one["due_in"] for one in decision_log.explain("u")] == list(range(500 - KEPT, 500))


@pytest.mark.rule("15.1")
def test_what_others_have_changed_is_kept_longer(decision_log):
    """The retries of a failing object would push out within minutes why a change of it led to nothing."""
    come(decision_log, "u")
    for number in range(8):
        decision_log.on_event("u", "UPDATED", "controller", False, f"filter {number}")
        decision_log.on_event("u", "UPDATED", "controller", False, "write-echo")
    for number in range(500):
        note(decision_log, "u", number)
    found = decision_log.explain("u")
    assert [one["by"] for one in found[:5]] == [f"filter {number}" for number in range(3, 8)]
    assert [one["due_in"] for one in found[5:]] == list(range(500 - KEPT + 5, 500)) and len(found) == KEPT


@pytest.mark.rule("15.1")
def test_an_ignored_change_says_what_it_was(decision_log):
    """By the names of the parts, and never with their values."""
    old = {"kind": "Web", "metadata": {"name": "a", "labels": {"x": "1"}, "resourceVersion": "1"}, "status": {"n": 1}}
    new = {**old, "metadata": {**old["metadata"], "labels": {"x": "2"}, "resourceVersion": "2"}, "status": {"n": 2}}
    come(decision_log, "u")
    decision_log.on_event("u", "UPDATED", "controller", False, "default")
    decision_log.on_ignored("u", new, old)
    assert [one["changed"] for one in decision_log.explain("u")] == [[], ["labels", "status"]]


def test_a_busy_object_does_not_fill_the_memory(decision_log):
    """Hardly more than is shown is kept."""
    come(decision_log, "u")
    for number in range(500):
        note(decision_log, "u", number)
    assert len(decision_log._decisions["u"]) <= KEPT + 10


@pytest.mark.parametrize(
    "tell",
    [
        lambda decision_log: decision_log.on_request("u", "c", frozenset(), "merged", 0.0, 1),
        lambda decision_log: decision_log.on_run("u", "c", 1, frozenset(), Report(Outcome.SUCCESS)),
    ],
    ids=["requests", "runs"],
)
def test_nor_does_one_that_is_told_of_in_one_way_alone(decision_log, tell):
    """As where secondary objects change all the time, and nothing comes after a run."""
    come(decision_log, "u")
    for _ in range(500):
        tell(decision_log)
    assert len(decision_log._decisions["u"]) <= KEPT + 10


@pytest.mark.rule("15.2")
def test_decisions_are_plain_data(decision_log):
    """Ready for JSON: sets are sorted lists of words, numbers and nothing stay what they are."""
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


def test_the_end_of_what_nobody_knew_takes_nobodys_name(decision_log):
    """An object that had it before is still explained."""
    come(decision_log, "u")
    decision_log.close("u", "default/a")
    decision_log.close("stranger", "default/a")
    assert len(decision_log.explain_gone("default/a")) == 1


@pytest.mark.rule("15.3")
def test_the_end_of_an_object_is_explained_by_its_name_for_a_while(decision_log):
    """Until many others are gone as well."""
    for number in range(300):
        come(decision_log, f"u{number}")
        decision_log.close(f"u{number}", f"default/o{number}")
    assert decision_log.explain_gone("default/o299") and decision_log.explain_gone("default/o100")
    assert not decision_log.explain_gone("default/o99") and len(decision_log) == 0


def test_nothing_is_kept_of_what_is_not_explained_any_more(decision_log):
    """Neither its decisions nor its name."""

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


def test_last_words_of_what_is_forgotten_are_not_kept(decision_log):
    """A run that ends after its object makes no new entry."""
    note(decision_log, "u")
    assert not decision_log.explain("u") and len(decision_log) == 0


def test_an_object_that_comes_back_goes_on_with_its_decisions(decision_log):
    """It had only left a watch."""
    come(decision_log, "u")
    decision_log.close("u", "default/a")
    come(decision_log, "u")
    assert len(decision_log.explain("u")) == 2 and len(decision_log) == 1
