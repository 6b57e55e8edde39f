"""Test incremental decoding of list responses, for any chunk boundaries."""

import json
import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from opkit._client import listing
from opkit._client.listing import ListDecoder

NAMES = st.text('ab{}[],:"\\é漢\n', max_size=4)
VALUES = st.recursive(
    st.one_of(st.none(), st.booleans(), st.integers(-5, 5), NAMES),
    lambda inner: st.one_of(st.lists(inner, max_size=3), st.dictionaries(NAMES, inner, max_size=3)),
    max_leaves=8,
)


def thing(name, **fields):
    return {"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": name}, **fields}


def listed(items, **fields):
    return {"apiVersion": "example.com/v1", "items": items, "kind": "ThingList", "metadata": {"resourceVersion": "7"}}


def compact(value):
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode()


def decoded(text, cuts=()):
    """Return the objects decoded while the chunks arrive, and the remaining list."""
    decoder, early, begin = ListDecoder(), [], 0
    for cut in [*sorted(cuts), len(text)]:
        early += decoder.feed(text[begin:cut])
        begin = cut
    return early, decoder.end()


@pytest.fixture(autouse=True)
def eager(monkeypatch):
    """Make the decoder split its buffer after a few bytes."""
    monkeypatch.setattr(listing, "_ENOUGH", 8)


@pytest.mark.parametrize("shape", [thing, lambda name, **fields: {"metadata": {"name": name}, **fields}])
@given(data=st.data())
@pytest.mark.full(keep=1)
def test_any_chunking_decodes_to_the_same_list(shape, data):
    values = data.draw(st.lists(VALUES, max_size=5))
    text = compact(listed([shape(str(number), spec=value) for number, value in enumerate(values)]))
    early, rest = decoded(text, data.draw(st.sets(st.integers(0, len(text)), max_size=12)))
    assert {**rest, "items": [*early, *rest["items"]]} == json.loads(text)


@pytest.mark.parametrize("size", [1, 7, 64])
def test_objects_are_yielded_before_the_list_is_complete(size):
    """The last one is not: only the start of the next object marks the end of an object."""
    items = [thing(str(number), spec={"n": number}) for number in range(20)]
    text = compact(listed(items))
    early, rest = decoded(text, range(size, len(text), size))
    assert len(early) >= 18 and [*early, *rest["items"]] == items


def test_nested_objects_are_not_mistaken_for_list_items():
    items = [thing(str(number), spec=[thing("x"), thing("y")]) for number in range(5)]
    text = compact(listed(items))
    for cut in range(len(text)):
        early, rest = decoded(text, [cut])
        assert [*early, *rest["items"]] == items


@pytest.mark.parametrize(
    "text",
    [
        pytest.param(json.dumps(listed([thing("a"), thing("b")]), indent=1).encode(), id="spaces"),
        pytest.param(compact({**listed([{"zone": 1, **thing("a")}, thing("b")])}), id="unequal-beginnings"),
        pytest.param(compact({"x": {"items": [thing("c")]}, **listed([thing("a"), thing("b")])}), id="other-items"),
        pytest.param(compact({"kind": "Status", "code": 500}), id="no-list"),
        pytest.param(compact(listed(None)), id="null"),
        pytest.param(b"[]", id="no-object"),
    ],
)
def test_unexpected_layouts_are_decoded_at_the_end(text):
    early, rest = decoded(text, range(1, len(text)))
    whole = json.loads(text)
    if early:
        rest["items"] = [*early, *rest["items"]]
    assert rest == whole


@pytest.mark.parametrize("cut", [0, 1, 40, 150, 290])
def test_truncated_list_raises_value_error(cut):
    text = compact(listed([thing(str(number)) for number in range(5)]))[:cut]
    with pytest.raises(ValueError):
        decoded(text, range(1, len(text), 16))


def test_large_object_is_scanned_only_a_few_times(monkeypatch):
    """A scan for each chunk would take a minute for an object of several megabytes."""
    scanned = []
    monkeypatch.setattr(listing, "_ENOUGH", 1000)
    monkeypatch.setattr(ListDecoder, "_split", lambda self, text: scanned.append(len(text)) or ((), text))
    text = compact(listed([thing("a", spec="x" * 200_000)]))
    decoded(text, range(1000, len(text), 100))
    assert len(scanned) < 20


@pytest.mark.parametrize("shape", [thing, lambda name, **fields: {"metadata": {"name": name}, **fields}])
def test_object_with_many_false_boundaries_decodes_in_linear_time(monkeypatch, shape):
    """Any user could create such an object, so it must not block the event loop."""
    decoded_bytes = []
    real = listing.decode
    monkeypatch.setattr(listing, "_ENOUGH", 10_000)
    monkeypatch.setattr(listing, "decode", lambda text: decoded_bytes.append(len(text)) or real(text))
    evil = shape("evil", spec={"pad": "p" * 30_000, "all": [shape("x")] * 5_000})
    items = [shape("a"), shape("b"), evil, *(shape(str(number)) for number in range(1000))]
    text = compact(listed(items))
    early, rest = decoded(text, range(1000, len(text), 1000))
    assert [*early, *rest["items"]] == items and len(early) > 500
    assert sum(decoded_bytes) < 8 * len(text)


def test_long_list_decodes_from_random_chunks():
    chance = random.Random(1)
    items = [thing(str(number), spec={"text": "}," * chance.randrange(9)}) for number in range(1000)]
    text = compact(listed(items))
    early, rest = decoded(text, (chance.randrange(len(text)) for _ in range(300)))
    assert [*early, *rest["items"]] == items and len(early) > 900
