"""The bodies of a store: packed or not, nobody sees a difference but the memory."""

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
def roomy(monkeypatch, unchanged_bodies):
    """Two bodies stay decoded, as more do in an operator."""
    monkeypatch.undo()
    monkeypatch.setattr(store, "OPEN", 2)
    return Bodies()


@given(raw=st.dictionaries(st.text(), JSON, max_size=4))
def test_a_body_comes_back_as_it_was(raw):
    """Order, large numbers and all of Unicode included."""
    kept = Bodies()
    kept.add("u", raw)
    assert is_packed(kept, "u")
    assert repr(kept.get("u")) == repr(raw)
    assert repr(kept.replace("u", {})) == repr(raw)
    assert kept.pop("u") == {} and not len(kept)


def test_what_was_in_use_last_stays_decoded(roomy):
    """The others are packed, and unpacked when they are asked for."""
    for number in range(4):
        roomy.add(f"u{number}", {"n": number})
    assert [is_packed(roomy, uid) for uid in roomy] == [True, True, False, False]
    assert roomy.get("u0") == {"n": 0}
    assert [is_packed(roomy, uid) for uid in roomy] == [False, True, True, False]


def test_what_was_replaced_or_has_gone_is_not_kept(roomy):
    """Else a large object that changes often would be in memory a thousand times."""

    class Body(dict):
        """One that can be watched."""

    made = [Body(n=number) for number in range(10)]
    seen = [weakref.ref(one) for one in made]
    roomy.add("u", made[0])
    for one in made[1:]:
        roomy.replace("u", one)
    del one, made
    assert [one() is not None for one in seen] == [False] * 9 + [True]
    roomy.pop("u")
    assert seen[-1]() is None


def test_what_cannot_be_packed_is_kept_as_it_is():
    """A cluster that is not a server may give more than plain JSON."""
    odd = {"n": object()}
    kept = Bodies()
    kept.add("u", odd)
    assert kept.get("u") is odd


def test_a_body_takes_less_than_its_json_and_a_half(roomy):
    """Though no two are alike."""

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
            roomy.add(str(number), body(number))
        size = tracemalloc.get_traced_memory()[0] / 2000
    finally:
        tracemalloc.stop()
    assert size < 1.5 * length
