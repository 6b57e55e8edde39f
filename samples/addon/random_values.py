"""Detect a chart that renders differently each time. It would get a new password or certificate in every run."""

from collections.abc import Iterable, Iterator
from typing import Any

import opkit


def check_same(first: Iterable[Any], second: Iterable[Any]) -> None:
    """Raise an error if two lists of children differ. It has no values, because it appears in Events."""
    one, other = compared_fields(first), compared_fields(second)
    for name in {**one, **other}:
        paths = differences(one[name], other[name]) if name in one and name in other else iter([".metadata.name"])
        if path := next(paths, None):
            raise opkit.PermanentError(
                f"{name} differs in {path[1:]} each time the chart is rendered, so nothing is written. Set that "
                "field in the chart's values, or name an existing Secret there"
            )


def compared_fields(children: Iterable[Any]) -> dict[str, dict[str, Any]]:
    """Return the manifests by type and name. That of a create-only child is empty, because it is written once."""
    manifests = {}
    for child in filter(None, children):
        manifest, is_create_only = child, False
        while not isinstance(manifest, dict):
            is_create_only |= isinstance(manifest, opkit.CreateOnly)
            manifest = manifest.body
        name = "/".join(filter(None, map(manifest["metadata"].get, ("namespace", "name"))))
        manifests[f"{manifest['apiVersion']} {manifest['kind']} {name}"] = {} if is_create_only else manifest
    return manifests


def differences(one: Any, other: Any, path: str = "") -> Iterator[str]:
    """Yield the paths at which two values differ."""
    if isinstance(one, dict) and isinstance(other, dict):
        for key in {**one, **other}:
            yield from differences(one.get(key), other.get(key), f"{path}.{key}")
    elif isinstance(one, list) and isinstance(other, list) and len(one) == len(other):
        for index, (item, other_item) in enumerate(zip(one, other, strict=True)):
            yield from differences(item, other_item, f"{path}[{index}]")
    elif one != other:
        yield path
