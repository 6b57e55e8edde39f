"""Test the conversion of Python types to structural CRD schemas, with its warnings and errors."""

import datetime
import decimal
import enum
import ipaddress
import uuid
from collections.abc import Callable
from typing import Annotated, Any, Literal

import pydantic
import pytest
from pydantic import BaseModel, ConfigDict, Field
from pydantic.alias_generators import to_camel

from opkit import schema
from opkit._crd.changes import changes
from opkit._crd.schemas.json_schemas import json_schema
from opkit._crd.schemas.structural import StructuralSchema, unbounded_rules

INTEGER = {"format": "int64", "type": "integer"}
TEXT = {"type": "string"}
ANYTHING = {"x-kubernetes-preserve-unknown-fields": True}


class Tier(enum.Enum):
    GOLD = "gold"
    SILVER = "silver"


class Port(BaseModel):
    name: str
    port: Annotated[int, Field(ge=1, le=65535)] = 80


class Http(BaseModel):
    kind: Literal["http"]
    path: str = "/"
    host: str


class Tcp(BaseModel):
    kind: Literal["tcp"] = "tcp"
    port: int


class Node(BaseModel):
    children: list[Node] = []


class Free(BaseModel):
    model_config = ConfigDict(extra="allow")
    known: int = 1


class Ahead(BaseModel):
    model_config = ConfigDict(regex_engine="python-re")
    name: Annotated[str, Field(pattern="^(?!a)")]


class Renamed(BaseModel):
    out: int = Field(default=1, serialization_alias="outValue")


class YamlNames(BaseModel):
    n: int = 1


class Strict(BaseModel):
    model_config = ConfigDict(extra="forbid")
    known: int = 1


@schema.rule("self.port > 1", message="too small")
class Ruled(BaseModel):
    port: int


PORT = {
    "type": "object",
    "properties": {"name": TEXT, "port": {**INTEGER, "default": 80, "maximum": 65535, "minimum": 1}},
    "required": ["name"],
}
PROBE = {
    "type": "object",
    "properties": {"kind": {"enum": ["http", "tcp"], "type": "string"}, "path": TEXT, "host": TEXT, "port": INTEGER},
    "required": ["kind"],
    "oneOf": [
        {"properties": {"kind": {"enum": ["http"]}}, "required": ["kind", "host"]},
        {"properties": {"kind": {"enum": ["tcp"]}}, "required": ["kind", "port"]},
    ],
}


def field(type_, default=...):
    """Return the structural schema of a model with one field of this type."""
    model = pydantic.create_model("Spec", f=(type_, default))
    return StructuralSchema(json_schema(model), "Spec")


