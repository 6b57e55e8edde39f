"""Determine which values an API server stores under a CRD schema."""

from collections.abc import Mapping
from typing import Any

from opkit._apiserver.schemas.schema import Schema as ServerSchema
from opkit._crd.markers import EMBEDDED, INT_OR_STRING, PRESERVE, RULES

Schema = Mapping[str, Any]

# The schema of an unknown field that is preserved.
_ANYTHING: Schema = {PRESERVE: True, "nullable": True}

_TYPES = frozenset({"object", "array", "string", "integer", "number", "boolean"})


def types(schema: Schema) -> frozenset[str]:
    """Return the JSON types that a schema accepts, apart from null."""
    if schema.get(INT_OR_STRING):
        return frozenset({"integer", "string"})
    if schema.get("type") == "number":
        return frozenset({"integer", "number"})
    return frozenset({schema["type"]}) if schema.get("type") else _TYPES


def properties(schema: Schema) -> Mapping[str, Schema]:
    """Return the named fields of an object, including those that an embedded resource has implicitly."""
    named: Mapping[str, Schema] = schema.get("properties") or {}
    if not schema.get(EMBEDDED):
        return named
    metadata = {"type": "object", **named.get("metadata", {}), PRESERVE: True}
    return {"apiVersion": {"type": "string"}, "kind": {"type": "string"}, **named, "metadata": metadata}


def required(schema: Schema) -> set[str]:
    return {*(schema.get("required") or ()), *(("apiVersion", "kind") if schema.get(EMBEDDED) else ())}


def field(schema: Schema, name: str | None) -> Schema | None:
    """Return the schema of a field, or `None` if it is pruned. The name `None` stands for all unnamed fields."""
    if name is not None and name in (named := properties(schema)):
        return named[name]
    others = schema.get("additionalProperties")
    if isinstance(others, Mapping):
        return others
    if others is not None:
        # `true` allows any key, but prunes the fields of its value.
        return {"nullable": True} if others else None
    return _ANYTHING if schema.get(PRESERVE) else None


def field_names(old: Schema, new: Schema) -> list[str | None]:
    """Return the names of the fields in either schema, followed by `None` for the unnamed ones."""
    return [*{**properties(old), **properties(new)}, None]


def items(schema: Schema) -> Schema:
    found = dict(schema.get("items") or {})
    if schema.get(PRESERVE):
        found[PRESERVE] = True
    # A null item is never pruned, so only a type or a default keeps it out.
    if types(found) == _TYPES and "default" not in found:
        found["nullable"] = True
    return found


def default(schema: Schema | None) -> Any:
    return None if schema is None else schema.get("default")


def accepts(schema: Schema, value: Any) -> bool:
    """Return whether a value is valid once its defaults are applied. CEL rules are not evaluated."""
    server = ServerSchema({"type": "object", "properties": {"value": _without_rules(schema)}})
    return not server.causes(server.complete({"value": value}, []))


def _without_rules(schema: Any) -> Any:
    if not isinstance(schema, Mapping):
        return schema
    return {key: _without_rules(value) for key, value in schema.items() if key != RULES}


def child_path(path: str, name: str | None) -> str:
    """Return the path of a field for a message, with `*` for the unnamed fields."""
    step = "*" if name is None else name
    return f"{path}.{step}" if path else step
