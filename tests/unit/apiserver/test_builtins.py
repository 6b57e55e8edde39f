"""How values of built-in kinds are read."""

import subprocess
import sys

import pytest

from opkit._apiserver.builtins import scalars, types
from opkit._apiserver.builtins.decoding import Unreadable, decode
from opkit._core.api import quantities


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
def test_quantities(text, expected):
    """The form in which Go writes them."""
    assert quantities.canonical(text) == expected


def test_resources_have_three_decimals():
    """The rest is rounded up: who asks for something gets something."""
    assert quantities.canonical("0.0001", is_resource=True) == "1m"


@pytest.mark.parametrize("text", ["", "abc", "1..2", "1 ", "1Kii", "--1"])
def test_nonsense_is_no_quantity(text):
    """It is told from a number that is only odd."""
    with pytest.raises(ValueError):
        quantities.canonical(text)


@pytest.mark.parametrize(
    ("read", "text", "expected"),
    [
        (scalars.time, "2020-01-01T02:00:00.5+02:00", "2020-01-01T00:00:00Z"),
        (scalars.micro_time, "2020-01-01T02:00:00.123456+02:00", "2020-01-01T00:00:00.123456Z"),
        (scalars.encoded, "YQ=\n=", "YQ=="),
    ],
)
def test_scalars(read, text, expected):
    """Times are given back in UTC, bytes without the ends of lines."""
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
def test_times_that_are_none(text, problem):
    """Told in Go's words."""
    with pytest.raises(ValueError, match=problem):
        scalars.time(text)


def test_paths_of_unknown_fields():
    """Each as a server names it, though it is dropped."""
    unknown = []
    volume = {"name": "a", "secret": {"foo": 1}, "bar": 1}
    given = {"spec": {"template": {"spec": {"volumes": [volume]}}, "baz": {"a": 1}}, "x": 1}
    made = decode("apps.v1.Deployment", given, unknown)
    volumes = "spec.template.spec.volumes[0]"
    assert unknown == [f"{volumes}.secret.foo", f"{volumes}.bar", "spec.baz", "x"]
    assert made["spec"]["template"]["spec"]["volumes"] == [{"name": "a", "secret": {"defaultMode": 420}}]


def test_a_body_that_is_none():
    """It has no field to name."""
    with pytest.raises(Unreadable, match=r"array into Go value of type v1\.Pod"):
        decode("core.v1.Pod", [], [])


def test_all_types_can_be_read():
    """Each kind has a type, and each type's fields have types that are there."""
    for version, kind in types.kinds():
        type = types.kind_type(version, kind)
        decode(type.name, {}, [])
        assert type.fields.keys() >= {field.name for field in type.numbered.values() if field.name}


def test_the_table_is_read_when_it_is_needed():
    """Not by who imports opkit, or the simulation."""
    imported = "import opkit, opkit._apiserver.store; from opkit._apiserver.builtins import types"
    code = f"{imported}; print(types._lines.cache_info().misses)"
    assert subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout == "0\n"
