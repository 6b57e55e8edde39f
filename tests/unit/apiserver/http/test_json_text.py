"""Test that JSON bodies cause the same warnings and errors as on kube-apiserver."""

import pytest

from opkit._apiserver.http import json_text
from opkit._files import json_yaml


@pytest.mark.parametrize(
    ("text", "doubts"),
    [
        pytest.param('{"a": 1, "b": {"a": 1}}', (), id="none"),
        pytest.param('{"a": 1, "a": 1, "a": 1}', ("a",), id="reported-once"),
        pytest.param('{"spec": {"a": 1, "a": 2}, "kind": "x", "kind": "x"}', ("spec.a", "kind"), id="in-order"),
        pytest.param('{"l": [1, {"x": 1, "x": 2}, [{"y": 1, "y": 1}]]}', ("l[1].x", "l[2][0].y"), id="in-lists"),
        pytest.param('[{"value": 1, "value": 2}]', ("[0].value",), id="list-at-the-top"),
    ],
)
def test_duplicate_keys_are_reported_with_their_path(text, doubts):
    assert json_text.load(text.encode())[1] == tuple(f'duplicate field "{path}"' for path in doubts)


def test_last_duplicate_key_wins():
    assert json_text.load(b'{"a": {"b": 1}, "a": 2}')[0] == {"a": 2}


def test_duplicate_objects_are_merged_for_built_in_types():
    """Go decodes both into the same struct."""
    text = b'{"a": {"b": 1, "c": {"d": 1}}, "a": {"c": {"e": 2}}}'
    assert json_text.load(text, is_typed=True)[0] == {"a": {"b": 1, "c": {"d": 1, "e": 2}}}


def test_warnings_are_limited_to_100():
    text = "{" + ",".join(f'"k{number}": 1, "k{number}": 2' for number in range(300)) + "}"
    assert len(json_text.load(text.encode())[1]) == 100


@pytest.mark.parametrize("text", ["1", "9223372036854775808", "1" + "0" * 50, "0.5", "-1e-7", "1.0"])
def test_integers_and_floats_keep_their_type(text):
    found = json_text.load(f'{{"n": {text}}}'.encode())[0]["n"]
    assert (type(found), found) == ((float, float(text)) if "." in text or "e" in text else (int, int(text)))


@pytest.mark.parametrize("text", ["1e400", "-1e400", "9" * 400])
def test_out_of_range_numbers_are_rejected(text):
    with pytest.raises(json_text.OutOfRange, match="cannot unmarshal number"):
        json_text.load(text.encode())


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("", "unexpected end of JSON input"),
        ("{", "unexpected end of JSON input"),
        ('{"a": "b', "unexpected end of JSON input"),
        ("tr", "unexpected end of JSON input"),
        ("a: b", "invalid character 'a' looking for beginning of value"),
        ("[1,]", "invalid character ']' looking for beginning of value"),
        ('{"a":1,}', "invalid character '}' looking for beginning of object key string"),
        ("{a: 1}", "invalid character 'a' looking for beginning of object key string"),
        ('{"a" 1}', "invalid character '1' after object key"),
        ('{"a": [{}], "b": 1 "c"}', "invalid character '\"' after object key:value pair"),
        ('{"a": [1 2]}', "invalid character '2' after array element"),
        ("{}}", "invalid character '}' after top-level value"),
        ('{"a":tru}', "invalid character '}' in literal true (expecting 'e')"),
        ('"a\nb"', r"invalid character '\n' in string literal"),
        (r'"\q"', "invalid character 'q' in string escape code"),
        ("NaN", "invalid character 'N' looking for beginning of value"),
    ],
)
def test_syntax_errors_match_gos_messages(text, complaint):
    with pytest.raises(json_text.NotJson) as caught:
        json_text.load(text.encode())
    assert str(caught.value) == complaint


def test_duplicate_yaml_keys_are_reported_with_the_line_of_the_value():
    value, twins = json_yaml.load("a: {b: 1, b: 2}\nc: 1\nc:\n- 2\n")
    assert value == {"a": {"b": 2}, "c": [2]}
    assert twins == ['line 1: key "b" already set in map', 'line 4: key "c" already set in map']
