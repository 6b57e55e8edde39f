"""Link each part of a model to the stored JSON that it was read from. Import this module lazily."""

import collections
import contextlib
import dataclasses
import datetime
import functools
from collections.abc import Collection, Iterator
from typing import Any

from opkit._crd import models
from opkit._crd.salvage import salvage
from opkit._crd.schemas.structural import Schema, field_schema, schema_of
from opkit._crd.write_back.snapshots import Leaves, Path, Snapshot, walk_leaves


@dataclasses.dataclass(eq=False)
class Origin:
    """Describe a part of a model at the time when it was read."""

    stored: Any
    read: Any
    """The JSON of the unedited model."""
    schema: Schema
    path: Path
    snapshot: Snapshot = dataclasses.field(default_factory=Snapshot)
    unread: Collection[Path] = ()
    """The paths below the spec or status of the invalid values that a write must keep."""

    @property
    def value(self) -> Any:
        """Return the Python object that the handler has received, if any."""
        return self.snapshot.value

    def holds(self, container: type) -> bool:
        """Return whether both the stored value and the model's JSON have this type."""
        return isinstance(self.stored, container) and isinstance(self.read, container)

    @functools.cached_property
    def fields(self) -> dict[str, Origin]:
        """Return the origins of the fields that are both stored and declared."""
        snapshots = self.snapshot.fields(self.read) if self.holds(dict) else {}
        return {
            key: Origin(
                self.stored[key],
                self.read[key],
                field_schema(self.schema, key),
                (*self.path, key),
                snapshot,
                self.unread,
            )
            for key, snapshot in snapshots.items()
            if key in self.stored
        }

    @functools.cached_property
    def items(self) -> list[Origin]:
        if not self.holds(list):
            return []
        snapshots = self.snapshot.items(self.read)
        schema = self.schema.get("items", {})
        readable = [position for position in range(len(self.stored)) if not self._is_unread(position)]
        ranks = _stored_positions([self.stored[position] for position in readable], self.read)
        positions = {index: readable[rank] for index, rank in ranks.items()}
        return [
            Origin(
                self.stored[position], self.read[index], schema, (*self.path, position), snapshots[index], self.unread
            )
            for index, position in positions.items()
        ]

    def unread_items(self) -> list[Any]:
        """Return the stored list items that the model has rejected, and that a write must keep."""
        return [item for position, item in enumerate(self.stored) if self._is_unread(position)]

    def _is_unread(self, position: int) -> bool:
        return (*self.path[1:], position) in self.unread

    def walk(self) -> Iterator[Origin]:
        """Yield the origins of the models, maps and lists that the handler has received, at any depth."""
        if self.snapshot.children is not None:
            yield self
            for child in (*self.fields.values(), *self.items):
                yield from child.walk()


def read_origin(part: str, type_: Any, stored: Any, snapshot: Snapshot, *, is_foreign: bool = False) -> Origin:
    """Return the origin of a whole spec or status. It is read again, because the handler may have edited its model."""
    schema: Schema = {}
    # Each step runs the user's code, which may raise anything.
    with contextlib.suppress(Exception):
        schema = schema_of(type_)
    with contextlib.suppress(Exception):
        return Origin(stored, _dumped(type_, models.validate(type_, stored)), schema, (part,), snapshot)
    if part == "status":
        with contextlib.suppress(Exception):
            found = salvage(type_, stored)
            if is_foreign:  # what a partial class rejects may be valid for the real CRD
                return Origin(stored, _dumped(type_, found.model), schema, (part,), snapshot, found.omitted)
            return Origin(found.cleaned, _dumped(type_, found.model), schema, (part,), snapshot)
    return Origin(stored, _declared(stored, schema), schema, (part,))


def _dumped(type_: Any, model: Any) -> Any:
    try:
        return models.written(type_, model)
    except ValueError:  # a stored time may lack a zone
        return models.adapter(type_).dump_python(model, mode="json", by_alias=True, warnings=False)


def _declared(stored: Any, schema: Schema) -> Any:
    """Return the part of a stored value that a schema declares."""
    if isinstance(stored, dict):
        known = schema.get("properties", stored)
        return {key: _declared(value, field_schema(schema, key)) for key, value in stored.items() if key in known}
    return [_declared(item, schema.get("items", {})) for item in stored] if isinstance(stored, list) else stored


def _stored_positions(stored: list[Any], read: list[Any]) -> dict[int, int]:
    """Return the stored position of each item that was read. A validator may have sorted or filtered the items."""
    before = list(map(_normalized, stored))
    after = list(map(_normalized, read))
    if len(before) == len(after):
        # A value that one item has lost and another has gained was moved, not normalized.
        pairs = list(zip(before, after, strict=True))
        lost = {leaf for old, new in pairs for leaf in old - new}
        if all(lost.isdisjoint(new - old) for old, new in pairs):
            return {index: index for index in range(len(read))}
    # Otherwise, identify the items by the fields that they all have, and whose values the model leaves as they are.
    uses = collections.Counter(path for item in (*before, *after) for path, _ in item)
    converted = {path for path, _ in frozenset().union(*after).difference(*before)}
    paths = {path for path, count in uses.items() if count == len(before) + len(after)} - converted
    positions = _unique_positions(before, paths)
    return {index: positions[key] for key, index in _unique_positions(after, paths).items() if key in positions}


def _unique_positions(items: list[Leaves], paths: set[Path]) -> dict[Leaves, int]:
    keys = [frozenset(leaf for leaf in item if leaf[0] in paths) for item in items]
    uses = collections.Counter(keys)
    return {key: index for index, key in enumerate(keys) if uses[key] == 1}


def _normalized(item: Any) -> Leaves:
    """Flatten a list item in a form that the usual conversions of a model don't change."""
    return frozenset((path, _normal_text(value)) for path, value in walk_leaves(item))


def _normal_text(value: Any) -> str:
    text = str(value).strip()
    if ":" in text:
        with contextlib.suppress(ValueError):
            return datetime.datetime.fromisoformat(text).isoformat()
    return text.lower().removesuffix(".0")
