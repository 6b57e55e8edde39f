"""
Sets of fields, as `metadata.managedFields` holds them.

Takes bodies and the rules of their fields; gives sets, and reads and writes their JSON. Never changes a body, and never
knows whose fields they are.

A set is a frozenset of paths, a path a tuple of steps: `f:name` for a field, `k:{"name":"a"}` for an item of a list
with keys, `v:"x"` for a value of a list that is a set, and a last `.` for the item itself.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

from opkit._apiserver.merging.field_rules import Rules
from opkit._apiserver.schemas.checks import same
from opkit._core.api.body import Raw

Path = tuple[str, ...]
Fields = frozenset[Path]

_IDENTITY = frozenset({"apiVersion", "kind"})
# Nobody manages the rest of the metadata.
_MANAGED_METADATA = ("annotations", "finalizers", "labels", "ownerReferences")
_METADATA = "f:metadata"
_encode = json.JSONEncoder(separators=(",", ":"), sort_keys=True).encode  # `json.dumps` would make one for each call


def of(body: Raw, rules: Rules) -> Fields:
    """All fields that a body sets, but for those that are the object's identity or the server's own."""
    return frozenset(path for path, _ in _leaves(body, rules))


def changed(old: Raw, new: Raw, rules: Rules) -> tuple[Fields, Fields]:
    """The fields that are set anew or to another value, and those that are gone."""
    before, after = values(old, rules), values(new, rules)
    different = frozenset(path for path, value in after.items() if path not in before or not same(before[path], value))
    return different, frozenset(before.keys() - after.keys())


def values(body: Raw, rules: Rules) -> dict[Path, Any]:
    """Each field with its value."""
    return dict(_leaves(body, rules))


Leaf = tuple[Path, Any]


def _leaves(body: Raw, rules: Rules) -> list[Leaf]:
    found: list[Leaf] = []
    for key, value in body.items():
        if key in _IDENTITY:
            continue
        if key == "metadata":
            below = rules.field("metadata")
            for name in _MANAGED_METADATA:
                if name in value:
                    _walk(value[name], below.field(name), (_METADATA, f"f:{name}"), found)
        else:
            _walk(value, rules.field(key), (f"f:{key}",), found)
    return found


def _walk(value: Any, rules: Rules, path: Path, found: list[Leaf]) -> None:
    if isinstance(value, dict) and value and not rules.is_atomic:
        for key, item in value.items():
            if isinstance(item, (dict, list)):
                _walk(item, rules.field(key), (*path, f"f:{key}"), found)
            else:
                found.append(((*path, f"f:{key}"), item))
    elif isinstance(value, list) and value and (keys := rules.keys) and _have_keys(value, keys):
        below = rules.item()
        for item in value:
            place = (*path, item_step(item, keys))
            if below.is_atomic:
                found.append((place, item))
                continue
            found.append(((*place, "."), None))
            for key, inner in item.items():
                _walk(inner, below.field(key), (*place, f"f:{key}"), found)
    elif isinstance(value, list) and value and rules.is_set:
        found.extend(((*path, value_step(item)), item) for item in value)
    else:
        found.append((path, value))


def _have_keys(items: list[Any], keys: Mapping[str, Any]) -> bool:
    return all(isinstance(item, dict) and _keys_of(item, keys) for item in items)


def _keys_of(item: Raw, keys: Mapping[str, Any]) -> Raw:
    """The item's own keys, and the defaults of those that it does not have."""
    found = {key: item.get(key, default) for key, default in keys.items()}
    return {key: value for key, value in found.items() if value is not None}


def item_step(item: Raw, keys: Mapping[str, Any]) -> str:
    """The step that names an item of a list with keys."""
    return "k:" + _encode(_keys_of(item, keys))


def value_step(value: Any) -> str:
    """The step that names a value of a list that is a set."""
    return f"v:{json.dumps(value)}"


def to_json(fields: Fields) -> Raw:
    """The set as `fieldsV1`."""
    root: Raw = {}
    for path in sorted(fields):
        node = root
        for step in path:
            node = node.setdefault(step, {})
    return root


def from_json(tree: Any) -> Fields:
    """Read `fieldsV1`. A node with children stands for itself only where it has a `.`."""
    return frozenset(_paths(tree, ())) if isinstance(tree, dict) else frozenset()


def _paths(tree: Raw, path: Path) -> Iterator[Path]:
    for step, below in tree.items():
        if step == ".":
            yield (*path, ".")
        elif below:
            yield from _paths(below, (*path, step))
        else:
            yield (*path, step)


def show(path: Path) -> str:
    """A path for people: `.spec.containers[name="a"].image`."""
    text = ""
    for step in path:
        if step.startswith("f:"):
            text += f".{step[2:]}"
        elif step.startswith("k:"):
            keys = json.loads(step[2:])
            text += "[" + ",".join(f"{key}={json.dumps(value)}" for key, value in keys.items()) + "]"
        elif step.startswith("v:"):
            text += f"[={step[2:]}]"
        elif step.startswith("i:"):
            text += f"[{step[2:]}]"
    return text
