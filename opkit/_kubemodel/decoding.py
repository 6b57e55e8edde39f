"""
Decode bodies of built-in kinds by their Go types, as kube-apiserver does.

Decoding drops unknown fields, nulls and `omitempty` values, normalizes quantities and times, and applies defaults. It
raises `DecodeError` for a value of the wrong type, but does no other validation. Each type's reader is built on first
use.
"""

import base64
import functools
import json
from collections.abc import Callable, Iterator
from typing import Any

from opkit._core.api import quantities
from opkit._core.api.body import Raw, clone
from opkit._kubemodel import defaults, scalars
from opkit._kubemodel.errors import DecodeError
from opkit._kubemodel.types import Field, Type, go_name, named

Reader = Callable[[Any, list[str]], Any]


class _TypeMismatch(DecodeError):
    """Report a value that does not match its Go field. Each enclosing struct adds its field to `path`."""

    def __init__(self, value: Any, go: str) -> None:
        super().__init__()
        self.path: list[str] = []
        self.struct = ""
        self._value, self._go = value, go

    def __str__(self) -> str:
        what = f"cannot unmarshal {_describe(self._value, self._go)} into Go"
        if not self.path:
            return f"json: {what} value of type {self._go}"
        return f"json: {what} struct field {self.struct}.{'.'.join(reversed(self.path))} of type {self._go}"


def _describe(value: Any, go: str) -> str:
    if isinstance(value, bool):
        return "bool"
    if isinstance(value, (int, float)):
        # Go shows the number only where the field is a number, too.
        return f"number {value}" if go.startswith(("int", "float")) else "number"
    return "string" if isinstance(value, str) else "array" if isinstance(value, list) else "object"


class DroppedFields(list[str]):
    """Collect the paths of unknown fields and, unlike a plain list, also those behind disabled feature gates."""


def decode(type: str, value: Any, unknown: list[str]) -> Raw:
    """Decode a JSON value as the named built-in Go type. The paths of unknown fields are added to `unknown`."""
    made: Raw = _reader(type, go_name(type))(value, unknown)
    return made


@functools.cache
def _reader(type: str, go: str) -> Reader:
    """Return the decoder of a Go type such as `[]core.v1.Container`, which errors call `go`."""
    if type.startswith("[]"):
        return _list_reader(type[2:], _element_go_name(go, "[]", type[2:]), go)
    if type.startswith("{}"):
        return _map_reader(type[2:], _element_go_name(go, "map[string]", type[2:]), go)
    if type in _CUSTOM_READERS:
        return _CUSTOM_READERS[type]
    if type in _LIMITS:
        return _integer_reader(_LIMITS[type], go)
    return _plain_reader(_PLAIN[type], go) if type in _PLAIN else _Struct(named(type), go).read


def _element_go_name(go: str, start: str, type: str) -> str:
    return go.removeprefix(start) if go.startswith(start) else go_name(type)


def _zero(type: str) -> Any:
    """Return the JSON form of a type's zero value in Go."""
    if type in _ZEROS:
        return _ZEROS[type]
    if type in _CUSTOM_READERS or type.startswith(("[]", "{}")):
        return None
    return _reader(type, go_name(type))({}, [])


# Fields


def _is_always_serialized(field: Field) -> bool:
    """Return whether a field is serialized even if unset. Go's `omitempty` does not omit structs."""
    is_struct = not field.pointer and (
        field.type in _STRUCTS or "." in field.type.removeprefix("[]").removeprefix("{}")
    )
    is_container = field.type.startswith(("[]", "{}"))
    return not field.omitzero and (not field.omitempty or (is_struct and not is_container))


def _omits_empty(field: Field) -> bool:
    """Return whether decoding drops this Go field when its value is empty, as `omitempty` does."""
    return not field.pointer and (field.type.startswith(("[]", "{}")) or (field.type in _ZEROS and field.omitempty))


def _embedded_field_names(type: Type) -> Iterator[tuple[str, str]]:
    """Yield each field from embedded structs, with the qualified name that Go's errors use."""
    for field in type.numbered.values():
        if not field.name:
            below = named(field.type)
            for name, label in ({name: name for name in below.fields} | dict(_embedded_field_names(below))).items():
                yield name, f"{field.type.rpartition('.')[2]}.{label}"


