"""The journal: decisions about objects, and how long those of what is gone are kept."""

import json
import weakref

import pytest

import opkit
from opkit._core.api.resource import Resource
from opkit._core.reconcile.report import Outcome, Report
from opkit._runtime.observers.decision_log import KEPT, Journal
from opkit._runtime.observers.observer import Write


@pytest.fixture
def journal():
    return Journal(lambda: 1.0)


def note(journal, uid, number=0):
    journal.on_next(uid, "controller", number, frozenset(), 1)


def come(journal, uid):
    journal.on_event(uid, "ADDED", "controller", True, "every filter")


def test_the_last_decisions_are_kept(journal):
    """No more than so many, oldest first."""
    come(journal, "u")
    for number in range(500):
        note(journal, "u", number)
    assert [one["due_in"] for one in journal.explain("u")] == list(range(500 - KEPT, 500))


def test_what_others_have_changed_is_kept_longer(journal):
    """The retries of a failing object would push out within minutes why a change of it led to nothing."""
    come(journal, "u")
    for number in range(8):
        journal.on_event("u", "UPDATED", "controller", False, f"filter {number}")
        journal.on_event("u", "UPDATED", "controller", False, "write-echo")
    for number in range(500):
        note(journal, "u", number)
    found = journal.explain("u")
    assert [one["by"] for one in found[:5]] == [f"filter {number}" for number in range(3, 8)]
    assert [one["due_in"] for one in found[5:]] == list(range(500 - KEPT + 5, 500)) and len(found) == KEPT


def test_an_ignored_change_says_what_it_was(journal):
    """By the names of the parts, and never with their values."""
    old = {"kind": "Web", "metadata": {"name": "a", "labels": {"x": "1"}, "resourceVersion": "1"}, "status": {"n": 1}}
    new = {**old, "metadata": {**old["metadata"], "labels": {"x": "2"}, "resourceVersion": "2"}, "status": {"n": 2}}
    come(journal, "u")
    journal.on_event("u", "UPDATED", "controller", False, "default")
    journal.on_ignored("u", new, old)
    assert [one["changed"] for one in journal.explain("u")] == [[], ["labels", "status"]]


def test_a_busy_object_does_not_fill_the_memory(journal):
    """Hardly more than is shown is kept."""
    come(journal, "u")
    for number in range(500):
        note(journal, "u", number)
    assert len(journal._decisions["u"]) <= KEPT + 10


@pytest.mark.parametrize(
    "tell",
    [
        lambda journal: journal.on_request("u", "c", frozenset(), "merged", 0.0, 1),
        lambda journal: journal.on_run("u", "c", 1, frozenset(), Report(Outcome.SUCCESS)),
    ],
    ids=["requests", "runs"],
)
def test_nor_does_one_that_is_told_of_in_one_way_alone(journal, tell):
    """As where secondary objects change all the time, and nothing comes after a run."""
    come(journal, "u")
    for _ in range(500):
        tell(journal)
    assert len(journal._decisions["u"]) <= KEPT + 10


def test_decisions_are_plain_data(journal):
    """Ready for JSON: sets are sorted lists of words, numbers and nothing stay what they are."""
    come(journal, "u")
    triggers = frozenset({opkit.Trigger.RESYNC, opkit.Trigger.ADDED})
    journal.on_next("u", "controller", 2.5, triggers, 1)
    webs = Resource("example.com", "v1", "webs")
    journal.on_settled_write("u", Write("patch", webs, "a", "default", None, {}), True, "status")
    event, due, write = journal.explain("u")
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


def test_the_end_of_what_nobody_knew_takes_nobodys_name(journal):
    """An object that had it before is still explained."""
    come(journal, "u")
    journal.close("u", "default/a")
    journal.close("stranger", "default/a")
    assert len(journal.explain_gone("default/a")) == 1


def test_the_end_of_an_object_is_explained_by_its_name_for_a_while(journal):
    """Until many others are gone as well."""
    for number in range(300):
        come(journal, f"u{number}")
        journal.close(f"u{number}", f"default/o{number}")
    assert journal.explain_gone("default/o299") and journal.explain_gone("default/o100")
    assert not journal.explain_gone("default/o99") and len(journal) == 0


def test_nothing_is_kept_of_what_is_not_explained_any_more(journal):
    """Neither its decisions nor its name."""

    class Name(str):
        pass

    first = Name("default/first")
    seen = weakref.ref(first)
    come(journal, "first")
    journal.close("first", first)
    del first
    assert seen() is not None
    for number in range(300):
        come(journal, f"u{number}")
        journal.close(f"u{number}", f"default/o{number}")
    assert seen() is None


def test_last_words_of_what_is_forgotten_are_not_kept(journal):
    """A run that ends after its object makes no new entry."""
    note(journal, "u")
    assert not journal.explain("u") and len(journal) == 0


def test_an_object_that_comes_back_goes_on_with_its_decisions(journal):
    """It had only left a watch."""
    come(journal, "u")
    journal.close("u", "default/a")
    come(journal, "u")
    assert len(journal.explain("u")) == 2 and len(journal) == 1
