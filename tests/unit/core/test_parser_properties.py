"""Feed generated input to opkit's parsers: each returns a value or raises its documented error."""

import contextlib
import decimal
import json

import pytest
import yaml
from hypothesis import example, given
from hypothesis import strategies as st

from opkit._apiserver import jsonpath
from opkit._apiserver.embedded import manifests
from opkit._apiserver.http.protobuf import decoding, wire
from opkit._core.api import quantities
from opkit._core.api.selector import FieldSelector, LabelSelector
from opkit._files import limits
from opkit._files.reader import FileError, read_documents
from opkit.schema import Quantity


def made_of(*pieces):
    """Generate strings from the tokens of a grammar, which get further into a parser than arbitrary text does."""
    return st.lists(st.sampled_from(pieces), max_size=12).map("".join) | st.text(max_size=12)


def values(keys, strings):
    scalars = st.none() | st.booleans() | st.integers(-(2**63), 2**63 - 1) | strings
    return st.recursive(
        scalars, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(keys, inner, max_size=4), max_leaves=10
    )


JSON = values(st.sampled_from("ab"), st.text(max_size=3))


@given(made_of("a", "b.c/d", "1", "-1", "٣", " ", ",", "=", "==", "!=", "!", "<", ">", " in ", " notin ", "(", ")"))
@example("a" + " " * 1_000_000)
@example("a>" + "9" * 10_000)
@example("a." * 100_000 + "/b")
def test_label_selector_strings(text):
    try:
        selector = LabelSelector.parse(text)
    except ValueError:
        return
    assert LabelSelector.parse(str(selector)) == selector
    assert selector.matches({"a": "9" * 10_000}) in (True, False)


EXPRESSIONS = st.fixed_dictionaries(
    {
        "key": st.just("a") | JSON,
        "operator": st.sampled_from(["In", "NotIn", "Exists", "DoesNotExist"]) | JSON,
        "values": st.just(["b"]) | JSON,
    }
)


@given(st.fixed_dictionaries({}, optional={"matchLabels": JSON, "matchExpressions": st.lists(EXPRESSIONS) | JSON}))
@example({1: "a"})
@example({"matchExpressions": [{"key": "a", "operator": "Exists", "values": ["b"]}]})
def test_label_selector_mappings(mapping):
    try:
        selector = LabelSelector.parse(mapping)
    except ValueError:
        return
    assert LabelSelector.parse(str(selector)) == selector


@given(made_of("a", "a.b", ".", " ", ",", "=", "==", "!=", "!", "\\", "\\,", "\\=", "\\\\", "\n"), JSON)
@example(" " * 100_000 + "a" * 100_000 + " " * 100_000, None)
def test_field_selectors(text, value):
    try:
        selector = FieldSelector.parse(text)
    except ValueError:
        return
    assert FieldSelector.parse(str(selector)) == selector
    assert selector.matches({"a": value}) in (True, False)


@given(
    st.from_regex(r"[-+]?[0-9]{0,30}\.?[0-9]{0,12}([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]{1,10})?", fullmatch=True)
    | made_of("0", "1", "999999999", ".", "-", "e", "E", "i", "K", "m")
)
@example("1e999999999")
@example("1e-999999999")
@example("0e999999999")
@example("1e1000")
@example("9" * 1_000_000)
def test_quantities(text):
    try:
        nanos = quantities.value(text)
    except ValueError:
        return
    assert quantities.value(quantities.canonical(text)) == nanos
    assert Quantity(text).value == decimal.Decimal(f"{nanos}e-9")


@given(st.integers(-(10**12), 10**12))
@example(100)
@example(300)
def test_quantities_compare_with_floats(millis):
    quantity, number = Quantity(f"{millis}m"), millis / 1000
    assert number <= quantity <= number and not quantity < number and not quantity > number
    assert (millis - 1) / 1000 < quantity < (millis + 1) / 1000


