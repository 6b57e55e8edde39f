"""Test that JSON decodes to the same result with any library."""

import json

import pytest

from opkit._client.decoding import decode, with_json_fallback

EVENT = {"type": "ADDED", "object": {"n": 2**63 - 1, "x": 1.5, "text": "漢字 😀", "none": None, "list": [True, {}]}}


def test_values_match_the_standard_library():
    assert decode(json.dumps(EVENT).encode()) == EVENT


@pytest.mark.parametrize("text", [b'"\\ud800"', b"NaN"], ids=["half-a-surrogate-pair", "nan"])
def test_input_that_a_strict_library_rejects_is_still_decoded(text):
    """One unusual string in one object must not end a watch."""
    assert repr(decode(text)) == repr(json.loads(text))


def test_standard_library_is_only_a_fallback():

    def refusing(text):
        if text == b"1":
            raise ValueError("refused")
        return "fast"

    assert (with_json_fallback(refusing)(b"1"), with_json_fallback(refusing)(b"2")) == (1, "fast")


@pytest.mark.parametrize("text", [b' {"a": 1}\r\n', b'\xef\xbb\xbf{"a": 1}', '{"a": 1}'.encode("utf-16")])
def test_whitespace_and_encodings_are_handled(text):
    assert decode(text) == {"a": 1}


@pytest.mark.parametrize("text", [b"{", b"", b"{} {}"])
def test_invalid_json_raises_value_error(text):
    with pytest.raises(ValueError):
        decode(text)
