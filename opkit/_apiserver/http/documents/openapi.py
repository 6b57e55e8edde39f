"""
Build the OpenAPI documents that kubectl needs for apply, replace, explain and validation.

The schemas of built-in kinds have merge rules, but no descriptions.
"""

import functools
from collections.abc import Iterable, Iterator
from typing import Any

from opkit._apiserver.http.documents import discovery
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.store import ClusterStore
from opkit._core.api.body import Raw
from opkit._kubemodel import types
from opkit._kubemodel.types import Field

_INFO = {"title": "opkit", "version": "v1"}
_PATCHES = ("application/json-patch+json", "application/merge-patch+json", "application/apply-patch+yaml")
_STRATEGIC = "application/strategic-merge-patch+json"
# Without these, kubectl assumes an old server: it validates fields itself and rejects dry runs.
_PARAMETERS = ("dryRun", "fieldValidation")
# Keywords that OpenAPI v2 lacks. A schema that uses one is published without a type.
_OPEN = ("x-kubernetes-preserve-unknown-fields", "x-kubernetes-int-or-string", "nullable")
_KEPT = ("type", "format", "description", "required", "enum", "default")


_PREFIXES = {2: "#/definitions/", 3: "#/components/schemas/"}
"""The `$ref` prefix of each OpenAPI version."""

_META = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"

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


def index(store: ClusterStore, prefix: str) -> Raw:
    """Return the OpenAPI v3 index, with one URL under `prefix` for each group version."""
    versions = {(kind.group, version) for kind in store.kinds() for version in kind.served_versions}
    paths = sorted(f"apis/{group}/{version}" if group else f"api/{version}" for group, version in versions)
    return {"paths": {path: {"serverRelativeURL": f"{prefix}/openapi/v3/{path}"} for path in paths}}


def document(store: ClusterStore, group: str, version: str) -> Raw | None:
    """Return the OpenAPI v3 document of a group version, or `None` if it is not served."""
    endpoints = discovery.endpoints(store, group, version)
    if not endpoints:
        return None
    paths = {path: item for endpoint in endpoints for path, item in _paths(endpoint, 3).items()}
    return {"openapi": "3.0.0", "info": _INFO, "paths": paths, "components": {"schemas": _schemas(endpoints, 3)}}


def swagger(store: ClusterStore) -> Raw:
    found = [kind.endpoint(version) for kind in store.kinds() for version in kind.served_versions]
    endpoints = [endpoint for endpoint in found if endpoint is not None]
    paths = {path: item for endpoint in endpoints for path, item in _paths(endpoint, 2).items()}
    return {"swagger": "2.0", "info": _INFO, "paths": paths, "definitions": _schemas(endpoints, 2)}


def _schemas(endpoints: Iterable[Endpoint], dialect: int) -> Raw:
    types = {endpoint: _type_of_kind(endpoint.api_version, endpoint.kind.kind) for endpoint in endpoints}
    made = _builtin_schemas(iter(["meta.v1.ObjectMeta", *filter(None, types.values())]), dialect)
    for endpoint, type in types.items():
        name = _name_of_type(type) if type else _name(endpoint)
        made[name] = _with_standard_fields(
            endpoint, made[name] if type else _custom_resource_schema(endpoint, dialect), dialect
        )
    return made


def _name(endpoint: Endpoint) -> str:
    """Return the OpenAPI schema name of a custom resource, such as `com.example.v1.Widget`."""
    domain = ".".join(reversed(endpoint.kind.group.split(".")))
    return f"{domain}.{endpoint.version.name}.{endpoint.kind.kind}"


def _group_version_kind(endpoint: Endpoint) -> Raw:
    return {"group": endpoint.kind.group, "version": endpoint.version.name, "kind": endpoint.kind.kind}


def _custom_resource_schema(endpoint: Endpoint, dialect: int) -> Raw:
    schema = endpoint.version.schema
    if schema is None:
        return {"x-kubernetes-preserve-unknown-fields": True}
    return schema.source if dialect == 3 else _to_openapi_v2(schema.source, is_root=True)


