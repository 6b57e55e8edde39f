"""Test that status requests do not block the event loop, however many objects exist."""

import types

import pytest

from opkit._endpoints.status import objects
from opkit._endpoints.status.query import Query

MANY = 1100


@pytest.fixture
def turns(monkeypatch):
    """Count the objects examined and rows built in each iteration of the event loop."""
    found = [{"objects": 0, "rows": 0}]

    def counted(what, function):
        def call(*args):
            found[-1][what] += 1
            return function(*args)

        return call

    async def sleep(seconds):
        assert seconds == 0
        found.append({"objects": 0, "rows": 0})

    monkeypatch.setattr(objects, "_matches", counted("objects", objects._matches))
    monkeypatch.setattr(Query, "matches_name", counted("objects", Query.matches_name))
    monkeypatch.setattr(objects, "row", counted("rows", objects.row))
    monkeypatch.setattr(objects, "asyncio", types.SimpleNamespace(sleep=sleep))
    return found


def test_listing_objects_yields_to_the_event_loop(seen, turns):
    status = seen()
    for number in range(MANY):
        status.op.add("widgets", f"w{number}")
    status.op.drain()
    for query, rows in (
        ({"limit": "1000"}, 1000),
        ({"q": "w10"}, 111),
        ({"q": "no", "state": "scheduled"}, 0),
        ({"state": "paused"}, 0),
        ({"limit": "1", "total": "1"}, 1),
    ):
        turns[:] = [{"objects": 0, "rows": 0}]
        assert len(status.request("objects", Query.parse(query))["objects"]) == rows
        assert sum(turn["objects"] for turn in turns) >= 1000
        assert max(turn["objects"] for turn in turns) <= 500
        assert max(turn["rows"] for turn in turns) <= 50
