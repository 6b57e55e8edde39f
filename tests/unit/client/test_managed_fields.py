"""Test that decoding a list drops managedFields and nothing else."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from opkit._client.listing import decode_without_managed_fields

# An entry as the API server writes it for a list of ports and a set of strings.
ENTRY = {
    "manager": "kubectl",
    "operation": "Apply",
    "time": "2026-01-01T00:00:00Z",
    "fieldsV1": {"f:spec": {"f:ports": {'k:{"port":80,"protocol":"TCP"}': {".": {}}}, "f:words": {'v:"a"': {}}}},
}
BRACKETS = {"manager": "a]b", "fieldsV1": {'v:"]}"': {}, "v:[1]": {}, 'k:{"a":"],\\"name\\":"}': {}}}


def webapp(*entries, before=None, **fields):
    managed = {"managedFields": list(entries)} if entries else {}
    return {**(before or {}), "kind": "WebApp", "metadata": {"generation": 1, **managed, "name": "shop"}, **fields}


def text(value):
    return json.dumps(value, separators=(",", ":")).encode()


def without(raw):
    meta = {key: value for key, value in raw["metadata"].items() if key != "managedFields"}
    return {**raw, "metadata": meta}


def kept(*entries):
    """Return an embedded object, whose managedFields are data and must be kept."""
    return {"manifest": webapp(*entries)}


OBJECTS = [
    webapp(),
    webapp(ENTRY),
    webapp(ENTRY, ENTRY, spec={"n": [1, 2]}),
    webapp(BRACKETS, spec={"n": 1}),
    webapp(ENTRY, BRACKETS, ENTRY, status={}),
    webapp(ENTRY, spec=kept(ENTRY)),
    webapp(spec=kept(ENTRY)),
    webapp(ENTRY, before={"data": kept(ENTRY, BRACKETS)}),
    webapp(ENTRY, spec={"text": '"managedFields":[{"a":1}]', "managedFields": 0}),
]


@pytest.mark.parametrize("raw", OBJECTS)
def test_an_object_keeps_all_but_the_managed_fields(raw):
    assert without(decode_without_managed_fields(text([raw]))[0]) == without(raw)


def test_managed_fields_are_removed_before_decoding():
    """Decoding and then discarding them would take half of the time."""
    assert "managedFields" not in decode_without_managed_fields(text([OBJECTS[1], OBJECTS[1]]))[1]["metadata"]


def test_a_list_shows_all_but_the_managed_fields():
    for others in (OBJECTS, OBJECTS[:3], OBJECTS[1:2]):
        assert list(map(without, decode_without_managed_fields(text(others)))) == list(map(without, others))


@pytest.mark.parametrize(
    "line", [b"{", b'{"managedFields":[', b'{"metadata":{"managedFields":[]}', b'"managedFields":[]']
)
def test_invalid_json_is_rejected(line):
    with pytest.raises(ValueError):
        decode_without_managed_fields(line)


@pytest.mark.parametrize("value", [[], {}, 0, [1], {"type": "ERROR", "object": None}, {"managedFields": []}])
def test_other_json_values_are_returned_unchanged(value):
    assert decode_without_managed_fields(text(value)) == value


JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(alphabet='a]["\\:,{}é'),
    lambda inside: (
        st.lists(inside, max_size=3)
        | st.dictionaries(st.sampled_from(["managedFields", "metadata", "a]", '"', "spec"]), inside, max_size=3)
    ),
    max_leaves=12,
)


@given(st.lists(st.tuples(st.lists(JSON, min_size=1, max_size=3), JSON), min_size=1, max_size=3), st.booleans())
def test_arbitrary_managed_fields_never_corrupt_other_fields(parts, is_first):
    bodies = [webapp(*fields, spec=other) for fields, other in parts]
    if is_first:
        bodies = [{"spec": raw.pop("spec"), **raw} for raw in bodies]
    assert list(map(without, decode_without_managed_fields(text(bodies)))) == list(map(without, bodies))
