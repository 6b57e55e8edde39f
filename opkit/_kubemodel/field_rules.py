"""Derive the merge strategy of each field from a CRD schema or a built-in type."""

import functools
from collections.abc import Mapping
from typing import Any, Protocol

from opkit._core.api.body import Raw
from opkit._kubemodel import types
from opkit._kubemodel.types import Field


class MergeRules(Protocol):
    """Describe how server-side apply merges one field of an object, such as whether a list is keyed or atomic."""

    def field(self, name: str) -> MergeRules: ...

    def item(self) -> MergeRules: ...

    def declares(self, name: str) -> bool:
        """Return whether the schema or Go type allows a field with this name."""

    @property
    def expects(self) -> str:
        """Return the expected type (string, numeric, boolean, list or map), or an empty string for any type."""

    @property
    def keys(self) -> Mapping[str, Any]:
        """Return the `x-kubernetes-list-map-keys`, if any, each with its default or `None`."""

    @property
    def is_set(self) -> bool:
        """Return whether the value is a list with `x-kubernetes-list-type: set`."""

    @property
    def is_atomic(self) -> bool:
        """Return whether the value is an atomic map, which server-side apply replaces as a whole."""


class SchemaRules:
    """Derive server-side apply's merge rules from a CRD schema. Metadata uses the rules of ObjectMeta."""

    def __init__(self, schema: Raw, is_root: bool = False) -> None:
        self._schema = schema
        self._is_root = is_root

    def field(self, name: str) -> MergeRules:
        if self._is_root and name == "metadata":
            return type_rules("meta.v1.ObjectMeta")
        known = (self._schema.get("properties") or {}).get(name)
        if known is None:
            additional = self._schema.get("additionalProperties")
            known = additional if isinstance(additional, dict) else None
        return SchemaRules(known) if known else _SCHEMALESS

    def item(self) -> MergeRules:
        items = self._schema.get("items")
        return SchemaRules(items if isinstance(items, dict) else {})

    def declares(self, name: str) -> bool:
        schema = self._schema
        is_open = schema.get("x-kubernetes-preserve-unknown-fields") or schema.get("x-kubernetes-embedded-resource")
        return bool(is_open or name in (schema.get("properties") or {}) or schema.get("additionalProperties"))

    @property
    def expects(self) -> str:
        if self._schema.get("x-kubernetes-preserve-unknown-fields") and not self._schema.get("properties"):
            return ""
        return _SCHEMA_TYPES.get(self._schema.get("type") or "", "")

    @property
    def keys(self) -> Mapping[str, Any]:
        if self._schema.get("x-kubernetes-list-type") != "map":
            return {}
        fields = (self._schema.get("items") or {}).get("properties") or {}
        names = self._schema.get("x-kubernetes-list-map-keys") or ()
        return {name: (fields.get(name) or {}).get("default") for name in names}

    @property
    def is_set(self) -> bool:
        return self._schema.get("x-kubernetes-list-type") == "set"

    @property
    def is_atomic(self) -> bool:
        return self._schema.get("x-kubernetes-map-type") == "atomic"


_SCHEMALESS = SchemaRules({})
"""The merge rules for fields that no CRD schema or Go type describes."""


_SCHEMA_TYPES = {
    "array": "list",
    "boolean": "boolean",
    "integer": "numeric",
    "number": "numeric",
    "object": "map",
    "string": "string",
}
_PLAIN_TYPES = {
    "bool": "boolean",
    "bytes": "string",
    "float64": "numeric",
    "int32": "numeric",
    "int64": "numeric",
    "string": "string",
}


class TypeRules:
    """
    Derive merge rules from a built-in Go type and the struct field that holds it.

    For strategic merge patches, `is_merged` is whether a list is merged, `merge_key` is its key (empty for a set), and
    `is_replaced` is whether an object is replaced as a whole.
    """

    __slots__ = ("_below", "_field", "_type", "is_atomic", "is_merged", "is_replaced", "is_set", "keys", "merge_key")

    def __init__(self, type: str, field: Field) -> None:
        is_list = type.startswith("[]")
        self._type, self._field = type, field
        self._below: dict[str, TypeRules] = {}
        self.keys: Mapping[str, Any] = field.keys if is_list and field.list == "map" else {}
        self.is_set = is_list and field.list == "set"
        self.is_atomic = field.atomic and not is_list
        self.is_merged = is_list and "merge" in field.patch
        self.merge_key = field.patch_key
        self.is_replaced = "replace" in field.patch

    @property
    def retains_keys(self) -> bool:
        """Return whether kubectl lists an object's fields in `$retainKeys`, so that a patch removes the others."""
        return "retainKeys" in self._field.patch

    def field(self, name: str) -> MergeRules:
        return self._below.get(name) or self.below(name) or _SCHEMALESS

    def declares(self, name: str) -> bool:
        return self.below(name) is not None

    @property
    def expects(self) -> str:
        if self._type.startswith("[]"):
            return "list"
        return "map" if "." in self._type or self._type.startswith("{}") else _PLAIN_TYPES.get(self._type, "")

    def below(self, name: str) -> TypeRules | None:
        """Return the merge rules of a child field, or `None` if the Go type has no such field."""
        if self._type.startswith("{}"):
            return self._element_rules("{}", _NO_FIELD)
        if name not in self._below:
            field = types.named(self._type).fields.get(name) if "." in self._type else None
            if field is None:
                return None
            self._below[name] = TypeRules(field.type, field)
        return self._below[name]

    def item(self) -> TypeRules:
        # Items inherit only `atomic` from their list's field.
        return self._below.get("[]") or self._element_rules("[]", Field("", "", atomic=self._field.atomic))

    def _element_rules(self, start: str, field: Field) -> TypeRules:
        if start not in self._below:
            self._below[start] = TypeRules(self._type.removeprefix(start), field)
        return self._below[start]


_NO_FIELD = Field("", "")


@functools.cache
def type_rules(type: str) -> TypeRules:
    """Return the merge rules of a built-in Go type, such as `meta.v1.ObjectMeta`."""
    return TypeRules(type, _NO_FIELD)


@functools.cache
def builtin_rules(api_version: str, kind: str) -> TypeRules:
    type = types.kind_type(api_version, kind)
    assert type is not None, f"the types of {api_version} {kind} are not known"
    return type_rules(type.name)
