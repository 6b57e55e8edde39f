"""Test the recent rates and quantiles of controllers."""

import pytest

from opkit._core.counters import Counters
from opkit._endpoints.status.recent import INTERVAL, RecentCounters, quantile


def test_rates_cover_the_last_five_minutes():
    counters = Counters([("web", "reconcile")])
    stats, recent = counters.controllers["web"], RecentCounters(counters)

    def work(begin, end, runs):
        for now in range(begin, end, int(INTERVAL)):
            recent.take_snapshot(now)
            for _ in range(runs):
                stats.took.observe(0.001)
                stats.errors += 1

    work(0, 600, 10)
    assert recent.rates(stats, 600).runs_per_minute == pytest.approx(60)
    work(600, 900, 1)
    assert recent.rates(stats, 900).history == [1] * 30
    work(900, 1200, 2)
    rates = recent.rates(stats, 1200)
    assert (rates.runs_per_minute, rates.failures_per_minute) == (pytest.approx(12), pytest.approx(12))


def test_rate_is_not_extrapolated_right_after_the_start():
    counters = Counters([("web", "reconcile")])
    stats, recent = counters.controllers["web"], RecentCounters(counters)
    recent.take_snapshot(100.0)
    stats.took.observe(0.3)
    rates = recent.rates(stats, 101.0)
    assert rates.runs_per_minute == 1
    assert 0.25 < rates.p50 <= rates.p99 <= 0.3


@pytest.mark.parametrize(
    ("share", "counts", "value"),
    [
        (0.5, (0, 0, 0), None),
        (0.5, (10, 0, 0), 0.5),
        (0.5, (0, 10, 0), 1.5),
        (0.99, (50, 50, 0), 1.98),
        (0.99, (50, 0, 50), 2.0),
    ],
)
def test_quantile_is_interpolated_as_in_prometheus(share, counts, value):
    assert quantile(share, (1.0, 2.0), counts) == (value if value is None else pytest.approx(value))
