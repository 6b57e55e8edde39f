"""
Look up the fields, encodings and merge rules of the Go types of built-in kinds.

The data is in `types.json`, which `tests/e2e/kube/builtin_types/make.py` generates. Each type is decoded on first use.
"""

import dataclasses
import functools
import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

SCALARS = {
    "Quantity": "resource.Quantity",
    "IntOrString": "intstr.IntOrString",
    "RawExtension": "runtime.RawExtension",
    "Time": "v1.Time",
    "MicroTime": "v1.MicroTime",
    "Duration": "v1.Duration",
    "FieldsV1": "v1.FieldsV1",
    "JSON": "v1.JSON",
    "JSONSchemaPropsOrBool": "v1.JSONSchemaPropsOrBool",
    "JSONSchemaPropsOrArray": "v1.JSONSchemaPropsOrArray",
    "JSONSchemaPropsOrStringArray": "v1.JSONSchemaPropsOrStringArray",
    "bytes": "[]uint8",
}
"""The types with custom JSON encodings, and their Go names."""


@dataclasses.dataclass(frozen=True, slots=True)
class Field:
    """
    Describe one field of a Go type.

    `type` is `string`, `bool`, `int32`, `int64`, `float64`, a key of `SCALARS` or a type name, optionally prefixed with
    `[]` (list) or `{}` (map). `number` is the protobuf field number, or 0 for JSON-only fields. `go` is the Go type
    name. `pointer`, `omitempty` and `omitzero` determine which values are omitted. `off` marks a field behind a
    disabled feature gate, which is accepted and dropped.

    `patch` and `patch_key` control strategic merge patches. `list` ("map", "set", or "" for atomic), `keys` (with their
    defaults) and `atomic` (for objects) control server-side apply.
    """

    name: str
    type: str
    number: int = 0
    go: str = ""
    pointer: bool = False
    omitempty: bool = False
    omitzero: bool = False
    required: bool = False
    off: bool = False
    default: Any = None
    enum: tuple[str, ...] = ()
    patch: tuple[str, ...] = ()
    patch_key: str = ""
    list: str = ""
    keys: Mapping[str, Any] = dataclasses.field(default_factory=dict)
    atomic: bool = False


@dataclasses.dataclass(frozen=True, slots=True)
class Type:
    """
    Describe one Go type, with its JSON `fields` by name and its `numbered` protobuf fields.

    An embedded type's fields are inlined in JSON, but form a nested message in protobuf, whose field has no name.
    """

    name: str
    fields: Mapping[str, Field]
    numbered: Mapping[int, Field]


@functools.cache
def go_name(type: str) -> str:
    """Return Go's spelling of a type, such as `map[string]string` for `{}string`. Aliases are ignored."""
    if type.startswith("[]"):
        return f"[]{go_name(type[2:])}"
    if type.startswith("{}"):
        return f"map[string]{go_name(type[2:])}"
    return SCALARS.get(type) or ".".join(type.split(".")[-2:])


@functools.cache
def _lines() -> dict[str, str]:
    """Return the undecoded entries of `types.json` by name. The file has one entry per line."""
    text = Path(__file__).with_name("types.json").read_text(encoding="utf-8")
    entries = (line.rstrip(",").partition('":') for line in text.splitlines()[1:-1])
    return {name[1:]: entry for name, _, entry in entries}


@functools.lru_cache(maxsize=1024)  # bounded, because clients can request any name
def kind_type(api_version: str, kind: str) -> Type | None:
    """Return the Go type of a built-in kind, or `None` for other kinds."""
    entry = _lines().get(f"{api_version} {kind}")
    return None if entry is None else named(json.loads(entry))


@functools.cache
def named(name: str) -> Type:
    """Return the Go type with this name, such as `core.v1.Pod`. Raises `KeyError` if it is unknown."""
    entries: dict[str, dict[str, Any]] = json.loads(_lines()[name])
    found = [_field(key, entry) for key, entry in entries.items()]
    own = {field.name: field for field in found if field.name}
    embedded = {key: field for outer in found if not outer.name for key, field in named(outer.type).fields.items()}
    return Type(name, {**embedded, **own}, {field.number: field for field in found if field.number})


def struct_fields(type: str) -> Mapping[str, Field]:
    return named(type).fields if type in _lines() else {}


def field_type(type: str, name: str) -> str:
    """Return the type of a struct's field or a map's value, or an empty string if it is unknown."""
    if type.startswith("{}"):
        return type[2:]
    if type.startswith("JSONSchemaPropsOr"):
        type = "apiextensions.v1.JSONSchemaProps"
    field = struct_fields(type).get(name)
    return "" if field is None else field.type


def names() -> Iterator[str]:
    return (name for name in _lines() if " " not in name)


def kinds() -> Iterator[tuple[str, str]]:
    for name in _lines():
        version, _, kind = name.partition(" ")
        if kind:
            yield version, kind


def _field(name: str, entry: dict[str, Any]) -> Field:
    return Field(
        name="" if name.startswith("<") else name,
        go=entry.pop("go", None) or go_name(entry["type"]),
        enum=tuple(entry.pop("enum", ())),
        patch=tuple(entry.pop("patch", ())),
        patch_key=entry.pop("patchKey", ""),
        **entry,
    )
