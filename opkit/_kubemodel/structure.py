"""Prune, default and traverse objects according to a structural schema."""

from collections.abc import Iterator
from typing import Any, NamedTuple

from opkit._core.api.body import Raw, clone
from opkit._kubemodel import numbers

OBJECT_FIELDS = ("apiVersion", "kind", "metadata")
"""The fields that every object has, regardless of its schema."""

Unknown = list[str]
"""The paths of pruned fields, such as `spec.items[0].colour`."""


class SchemaNode:
    """Prune and default one node of a structural schema. Its children are created on first use."""

    __slots__ = (
        "_additional",
        "_below",
        "_defaulted",
        "_properties",
        "is_embedded",
        "is_nullable",
        "preserves_unknown",
        "schema",
    )

    def __init__(self, schema: Raw, *, is_root: bool = False) -> None:
        self.schema = schema
        self.preserves_unknown = bool(schema.get("x-kubernetes-preserve-unknown-fields"))
        self.is_nullable = bool(schema.get("nullable"))
        self.is_embedded = is_root or bool(schema.get("x-kubernetes-embedded-resource"))
        self._properties: dict[str, Raw] = schema.get("properties") or {}
        self._additional = schema.get("additionalProperties")
        self._below: dict[Any, SchemaNode] = {}
        # A null default is no default.
        self._defaulted = [name for name, below in self._properties.items() if below.get("default") is not None]

    def at(self, name: str) -> SchemaNode | None:
        """Return the schema node of a child field, or `None` if the schema has no such field."""
        if (known := self._below.get(name)) is not None:
            return known
        if (schema := self._properties.get(name)) is not None:
            return self._child(name, schema)
        if self._additional is None:
            return None
        # `additionalProperties: true` allows any key, but nested fields are pruned.
        return self._child(None, self._additional) if isinstance(self._additional, dict) else _SCHEMALESS

    @property
    def items(self) -> SchemaNode | None:
        schema = self.schema.get("items")
        return self._child(0, schema) if isinstance(schema, dict) else None

    def _child(self, key: Any, schema: Raw) -> SchemaNode:
        known = self._below.get(key)
        if known is None:
            known = self._below[key] = SchemaNode(schema)
        return known

    def complete(self, value: Any, unknown: Unknown, path: str = "", *, preserves_unknown: bool = False) -> Any:
        """
        Return a copy of a value with unknown fields pruned and defaults applied.

        `preserves_unknown` means that the enclosing list has `x-kubernetes-preserve-unknown-fields`.
        """
        if isinstance(value, dict):
            return self._complete_object(value, unknown, path, preserves_unknown or self.preserves_unknown)
        if isinstance(value, list):
            return self._complete_list(value, unknown, path, preserves_unknown or self.preserves_unknown)
        return numbers.read(value) if type(value) is int else value

    def _complete_object(self, value: Raw, unknown: Unknown, path: str, preserves_unknown: bool) -> Raw:
        made: Raw = {}
        for key, item in value.items():
            below = self.at(key)
            if self.is_embedded and key in OBJECT_FIELDS:
                made[key] = item
            elif below is None:
                if preserves_unknown:
                    made[key] = plain(item)
                else:
                    unknown.append(f"{path}.{key}" if path else key)
            # Null counts as absent unless the field is nullable.
            elif item is not None or below.is_nullable:
                made[key] = below.complete(item, unknown, f"{path}.{key}" if path else key)
            elif below.schema.get("default") is not None:
                made[key] = below.default()
        for key in self._defaulted:
            if key not in made and not (self.is_embedded and key in OBJECT_FIELDS):
                made[key] = self._child(key, self._properties[key]).default()
        return made

    def _complete_list(self, value: list[Any], unknown: Unknown, path: str, preserves_unknown: bool) -> list[Any]:
        below = self.items
        if below is None:
            return (
                [plain(item) for item in value]
                if preserves_unknown
                else _SCHEMALESS.complete_items(value, unknown, path)
            )
        return below.complete_items(value, unknown, path, preserves_unknown=preserves_unknown)

    def complete_items(
        self, value: list[Any], unknown: Unknown, path: str, *, preserves_unknown: bool = False
    ) -> list[Any]:
        return [
            self.default()
            if item is None and not self.is_nullable
            else self.complete(item, unknown, f"{path}[{index}]", preserves_unknown=preserves_unknown)
            for index, item in enumerate(value)
        ]

    def default(self) -> Any:
        """Return a copy of the `default`, if any, with the defaults of its own fields."""
        value = self.schema.get("default")
        return self.complete(clone(value), []) if value is not None else None


_SCHEMALESS = SchemaNode({"nullable": True})
"""The schema node for values that have no schema. It prunes all of their fields."""


def plain(value: Any) -> Any:
    """Copy a JSON value without pruning it, converting integers that overflow int64 to floats."""
    if isinstance(value, dict):
        return {key: plain(item) for key, item in value.items()}
    if isinstance(value, list):
        return [plain(item) for item in value]
    return numbers.read(value) if type(value) is int else value


def stored(value: Any) -> Any:
    """Copy a JSON value for storage, converting floats such as 3.0 to integers."""
    if isinstance(value, dict):
        return {key: stored(item) for key, item in value.items()}
    if isinstance(value, list):
        return [stored(item) for item in value]
    return numbers.stored(value) if type(value) is float else value


class SchemaValue(NamedTuple):
    path: str
    value: Any
    structure: SchemaNode


def walk(value: Any, structure: SchemaNode, path: str = "") -> Iterator[SchemaValue]:
    """Yield each value that the schema describes, parents first, with its path and its node."""
    yield SchemaValue(path, value, structure)
    if isinstance(value, dict):
        for key, item in value.items():
            below = structure.at(key)
            if below is not None:
                is_listed = key in (structure.schema.get("properties") or {})
                name = (f"{path}.{key}" if path else key) if is_listed else f"{path}[{key}]"
                yield from walk(item, below, name)
    elif isinstance(value, list) and (items := structure.items) is not None:
        for index, item in enumerate(value):
            yield from walk(item, items, f"{path}[{index}]")
