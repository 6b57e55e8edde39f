"""The text of manifests: what stands in them is read as it was meant, by Python and by kubectl."""

import json

import yaml
from hypothesis import given
from hypothesis import strategies as st

from opkit._cli.manifests.serialization import as_json, as_yaml

# What YAML 1.1 or Go's parser takes for a number, a truth, a date or nothing at all.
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
def test_python_reads_what_was_written(text):
    body = {"a": [text, {text: text}], "number": 1, "truth": True, "nothing": None}
    assert yaml.safe_load(as_yaml([body])) == body


def test_several_objects_are_several_documents_or_one_list():
    objects = [config_map(["a"]), config_map(["b"])]
    assert list(yaml.safe_load_all(as_yaml(objects))) == objects
    assert json.loads(as_json(objects)) == {"apiVersion": "v1", "kind": "List", "items": objects}
