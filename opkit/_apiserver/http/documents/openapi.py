"""Build the OpenAPI documents that kubectl needs for apply, replace, explain and validation."""

from collections.abc import Iterable
from typing import Any

from opkit._apiserver.http.documents import discovery, schemas
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.store import ClusterStore
from opkit._core.api.body import Raw

_INFO = {"title": "opkit", "version": "v1"}
_PATCHES = ("application/json-patch+json", "application/merge-patch+json", "application/apply-patch+yaml")
_STRATEGIC = "application/strategic-merge-patch+json"
# Without these, kubectl assumes an old server: it validates fields itself and rejects dry runs.
_PARAMETERS = ("dryRun", "fieldValidation")
# Keywords that OpenAPI v2 lacks. A schema that uses one is published without a type.
_OPEN = ("x-kubernetes-preserve-unknown-fields", "x-kubernetes-int-or-string", "nullable")
_KEPT = ("type", "format", "description", "required", "enum", "default")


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
    """Return the OpenAPI v2 document."""
    found = [kind.endpoint(version) for kind in store.kinds() for version in kind.served_versions]
    endpoints = [endpoint for endpoint in found if endpoint is not None]
    paths = {path: item for endpoint in endpoints for path, item in _paths(endpoint, 2).items()}
    return {"swagger": "2.0", "info": _INFO, "paths": paths, "definitions": _schemas(endpoints, 2)}


def _schemas(endpoints: Iterable[Endpoint], dialect: int) -> Raw:
    types = {endpoint: schemas.kind(endpoint.api_version, endpoint.kind.kind) for endpoint in endpoints}
    made = schemas.collect(iter(["meta.v1.ObjectMeta", *filter(None, types.values())]), dialect)
    for endpoint, type in types.items():
        name = schemas.name_of(type) if type else _name(endpoint)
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
    """Reduce a schema to the keywords of OpenAPI v2."""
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
    """Add `apiVersion`, `kind` and `metadata` to a kind's schema."""
    reference = {"$ref": schemas.PREFIXES[dialect] + schemas.META}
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
