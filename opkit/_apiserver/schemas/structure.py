"""
Which fields there are: pruning, defaults, and the places of an object together with what its schema says there.

Takes a schema and values; gives completed copies, and places. Never changes a value that it was given, and never judges
one: `checks` does that.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from opkit._apiserver.schemas import numbers
from opkit._core.api.body import Raw, clone

OBJECT_FIELDS = ("apiVersion", "kind", "metadata")
"""What every object has, whatever its schema says."""

Unknown = list[str]
"""The paths of fields that were dropped, as in `spec.items[0].colour`."""


class Structure:
    """What a schema says of the fields at one place. Places below are prepared when a value first reaches them."""

    __slots__ = ("_additional", "_below", "_defaulted", "_properties", "is_embedded", "is_nullable", "keeps", "schema")

    def __init__(self, schema: Raw, *, is_root: bool = False) -> None:
        self.schema = schema
        self.keeps = bool(schema.get("x-kubernetes-preserve-unknown-fields"))
        self.is_nullable = bool(schema.get("nullable"))
        self.is_embedded = is_root or bool(schema.get("x-kubernetes-embedded-resource"))
        self._properties: dict[str, Raw] = schema.get("properties") or {}
        self._additional = schema.get("additionalProperties")
        self._below: dict[Any, Structure] = {}
        # A default of null is none.
        self._defaulted = [name for name, below in self._properties.items() if below.get("default") is not None]

    def at(self, name: str) -> Structure | None:
        """The structure of a field; `None` if the schema has no such field."""
        if (known := self._below.get(name)) is not None:
            return known
        if (schema := self._properties.get(name)) is not None:
            return self._prepared(name, schema)
        if self._additional is None:
            return None
        # `true` allows any name, but says nothing of the fields below, which are dropped.
        return self._prepared(None, self._additional) if isinstance(self._additional, dict) else _BARE

    @property
    def items(self) -> Structure | None:
        schema = self.schema.get("items")
        return self._prepared(0, schema) if isinstance(schema, dict) else None

    def _prepared(self, place: Any, schema: Raw) -> Structure:
        known = self._below.get(place)
        if known is None:
            known = self._below[place] = Structure(schema)
        return known

    def complete(self, value: Any, unknown: Unknown, path: str = "", *, keeps: bool = False) -> Any:
        """A copy without unknown fields and with defaults. `keeps` is said by the list that the value is in."""
        if isinstance(value, dict):
            return self._complete_object(value, unknown, path, keeps or self.keeps)
        if isinstance(value, list):
            return self._complete_list(value, unknown, path, keeps or self.keeps)
        return numbers.read(value) if type(value) is int else value

    def _complete_object(self, value: Raw, unknown: Unknown, path: str, keeps: bool) -> Raw:
        made: Raw = {}
        for key, item in value.items():
            below = self.at(key)
            if self.is_embedded and key in OBJECT_FIELDS:
                made[key] = item
            elif below is None:
                if keeps:
                    made[key] = plain(item)
                else:
                    unknown.append(f"{path}.{key}" if path else key)
            # A null is kept only where it is declared; elsewhere the field counts as left out.
            elif item is not None or below.is_nullable:
                made[key] = below.complete(item, unknown, f"{path}.{key}" if path else key)
            elif below.schema.get("default") is not None:
                made[key] = below.default()
        for key in self._defaulted:
            if key not in made and not (self.is_embedded and key in OBJECT_FIELDS):
                made[key] = self._prepared(key, self._properties[key]).default()
        return made

    def _complete_list(self, value: list[Any], unknown: Unknown, path: str, keeps: bool) -> list[Any]:
        below = self.items
        if below is None:
            return [plain(item) for item in value] if keeps else _BARE.complete_items(value, unknown, path)
        return below.complete_items(value, unknown, path, keeps=keeps)

    def complete_items(self, value: list[Any], unknown: Unknown, path: str, *, keeps: bool = False) -> list[Any]:
        return [
            self.default()
            if item is None and not self.is_nullable
            else self.complete(item, unknown, f"{path}[{index}]", keeps=keeps)
            for index, item in enumerate(value)
        ]

    def default(self) -> Any:
        """A default of its own, with those below it filled in. None if there is none."""
        value = self.schema.get("default")
        return self.complete(clone(value), []) if value is not None else None


_BARE = Structure({"nullable": True})
"""The structure of values without a schema of their own: they keep none of their fields."""


def plain(value: Any) -> Any:
    """A copy of what no schema speaks of, with numbers as a server reads them."""
    if isinstance(value, dict):
        return {key: plain(item) for key, item in value.items()}
    if isinstance(value, list):
        return [plain(item) for item in value]
    return numbers.read(value) if type(value) is int else value


def stored(value: Any) -> Any:
    """A copy as it is kept: 1.0 is written as 1."""
    if isinstance(value, dict):
        return {key: stored(item) for key, item in value.items()}
    if isinstance(value, list):
        return [stored(item) for item in value]
    return numbers.stored(value) if type(value) is float else value


class Place(NamedTuple):
    """A value of an object, where it is, and what its schema says there."""

    path: str
    value: Any
    structure: Structure


def places(value: Any, structure: Structure, path: str = "") -> Iterator[Place]:
    """All values of an object that its schema speaks of, from the top down."""
    yield Place(path, value, structure)
    if isinstance(value, dict):
        for key, item in value.items():
            below = structure.at(key)
            if below is not None:
                is_listed = key in (structure.schema.get("properties") or {})
                name = (f"{path}.{key}" if path else key) if is_listed else f"{path}[{key}]"
                yield from places(item, below, name)
    elif isinstance(value, list) and (items := structure.items) is not None:
        for index, item in enumerate(value):
            yield from places(item, items, f"{path}[{index}]")
