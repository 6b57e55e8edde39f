"""Test that the benchmark of the ownership data finds that data in the cache."""

import asyncio

from benchmarks.options import Options
from benchmarks.rows import ROWS


def test_each_goal_is_measured():
    row = asyncio.run(ROWS["ownership"](Options(objects=20)))
    verdicts = list(row.verdicts())
    assert tuple(goal for goal, *_ in verdicts) == row.goals
    assert all(reached > 0 for _, reached, *_ in verdicts)
