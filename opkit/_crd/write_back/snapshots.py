"""Record which Python objects a model consists of, and flatten JSON values, to recognize each part after an edit."""

import collections
import dataclasses
import itertools
from collections.abc import Iterator
from typing import Any

import msgspec

from opkit._core.api.body import LEAVES, Raw
from opkit._crd.type_caches import cached_by_type

_serials = itertools.count()


Path = tuple[str | int, ...]
Leaves = frozenset[tuple[Path, str]]
"""The path and the `repr` of each innermost value in a JSON document, other than null."""


class Snapshot(msgspec.Struct, frozen=True):
    """Hold a value, and the fields or items that it had at one moment."""

    value: Any = None
    children: dict[Any, Any] | list[Any] | None = None
    """Snapshots, or scalars in their place."""

    def fields(self, dumped: Raw) -> dict[str, Snapshot]:
        children = self.children if isinstance(self.children, dict) else {}
        if not (dumped.keys() <= children.keys() or is_pydantic(self.value)):
            # The keys have aliases, or are not strings, but keep their order.
            keys = [key for key, field in dumped.items() if field is not None]
            values = [child for child in children.values() if child is not None]
            if len(keys) == len(values):
                children = dict(zip(keys, values, strict=True)) | children
        return {key: _as_snapshot(children.get(key)) for key in dumped}

    def items(self, dumped: list[Any]) -> list[Snapshot]:
        """Return the snapshot of each item in the value's JSON. They are empty if a serializer may have moved items."""
        items = list(map(_as_snapshot, self.children)) if isinstance(self.children, list) else []
        is_aligned = len(items) == len(dumped) and (len(items) == 1 or all(map(_fits, items, dumped, strict=True)))
        return items if is_aligned else [Snapshot()] * len(dumped)


class _NumberedFields(set[str]):
    """Replace a model's `model_fields_set` to carry a serial number, which copies inherit and `==` ignores."""

    serial: int


def take_snapshot(value: Any, *, numbers_models: bool = False) -> Snapshot:
    """Return the snapshot of a value. With `numbers_models`, give each pydantic model in it a serial number."""
    if isinstance(value, (list, tuple, collections.deque)):
        items = [item if type(item) in LEAVES else take_snapshot(item, numbers_models=numbers_models) for item in value]
        return Snapshot(value, items)
    cls: type = type(value)
    if isinstance(value, dict):
        fields = dict(value)
    elif (names := _json_names(cls)) is None:
        return Snapshot(value)
    elif not is_pydantic(value):
        fields = {key: getattr(value, name, None) for name, key in names.items()}
    elif value.__pydantic_root_model__:
        return Snapshot(value, take_snapshot(value.root, numbers_models=numbers_models).children)
    else:
        fields = {names.get(name, name): field for name, field in value.__dict__.items() if field is not None}
        if numbers_models and type(value.__pydantic_fields_set__) is set:
            numbered = _NumberedFields(value.__pydantic_fields_set__)
            numbered.serial = next(_serials)
            object.__setattr__(value, "__pydantic_fields_set__", numbered)
    for key, field in fields.items():
        if type(field) not in LEAVES:
            fields[key] = take_snapshot(field, numbers_models=numbers_models)
    return Snapshot(value, fields)


def is_pydantic(value: Any) -> bool:
    return hasattr(value, "__pydantic_fields_set__")


def serial_of(value: Any) -> int | None:
    """Return the serial number that a pydantic model shares with its copies, if opkit has read it."""
    return getattr(getattr(value, "__pydantic_fields_set__", None), "serial", None)


def assigned_fields(value: Any) -> set[str]:
    """Return the JSON names of a pydantic model's fields that were passed or assigned. Other values record none."""
    cls: type = type(value)
    names = _json_names(cls) or {}
    return {names.get(name, name) for name in getattr(value, "__pydantic_fields_set__", ())}


@cached_by_type
def _json_names(cls: type) -> dict[str, str] | None:
    """Return the JSON name of each attribute of a pydantic model or a dataclass; `None` for other classes."""
    if dataclasses.is_dataclass(cls):
        return {field.name: field.name for field in dataclasses.fields(cls)}
    fields = getattr(cls, "model_fields", None)
    return None if fields is None else {name: field.serialization_alias or name for name, field in fields.items()}


def _as_snapshot(child: Any) -> Snapshot:
    return child if type(child) is Snapshot else Snapshot(child)


def _fits(snapshot: Snapshot, dumped: Any) -> bool:
    """Return whether the scalars of a value and of its nested models are those in this JSON."""
    if isinstance(dumped, dict):
        return all(_fits(field, dumped[key]) for key, field in snapshot.fields(dumped).items())
    return type(dumped) not in LEAVES or type(snapshot.value) is not type(dumped) or snapshot.value == dumped


def leaves(value: Any) -> Leaves:
    """Flatten a JSON value. A map or list without values is a leaf, because `emptyDir: {}` has a meaning."""
    return frozenset(
        (path, str.__repr__(leaf) if isinstance(leaf, str) else repr(leaf)) for path, leaf in walk_leaves(value)
    )


def walk_leaves(value: Any, path: Path = ()) -> Iterator[tuple[Path, Any]]:
    if isinstance(value, dict | list):
        entries = value.items() if isinstance(value, dict) else enumerate(value)
        found = [leaf for key, child in entries if child is not None for leaf in walk_leaves(child, (*path, key))]
        yield from found or [(path, type(value)())]
    elif value is not None:
        yield path, value


def undeclared(stored: Any, read: Any) -> Leaves:
    """Return the stored values that a model lacks, given the model's JSON."""
    return frozenset(_undeclared(stored, read, ()))


def _undeclared(stored: Any, read: Any, path: Path) -> Iterator[tuple[Path, str]]:
    if isinstance(stored, dict) and isinstance(read, dict):
        for key, value in stored.items():
            if key in read:
                yield from _undeclared(value, read[key], (*path, key))
            else:
                yield from (((*path, key, *below), text) for below, text in leaves(value))
    elif isinstance(stored, list) and isinstance(read, list):
        for index, pair in enumerate(zip(stored, read, strict=False)):
            yield from _undeclared(*pair, (*path, index))
