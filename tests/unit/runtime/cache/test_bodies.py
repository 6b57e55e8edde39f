"""Test that serializing cached bodies changes only their memory use."""

import gc
import tracemalloc
import weakref

import pytest
from hypothesis import given
from hypothesis import strategies as st

from opkit._runtime.cache import store
from opkit._runtime.cache.store import Bodies

JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False) | st.text(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(), inner, max_size=3),
)


def is_packed(kept, uid):
    return isinstance(kept._kept[uid], bytes)


@pytest.fixture
def cache(monkeypatch, unchanged_bodies):
    """Return a body cache that keeps two bodies decoded."""
    monkeypatch.undo()
    monkeypatch.setattr(store, "MAX_DECODED", 2)
    return Bodies()


@pytest.mark.usefixtures("serialized_bodies")
@given(raw=st.dictionaries(st.text(), JSON, max_size=4))
def test_body_round_trips_unchanged(raw):
    """Includes key order, large numbers and all of Unicode."""
    kept = Bodies()
    kept.add("u", raw)
    assert is_packed(kept, "u")
    assert repr(kept.get("u")) == repr(raw)
    assert repr(kept.replace("u", {})) == repr(raw)
    assert kept.pop("u") == {} and not len(kept)


def test_most_recently_used_bodies_stay_decoded(cache):
    for number in range(4):
        cache.add(f"u{number}", {"n": number})
    assert [is_packed(cache, uid) for uid in cache] == [True, True, False, False]
    assert cache.get("u0") == {"n": 0}
    assert [is_packed(cache, uid) for uid in cache] == [False, True, True, False]


def test_replaced_and_removed_bodies_are_released(cache):

    class Body(dict):
        """A dict that supports weak references."""

    made = [Body(n=number) for number in range(10)]
    seen = [weakref.ref(one) for one in made]
    cache.add("u", made[0])
    for one in made[1:]:
        cache.replace("u", one)
    del one, made
    assert [one() is not None for one in seen] == [False] * 9 + [True]
    cache.pop("u")
    assert seen[-1]() is None


def test_unserializable_body_is_stored_as_is(serialized_bodies):
    odd = {"n": object()}
    kept = Bodies()
    kept.add("u", odd)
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
            cache.add(str(number), body(number))
        size = tracemalloc.get_traced_memory()[0] / 2000
    finally:
        tracemalloc.stop()
    assert size < 1.5 * length