def _to_openapi_v2(schema: Any, is_root: bool = False) -> Raw:
    if not isinstance(schema, dict) or (not is_root and any(schema.get(key) for key in _OPEN)):
        return {key: schema[key] for key in ("description",) if isinstance(schema, dict) and key in schema}
    made = {key: schema[key] for key in _KEPT if key in schema}
    if "properties" in schema:
        made["properties"] = {name: _to_openapi_v2(inner) for name, inner in schema["properties"].items()}
    for key in ("items", "additionalProperties"):
        if isinstance(schema.get(key), dict):
            made[key] = _to_openapi_v2(schema[key])
    return made


def _with_standard_fields(endpoint: Endpoint, schema: Raw, dialect: int) -> Raw:
    reference = {"$ref": _PREFIXES[dialect] + _META}
    return {
        **schema,
        "type": "object",
        "properties": {
            **schema.get("properties", {}),
            "apiVersion": {"type": "string", "description": "APIVersion is the version of this object's schema."},
            "kind": {"type": "string", "description": "Kind is the resource that this object represents."},
            "metadata": reference if dialect == 2 else {"allOf": [reference], "description": "Metadata of the object."},
        },
        "x-kubernetes-group-version-kind": [_group_version_kind(endpoint)],
    }


def _paths(endpoint: Endpoint, dialect: int) -> Raw:
    collection = endpoint.resource().path("{namespace}" if endpoint.kind.namespaced else None)
    identity = _group_version_kind(endpoint)
    listing = {"x-kubernetes-action": "list", "x-kubernetes-group-version-kind": identity, "responses": {}}
    patches = (*_PATCHES, _STRATEGIC) if endpoint.kind.is_builtin else _PATCHES
    type: Raw = {"type": "string"}
    patching: Raw = {
        "x-kubernetes-action": "patch",
        "x-kubernetes-group-version-kind": identity,
        "parameters": [
            {"name": name, "in": "query", **(type if dialect == 2 else {"schema": type})} for name in _PARAMETERS
        ],
        "responses": {},
    }
    if dialect == 2:
        patching["consumes"] = list(patches)
    else:
        patching["requestBody"] = {"content": {media: {} for media in patches}}
    return {collection: {"get": listing}, f"{collection}/{{name}}": {"patch": patching}}


def _name_of_type(type: str) -> str:
    """Return the OpenAPI schema name of a built-in Go type, such as `io.k8s.api.core.v1.Pod`."""
    if type in _SCALARS:
        return _SCALARS[type][0]
    group, _, rest = type.partition(".")
    place = {"meta": f"{_MACHINERY}.apis.meta", "apiextensions": _EXTENSIONS}.get(group, f"io.k8s.api.{group}")
    return f"{place}.{rest}"


def _type_of_kind(api_version: str, name: str) -> str | None:
    found = types.kind_type(api_version, name)
    return found.name if found is not None else None


def _builtin_schemas(roots: Iterator[str], dialect: int) -> dict[str, Raw]:
    """Return the OpenAPI schemas, by name, of these Go types and of all types that they refer to."""
    made: dict[str, Raw] = {}
    waiting = list(roots)
    while waiting:
        type = waiting.pop()
        if (name := _name_of_type(type)) not in made:
            made[name] = _builtin_schema(type, dialect)
            if type not in _SCALARS:
                waiting.extend(filter(None, map(_referenced_type, types.named(type).fields.values())))
    return made


def _referenced_type(field: Field) -> str | None:
    """Return the Go type name of a field or of its elements, or `None` if that is a primitive type."""
    type = field.type.replace("[]", "").replace("{}", "")
    return None if type in _PRIMITIVES else type


@functools.cache
def _builtin_schema(type: str, dialect: int) -> Raw:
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
    return {"$ref": _PREFIXES[dialect] + _name_of_type(type)}
