"""Test the benchmark of the fault search."""

import asyncio

import pytest

from benchmarks.options import Options
from benchmarks.rows import ROWS


@pytest.mark.exhaustive
def test_the_search_and_the_plain_test_are_measured():
    row = asyncio.run(ROWS["faults"](Options(rounds=1)))
    assert [goal.quantity for goal, _, _ in row.verdicts()] == ["wall", "memory growth per run"]
    assert row.ratio("wall", "the test alone") is not None
    assert row.find("opkit", "threads left over").values == [0]
