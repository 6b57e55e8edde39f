"""Print a scenario's costs at two sizes, as JSON. The arguments are its title, the smaller size and the rounds."""

import contextlib
import json
import logging
import sys
import tracemalloc
from collections.abc import Iterator

from benchmarks.simulated.meter import measuring, recording_only_calls
from benchmarks.simulated.scenarios import SCENARIOS, Scenario, Steps

FACTOR = 10


@contextlib.contextmanager
def _prepared(scenario: Scenario, n: int) -> Iterator[Steps]:
    """Prepare a scenario, yield its remaining steps, and check afterward that its handlers worked."""
    steps = scenario.play(n)
    with recording_only_calls(), next(steps) as op:
        yield steps
        last_calls = {(call.uid, call.handler): call for call in op.calls()}
        errors = [call.error for call in last_calls.values() if call.error]
        assert last_calls and bool(errors) == scenario.fails, errors[:1]


def costs_of(scenario: Scenario, n: int) -> dict[str, float]:
    """Return the costs of one play, with times in ms."""
    with _prepared(scenario, n) as steps, measuring() as costs:
        next(steps, None)
    return {"requests": costs.requests, "objects": costs.objects, "cpu": costs.cpu * 1000, "stall": costs.stall * 1000}


def _memory_of(scenario: Scenario, n: int) -> float:
    """Return the peak of new allocations in KB. This needs a play of its own, because tracing is slow."""
    with _prepared(scenario, n) as steps:
        tracemalloc.start()
        try:
            next(steps, None)
            return tracemalloc.get_traced_memory()[1] / 1024
        finally:
            tracemalloc.stop()


def _at_both_sizes(scenario: Scenario, n: int, rounds: int) -> list[dict[str, float]]:
    costs_of(scenario, 2)  # for the lazy imports
    plays: dict[int, list[dict[str, float]]] = {n: [], n * FACTOR: []}
    for _ in range(rounds):
        for size, results in plays.items():
            results.append(costs_of(scenario, size))
    return [{**_lowest(results), "memory": _memory_of(scenario, size)} for size, results in plays.items()]


def _lowest(results: list[dict[str, float]]) -> dict[str, float]:
    # Each play does the same work, so noise only adds.
    return {quantity: min(costs[quantity] for costs in results) for quantity in results[0]}


if __name__ == "__main__":
    logging.disable()
    print(json.dumps(_at_both_sizes(SCENARIOS[sys.argv[1]], int(sys.argv[2]), int(sys.argv[3]))))
