"""Generate OpenAPI v2 and v3 schemas for built-in kinds, with merge rules but without descriptions."""

import functools
from collections.abc import Iterator
from typing import Any

from opkit._core.api.body import Raw
from opkit._kubemodel import types
from opkit._kubemodel.types import Field

PREFIXES = {2: "#/definitions/", 3: "#/components/schemas/"}
"""The `$ref` prefix of each OpenAPI version."""

META = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"

_MACHINERY, _EXTENSIONS = "io.k8s.apimachinery.pkg", "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions"
_PRIMITIVES: dict[str, Raw] = {
    "string": {"type": "string"},
    "bool": {"type": "boolean"},
    "int32": {"type": "integer", "format": "int32"},
    "int64": {"type": "integer", "format": "int64"},
    "float64": {"type": "number", "format": "double"},
    "bytes": {"type": "string", "format": "byte"},
}
_TIME: Raw = {"type": "string", "format": "date-time"}
# The schema name, v2 schema and v3 schema of each scalar type.
_SCALARS: dict[str, tuple[str, Raw, Raw]] = {
    "Quantity": (
        f"{_MACHINERY}.api.resource.Quantity",
        {"type": "string"},
        {"oneOf": [{"type": "string"}, {"type": "number"}]},
    ),
    "IntOrString": (
        f"{_MACHINERY}.util.intstr.IntOrString",
        {"type": "string", "format": "int-or-string"},
        {"format": "int-or-string", "oneOf": [{"type": "integer"}, {"type": "string"}]},
    ),
    "Time": (f"{_MACHINERY}.apis.meta.v1.Time", _TIME, _TIME),
    "MicroTime": (f"{_MACHINERY}.apis.meta.v1.MicroTime", _TIME, _TIME),
    "FieldsV1": (f"{_MACHINERY}.apis.meta.v1.FieldsV1", {"type": "object"}, {"type": "object"}),
    "RawExtension": (f"{_MACHINERY}.runtime.RawExtension", {"type": "object"}, {"type": "object"}),
    **{
        name: (f"{_EXTENSIONS}.v1.{name}", {}, {})
        for name in ("JSON", "JSONSchemaPropsOrBool", "JSONSchemaPropsOrArray", "JSONSchemaPropsOrStringArray")
    },
}


def name_of(type: str) -> str:
    """Return the OpenAPI schema name of a built-in Go type, such as `io.k8s.api.core.v1.Pod`."""
    if type in _SCALARS:
        return _SCALARS[type][0]
    group, _, rest = type.partition(".")
    place = {"meta": f"{_MACHINERY}.apis.meta", "apiextensions": _EXTENSIONS}.get(group, f"io.k8s.api.{group}")
    return f"{place}.{rest}"


def kind(api_version: str, name: str) -> str | None:
    """Return the Go type name of a built-in kind, or `None` for other kinds."""
    found = types.kind_type(api_version, name)
    return found.name if found is not None else None


def collect(roots: Iterator[str], dialect: int) -> dict[str, Raw]:
    """Return the OpenAPI schemas, by name, of these Go types and of all types that they refer to."""
    made: dict[str, Raw] = {}
    waiting = list(roots)
    while waiting:
        type = waiting.pop()
        if (name := name_of(type)) not in made:
            made[name] = _schema(type, dialect)
            if type not in _SCALARS:
                waiting.extend(filter(None, map(_referenced_type, types.named(type).fields.values())))
    return made


def _referenced_type(field: Field) -> str | None:
    """Return the Go type name of a field or of its elements, or `None` if that is a primitive type."""
    type = field.type.replace("[]", "").replace("{}", "")
    return None if type in _PRIMITIVES else type


@functools.cache
def _schema(type: str, dialect: int) -> Raw:
    """Return the OpenAPI schema of a Go type. The result is cached, so callers must not modify it."""
    if type in _SCALARS:
        _, second, third = _SCALARS[type]
        return second if dialect == 2 else third
    fields = types.named(type).fields.values()
    made: Raw = {"type": "object"}
    if required := [field.name for field in fields if field.required]:
        made["required"] = required
    if fields:
        made["properties"] = {field.name: _property(field, dialect) for field in fields}
    return made


def _property(field: Field, dialect: int) -> Raw:
    made = _value(field.type, dialect)
    if dialect == 3 and "$ref" in made:
        made = {"allOf": [made]}  # `$ref` allows no sibling keys
    if field.enum:
        made["enum"] = list(field.enum)
    if field.patch:
        made["x-kubernetes-patch-strategy"] = ",".join(field.patch)
    if field.patch_key:
        made["x-kubernetes-patch-merge-key"] = field.patch_key
    if field.type.startswith("[]") and field.list:
        made["x-kubernetes-list-type"] = field.list
    if field.keys:
        made["x-kubernetes-list-map-keys"] = list(field.keys)
    return made


def _value(type: str, dialect: int) -> dict[str, Any]:
    if type.startswith("[]"):
        return {"type": "array", "items": _value(type[2:], dialect)}
    if type.startswith("{}"):
        return {"type": "object", "additionalProperties": _value(type[2:], dialect)}
    if type in _PRIMITIVES:
        return dict(_PRIMITIVES[type])
    return {"$ref": PREFIXES[dialect] + name_of(type)}
