"""
Check that each feature's cost for an item is about the same with n and with 10n items.

Each scenario of `benchmarks.simulated.scenarios` runs in its own process, in virtual time and without logging.

    requests  those to the API server, and to a shared queue's database
    objects   those in the API server's responses and watch events
    cpu       the operator's alone, as `benchmarks.simulated.meter` defines it; the lowest of the rounds
    memory    the peak of Python's new allocations, including the simulated server's and the record of handler calls
    stall     the most CPU in one callback of the event loop; the lowest of the rounds

Growth is the cost for each item at 10n, divided by that at n: 0.1 is constant, 1 linear, and 10 quadratic.
"""

import sys
from collections.abc import Mapping, Sequence

from benchmarks.measures import Goal, Row
from benchmarks.options import Options
from benchmarks.process import result_of
from benchmarks.simulated.growth import FACTOR
from benchmarks.simulated.scenarios import SCENARIOS
from benchmarks.table import number

_BOUND = 1.5

_UNITS = {"requests": "", "objects": "", "cpu": "ms", "memory": "KB", "stall": "ms"}

Results = Mapping[str, tuple[int, Sequence[Mapping[str, float]]]]
"""Each scenario's n and its costs at both sizes, by title."""


async def measure(options: Options) -> Row:
    rounds = options.size(1, 3, options.rounds)
    results = {}
    for title, scenario in SCENARIOS.items():
        n = scenario.n if scenario.has_fixed_size else options.size(scenario.n // 4, scenario.n, options.objects)
        costs = await result_of(sys.executable, "-m", "benchmarks.simulated.growth", title, str(n), str(rounds))
        results[title] = (n, costs)
    return summarize(results)


def summarize(results: Results) -> Row:
    """Return a row with a line for each scenario, and the highest growth of each quantity as its goals."""
    goals = [Goal(f"highest growth of {quantity}", _BOUND) for quantity in _UNITS]
    row = Row("growth", "costs at n → 10n (growth of the cost for each item)", goals)
    row.summary.append(["scenario", "n", *(f"{name}, {unit}" if unit else name for name, unit in _UNITS.items())])
    highest = dict.fromkeys(_UNITS, 0.0)
    for title, (n, (small, large)) in results.items():
        scenario = SCENARIOS[title]
        cells = []
        for quantity, unit in _UNITS.items():
            row.add("opkit", f"{title}: {quantity} at {n}", unit, small[quantity])
            row.add("opkit", f"{title}: {quantity} at {n * FACTOR}", unit, large[quantity])
            growth = large[quantity] / FACTOR / (small[quantity] or 1)  # a count can be 0
            cells.append(f"{_format(small[quantity])} → {_format(large[quantity])} ({growth:.1f})")
            if quantity not in scenario.exempt:
                highest[quantity] = max(highest[quantity], growth)
                if growth > _BOUND:
                    row.notes.append(f"{title}: {quantity} is above the goal, at {number(growth)}")
        row.summary.append([title, str(n), *cells])
        if scenario.exempt:
            row.notes.append(f"{title}: the goal excludes {' and '.join(scenario.exempt)}, because {scenario.reason}")
    for goal, growth in zip(goals, highest.values(), strict=True):
        row.add("opkit", goal.quantity, "", growth)
    return row


def _format(cost: float) -> str:
    return f"{cost:,}" if isinstance(cost, int) else number(cost)
