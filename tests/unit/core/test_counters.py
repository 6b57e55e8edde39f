"""Test the histogram used for metrics."""

import random

from opkit._core.counters import QUEUE_BOUNDS, RUN_BOUNDS, Histogram


def test_observe_all_equals_observing_each_value():
    chance = random.Random(1)
    for bounds in QUEUE_BOUNDS, RUN_BOUNDS:
        values = [*bounds, 0.0, 1e6, *(chance.expovariate(1) for _ in range(500))]
        single, together = Histogram(bounds), Histogram(bounds)
        for value in values:
            single.observe(value)
        together.observe_all(values)
        together.observe_all([])
        assert together.counts == single.counts and sum(single.counts) == len(values)
        assert abs(together.sum - single.sum) < 1e-6
