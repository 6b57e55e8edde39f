"""Split a merge patch into the fields that it can write on their own, and join them again."""

from collections.abc import Collection, Iterable, Iterator
from typing import Any

from opkit._core.api.body import Raw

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
