"""Test the `growth` and `samples` benchmarks."""

import asyncio
import time

import pytest

from benchmarks.options import Options
from benchmarks.rows import ROWS, growth
from benchmarks.simulated import handlers
from benchmarks.simulated.growth import costs_of
from benchmarks.simulated.meter import measuring
from benchmarks.simulated.scenarios import SCENARIOS
from benchmarks.table import render
from opkit.testing import FakeEventInjector


@pytest.mark.parametrize("title", SCENARIOS)
def test_scenario_reaches_its_expected_state(title: str) -> None:
    costs_of(SCENARIOS[title], 2)


def test_costs_are_those_of_the_operator_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    seconds_used = []

    async def reconcile(cluster):
        seconds_used.append(2)
        await cluster.list("widgets")
        seconds_used.append(5)

    def list_slowly(*args):
        seconds_used.append(100)
        return list_objects(*args)

    with FakeEventInjector(handlers.reconciling(reconcile)) as op:
        widgets = [op.add("widgets", name) for name in "abc"]
        op.settle()
        list_objects = op.store.list
        monkeypatch.setattr(op.store, "list", list_slowly)
        monkeypatch.setattr(time, "process_time", lambda: sum(seconds_used))
        with measuring() as costs:
            op.modify(widgets[0], {"spec": {"n": 1}})
            op.drain()
    assert (costs.requests, costs.cpu, costs.stall) == (1, 7, 5)
    assert costs.objects == len(widgets) + 1  # the list and the watch event


@pytest.mark.parametrize(
    ("title", "missed", "note"),
    [
        ("create n owners", ["highest growth of cpu"], "cpu is above the goal"),
        ("change each of n children", [], "the goal excludes cpu, because"),
    ],
)
def test_quadratic_cost_misses_the_goal_unless_the_job_needs_it(title: str, missed: list[str], note: str) -> None:
    small = {"requests": 0, "objects": 2, "cpu": 3, "memory": 4, "stall": 5}
    row = growth.summarize({title: (2, [small, {**small, "objects": 20, "cpu": 300}])})
    assert [goal.quantity for goal, _, is_met in row.verdicts() if not is_met] == missed
    assert "2 → 20 (1.0) | 3 → 300 (10.0)" in render(row)
    assert f"{title}: {note}" in render(row)


def test_growth_measures_both_sizes(monkeypatch: pytest.MonkeyPatch) -> None:
    title = "create n owners"
    monkeypatch.setattr(growth, "SCENARIOS", {title: SCENARIOS[title]})
    row = asyncio.run(ROWS["growth"](Options(objects=1)))
    (small,), (large,) = (row.find("opkit", f"{title}: objects at {n}").values for n in (1, 10))
    assert large == 10 * small > 0


def test_a_fixed_size_holds_in_every_run(monkeypatch: pytest.MonkeyPatch) -> None:
    sizes = []

    async def result_of(*arguments):
        sizes.append(arguments[-2])
        return [dict.fromkeys(("requests", "objects", "cpu", "memory", "stall"), 1)] * 2

    monkeypatch.setattr(growth, "SCENARIOS", {title: one for title, one in SCENARIOS.items() if one.has_fixed_size})
    monkeypatch.setattr(growth, "result_of", result_of)
    for options in (Options(), Options(full=True), Options(objects=1)):
        asyncio.run(ROWS["growth"](options))
    assert set(sizes) == {"5"}


def test_samples_are_measured() -> None:
    pytest.importorskip("kubernetes", minversion="37")
    row = asyncio.run(ROWS["samples"](Options(changes=2, rounds=1)))
    assert row.find("opkit", "webapp, requests").values == [0]
    assert row.find("opkit", "database, requests").values[0] > 0
