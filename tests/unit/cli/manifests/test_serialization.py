"""Test that serialized manifests are parsed back unchanged."""

import json

import yaml
from hypothesis import given
from hypothesis import strategies as st

from opkit._generate.manifests.serialization import as_json, as_yaml

# Strings that YAML 1.1 or Go's parser reads as a number, boolean, date or null.
WORDS = [
    *("y", "n", "Y", "N", "yes", "No", "on", "OFF", "true", "False", "null", "~", "=", "<<"),
    *("1e3", "12e4567", "0o7", "0x1F", "1:30", "2030-01-01", ".inf", ".NaN"),
]

TEXTS = st.one_of(
    st.text(st.characters(codec="utf-8", exclude_categories=["Cs"], exclude_characters="\x00")),
    st.from_regex(r"[-+.0-9][-+._:0-9eEoOxXbBinfaT]{0,8}", fullmatch=True),
    st.sampled_from(
        [
            "y",
            "n",
            "Y",
            "N",
            "yes",
            "No",
            "on",
            "OFF",
            "true",
            "False",
            "null",
            "~",
            "=",
            "<<",
            "1e3",
            "12e4567",
            "0o7",
            "0x1F",
            "1:30",
            "2030-01-01",
            ".inf",
            ".NaN",
        ]
    ),
    st.lists(st.sampled_from(["", " ", "a", "a: b", "# c", "- d", "é", "e "]), max_size=4).map("\n".join),
)


def config_map(texts):
    data = {f"key-{number}": text for number, text in enumerate(texts)}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "texts"}, "data": data}


@given(TEXTS)
def test_strings_round_trip_through_pyyaml(text):
    body = {"a": [text, {text: text}], "number": 1, "truth": True, "nothing": None}
    assert yaml.safe_load(as_yaml([body])) == body


def test_several_objects_become_yaml_documents_or_a_json_list():
    objects = [config_map(["a"]), config_map(["b"])]
    assert list(yaml.safe_load_all(as_yaml(objects))) == objects
    assert json.loads(as_json(objects)) == {"apiVersion": "v1", "kind": "List", "items": objects}
