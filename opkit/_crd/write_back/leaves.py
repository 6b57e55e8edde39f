"""Flatten JSON values, so that they can be compared and hashed in part."""

from collections.abc import Iterator
from typing import Any

Path = tuple[str | int, ...]
Leaves = frozenset[tuple[Path, str]]
"""The path and the `repr` of each innermost value in a JSON document, other than null."""


def leaves(value: Any) -> Leaves:
    """Flatten a JSON value. A map or list without values is a leaf, because `emptyDir: {}` has a meaning."""
    return frozenset((path, str.__repr__(leaf) if isinstance(leaf, str) else repr(leaf)) for path, leaf in walk(value))


def walk(value: Any, path: Path = ()) -> Iterator[tuple[Path, Any]]:
    """Yield the path and the value of each leaf."""
    if isinstance(value, dict | list):
        entries = value.items() if isinstance(value, dict) else enumerate(value)
        found = [leaf for key, child in entries if child is not None for leaf in walk(child, (*path, key))]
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