_Field = tuple[type | None, bool, Reader]
"""
How to decode one struct field, as a tuple of three values.

These are the Python type that needs no conversion, whether empty values are dropped, and the decoding function for
values of other types.
"""


class _Struct:
    """Decode JSON objects as one Go struct type, applying its defaults."""

    __slots__ = ("_always", "_defaults", "_fields", "_fill", "_go", "_labels", "_name", "_type")

    def __init__(self, type: Type, go: str) -> None:
        self._type, self._go = type, go
        self._name = type.name.rpartition(".")[2]
        self._labels = dict(_embedded_field_names(type))
        # Field readers are built lazily, because a type may be recursive.
        self._fields: dict[str, _Field] = {}
        fields = type.fields.values()
        self._always = [
            (field.name, "" if field.pointer else field.type) for field in fields if _is_always_serialized(field)
        ]
        known = {field.name: field.default for field in fields if field.default is not None}
        self._defaults = [*(known | defaults.values.get(type.name, {})).items()]
        self._fill = defaults.fillers.get(type.name)

    def _field(self, name: str) -> _Field | None:
        field = self._type.fields.get(name)
        if field is None:
            return None
        if field.off:
            self._fields[name] = _DROPPED
            return _DROPPED
        plain = _PLAIN.get(field.type)
        made = self._fields[name] = (plain, _omits_empty(field), _reader(field.type, field.go))
        return made

    def read(self, value: Any, unknown: list[str]) -> Raw:
        if type(value) is not dict:
            raise _TypeMismatch(value, self._go)
        fields = self._fields
        made: Raw = {}
        for name, item in value.items():
            field = fields.get(name) or self._field(name)
            if field is None:
                unknown.append(name)
            elif item is not None:
                plain, loses_empty, reader = field
                if type(item) is not plain:
                    item = self._read_field(name, item, reader, unknown)
                if item or not loses_empty:
                    made[name] = item
        for name, default in self._defaults:
            if name not in made:
                made[name] = clone(default) if default.__class__ is dict else default
        for name, kind in self._always:
            if name not in made:
                made[name] = _zero(kind) if kind else None
        if self._fill is not None:
            self._fill(made)
        return made

    def _read_field(self, name: str, item: Any, reader: Reader, unknown: list[str]) -> Any:
        known = len(unknown)
        try:
            item = reader(item, unknown)
        except _TypeMismatch as mismatch:
            mismatch.path.append(self._labels.get(name, name))
            mismatch.struct = mismatch.struct or self._name
            raise
        if len(unknown) != known:
            _prefix_unknown_paths(unknown, known, name)
        return item


def _read_nothing(value: Any, unknown: list[str]) -> str:
    if isinstance(unknown, DroppedFields):
        unknown.append("")
    return ""


_DROPPED: _Field = (None, True, _read_nothing)


def _prefix_unknown_paths(unknown: list[str], start: int, name: str) -> None:
    """Prepend the parent field's `name` to the paths in `unknown[start:]`, which were found inside that field."""
    for index in range(start, len(unknown)):
        path = unknown[index]
        unknown[index] = name + path if path.startswith("[") else f"{name}.{path}"


# Containers and values


def _list_reader(type: str, below: str, go: str) -> Reader:
    reader = _reader(type, below)

    def read(value: Any, unknown: list[str]) -> Any:
        if value.__class__ is not list:
            raise _TypeMismatch(value, go)
        made = []
        for index, item in enumerate(value):
            known = len(unknown)
            made.append(_zero(type) if item is None else reader(item, unknown))
            if len(unknown) != known:
                _prefix_unknown_paths(unknown, known, f"[{index}]")
        return made

    return read


def _map_reader(type: str, below: str, go: str) -> Reader:
    # Quantities occur in maps only as resource lists.
    reader = _read_resource if type == "Quantity" else _reader(type, below)

    def read(value: Any, unknown: list[str]) -> Any:
        if value.__class__ is not dict:
            raise _TypeMismatch(value, go)
        made = {}
        for key, item in value.items():
            known = len(unknown)
            made[key] = _zero(type) if item is None else reader(item, unknown)
            if len(unknown) != known:
                _prefix_unknown_paths(unknown, known, key)
        return made

    return read


