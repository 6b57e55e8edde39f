"""Test which entries a `BoundedDict` forgets."""

import pytest

from opkit._core.bounded_dict import BoundedDict


@pytest.mark.parametrize("add", [BoundedDict.__setitem__, BoundedDict.setdefault, BoundedDict.renew])
@pytest.mark.parametrize(("limit", "fewest"), [(1, 1), (100, 100), (20_000, 19_999)])
def test_the_newest_entries_stay(add, limit, fewest):
    entries = BoundedDict(limit)
    for number in range(2 * limit):
        add(entries, number, None)
        assert min(number + 1, fewest) <= len(entries) <= limit
    assert list(entries) == list(range(2 * limit - len(entries), 2 * limit))


def test_a_renewed_entry_keeps_its_value_and_outlasts_the_others():
    entries = BoundedDict(2)
    entries["a"] = 1
    entries["b"] = 2
    assert entries.setdefault("b", 0) == 2
    assert entries.renew("a", 0) == 1
    entries["c"] = 3
    assert entries == {"a": 1, "c": 3}
