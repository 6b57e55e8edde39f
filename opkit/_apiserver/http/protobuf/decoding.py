"""
Decode protobuf request bodies of built-in kinds to JSON values.

The field numbers come from `types.json`, whereas the protobuf library would need descriptors for every kind. Responses
are always JSON, which all clients accept.
"""

import base64
import datetime
import math
import struct
from collections.abc import Callable
from typing import Any

from opkit._apiserver.http import json_text
from opkit._apiserver.http.protobuf import wire
from opkit._core.api.body import Raw
from opkit._files import limits
from opkit._kubemodel import types
from opkit._kubemodel.types import Field, Type

MAGIC = b"k8s\x00"

_EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)


class UnknownKind(ValueError):
    """Report a well-formed body whose kind is not built in."""


def decode(data: bytes) -> Raw:
    """Decode a protobuf request body to a JSON object. Raises `UnknownKind`, or `ValueError` if it is malformed."""
    if not data.startswith(MAGIC):
        shown = " ".join(str(byte) for byte in MAGIC)
        raise ValueError(f"provided data does not appear to be a protobuf message, expected prefix [{shown}]")
    if len(data) == len(MAGIC):
        raise ValueError("empty body")
    # The envelope: field 1 names the type, field 2 holds the object.
    envelope = dict(wire.fields(data[len(MAGIC) :]))
    names = dict(wire.fields(_bytes(envelope.get(1, b""))))
    api_version, kind = _text(names.get(1, b"")), _text(names.get(2, b""))
    # DeleteOptions exists in every group version, with identical fields.
    type = types.kind_type("v1" if kind == "DeleteOptions" else api_version, kind)
    if type is None:
        raise UnknownKind(f'no kind "{kind}" is registered for version "{api_version}"')
    return {"apiVersion": api_version, "kind": kind, **_message(_bytes(envelope.get(2, b"")), type, 0)}


def _message(data: bytes, type: Type, depth: int) -> Raw:
    if depth > limits.DEPTH:
        raise limits.too_deep()
    made: Raw = {}
    for number, value in wire.fields(data):
        field = type.numbered.get(number)
        if field is None:
            continue  # a field of a newer version
        if not field.name:
            made.update(_message(_bytes(value), types.named(field.type), depth + 1))
        elif field.type.startswith("[]"):
            made.setdefault(field.name, []).append(_value(value, field.type[2:], depth))
        elif field.type.startswith("{}"):
            entry = dict(wire.fields(_bytes(value)))
            made.setdefault(field.name, {})[_text(entry.get(1, b""))] = _map_value(entry.get(2), field.type[2:], depth)
        elif not _is_unset(decoded := _value(value, field.type, depth), field):
            made[field.name] = decoded
    return made


def _is_unset(value: Any, field: Field) -> bool:
    """Recognize an unset field. Go encodes non-pointer fields even at their zero value."""
    return value is None or (not field.pointer and value in ("", 0, {}))


def _map_value(value: wire.Value | None, type: str, depth: int) -> Any:
    """Decode the value of one protobuf map entry. A missing value means the type's zero value."""
    if type.startswith("[]"):
        # A list in a map is wrapped in a message.
        return [_value(item, type[2:], depth) for _, item in wire.fields(_bytes(value or b""))]
    return _value((0 if type in _NUMBERS else b"") if value is None else value, type, depth)


def _value(value: wire.Value, type: str, depth: int) -> Any:
    if type in _NUMBERS:
        if not isinstance(value, int):
            raise ValueError(f"proto: wrong wireType = 2 for a field of type {type}")
        return _NUMBERS[type](value)
    if type in _SCALARS:
        return _SCALARS[type](_bytes(value))
    if type in _SCHEMAS:
        return _schemas(_bytes(value), type, depth)
    return _message(_bytes(value), types.named(type), depth + 1)


def _signed(value: int) -> int:
    """Interpret an unsigned 64-bit varint as two's complement."""
    return value - (1 << 64) if value >> 63 else value


def _text(value: wire.Value) -> str:
    return _bytes(value).decode()


def _bytes(value: wire.Value) -> bytes:
    if not isinstance(value, bytes):
        raise ValueError("proto: wrong wireType = 0 for a string or a message")
    return value


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def _float(data: bytes) -> float:
    try:
        number = float(struct.unpack("<d", data)[0])
    except struct.error:
        raise ValueError("proto: wrong wireType for a field of type float64") from None
    if not math.isfinite(number):
        raise ValueError(f"json: unsupported value: {number}")
    return number


def _time(data: bytes, format: str = "%Y-%m-%dT%H:%M:%SZ") -> str | None:
    """Decode a time in UTC, or return `None` if it is unset."""
    found = dict(wire.fields(data))
    if not found:
        return None
    seconds, nanoseconds = (_signed(number) if isinstance(number := found.get(key, 0), int) else 0 for key in (1, 2))
    try:
        time = _EPOCH + datetime.timedelta(seconds=seconds, microseconds=nanoseconds // 1000)
    except OverflowError:
        raise ValueError("a timestamp in the protobuf body is out of range") from None
    # The C library does not zero-pad years before 1000.
    return time.strftime(format.replace("%Y", f"{time.year:04}"))


def _quantity(data: bytes) -> str:
    return _text(dict(wire.fields(data)).get(1, b"")) or "0"


def _int_or_string(data: bytes) -> int | str:
    found = dict(wire.fields(data))
    if found.get(1, 0):
        return _text(found.get(3, b""))
    number = found.get(2, 0)
    return _signed(number) if isinstance(number, int) else 0


def _raw_json(data: bytes) -> Any:
    """Decode a message that wraps raw JSON."""
    raw = _bytes(dict(wire.fields(data)).get(1, b""))
    try:
        return json_text.load(raw)[0] if raw else None
    except RecursionError:
        raise limits.too_deep() from None


_NUMBERS: dict[str, Callable[[int], Any]] = {"bool": bool, "int32": _signed, "int64": _signed}
_SCALARS: dict[str, Callable[[bytes], Any]] = {
    "string": _text,
    "bytes": _base64,
    "float64": _float,
    "Quantity": _quantity,
    "IntOrString": _int_or_string,
    "Time": _time,
    "MicroTime": lambda data: _time(data, "%Y-%m-%dT%H:%M:%S.%fZ"),
    "RawExtension": _raw_json,
    "FieldsV1": _raw_json,
    "JSON": _raw_json,
}


def _schemas(data: bytes, type: str, depth: int) -> Any:
    """Decode a CRD schema field that holds either a schema, or a boolean or list."""
    found: dict[int, list[wire.Value]] = {}
    for number, value in wire.fields(data):
        found.setdefault(number, []).append(value)
    second = found.get(2, [])
    if type == "JSONSchemaPropsOrBool":
        return _value(second[-1], _SCHEMA, depth) if second else bool(found.get(1, [0])[-1])
    if 1 in found:
        return _value(found[1][-1], _SCHEMA, depth)
    return [_value(item, _SCHEMAS[type], depth) for item in second]


_SCHEMA = "apiextensions.v1.JSONSchemaProps"
_SCHEMAS = {
    "JSONSchemaPropsOrBool": _SCHEMA,
    "JSONSchemaPropsOrArray": _SCHEMA,
    "JSONSchemaPropsOrStringArray": "string",
}
