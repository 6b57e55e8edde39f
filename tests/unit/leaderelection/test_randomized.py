"""
Whatever goes wrong, and in whatever order: never do two work on the same, and afterwards all is served again.

`python -m tests.unit.leaderelection.randomized ring 0 2000` plays more of them, by the numbers of their seeds.
"""

import pytest

from tests.unit.leaderelection.randomized import History


@pytest.mark.parametrize("seed", range(3))
def test_single(seed):
    assert History(seed, ring=False).run() < 60


@pytest.mark.parametrize("seed", range(3))
def test_ring(seed):
    assert History(seed, ring=True).run() < 60
