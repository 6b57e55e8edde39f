"""Test filtering and paginating objects in the status API."""

import pytest

import opkit
from opkit._cli.explain import _controller_state
from opkit._endpoints.status.query import Query
from tests.unit.endpoints.status.conftest import WIDGETS


def names(status, **query):
    return [one["name"] for one in status.request("objects", Query.parse(query))["objects"]]


def test_objects_can_be_filtered_by_state_name_and_controller(seen):
    """Failing and terminating objects are also in one of the other states."""
    status = seen()
    status.op.add("widgets", "good")
    status.op.add("widgets", "bad", spec={"fail": "no such thing"})
    status.op.add("widgets", "leaving", finalizers=["others/hold"])
    status.op.drain()
    with status.op.pause("reconcile"):
        status.op.add("widgets", "slow")
        status.op.advance(0.01)
        assert names(status, state="running") == ["slow"]
        assert names(status, state="scheduled") == ["good", "bad", "leaving"]
        status.op.delete(("widgets", "leaving"))
        status.op.advance(0.01)
        assert names(status, state="terminating") == ["leaving"]
    assert names(status, state="failing") == ["bad"]
    assert names(status, q="ault/goo") == names(status, q=" GOOD  default ") == ["good"]
    assert names(status, controller="others") == []


def test_a_paused_object_is_shown_as_paused(seen):
    def is_active(body):
        return not body.spec.get("paused")

    registry = opkit.Registry()
    opkit.reconcile(*WIDGETS, when=is_active, registry=registry)(nothing)
    status = seen(registry)
    status.op.add("widgets", "active", spec={})
    status.op.add("widgets", "resting", spec={"paused": True})
    status.op.drain()
    assert names(status, state="paused") == ["resting"]
    rows = status.request("objects", Query())["objects"]
    assert [(one["paused"], one["paused_by"]) for one in rows] == [(False, None), (True, "is_active")]
    assert "paused this object, because when= (is_active) is false" in _controller_state(rows[1], {"deleted": None})


def test_row_of_a_failing_object_has_its_message_and_next_attempt(seen):
    status = seen()
    status.op.add("widgets", "bad", spec={"fail": "no such thing"})
    status.op.drain()
    (row,) = status.request("objects", Query())["objects"]
    assert row["message"] == "ValueError: no such thing"
    assert (row["state"], row["attempt"], row["triggers"], row["failing"]) == ("scheduled", 2, ["RETRY"], True)
    assert row["due_in"] > 0 and row["since"].startswith("2030-01-01T00:00:00")


def test_pagination_returns_each_object_once_while_others_are_added(seen):
    registry = opkit.Registry()
    for number, controller in enumerate(("one", "two")):
        opkit.reconcile(*WIDGETS, controller=controller, on_update=lambda new, old: True, registry=registry)(
            (nothing, nothing_else)[number]
        )
    status = seen(registry)
    for number in range(5):
        status.op.add("widgets", f"w{number}")
    status.op.drain()
    found, after = [], ""
    while after is not None:
        page = status.request("objects", Query(limit=2, after=after))
        assert len(page["objects"]) <= 2
        found += [(one["controller"], one["name"]) for one in page["objects"]]
        after = page["next"]
        status.op.add("widgets", f"a{len(found)}")
        status.op.drain()
    assert [one for one in found if one[1].startswith("w")] == [(c, f"w{n}") for c in ("one", "two") for n in range(5)]
    assert len(set(found)) == len(found)


async def nothing():
    pass


async def nothing_else():
    pass


def test_running_delete_handler_is_listed(seen, registry):
    """The object no longer exists at that point."""

    @opkit.delete(*WIDGETS, registry=registry)
    async def gone():
        pass

    status = seen()
    status.op.add("widgets", "a")
    status.op.drain()
    with status.op.pause("gone"):
        status.op.delete(("widgets", "a"))
        status.op.advance(1)
        (row,) = status.request("objects", Query.parse({"state": "running"}))["objects"]
        assert (row["name"], row["terminating"]) == ("a", True)
        assert status.controller()["running"] == 1


@pytest.mark.parametrize("after", ["widgets", "widgets -1 x", "widgets \u0661 x", f"widgets {'9' * 5000} x"])
def test_invalid_cursor_starts_at_the_first_page(after):
    assert Query(after=after).cursor == ("", -1, "")


@pytest.mark.parametrize(
    ("query", "message"),
    [
        (
            {"state": "sleeping"},
            "the query parameter state must be one of running, due, scheduled, failing, terminating, paused, "
            "not-ready, throttled, not 'sleeping'",
        ),
        ({"limit": "0"}, "the query parameter limit must be a number from 1 to 1000, not '0'"),
        ({"limit": "x"}, "the query parameter limit must be a number from 1 to 1000, not 'x'"),
        ({"limit": "9" * 5000}, f"the query parameter limit must be a number from 1 to 1000, not '{'9' * 5000}'"),
        (
            {"total": "1", "after": "widgets 1 x"},
            "the query parameter total works only for the first page; remove total or after",
        ),
        ({"sort": "name"}, "unknown parameter 'sort'"),
    ],
)
def test_invalid_query_is_rejected(query, message):
    with pytest.raises(ValueError) as raised:
        Query.parse(query)
    assert str(raised.value) == message
