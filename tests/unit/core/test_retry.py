"""Test the delays of the retry policy."""

import pytest

import opkit


@pytest.mark.parametrize("factor", [1.01, 1.05, 2, 1e300])
@pytest.mark.parametrize("failures", [1_000, 10**9])
def test_any_growing_delay_reaches_the_maximum(factor, failures):
    assert opkit.Retry(factor=factor).delay(failures) == 300


def test_a_gentle_delay_keeps_growing():
    assert opkit.Retry(factor=1.05).delay(101) == pytest.approx(1.05**100)


def test_a_delay_of_zero_stays_zero():
    assert opkit.Retry(initial=0).delay(10**6) == 0
