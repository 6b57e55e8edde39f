"""Test that the webhook benchmark gets the expected responses from both peers, and produces all its figures."""

import asyncio

from benchmarks import process
from benchmarks.options import Options
from benchmarks.rows import ROWS
from benchmarks.server import serving


def test_each_goal_is_measured(monkeypatch):
    monkeypatch.delenv("KUBEBUILDER_ASSETS", raising=False)
    monkeypatch.setattr(process, "_SETTLE", 0.1)

    async def main():
        async with serving() as server:
            return await ROWS["webhooks"](Options(server=server, objects=5, changes=5, rounds=1))

    row = asyncio.run(main())
    assert tuple(goal for goal, *_ in row.verdicts()) == row.goals
    assert row.ratio("p99, reconciling, sync", "kopf").median > 0
