"""Test the benchmark that measures the time until the first list request."""

import asyncio

from benchmarks.options import Options
from benchmarks.rows import ROWS
from benchmarks.rows.first import Requests


def test_only_the_first_list_of_the_resource_is_reported() -> None:
    reports: list[str] = []
    requests = Requests("widgets", lambda: reports.append("now"))
    for verb, resource in (("get", "widgets"), ("list", "namespaces")):
        requests.take(verb, resource)
    assert not reports
    requests.take("list", "widgets")
    requests.take("list", "widgets")
    assert reports == ["now"]


def test_startup_and_check_are_measured() -> None:
    row = asyncio.run(ROWS["first"](Options(rounds=1)))
    found = [(one.peer, one.quantity) for one in row.measures]
    assert found == [("opkit", "until the first list"), ("kopf on.event", "until the first list"), ("opkit", "check")]
    assert all(one.spread.low > 0 for one in row.measures)