@pytest.mark.full(keep=2)
@pytest.mark.parametrize(
    ("type_", "expected"),
    [
        (str, TEXT),
        (int, INTEGER),
        (float, {"type": "number"}),
        (bool, {"type": "boolean"}),
        (Any, ANYTHING),
        (dict, {"type": "object", **ANYTHING}),
        (dict[str, Any], {"type": "object", **ANYTHING}),
        (dict[str, int], {"type": "object", "additionalProperties": INTEGER}),
        (list[str], {"type": "array", "items": TEXT}),
        (list[Any], {"type": "array", "items": ANYTHING}),
        (tuple[int, int], {"type": "array", "items": INTEGER, "minItems": 2, "maxItems": 2}),
        (set[str], {"type": "array", "items": TEXT, "x-kubernetes-list-type": "set"}),
        (frozenset[int], {"type": "array", "items": INTEGER, "x-kubernetes-list-type": "set"}),
        (Tier, {"type": "string", "enum": ["gold", "silver"]}),
        (Literal["a"], {"type": "string", "enum": ["a"]}),
        (Literal[1, 2], {**INTEGER, "enum": [1, 2]}),
        (Literal["a"] | Literal["b"], {"type": "string", "enum": ["a", "b"]}),
        (int | str, {"anyOf": [{"type": "integer"}, TEXT], "x-kubernetes-int-or-string": True}),
        (int | float, {"type": "number"}),
        (ipaddress.IPv4Address | ipaddress.IPv6Address, TEXT),
        (decimal.Decimal, TEXT),
        (pydantic.Base64Bytes, {"type": "string", "format": "byte"}),
        (datetime.date, {"type": "string", "format": "date"}),
        (pydantic.AwareDatetime, {"type": "string", "format": "date-time"}),
        (datetime.time, TEXT),
        (uuid.UUID, {"type": "string", "format": "uuid"}),
        (ipaddress.IPv4Address, {"type": "string", "format": "ipv4"}),
        (ipaddress.IPv4Network, {"type": "string", "format": "cidr"}),
        (pydantic.SecretStr, {"type": "string", "format": "password"}),
        (
            Annotated[int, Field(gt=0, lt=9)],
            {**INTEGER, "minimum": 0, "exclusiveMinimum": True, "maximum": 9, "exclusiveMaximum": True},
        ),
        (Annotated[int, Field(gt=0, ge=1)], {**INTEGER, "minimum": 1}),
        (Annotated[int, Field(multiple_of=5)], {**INTEGER, "multipleOf": 5}),
        (
            Annotated[str, Field(min_length=1, max_length=5, pattern="^a+$")],
            {"type": "string", "minLength": 1, "maxLength": 5, "pattern": "^a+$"},
        ),
        (Annotated[str, Field(description="What it is.")], {"type": "string", "description": "What it is."}),
        (Port, PORT),
        (Annotated[Http | Tcp, Field(discriminator="kind")], PROBE),
        (Free, {"type": "object", "properties": {"known": {**INTEGER, "default": 1}}, **ANYTHING}),
        (
            Ruled,
            {
                "type": "object",
                "properties": {"port": INTEGER},
                "required": ["port"],
                "x-kubernetes-validations": [{"rule": "self.port > 1", "message": "too small"}],
            },
        ),
        (schema.Duration, {"type": "string", "format": "duration"}),
        (
            Annotated[list[Port], schema.list_map("name")],
            {"type": "array", "items": PORT, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]},
        ),
        (Annotated[list[str], schema.list_set()], {"type": "array", "items": TEXT, "x-kubernetes-list-type": "set"}),
        (Annotated[list[Port], schema.atomic()], {"type": "array", "items": PORT, "x-kubernetes-list-type": "atomic"}),
        (Annotated[Port, schema.atomic()], {**PORT, "x-kubernetes-map-type": "atomic"}),
        (Annotated[list[Node], schema.anything()], ANYTHING),
        (Annotated[dict, schema.embedded()], {"type": "object", "x-kubernetes-embedded-resource": True, **ANYTHING}),
        (
            Annotated[str, schema.int_or_string()],
            {"anyOf": [{"type": "integer"}, TEXT], "x-kubernetes-int-or-string": True},
        ),
        (Annotated[str, schema.rule("self != ''")], {**TEXT, "x-kubernetes-validations": [{"rule": "self != ''"}]}),
    ],
)
def test_supported_types_convert_without_warnings(type_, expected):
    found = field(type_)
    assert found.schema["properties"]["f"] == expected
    assert (found.notes, found.problems) == ([], [])


@pytest.mark.parametrize(
    ("type_", "default", "expected"),
    [
        (str | None, None, TEXT),
        (str | None, ..., {**TEXT, "nullable": True}),
        (str | None, "x", {**TEXT, "nullable": True, "default": "x"}),
        (Annotated[str | None, schema.nullable()], None, {**TEXT, "nullable": True}),
        (Tier | None, None, {"type": "string", "enum": ["gold", "silver"]}),
        (Literal["a", None], None, {"type": "string", "enum": ["a"]}),
        (Port | None, None, PORT),
        (decimal.Decimal | None, None, TEXT),
        (int | str | None, None, {"anyOf": [{"type": "integer"}, TEXT], "x-kubernetes-int-or-string": True}),
        (Annotated[Http | Tcp, Field(discriminator="kind")] | None, None, PROBE),
        (Tier, Tier.GOLD, {"type": "string", "enum": ["gold", "silver"], "default": "gold"}),
        (
            set[str],
            {"b", "a"},
            {"type": "array", "items": TEXT, "x-kubernetes-list-type": "set", "default": ["a", "b"]},
        ),
        (Port, Port(name="web"), {**PORT, "default": {"name": "web", "port": 80}}),
        (schema.Duration, datetime.timedelta(minutes=90), {"type": "string", "format": "duration", "default": "1h30m"}),
        (Annotated[int, schema.no_default()], 5, INTEGER),
    ],
)
def test_nullable_and_default_follow_the_field_default(type_, default, expected):
    """The API server treats null in an optional field as absent, so that field need not be nullable."""
    found = field(type_, default)
    assert found.schema["properties"]["f"] == expected
    assert (found.notes, found.problems) == ([], [])


@pytest.mark.parametrize(
    ("type_", "problem"),
    [
        (Node, "Spec.f.children[]: Node is recursive, which a CRD can't express"),
        (int | bool, "Spec.f: a CRD can't express a union of these types"),
        (Http | Port, "Spec.f: a CRD can't express a union of these types"),
        (Literal["a"] | int, "Spec.f: a CRD can't express a union of enum values and other types"),
        (Literal["a", 1], "Spec.f: a CRD can't express an enum of mixed types"),
        (Tier | None, "Spec.f: an enum can't be nullable in a CRD: give the field the default None"),
        (tuple[int, str], "Spec.f: a CRD can't express a tuple with items of different types"),
        (set[tuple[int, int]], "Spec.f: a set must hold strings or numbers"),
        (Callable[[], int], "Spec.f: the field's type has no JSON equivalent"),
        (Ahead, "Spec.f.name: the API server rejects the pattern '^(?!a)'"),
        (Annotated[list[Port], schema.list_map("port", "host")], "Spec.f: list_map needs 'host' to be"),
        (Annotated[str, schema.atomic()], "Spec.f: atomic() is for lists and objects"),
        (Renamed, "Spec.f.out: the field is read as out and written as outValue: give it one alias"),
    ],
)
def test_types_that_a_crd_cannot_express_are_rejected(type_, problem):
    (found,) = field(type_).problems
    assert found.startswith(problem)


