"""
Whatever goes wrong, and in whatever order: never do two work on the same, and afterwards all is served again.

`python -m tests.unit.lease.histories ring 0 2000` plays more of them, by the numbers of their seeds.
"""

import pytest

from tests.unit.lease.histories import History


@pytest.mark.parametrize("first", range(0, 150, 50))
def test_single(first):
    for seed in range(first, first + 50):
        assert History(seed, ring=False).run() < 60, f"history {seed}"


@pytest.mark.parametrize("first", range(0, 20, 10))
def test_ring(first):
    for seed in range(first, first + 10):
        assert History(seed, ring=True).run() < 60, f"history {seed}"
