"""
The types that built-in kinds are made of: their fields, how these are written, and how they are merged.

Takes the name of a kind or of a type; gives its fields. Reads `types.json`, which
`tests/e2e/kube/builtin_types/make.py` makes, when it is first asked, and decodes of it only the types that are asked
for. Never looks at a value.
"""

from __future__ import annotations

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
"""Types that have a form of their own in JSON, and their names in Go."""


@dataclasses.dataclass(frozen=True, slots=True)
class Field:
    """
    One field of a type.

    `type` is an expression: `string`, `bool`, `int32`, `int64`, `float64`, one of `SCALARS`, the name of a type, or one
    of these after `[]` (a list) or `{}` (a map with texts as keys). `number` is that of the protobuf field (none: it is
    in JSON only), `go` the type's name in Go. `pointer`, `omitempty` and `omitzero` tell which values are left out when
    it is written.

    `off` is a field of a feature that no server has unless it is switched on: it is taken, and dropped.

    `patch` and `patch_key` are the rules of strategic merge patches. Those of server-side apply are `list` ("map" and
    "set", or "" for one that is replaced as a whole), `keys` (with their defaults) and `atomic` (for objects).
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
    One type. `fields` are those of its JSON, by name, `numbered` those of its protobuf message, by number.

    They differ where Go embeds a type: its fields stand beside the others in JSON, and in a message of their own in
    protobuf. Such a field of the message has no name.
    """

    name: str
    fields: Mapping[str, Field]
    numbered: Mapping[int, Field]


@functools.cache
def go_name(type: str) -> str:
    """What Go calls a type, unless it has given another name to it."""
    if type.startswith("[]"):
        return f"[]{go_name(type[2:])}"
    if type.startswith("{}"):
        return f"map[string]{go_name(type[2:])}"
    return SCALARS.get(type) or ".".join(type.split(".")[-2:])


@functools.cache
def _lines() -> dict[str, str]:
    """The text of each entry by its name: the file has one in each line."""
    text = Path(__file__).with_name("types.json").read_text(encoding="utf-8")
    entries = (line.rstrip(",").partition('":') for line in text.splitlines()[1:-1])
    return {name[1:]: entry for name, _, entry in entries}


@functools.lru_cache(maxsize=1024)  # bounded, as clients may ask for any name
def kind_type(api_version: str, kind: str) -> Type | None:
    """The type of a built-in kind, if it is one."""
    entry = _lines().get(f"{api_version} {kind}")
    return None if entry is None else named(json.loads(entry))


@functools.cache
def named(name: str) -> Type:
    """The type of this name, as it stands in `Field.type`. Raises `KeyError`."""
    entries: dict[str, dict[str, Any]] = json.loads(_lines()[name])
    found = [_field(key, entry) for key, entry in entries.items()]
    own = {field.name: field for field in found if field.name}
    embedded = {key: field for outer in found if not outer.name for key, field in named(outer.type).fields.items()}
    return Type(name, {**embedded, **own}, {field.number: field for field in found if field.number})


def kinds() -> Iterator[tuple[str, str]]:
    """All kinds that have a type here, as version and kind."""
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
