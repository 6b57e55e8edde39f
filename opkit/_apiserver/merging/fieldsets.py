"""
Compute and serialize the field sets of `metadata.managedFields`.

A set is a frozenset of paths, and a path is a tuple of steps: `f:name` for a field, `k:{"name":"a"}` for an item of a
keyed list, `v:"x"` for a value in a set, and a final `.` for the item itself.
"""

import json
from collections.abc import Iterator, Mapping
from typing import Any

from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.schemas.checks import same
from opkit._core.api.body import Raw
from opkit._kubemodel.field_rules import MergeRules, SchemaRules, builtin_rules

Path = tuple[str, ...]
Fields = frozenset[Path]

_IDENTITY = frozenset({"apiVersion", "kind"})
# Other metadata fields have no manager.
_MANAGED_METADATA = ("annotations", "finalizers", "labels", "ownerReferences")
_METADATA = "f:metadata"
_encode = json.JSONEncoder(
    separators=(",", ":"), sort_keys=True
).encode  # `json.dumps` would create an encoder for each call


def of(body: Raw, rules: MergeRules) -> Fields:
    """Return the paths that an object sets, without apiVersion, kind and the metadata that no manager owns."""
    return frozenset(path for path, _ in _leaves(body, rules))


def applied(body: Raw, rules: MergeRules) -> Fields:
    """Return the paths of the fields that an apply of an object owns. An empty keyed list or set gives it none."""
    return frozenset(path for path, value in _leaves(body, rules) if value != [] or _is_atomic_list(path, rules))


def _is_atomic_list(path: Path, rules: MergeRules) -> bool:
    for step in path:
        rules = rules.field(step[2:]) if step.startswith("f:") else rules.item()
    return not (rules.keys or rules.is_set)


def changed(old: Raw, new: Raw, rules: MergeRules) -> tuple[Fields, Fields]:
    """Return the paths of the added or changed fields, and those of the removed fields."""
    before, after = values(old, rules), values(new, rules)
    different = frozenset(path for path, value in after.items() if path not in before or not same(before[path], value))
    return different, frozenset(before.keys() - after.keys())


def values(body: Raw, rules: MergeRules) -> dict[Path, Any]:
    """Return the value of each leaf field of an object, by its `managedFields` path."""
    return dict(_leaves(body, rules))


Leaf = tuple[Path, Any]


def _leaves(body: Raw, rules: MergeRules) -> list[Leaf]:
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


def _walk(value: Any, rules: MergeRules, path: Path, found: list[Leaf]) -> None:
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
    """Return the values of a list item's merge keys, using the defaults for missing ones."""
    found = {key: item.get(key, default) for key, default in keys.items()}
    return {key: value for key, value in found.items() if value is not None}


def item_step(item: Raw, keys: Mapping[str, Any]) -> str:
    """Return the `managedFields` path segment for an item of a keyed list, such as `k:{"name":"a"}`."""
    return "k:" + _encode(_keys_of(item, keys))


def value_step(value: Any) -> str:
    """Return the `managedFields` path segment for a value in a set, such as `v:"x"`."""
    return f"v:{json.dumps(value)}"


def to_json(fields: Fields) -> Raw:
    root: Raw = {}
    for path in sorted(fields):
        node = root
        for step in path:
            node = node.setdefault(step, {})
    return root


def from_json(tree: Any) -> Fields:
    """Parse `fieldsV1` into a set of field paths. A field with children is itself included only if it has a `.` key."""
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
    """Format a path for messages, such as `.spec.containers[name="a"].image`."""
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


def rules_of(endpoint: Endpoint) -> MergeRules:
    """Return the server-side apply merge rules of a built-in or custom kind in one API version."""
    if endpoint.version.schema is not None:
        return SchemaRules(endpoint.version.schema.source, is_root=True)
    return builtin_rules(endpoint.api_version, endpoint.kind.kind)