@pytest.mark.full
@given(
    made_of(
        *(".a", ".b", ".", "..", ".*", "[", "]", "[0]", "[-1]", "[*]", "[1:]", "[::0]", "[0,1]", "['a']", "[?(", ")]"),
        *("[?(@.a)]", "[?(@.a==1)]", "[?(@<'b')]", "@", "==", ">", "1", "1.5", "-", '"', "'", "\\", "true", " ", "{"),
    ),
    JSON,
)
@example("[0,0]" * 60, json.loads("[" * 61 + "]" * 61))
@example("..a" * 40, json.loads('{"a":' * 90 + "1" + "}" * 90))
@example("[?(" * 10_000 + "@" + ")]" * 10_000, [])
@example(f"[{'9' * 10_000}]", [])
@example('[?(@=="\\777\\q")]', ["a"])
@example('[?(@=="\\777")]', ["a"])
def test_jsonpath(path, document):
    found = jsonpath.find(document, path, nulls=True)
    assert jsonpath.is_valid(path) or found == []
    assert all(isinstance(jsonpath.show(value), str) for value in found)


def messages(inner):
    fields = st.lists(st.tuples(st.integers(1, 8), inner), max_size=4)
    return fields.map(lambda pairs: b"".join(wire.field(number, value) for number, value in pairs))


LEAVES = st.integers(0, 2**64 - 1) | st.binary(max_size=8) | st.sampled_from([b"NaN", b"1e999", b"[" * 5000, b"{}"])
KINDS = [
    ("v1", "Pod"),
    ("v1", "Service"),
    ("v1", "Secret"),
    ("apps/v1", "ControllerRevision"),
    ("coordination.k8s.io/v1", "Lease"),
    ("apiextensions.k8s.io/v1", "CustomResourceDefinition"),
]


@given(st.sampled_from(KINDS), messages(st.recursive(LEAVES, messages, max_leaves=8)), st.none() | st.integers(0, 60))
@example(("apps/v1", "ControllerRevision"), wire.field(2, wire.field(1, b"[" * 100_000)), None)
@example(("apps/v1", "ControllerRevision"), wire.field(2, wire.field(1, b"NaN")), None)
def test_protobuf(kind, message, length):
    names = wire.field(1, kind[0]) + wire.field(2, kind[1])
    try:
        body = decoding.decode((decoding.MAGIC + wire.field(1, names) + wire.field(2, message))[:length])
    except ValueError:
        return
    assert json.loads(json.dumps(body, allow_nan=False))["kind"] == kind[1]


@pytest.fixture(scope="module")
def path(tmp_path_factory):
    return tmp_path_factory.mktemp("properties") / "input.yaml"


YAML = made_of(
    *("a", ": ", "- ", "\n", "  ", "\t", "---\n", "[", "]", "{", "}", ",", '"', "'", "? ", "|\n", "#", "%YAML 1.1\n"),
    *("&x ", "*x ", "<<: ", "!!int ", "!!binary ", "!!float ", "! ", "é", "\ufeff", "0x", "1e999", "9" * 399, ".inf"),
    *('"\\ud800"', '"\\U99999999"', '{"a":', "NaN", "kind: List\n", "items: ", "metadata: "),
)


@given(st.builds(str.encode, YAML, st.sampled_from(["utf-8", "utf-16"])) | st.binary(max_size=20))
@example(b"a: " + b"9" * 399)
@example(b'{"a": ' + b"9" * 100_000 + b"}")
@example("a: !!binary é".encode())
def test_files(path, content):
    path.write_bytes(content)
    with contextlib.suppress(manifests.ManifestError):
        assert all(body["metadata"]["name"] for body in manifests.load([path]))
    try:
        documents = read_documents(path)
    except FileError as error:
        assert str(error).startswith(str(path)) and "\n" not in str(error)
        return
    limits.check_depth(documents, below=-1)
    assert json.loads(json.dumps(documents, allow_nan=False)) == documents


@given(st.lists(st.dictionaries(st.text(max_size=3), JSON, max_size=3), min_size=1, max_size=3), st.booleans())
def test_written_documents_are_read_back(path, documents, as_json):
    class Dumper(yaml.SafeDumper):
        """Quote all strings, because PyYAML does not know that kubectl reads `y` as a boolean."""

    Dumper.add_representer(str, lambda dumper, text: dumper.represent_scalar("tag:yaml.org,2002:str", text, '"'))
    text = "\n".join(map(json.dumps, documents)) if as_json else yaml.dump_all(documents, Dumper=Dumper)
    path.write_text(text, "utf-16", newline="\r\n")
    assert read_documents(path) == documents
