"""Choose the number of cases and the seed of randomized tests, from OPKIT_TEST_FULL and OPKIT_TEST_SEED."""

import os

import pytest


def number_in(variable):
    value = os.environ.get(variable) or "0"
    if not (value.isascii() and value.isdigit()):
        raise pytest.UsageError(f"{variable} is {value!r}; set it to a whole number such as 1, or unset it")
    return int(value)


IS_FULL = bool(number_in("OPKIT_TEST_FULL"))
SEED = number_in("OPKIT_TEST_SEED")


def cases(full):
    """Return the number of cases for this run: `full`, or a quarter of it but at least two."""
    return full if IS_FULL else max(2, full // 4)


def seeds(full):
    """Return the seeds for this run."""
    return range(SEED, SEED + cases(full))
