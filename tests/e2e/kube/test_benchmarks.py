"""Test that the benchmarks that need a real server produce a value for each of opkit's own goals."""

import asyncio

import pytest

from benchmarks.options import Options
from benchmarks.rows import ROWS

pytestmark = pytest.mark.full


@pytest.mark.usefixtures("kube_assets")
@pytest.mark.parametrize(
    "name",
    ["steady", *(pytest.param(name, marks=pytest.mark.exhaustive) for name in ("steady-scale", "calls", "variants"))],
)
def test_each_goal_is_measured(name):
    row = asyncio.run(ROWS[name](Options(objects=3, rounds=1, peers=("opkit",))))
    assert [goal for goal, *_ in row.verdicts()] == [goal for goal in row.goals if goal.peer is None]
