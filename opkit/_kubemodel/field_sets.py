"""
Read and combine the FieldsV1 trees in `metadata.managedFields`.

In a tree, `f:name` is a field, `k:{...}` an item of a keyed list, `v:...` a value in a set, and `.` the node itself.
"""

import json
from collections.abc import Collection, Hashable, Iterable, Iterator
from typing import Any

from opkit._core.api.body import Raw

FieldPath = tuple[str, ...]
"""The steps from the root of a tree to one node."""

ITSELF = "."
FIELD_PREFIX = "f:"
ENTRY_KEY = "fieldsV1"
"""The key of the tree in an entry of `managedFields`."""


def tree_of(entry: Raw) -> Raw:
    return entry.get(ENTRY_KEY) or {}


def with_tree(entry: Raw, tree: Raw) -> Raw:
    return {**entry, "fieldsType": "FieldsV1", ENTRY_KEY: tree}


def field(name: str) -> str:
    return f"{FIELD_PREFIX}{name}"


def path_of(*names: str) -> FieldPath:
    return tuple(map(field, names))


def item_step(item: Any, key_names: Collection[str] = ()) -> str:
    """Return the step to an item of a list with these keys, or to a value in a set."""
    is_keyed = key_names and isinstance(item, dict)
    key = {name: item[name] for name in key_names if name in item} if is_keyed else item
    return ("k:" if is_keyed else "v:") + json.dumps(key, separators=(",", ":"), sort_keys=True, ensure_ascii=False)


def is_field(step: str) -> bool:
    return step.startswith(FIELD_PREFIX)


def name_of(step: str) -> str:
    return step.removeprefix(FIELD_PREFIX)


def keys_of(step: str) -> Raw:
    """Return the keys of the list item that a step leads to, or none for any other step."""
    return json.loads(step[2:]) if step.startswith("k:") else {}


def value_of(step: str) -> Any:
    """Return the value in a set that a step leads to."""
    return json.loads(step[2:])


class ItemIndex:
    """Find the steps that lead to a list item of a manifest, in constant time."""

    def __init__(self, steps: Iterable[str]) -> None:
        self._keys: dict[str, Raw] = {}
        self._values: dict[Hashable, str] = {}
        for step in steps:
            if keys := keys_of(step):
                self._keys[step] = keys
            elif step.startswith("v:"):
                self._values[_hashable(value_of(step))] = step
        self._key_names = dict.fromkeys(map(tuple, self._keys.values()))
        self._tables: dict[Hashable, dict[Hashable, list[str]]] = {}

    def steps_to(self, item: Any) -> Iterator[str]:
        """Yield the steps that lead to an item. A key that the item lacks matches any value."""
        if self._values and (step := self._values.get(_hashable(item))):
            yield step
        if isinstance(item, dict):
            # The server adds defaults to keys. Only that of a port's protocol is known.
            completed = {"protocol": "TCP", **item}
            for names in self._key_names:
                given = tuple(name for name in names if name in completed)
                yield from self._table(names, given).get(_hashable([completed[name] for name in given]), ())

    def _table(self, names: tuple[str, ...], given: tuple[str, ...]) -> dict[Hashable, list[str]]:
        """Return the steps with these key names, by the values of the given ones."""
        if (names, given) not in self._tables:
            table = self._tables.setdefault((names, given), {})
            for step, keys in self._keys.items():
                if tuple(keys) == names:
                    table.setdefault(_hashable([keys[name] for name in given]), []).append(step)
        return self._tables[names, given]


def _hashable(value: Any) -> Hashable:
    if isinstance(value, dict):
        return frozenset(zip(value, map(_hashable, value.values()), strict=True))
    return tuple(map(_hashable, value)) if isinstance(value, list) else value


def show(path: FieldPath) -> str:
    """Return a path as kubectl prints it, such as `.spec.ports[port=81]`."""
    return "".join(map(_show_step, path))


def _show_step(step: str) -> str:
    if keys := keys_of(step):
        return f"[{','.join(f'{name}={json.dumps(value)}' for name, value in keys.items())}]"
    return f".{step[2:]}" if is_field(step) else f"[={step[2:]}]"


def sets_any(value: Any, tree: Raw) -> bool:
    """Return whether a manifest sets any field of a tree, apart from the keys of list items."""
    for step, part in _common_steps(tree, value):
        keys = keys_of(step)
        below = {inner: node for inner, node in tree[step].items() if name_of(inner) not in keys}
        if not (keys or below) or sets_any(part, below):
            return True
    return False


def set_by(value: Any, tree: Raw) -> Raw:
    """Return the part of a tree that an apply of a manifest would own."""
    found: Raw = {}
    for step, part in _common_steps(tree, value):
        if not tree[step]:
            found[step] = {}
        elif below := set_by(part, tree[step]):
            found[step] = below if is_field(step) or ITSELF not in tree[step] else {ITSELF: {}, **below}
    return found


def with_leaves_of_items(part: Raw, tree: Raw) -> Raw:
    """Return a part of a tree, plus the tree's leaves that are directly inside the part's list items."""
    found = {step: with_leaves_of_items(below, tree[step]) for step, below in part.items()}
    for step in found:
        if not is_field(step):
            found[step] |= {inner: {} for inner, below in tree[step].items() if not below}
    return found


def _common_steps(tree: Raw, value: Any) -> Iterator[tuple[str, Any]]:
    """Yield each top-level step of a tree that a value also has, with the value's part there."""
    if isinstance(value, dict):
        yield from ((step, value[name_of(step)]) for step in tree if is_field(step) and name_of(step) in value)
    elif isinstance(value, list):
        index = ItemIndex(tree)
        yield from ((step, item) for item in value for step in index.steps_to(item))


def union(one: Raw, other: Raw) -> Raw:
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
