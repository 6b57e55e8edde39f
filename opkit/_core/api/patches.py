"""Split merge patches (RFC 7386) into fields, and work out what they and JSON patches (RFC 6902) do to a body."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any

from opkit._core.api.body import Raw, without_nulls

_MISSING = sentinel("_MISSING")

Path = tuple[str, ...]
Fields = dict[Path, Any]


def fields_of(patch: Raw, prefix: Path = ()) -> Iterator[tuple[Path, Any]]:
    """Yield the path and the value of each field in a merge patch. A list is one field."""
    for key, value in patch.items():
        if isinstance(value, dict) and value:
            yield from fields_of(value, (*prefix, key))
        else:
            yield (*prefix, key), value


def patch_of(fields: Fields) -> Raw:
    patch: Raw = {}
    for (*parents, name), value in fields.items():
        parent = patch
        for key in parents:
            parent = parent.setdefault(key, {})
        parent[name] = value
    return patch


def without(patch: Raw, paths: Collection[Path]) -> Raw:
    return patch_of({path: value for path, value in fields_of(patch) if path not in paths})


def value_at(body: Any, path: Iterable[str]) -> Any:
    for key in path:
        body = body.get(key) if isinstance(body, dict) else None
    return body


def dotted(path: Path) -> str:
    return ".".join(map(str, path))


def merged(body: Any, patch: Any, *, keeps_nulls: bool = False) -> Any:
    """
    Return a copy of a body with a merge patch applied: null deletes a field, maps merge, and other values replace.

    The result has no nulls in the maps that the patch reaches, nor in its values. With `keeps_nulls`, two kinds stay as
    in kube-apiserver: those of the body, and those inside a list that replaces a map.
    """
    if not isinstance(body, dict):
        return without_nulls(patch)
    if not isinstance(patch, dict):
        return patch if keeps_nulls else without_nulls(patch)
    fields = dict(body)
    for key, value in patch.items():
        if value is None:
            fields.pop(key, None)
        else:
            fields[key] = merged(body.get(key), value, keeps_nulls=keeps_nulls)
    return fields if keeps_nulls else {key: value for key, value in fields.items() if value is not None}


def combined(first: Any, second: Any) -> Any:
    """Combine two merge patches, of which the second takes precedence."""
    if not (first and isinstance(first, dict) and isinstance(second, dict)):
        return second
    return first | {key: combined(first.get(key), value) for key, value in second.items()}


def would_change(body: Any, patch: Any) -> bool:
    if not isinstance(patch, dict):
        return not same(body, patch)
    if not isinstance(body, dict):
        return True  # the patch replaces this value with a map
    for key, value in patch.items():
        present = body.get(key, _MISSING)
        if value is None:
            if present is not _MISSING and present is not None:
                return True
        elif present is _MISSING or would_change(present, value):
            return True
    return False


def is_safe_to_resend(body: Any, operations: Sequence[Mapping[str, Any]]) -> bool:
    """
    Return whether a JSON patch can safely be sent again because none of its values appear in the object.

    The server may have applied the patch and then defaulted or pruned the values. So only patches that add or replace
    map fields qualify; resending any other patch could append a list item twice.
    """
    for operation in operations:
        steps = _steps(operation.get("path", ""))
        if operation.get("op") not in ("add", "replace") or _path_before_index(operation["path"]) != tuple(steps):
            return False
        if same(_at(body, steps), operation.get("value")):
            return False
    return bool(operations)


def accounts_for_changes(write: Any, old: Any, new: Any) -> bool:
    """
    Return whether every difference between two bodies is in a field that `write` sets.

    `write` is a merge patch, a whole body or a JSON patch. Fields that the server updates on every write are ignored.
    """
    named = _named_by_operations(write) if isinstance(write, list | tuple) else write
    if named is _ALL or not isinstance(named, dict) or write == {}:
        return True
    if (meta := named.get("metadata", _MISSING)) is _MISSING or (isinstance(meta, dict) and meta):
        named = {**named, "metadata": _STAMPS if meta is _MISSING else {**meta, **_STAMPS}}
    return not _differ_outside(named, old, new)


def with_written_fields(body: Any, write: Any, response: Any) -> Any:
    """Return a copy of a body in which the fields that `write` sets have their values from the write's response."""
    return _copied(_named_by_operations(write) if isinstance(write, list | tuple) else _named(write), body, response)


def _copied(named: dict[str, Any], old: Any, new: Any) -> Any:
    if named is _ALL or not isinstance(new, dict | None):
        return new
    before = old if isinstance(old, dict) else _NOTHING
    after = new if isinstance(new, dict) else _NOTHING
    fields = before | {key: _copied(below, before.get(key), after.get(key)) for key, below in named.items()}
    fields = {key: value for key, value in fields.items() if value is not None or key not in named}
    return fields if fields or new is not None else None


# The fields of a write form a tree of dicts, in which `_ALL` marks a whole subtree.
_ALL: dict[str, Any] = {}
_STAMPS = {"resourceVersion": _ALL, "generation": _ALL, "managedFields": _ALL}


def _named(value: Any) -> dict[str, Any]:
    return {str(key): _named(item) for key, item in value.items()} if isinstance(value, dict) and value else _ALL


def _at(body: Any, steps: Sequence[str]) -> Any:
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
                named = _with_path(named, _path_before_index(operation[key]))
    return named


def _with_path(named: dict[str, Any], path: Path) -> dict[str, Any]:
    """Add the field at `path`, with everything below it, to a nested dict of the fields that a patch writes."""
    if named is _ALL or not path:
        return _ALL
    return {**named, path[0]: _with_path(named.get(path[0], {}), path[1:])}


def _path_before_index(pointer: str) -> Path:
    """Return the steps of a JSON pointer up to the first list index. Lists are compared as a whole."""
    steps = _steps(pointer)
    for position, step in enumerate(steps):
        if step == "-" or step.isdigit():
            return tuple(steps[:position])
    return tuple(steps)


def _differ_outside(named: Mapping[str, Any], old: Any, new: Any) -> bool:
    """Return whether two bodies differ outside the fields in `named`, where all but a filled map is a whole field."""
    # An absent or null map equals an empty one.
    before = old if isinstance(old, dict) else _NOTHING
    after = new if isinstance(new, dict) else _NOTHING
    for key in before.keys() | after.keys():
        below, one, other = named.get(key, _MISSING), before.get(key), after.get(key)
        if below is _MISSING:
            # Skip unchanged subtrees, which make up most of a large body.
            if one == other and (type(one) is str or same(one, other)):
                continue
        elif not (isinstance(below, dict) and below):
            continue
        if isinstance(one, dict) or isinstance(other, dict):
            if _differ_outside(_NOTHING if below is _MISSING else below, one, other):
                return True
        elif below is _MISSING or not same(one, other):
            return True
    return False


_NOTHING: dict[str, Any] = {}


def same(one: Any, other: Any) -> bool:
    """Compare decoded JSON. Unlike in Python, `true` does not equal 1."""
    if one != other:
        return False
    if isinstance(one, (dict, list)):
        return _booleans_match(one, other)
    return (type(one) is bool) == (type(other) is bool)


def _booleans_match(one: Any, other: Any) -> bool:
    """Return whether two equal maps or lists have booleans in the same positions."""
    for key, value in one.items() if isinstance(one, dict) else enumerate(one):
        if type(value) is str:
            continue  # fast path for the most common type
        counterpart = other[key]
        if isinstance(value, (dict, list)):
            if not _booleans_match(value, counterpart):
                return False
        elif type(value) is not type(counterpart) and bool in (type(value), type(counterpart)):
            return False
    return True
