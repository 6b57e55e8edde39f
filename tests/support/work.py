"""Measure work in function calls, which do not depend on the machine's speed."""

import cProfile


def count_calls(function):
    """Return a function's result, and the number of calls that it has made."""
    with cProfile.Profile() as profile:
        result = function()
    return result, sum(entry.callcount for entry in profile.getstats())
