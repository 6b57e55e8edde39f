"""Choose the number of cases and the seed of randomized tests, from OPKIT_TEST_FULL and OPKIT_TEST_SEED."""

import os
import re

import pytest


def number_in(variable, pattern, expected):
    value = os.environ.get(variable) or "0"
    if not re.fullmatch(pattern, value):
        raise pytest.UsageError(f"{variable} is {value!r}; set it to {expected}, or unset it")
    return int(value)


IS_FULL = bool(number_in("OPKIT_TEST_FULL", "[01]", "0 or 1"))
SEED = number_in("OPKIT_TEST_SEED", "[0-9]+", "a whole number such as 7")

RELEASE_ONLY = (pytest.mark.full, pytest.mark.exhaustive)
"""The marks of a case that neither the short run nor `.ci/run full` has."""


def cases(full):
    """Return the number of cases for this run: `full`, or a quarter of it but at least two."""
    return full if IS_FULL else max(2, full // 4)


def seeds(full):
    """Return the seeds for this run. No two values of OPKIT_TEST_SEED share one."""
    return range(SEED * full, SEED * full + cases(full))


def exhaustive(values, *, keep):
    """Return the values as cases of a test, of which `.ci/run full` runs only the slice `keep`."""
    return [pytest.param(value, marks=() if value in values[keep] else pytest.mark.exhaustive) for value in values]
