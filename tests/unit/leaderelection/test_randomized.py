"""
Test that ownership never overlaps and always recovers under random faults.

Run more seeds with `python -m tests.unit.leaderelection.randomized ring 0 2000`.
"""

import pytest

from tests.support.sizes import seeds
from tests.unit.leaderelection.randomized import History


@pytest.mark.parametrize("seed", seeds(3))
def test_single(seed):
    assert History(seed, ring=False).run() < 60


@pytest.mark.parametrize("seed", seeds(3))
@pytest.mark.full(keep=1)
def test_ring(seed):
    assert History(seed, ring=True).run() < 60