@pytest.mark.parametrize(
    ("type_", "note"),
    [
        (datetime.datetime, "Spec.f: the API server rejects times without a time zone"),
        (bytes, "Spec.f: the API server requires base64 for this field, which the type bytes would not decode"),
        (Annotated[decimal.Decimal, Field(ge=1)], "Spec.f: the API server does not check the bounds"),
        (datetime.timedelta, "Spec.f: timedelta can't parse durations such as 1h30m"),
        (Strict, "Spec.f: the API server prunes unknown fields instead of rejecting them"),
        (YamlNames, "Spec.f: YAML reads the field name n as a boolean or null"),
        (dict[Annotated[str, Field(pattern="^a")], int], "Spec.f: the API server does not check the keys"),
    ],
)
def test_types_that_behave_differently_in_a_crd_cause_a_warning(type_, note):
    found = field(type_)
    assert [one for one in found.notes if one.startswith(note)]
    assert found.problems == []


def test_a_list_of_items_with_names_causes_no_warning():
    """A name may be optional, or may repeat."""
    assert field(list[Port]).notes == []


def test_optional_enum_with_a_default_causes_a_warning():
    found = field(Tier | None, Tier.GOLD)
    assert found.schema["properties"]["f"] == {"type": "string", "enum": ["gold", "silver"], "default": "gold"}
    assert found.notes == ["Spec.f: a null is replaced with the default, because an enum can't be nullable in a CRD"]


def test_union_members_with_conflicting_fields_are_rejected():
    other = pydantic.create_model("Other", kind=(Literal["other"], ...), port=(str, ...))
    (problem,) = field(Annotated[Tcp | other, Field(discriminator="kind")]).problems
    assert problem == "Spec.f: port has a different schema in another model of the union: rename one of them"


def test_status_schema_has_no_defaults():
    """Otherwise the API server would fill in a status that no controller reported."""
    found = StructuralSchema(json_schema(Port), "Status", has_defaults=False).schema["properties"]["port"]
    assert "default" not in found


def test_computed_fields_are_in_the_schema_under_their_aliases():

    class Status(BaseModel):
        model_config = ConfigDict(alias_generator=to_camel)
        ready: int = 0

        @pydantic.computed_field
        @property
        def is_ready(self) -> bool:
            return self.ready > 0

    assert field(Status).schema["properties"]["f"]["properties"]["isReady"] == {"type": "boolean"}
    assert changes({}, Status(ready=1)) == {"ready": 1, "isReady": True}


def test_schema_uses_field_aliases():
    model = pydantic.create_model("Spec", ready_replicas=(int, Field(alias="readyReplicas")))
    assert StructuralSchema(json_schema(model), "Spec").schema["required"] == ["readyReplicas"]


@pytest.mark.parametrize(
    ("type_", "rule", "is_costly"),
    [
        (list[str], "self.all(x, x != '')", True),
        (Annotated[list[Annotated[str, Field(max_length=9)]], Field(max_length=9)], "self.all(x, x != '')", False),
        (list[str], "self != []", False),
        (dict[str, int], "self.all(key, key != '')", True),
        (int, "self in [1, 2]", False),
    ],
)
def test_cel_rules_over_unbounded_values_are_reported_as_costly(type_, rule, is_costly):
    """The API server estimates the cost from the maximum size of a value."""
    found = field(Annotated[type_, schema.rule(rule)]).schema
    assert list(unbounded_rules(found, "Spec")) == (["Spec.f"] if is_costly else [])


@pytest.mark.parametrize(
    ("rule", "is_costly"),
    [
        ("size(self.metadata.name) <= 52 && !self.metadata.name.contains('.')", False),
        ('self.metadata.name.matches("^[a-z]+$")', False),
        pytest.param(f"self.metadata.name.matches('{'a' * 124}')", False, id="longest-pattern"),
        pytest.param(f"self.metadata.name.matches('{'a' * 125}')", True, id="too-long-pattern"),
        ("self.metadata.name.contains(self.text)", True),
        ("self.metadata.name.contains('.') || self.text.matches('a')", True),
    ],
)
def test_a_search_of_the_name_is_not_costly(rule, is_costly):
    root = {"type": "object", "properties": {"text": {"type": "string"}}, "x-kubernetes-validations": [{"rule": rule}]}
    assert list(unbounded_rules(root, "Shop")) == (["Shop"] if is_costly else [])
