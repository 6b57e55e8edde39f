"""Test the validation, aggregation and queueing of Events."""

import datetime

import pytest

from opkit._core.api.names import domain_problems
from opkit._runtime.recorder import recorder
from opkit._runtime.recorder.recorder import SeriesIndex, SeriesQueue, event, event_action_of

NOON = datetime.datetime(2030, 1, 1, 12, tzinfo=datetime.UTC)


def web(uid="u1", **meta):
    return {"apiVersion": "example.com/v1", "kind": "Web", "metadata": {"name": "a", "uid": uid, **meta}}


def make_event(reason="A", message="text", type="Normal", action="Act", uid="u1", **options):
    return event(web(uid), reason, message, type, action=action, **options)


# Limits.


@pytest.mark.parametrize(
    "wrong, text",
    [
        ({"type": "Error"}, "Normal or Warning"),
        ({"reason": ""}, "needs a reason"),
        ({"action": ""}, "needs an action"),
        ({"related": {"kind": "Web"}}, "a kind and a name"),
        ({"related": "web"}, "a kind and a name"),
    ],
    ids=lambda value: str(value)[:30],
)
def test_invalid_event_is_rejected(wrong, text):
    with pytest.raises(ValueError, match=text) as raised:
        make_event(**wrong)
    assert "\n" not in str(raised.value)


@pytest.mark.parametrize(("given", "sent"), [("Scaled up", "Scaled up"), ("ä" * 65, "ä" * 64), (404, "404")])
def test_reason_and_action_may_have_spaces_and_are_truncated(given, sent):
    made = make_event(reason=given, action=given)
    assert made.reason == made.action == sent


def test_long_message_is_truncated_at_a_character_boundary():
    assert make_event(message="x" + "€" * 1000).message == "x" + "€" * 341
    assert make_event(message="\ud800").message == "?"
    assert make_event(message=ValueError("as it is")).message == "as it is"


@pytest.mark.parametrize("name, word", [("reconcile", "reconcile"), ("my web app", "my-web-app"), (" ", "Reconcile")])
def test_any_controller_name_becomes_a_valid_action(name, word):
    assert event_action_of(name) == word and make_event(action=event_action_of("x" * 200)).action == "x" * 128


# Series.


@pytest.mark.parametrize(
    "other",
    [
        {"uid": "u2"},
        {"type": "Warning"},
        {"reason": "B"},
        {"action": "Rest"},
        {"message": "other"},
        {"related": web("u3")},
    ],
    ids=lambda other: next(iter(other)),
)
def test_events_aggregate_only_if_all_fields_match(other):
    book = SeriesIndex()
    first = book.enter(make_event(), 0, NOON)
    assert book.enter(make_event(), 1, NOON) is first and first.count == 2
    second = book.enter(make_event(**other), 2, NOON)
    assert second is not first and second.name != first.name


def test_event_names_are_stable_and_distinct_per_operator():
    names = [SeriesIndex(source).enter(make_event(), 0, NOON).name for source in ("one", "other", "one")]
    assert names[0] == names[2] != names[1]


def test_empty_fields_are_omitted_from_the_object_reference():
    body = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "a", "namespace": "", "uid": ""}}
    made = event(body, "A", "text", action="Act")
    assert made.about == {"apiVersion": "v1", "kind": "Node", "name": "a"} and made.namespace == "default"


@pytest.mark.parametrize(
    "name", ["shop", "a.b", "system:node", "Admins", f"{'a' * 199}-b", f"{'a' * 198}.-b", "a" * 253, ":", "a..b"]
)
def test_event_name_is_valid_for_any_object_name(name):
    event_name = SeriesIndex().enter(event(web(name=name), "A", "b", action="C"), 0, NOON).name
    assert domain_problems(event_name) == []
    assert event_name.startswith(name[:1].lower().strip(":"))


def test_similar_events_are_combined_after_ten_messages():
    book = SeriesIndex()
    series = [book.enter(make_event(message=str(number)), number, NOON) for number in range(13)]
    assert [one.is_combined for one in series] == [False] * 10 + [True] * 3
    assert series[10] is series[12] and series[12].event.message == "(combined from similar events): 12"
    assert book.enter(make_event(message="3"), 14, NOON) is series[3], "those that are known are themselves"
    assert not book.enter(make_event(message="again"), 605, NOON).is_combined, "the first are long ago"


def test_new_series_are_rate_limited_per_object():
    """The limit is a burst of 25, then one every five minutes."""
    book = SeriesIndex()
    series = [book.enter(make_event(reason=f"R{number}"), 0, NOON) for number in range(30)]
    assert [one is not None for one in series] == [True] * 25 + [False] * 5
    assert book.enter(make_event(reason="R1"), 1, NOON) is series[1]
    assert book.enter(make_event(reason="R26", type="Warning"), 1, NOON), "warnings have their own limit"
    assert book.enter(make_event(reason="R26", uid="u2"), 1, NOON), "and so has each object"
    assert book.enter(make_event(reason="R26"), 299, NOON) is None
    assert book.enter(make_event(reason="R26"), 300, NOON)
    assert book.enter(make_event(reason="R27"), 300, NOON) is None


# The queue.


@pytest.fixture
def series():
    book = SeriesIndex()
    return lambda uid, reason="A": book.enter(make_event(uid=uid, reason=reason), 0, NOON)


def test_delayed_event_blocks_only_its_own_object(series):
    backlog = SeriesQueue()
    first, second, other = series("u1"), series("u1", "B"), series("u2")
    for one in (first, second, other):
        backlog.add(one, 0)
    assert backlog.take(0) is first
    backlog.put_back(first, 10)
    assert backlog.take(0) is other
    backlog.finish(other, 0)
    assert backlog.take(0) is None and backlog.due == 10
    assert backlog.take(10) is first and backlog.take(10) is None
    backlog.finish(first, 10)
    assert backlog.take(10) is second
    backlog.finish(second, 10)
    assert backlog.due is None


def test_count_updates_wait_until_due_unless_hurried(series):
    backlog = SeriesQueue()
    one, other = series("u1"), series("u2")
    backlog.add_count(one, 60)
    backlog.add_count(other, 50)
    assert backlog.take(49) is None and backlog.take() is other
    backlog.hurry(49)
    assert backlog.take(49) is one


def test_full_queue_drops_the_oldest_event_of_the_noisiest_object(series, monkeypatch):
    monkeypatch.setattr(recorder, "_WAITING", 3)
    backlog = SeriesQueue()
    quiet, loud = series("u1"), [series("u2", reason) for reason in "ABC"]
    assert [backlog.add(one, 0) for one in (quiet, *loud)] == [None, None, None, loud[0]]
    late = series("u3")
    assert backlog.add(late, 0) is loud[1]
    assert backlog.add(series("u4"), 0) is quiet, "all have said one thing: the oldest"
    again = series("u1", "B")
    assert backlog.add(again, 0) is loud[2], "who was dropped may speak again"
    taken = []
    while (one := backlog.take(0)) is not None:
        taken.append(one)
        backlog.finish(one, 0)
    assert {late, again} < {*taken} and len(taken) == 3
