"""The row of the first second: which request ends it."""

from __future__ import annotations

import asyncio

from benchmarks.options import Options
from benchmarks.rows import ROWS
from benchmarks.rows.first import Requests


def test_only_the_first_list_of_the_objects_is_told() -> None:
    """Not discovery, not other resources, and not a later list."""
    told: list[str] = []
    requests = Requests("widgets", lambda: told.append("now"))
    for verb, resource in (("get", "widgets"), ("list", "namespaces")):
        requests.take(verb, resource)
    assert not told
    requests.take("list", "widgets")
    requests.take("list", "widgets")
    assert told == ["now"]


def test_both_commands_are_measured() -> None:
    """opkit's start beside kopf's, and a check, which kopf does not have."""
    row = asyncio.run(ROWS["first"](Options(rounds=1)))
    found = [(one.peer, one.quantity) for one in row.measures]
    assert found == [("opkit", "until the first list"), ("kopf on.event", "until the first list"), ("opkit", "check")]
    assert all(one.spread.low > 0 for one in row.measures)