def _plain_reader(plain: type, go: str) -> Reader:
    def read(value: Any, unknown: list[str]) -> Any:
        if isinstance(value, plain) or (plain is float and value.__class__ is int):
            return value
        raise _TypeMismatch(value, go)

    return read


def _integer_reader(limit: int, go: str) -> Reader:
    def read(value: Any, unknown: list[str]) -> Any:
        if value.__class__ is int and -limit <= value < limit:
            return value
        raise _TypeMismatch(value, go)

    return read


def _string_reader(convert: Callable[[str], str], go: str = "string") -> Reader:
    """Return a decoding function that requires a JSON string and normalizes it with `convert`."""

    def read(value: Any, unknown: list[str]) -> str:
        if not isinstance(value, str):
            raise _TypeMismatch(value, go)
        try:
            return convert(value)
        except ValueError as error:
            raise DecodeError(str(error)) from None

    return read


def _quantity_reader(is_resource: bool) -> Reader:
    """Return a decoding function for Kubernetes resource quantities, which may be strings or numbers."""
    read_text = _string_reader(functools.partial(quantities.canonical, is_resource=is_resource))

    def read(value: Any, unknown: list[str]) -> Any:
        return read_text(value.strip() if isinstance(value, str) else json.dumps(value), unknown)

    return read


_read_resource = _quantity_reader(is_resource=True)


_read_int32 = _integer_reader(1 << 31, "int32")
_read_base64 = _string_reader(scalars.normalize_base64, "[]uint8")


def _read_int_or_string(value: Any, unknown: list[str]) -> Any:
    return value if isinstance(value, str) else _read_int32(value, unknown)


def _read_bytes(value: Any, unknown: list[str]) -> Any:
    if value.__class__ is list and all(item.__class__ is int and 0 <= item < 256 for item in value):
        return base64.b64encode(bytes(value)).decode()
    return _read_base64(value, unknown)


def _read_anything(value: Any, unknown: list[str]) -> Any:
    return value


def _read_schema(value: Any, unknown: list[str]) -> Any:
    """Decode a schema, or a list of schemas or strings. Unknown fields are dropped silently."""
    if value.__class__ is dict:
        return decode("apiextensions.v1.JSONSchemaProps", value, [])
    if value.__class__ is list:
        return [_read_schema(item, unknown) for item in value] or None
    return value if value.__class__ is str else None


def _read_schema_or_bool(value: Any, unknown: list[str]) -> Any:
    if value.__class__ is bool:
        return value
    if value.__class__ is not dict:
        raise DecodeError("boolean or JSON schema expected")
    return _read_schema(value, unknown)


_PLAIN: dict[str, type] = {"string": str, "bool": bool, "float64": float}
_LIMITS = {"int32": 1 << 31, "int64": 1 << 63}
_ZEROS: dict[str, Any] = {
    "string": "",
    "bool": False,
    "int32": 0,
    "int64": 0,
    "float64": 0,
    "bytes": "",
    "IntOrString": 0,
    "Quantity": "0",
}
_STRUCTS = frozenset({"Time", "MicroTime", "IntOrString", "Quantity", "RawExtension"})
_CUSTOM_READERS: dict[str, Reader] = {
    "Quantity": _quantity_reader(is_resource=False),
    "IntOrString": _read_int_or_string,
    "Time": _string_reader(scalars.time),
    "MicroTime": _string_reader(scalars.micro_time),
    "bytes": _read_bytes,
    "RawExtension": _read_anything,
    "FieldsV1": _read_anything,
    "JSON": _read_anything,
    "JSONSchemaPropsOrBool": _read_schema_or_bool,
    "JSONSchemaPropsOrArray": _read_schema,
    "JSONSchemaPropsOrStringArray": _read_schema,
}
"""The decoding functions of the Go types that have custom JSON encodings, such as Quantity and Time."""
