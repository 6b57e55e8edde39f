"""Test that JSON decodes to the same result as with the standard library."""

import json

import pytest

from opkit._client.decoding import decode

EVENT = {"type": "ADDED", "object": {"n": 2**63 - 1, "x": 1.5, "text": "漢字 😀", "none": None, "list": [True, {}]}}


def test_values_match_the_standard_library():
    assert decode(json.dumps(EVENT).encode()) == EVENT


@pytest.mark.parametrize("text", [b'"\\ud800"', b"NaN"], ids=["half-a-surrogate-pair", "nan"])
def test_input_that_a_strict_library_rejects_is_still_decoded(text):
    """One unusual string in one object must not end a watch."""
    assert repr(decode(text)) == repr(json.loads(text))


@pytest.mark.parametrize("text", [b"123456789012345680000", b"-9223372036854775809", b"1.0", b"1e21", b"1e400", b"-0"])
def test_numbers_have_the_same_type_and_value_as_in_a_watch_event(text):
    assert repr(decode(text)) == repr(json.loads(text))


@pytest.mark.parametrize("text", [b' {"a": 1}\r\n', b'\xef\xbb\xbf{"a": 1}', '{"a": 1}'.encode("utf-16")])
def test_whitespace_and_encodings_are_handled(text):
    assert decode(text) == {"a": 1}


@pytest.mark.parametrize("text", [b"{", b"", b"{} {}"])
def test_invalid_json_raises_value_error(text):
    with pytest.raises(ValueError):
        decode(text)
