"""Test that the benchmarks of secondary resources produce a value for each of their goals."""

import asyncio

import pytest

from benchmarks import process
from benchmarks.options import Options
from benchmarks.rows import ROWS
from benchmarks.server import serving


@pytest.mark.parametrize("name", ["references", "selectors", "unrelated"])
def test_each_goal_is_measured(name, monkeypatch):
    monkeypatch.delenv("KUBEBUILDER_ASSETS", raising=False)
    monkeypatch.setattr(process, "_SETTLE", 0.1)

    async def main():
        async with serving() as server:
            return await ROWS[name](Options(server=server, objects=10, changes=2, rounds=1))

    row = asyncio.run(main())
    assert tuple(goal for goal, *_ in row.verdicts()) == row.goals
