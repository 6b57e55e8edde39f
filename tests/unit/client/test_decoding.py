"""Decoding: one result, whichever library does it."""

import json

import pytest

from opkit._client.decoding import decode, fallback

EVENT = {"type": "ADDED", "object": {"n": 2**63 - 1, "x": 1.5, "text": "漢字 😀", "none": None, "list": [True, {}]}}


def test_values_are_those_of_the_standard_library():
    """Large integers and all of Unicode included."""
    assert decode(json.dumps(EVENT).encode()) == EVENT


@pytest.mark.parametrize("text", [b'"\\ud800"', b"NaN"], ids=["half-a-surrogate-pair", "nan"])
def test_what_a_strict_library_refuses_is_decoded_all_the_same(text):
    """One odd string in one object must not end a stream."""
    assert repr(decode(text)) == repr(json.loads(text))


def test_the_standard_library_is_asked_only_about_what_was_refused():
    """The fast one has the first word."""

    def refusing(text):
        if text == b"1":
            raise ValueError("refused")
        return "fast"

    assert (fallback(refusing)(b"1"), fallback(refusing)(b"2")) == (1, "fast")


@pytest.mark.parametrize("text", [b' {"a": 1}\r\n', b'\xef\xbb\xbf{"a": 1}', '{"a": 1}'.encode("utf-16")])
def test_blanks_and_encodings_do_not_matter(text):
    """As the standard library has it."""
    assert decode(text) == {"a": 1}


@pytest.mark.parametrize("text", [b"{", b"", b"{} {}"])
def test_what_nobody_can_decode_is_a_value_error(text):
    """Whoever asked says whose fault it is."""
    with pytest.raises(ValueError):
        decode(text)
