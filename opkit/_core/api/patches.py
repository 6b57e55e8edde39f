"""
Patches, merge (RFC 7386) and JSON (RFC 6902): what one would change, or has changed.

Pure functions over decoded JSON.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

_MISSING = object()


def would_change(body: Any, patch: Any) -> bool:
    """Whether applying the merge patch to the body would change anything at all."""
    if not isinstance(patch, dict):
        return not same(body, patch)
    if not isinstance(body, dict):
        return True  # whatever is here becomes a map
    for key, value in patch.items():
        present = body.get(key, _MISSING)
        if value is None:
            if present is not _MISSING and present is not None:
                return True
        elif present is _MISSING or would_change(present, value):
            return True
    return False


def sets_in_vain(body: Any, operations: Sequence[Mapping[str, Any]]) -> bool:
    """
    Whether a body shows nothing of what a JSON patch sets, and the patch can be applied again without harm.

    A server may have taken it and changed the values, by defaults or pruning. So only patches count that do nothing but
    set fields of maps: another one could append an item twice.
    """
    for operation in operations:
        steps = _steps(operation.get("path", ""))
        if operation.get("op") not in ("add", "replace") or _of_pointer(operation["path"]) != tuple(steps):
            return False
        if same(_at(body, steps), operation.get("value")):
            return False
    return bool(operations)


def differing_paths(old: Any, new: Any, path: str = "") -> Iterator[str]:
    """The dotted paths of the leaves and lists in which two bodies differ."""
    if isinstance(old, dict) and isinstance(new, dict):
        for key in sorted(old.keys() | new.keys()):
            here = f"{path}.{key}" if path else str(key)
            yield from differing_paths(old.get(key), new.get(key), here)
    elif not same(old, new):
        yield path


def explains(write: Any, old: Any, new: Any) -> bool:
    """
    Whether a write can be all that lies between two bodies: each difference is within what it names.

    `write` is a merge patch, a whole body or the operations of a JSON patch. The stamps that a server makes at each
    write are no differences.
    """
    named = _named_by_operations(write) if isinstance(write, list | tuple) else _named(write)
    if named is _ALL:
        return True
    if (meta := named.get("metadata", {})) is not _ALL:
        named["metadata"] = {**meta, **_STAMPS}
    return not _differ_beside(named, old, new)


# What a write names, as a tree: maps of what is named below a key, and `_ALL` where it is everything from there on.
_ALL: dict[str, Any] = {}
_STAMPS = {"resourceVersion": _ALL, "generation": _ALL, "managedFields": _ALL}


def _named(value: Any) -> dict[str, Any]:
    return {str(key): _named(item) for key, item in value.items()} if isinstance(value, dict) and value else _ALL


_Path = tuple[str, ...]


def _at(body: Any, steps: Sequence[str]) -> Any:
    """What stands there in nested maps; `_MISSING` if nothing does."""
    for step in steps:
        body = body.get(step, _MISSING) if isinstance(body, dict) else _MISSING
    return body


def _steps(pointer: str) -> list[str]:
    return [step.replace("~1", "/").replace("~0", "~") for step in pointer.split("/")[1:]]


def _named_by_operations(operations: Any) -> dict[str, Any]:
    named: dict[str, Any] = {}
    for operation in operations:
        for key in ("path", "from") if operation.get("op") != "test" else ():
            if key in operation:
                named = _with_path(named, _of_pointer(operation[key]))
    return named


def _with_path(named: dict[str, Any], path: _Path) -> dict[str, Any]:
    """The tree, with all that is at a path and below it."""
    if named is _ALL or not path:
        return _ALL
    return {**named, path[0]: _with_path(named.get(path[0], {}), path[1:])}


def _of_pointer(pointer: str) -> _Path:
    """The path of a JSON pointer, as far as it leads through maps: lists count as a whole."""
    steps = _steps(pointer)
    for position, step in enumerate(steps):
        if step == "-" or step.isdigit():
            return tuple(steps[:position])
    return tuple(steps)


def _differ_beside(named: Mapping[str, Any], old: Any, new: Any) -> bool:
    """Whether two bodies differ anywhere but in what is named."""
    # What is absent or null reads as empty, so an empty map that came or went is no difference.
    before, after = (side if isinstance(side, dict) else _NOTHING for side in (old, new))
    for key in before.keys() | after.keys():
        below, one, other = named.get(key), before.get(key), after.get(key)
        # Most of a large body has not changed, and need not be walked through leaf by leaf.
        if below is _ALL or (below is None and same(one, other)):
            continue
        if isinstance(one, dict) or isinstance(other, dict):
            if _differ_beside(below or _NOTHING, one, other):
                return True
        elif below is None or not same(one, other):
            return True
    return False


_NOTHING: dict[str, Any] = {}


def same(one: Any, other: Any) -> bool:
    """Equality of decoded JSON. Unlike Python's, `true` is not 1 there."""
    return bool(one == other) and (type(one) is str or _agree_on_truth([one], [other]))


def _agree_on_truth(one: Any, other: Any) -> bool:
    """Whether two maps or lists that are equal to Python have truth values in the same places."""
    for key, value in one.items() if isinstance(one, dict) else enumerate(one):
        if type(value) is str:
            continue  # as most leaves are
        counterpart = other[key]
        if isinstance(value, (dict, list)):
            if not _agree_on_truth(value, counterpart):
                return False
        elif type(value) is not type(counterpart) and bool in (type(value), type(counterpart)):
            return False
    return True
