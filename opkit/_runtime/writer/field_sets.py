"""
Combine the FieldsV1 trees in `metadata.managedFields`.

In a tree, `f:name` is a field, `k:{...}` an item of a keyed list, `v:...` a value in a set, and `.` the node itself.
"""

from __future__ import annotations

from collections.abc import Iterable

from opkit._core.api.body import Raw

FieldPath = tuple[str, ...]
"""The steps from the root of a tree to one node."""


def union(one: Raw, other: Raw) -> Raw:
    """Return the fields that either tree has."""
    merged = {**one, **other}
    for step in one.keys() & other.keys():
        # An empty node stands for the field itself.
        itself: Raw = {".": {}} if bool(one[step]) != bool(other[step]) else {}
        merged[step] = {**itself, **union(one[step], other[step])}
    return merged


def overlaps(one: Raw, other: Raw) -> bool:
    """Return whether two trees have a common leaf."""
    return any(one[step] == other[step] == {} or overlaps(one[step], other[step]) for step in one.keys() & other.keys())


def difference(one: Raw, other: Raw) -> Raw:
    """Return a tree without the leaves of another, and without the nodes that had only those."""
    left = {}
    for step, below in one.items():
        if step not in other or bool(below) != bool(other[step]):
            left[step] = below
        elif (rest := difference(below, other[step])).keys() - {"."}:
            left[step] = rest
    return left


def node(tree: Raw, path: FieldPath) -> Raw | None:
    """Return the node at a path, or `None` if the tree has no field there."""
    for step in path:
        if step not in tree:
            return None
        tree = tree[step]
    return tree


def only(tree: Raw, paths: Iterable[FieldPath]) -> Raw:
    """Return the parts of a tree at these paths, with an empty node for each that it lacks."""
    found: Raw = {}
    for path in paths:
        part = node(tree, path) or {}
        for step in reversed(path):
            part = {step: part}
        found = union(found, part)
    return found
