"""Measure work in function calls and listed objects, which do not depend on the machine's speed."""

import cProfile


def count_calls(function):
    """Return a function's result, and the number of calls that it has made."""
    with cProfile.Profile() as profile:
        result = function()
    return result, sum(entry.callcount for entry in profile.getstats())


def count_listed_objects(op, mocker):
    """Return a list that gets the number of objects in each later list response of a simulated API server."""
    counts = []
    list_objects = op.store.list

    def list_and_count(*arguments, **options):
        page = list_objects(*arguments, **options)
        counts.append(len(page.records))
        return page

    mocker.patch.object(op.store, "list", list_and_count)
    return counts
