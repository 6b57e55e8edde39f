"""Test decoding the values of built-in kinds."""

import subprocess
import sys

import pytest

from opkit._core.api import quantities
from opkit._kubemodel import scalars, types
from opkit._kubemodel.decoding import DecodeError, decode


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("1000m", "1"),
        ("2048Mi", "2Gi"),
        ("1.5Gi", "1536Mi"),
        ("0.5Ki", "512"),
        ("1e3", "1e3"),
        ("12e2", "1200"),
        ("0.0000000001", "1n"),
        ("+5", "5"),
        ("-1.5", "-1500m"),
        ("0Ki", "0"),
        ("1500Ei", "9223372036854775807"),
        (".5", "500m"),
    ],
)
def test_quantities_are_canonicalized_as_in_go(text, expected):
    assert quantities.canonical(text) == expected


def test_resource_quantities_round_up_to_three_decimals():
    assert quantities.canonical("0.0001", is_resource=True) == "1m"


@pytest.mark.parametrize("text", ["", "abc", "1..2", "1 ", "1Kii", "--1"])
def test_invalid_quantity_is_rejected(text):
    with pytest.raises(ValueError):
        quantities.canonical(text)


@pytest.mark.parametrize(
    ("read", "text", "expected"),
    [
        (scalars.time, "2020-01-01T02:00:00.5+02:00", "2020-01-01T00:00:00Z"),
        (scalars.micro_time, "2020-01-01T02:00:00.123456+02:00", "2020-01-01T00:00:00.123456Z"),
        (scalars.normalize_base64, "YQ=\n=", "YQ=="),
    ],
)
def test_times_become_utc_and_base64_loses_line_breaks(read, text, expected):
    assert read(text) == expected


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("x", 'cannot parse "x" as "2006"'),
        ("2020-01-01", 'cannot parse "" as "T"'),
        ("2020-13-01T00:00:00Z", "month out of range"),
        ("2020-01-01T00:00:00Zx", 'extra text: "x"'),
    ],
)
def test_invalid_time_has_gos_error_message(text, problem):
    with pytest.raises(ValueError, match=problem):
        scalars.time(text)


def test_unknown_fields_are_dropped_and_reported_by_path():
    unknown = []
    volume = {"name": "a", "secret": {"foo": 1}, "bar": 1}
    given = {"spec": {"template": {"spec": {"volumes": [volume]}}, "baz": {"a": 1}}, "x": 1}
    made = decode("apps.v1.Deployment", given, unknown)
    volumes = "spec.template.spec.volumes[0]"
    assert unknown == [f"{volumes}.secret.foo", f"{volumes}.bar", "spec.baz", "x"]
    assert made["spec"]["template"]["spec"]["volumes"] == [{"name": "a", "secret": {"defaultMode": 420}}]


def test_body_that_is_not_an_object_is_rejected():
    with pytest.raises(DecodeError, match=r"array into Go value of type v1\.Pod"):
        decode("core.v1.Pod", [], [])


def test_every_built_in_type_decodes():
    for version, kind in types.kinds():
        type = types.kind_type(version, kind)
        decode(type.name, {}, [])
        assert type.fields.keys() >= {field.name for field in type.numbered.values() if field.name}


def test_type_table_is_not_loaded_on_import():
    imported = "import opkit, opkit._apiserver.store; from opkit._kubemodel import types"
    code = f"{imported}; print(types._lines.cache_info().misses)"
    assert subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout == "0\n"
