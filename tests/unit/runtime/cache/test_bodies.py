"""Test that serializing cached bodies changes only their memory use."""

import gc
import json
import tracemalloc
import weakref

import pytest
from hypothesis import given
from hypothesis import strategies as st

from opkit._client.decoding import decode
from opkit._runtime.cache import bodies
from opkit._runtime.cache.bodies import Bodies, Budget, estimate_size

JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False) | st.text(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(), inner, max_size=3),
)


def is_packed(kept, uid):
    return isinstance(kept.kept[uid], bytes)


@pytest.fixture
def cache(monkeypatch, unchanged_bodies):
    """Return a body cache that keeps two bodies decoded."""
    monkeypatch.undo()
    monkeypatch.setattr(bodies, "MIN_DECODED", 2)
    return Bodies(Budget(0))


@pytest.mark.usefixtures("serialized_bodies")
@given(raw=st.dictionaries(st.text(), JSON, max_size=4))
def test_body_round_trips_unchanged(raw):
    """Includes key order, large numbers and all of Unicode."""
    kept = Bodies(Budget(0))
    kept.put("u", raw)
    assert is_packed(kept, "u")
    assert repr(kept.get("u")) == repr(raw)
    assert repr(kept.put("u", {})) == repr(raw)
    assert kept.pop("u") == {} and not kept.kept


def test_most_recently_used_bodies_stay_decoded_even_if_each_exceeds_the_budget(cache):
    for number in range(4):
        cache.put(f"u{number}", {"n": number})
    assert [is_packed(cache, uid) for uid in cache.kept] == [True, True, False, False]
    assert cache.get("u0") == {"n": 0}
    assert [is_packed(cache, uid) for uid in cache.kept] == [False, True, True, False]


def test_replaced_and_removed_bodies_are_released(cache):

    class Body(dict):
        """A dict that supports weak references."""

    made = [Body(n=number) for number in range(10)]
    seen = [weakref.ref(one) for one in made]
    cache.put("u", made[0])
    for one in made[1:]:
        cache.put("u", one)
    del one, made
    assert [one() is not None for one in seen] == [False] * 9 + [True]
    cache.pop("u")
    assert seen[-1]() is None


def test_unserializable_body_is_stored_as_is(serialized_bodies):
    odd = {"n": object()}
    kept = Bodies(Budget(0))
    kept.put("u", odd)
    assert kept.get("u") is odd


def test_cached_body_takes_less_than_one_and_a_half_times_its_json_size(cache):

    def body(number):
        return {
            "metadata": {"name": f"w{number}", "uid": f"{number:036}", "labels": {"instance": f"w{number}"}},
            "spec": {"n": number, "text": f"{number:0200}", "env": [{"name": f"A{number}", "value": "1"}] * 4},
        }

    length = len(str(body(1000)))
    gc.collect()
    tracemalloc.start()
    try:
        for number in range(1000, 3000):
            cache.put(str(number), body(number))
        size = tracemalloc.get_traced_memory()[0] / 2000
    finally:
        tracemalloc.stop()
    assert size < 1.5 * length


def filled(budget, count):
    kept = Bodies(budget)
    for number in range(count):
        kept.put(str(number), {"n": 1})
    return kept


def count_decoded(kept):
    return sum(not is_packed(kept, uid) for uid in kept.kept)


@pytest.fixture
def budget(monkeypatch, cache):
    """Return a budget for 1,000 of the bodies from `filled`."""
    return Budget(1000 * estimate_size({"n": 1}))


def test_caches_share_a_budget_and_the_largest_gives_way(budget):
    large = filled(budget, 1000)
    assert count_decoded(large) == 1000
    small = filled(budget, 200)
    unrelated = filled(Budget(budget.limit), 1000)
    assert 790 <= count_decoded(large) <= 800
    assert (count_decoded(small), count_decoded(unrelated)) == (200, 1000)


def test_dropped_caches_and_former_bodies_release_their_share(budget):
    filled(budget, 400)
    emptied = filled(budget, 600)
    for uid in list(emptied.kept):
        emptied.put(uid, {"n": 2})
        emptied.pop(uid)
    assert count_decoded(filled(budget, 990)) == 990


def test_pass_over_more_bodies_than_fit_finds_some_decoded(budget):
    kept = filled(budget, 1500)
    for _ in range(2):
        hits = 0
        for uid in kept.kept:
            hits += not is_packed(kept, uid)
            kept.get(uid)
        assert hits > 400


@pytest.mark.parametrize("loads", [json.loads, decode])
@pytest.mark.parametrize(
    "value",
    [
        pytest.param("x" * 100_000, id="long string"),
        pytest.param("x" * 100_000 + "\N{ROCKET}", id="wide string"),
        pytest.param([f"v{n}" for n in range(700)], id="short strings"),
        pytest.param({f"k{n}": f"v{n}" for n in range(700)}, id="large dict"),
        pytest.param([{f"k{n}": {f"f{n}": {}}} for n in range(700)], id="small dicts"),
        pytest.param([[n + 0.5] for n in range(700)], id="small lists"),
    ],
)
def test_estimate_covers_what_decoding_allocates(loads, value):
    text = json.dumps({"metadata": {"name": "a", "labels": {}}, "spec": value}).encode()
    tracemalloc.start()
    try:
        raw = loads(text)
        allocated = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert allocated <= estimate_size(raw) <= 2 * allocated
