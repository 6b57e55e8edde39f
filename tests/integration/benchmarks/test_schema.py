"""Test the benchmark of `check_schema`."""

import asyncio

import pytest

from benchmarks.options import Options
from benchmarks.rows import ROWS


@pytest.mark.full
def test_the_check_and_the_plain_tests_are_measured():
    row = asyncio.run(ROWS["schema"](Options(rounds=1)))
    assert [goal.quantity for goal, _, _ in row.verdicts()] == ["CPU", "memory growth per variant"]
    assert row.ratio("CPU", "a plain test for each variant") is not None
