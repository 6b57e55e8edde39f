"""
Work out whether a server-side apply would change an object, without sending it.

It would not if its field manager already owns exactly the manifest's fields, and these have the values that the server
would store. The manager's FieldsV1 tree guides the comparison: `f:name` is a field, `k:{...}` an item of a keyed list,
`v:...` a value in a set, and `.` the node itself. Every unclear case counts as a change.

The merge rules, defaults and normal forms of a kind are those of the simulated API server.
"""

from __future__ import annotations

import functools
import hashlib
import json
from collections.abc import Callable
from typing import Any, NamedTuple

from opkit._apiserver.builtins import decoding, types
from opkit._apiserver.errors import DecodeError
from opkit._apiserver.merging.field_rules import MergeRules, SchemaRules, type_rules
from opkit._apiserver.schemas.structure import SchemaNode
from opkit._core.api.body import Raw, serialize
from opkit._core.api.patches import same
from opkit._core.api.resource import Resource

_MISSING: Any = object()

# Malformed data from a handler, a schema or the cache must lead to a request, which the server then judges.
_MALFORMED = (AttributeError, LookupError, TypeError, ValueError, RecursionError, DecodeError)


class Fields(NamedTuple):
    """Pair the FieldsV1 tree of an apply's field manager with those of the object's other managers."""

    own: Raw
    others: list[Raw]


class KindModel(NamedTuple):
    """Describe how the API server merges and stores the objects of one kind."""

    rules: MergeRules
    normalize: Callable[[Raw, list[str]], Raw] | None = None
    """A function that returns a manifest as it would be stored, and adds the fields that it drops to the list."""


UNKNOWN_KIND = KindModel(SchemaRules({}, is_root=True))


@functools.cache
def builtin_model(api_version: str, kind: str) -> KindModel | None:
    """Return the model of a built-in kind, or `None` if opkit does not know its Go type."""
    if (found := types.kind_type(api_version, kind)) is None:
        return None
    return KindModel(type_rules(found.name), functools.partial(decoding.decode, found.name))


def schema_model(schema: Raw) -> KindModel:
    """Return the model of a kind with this OpenAPI v3 schema."""
    return KindModel(SchemaRules(schema, is_root=True), SchemaNode(schema, is_root=True).complete)


def is_no_op(resource: Resource, manifest: Raw, live: Raw, fields: Fields, model: KindModel) -> bool:
    """Return whether an apply certainly changes neither the values of `live` nor their ownership."""
    try:
        sent = _ownable(resource, manifest, live, fields.own)
        if _matches(*fields, sent, sent, live, model.rules):
            return True
        if model.normalize is None:
            return False
        dropped = decoding.DroppedFields()
        stored = model.normalize(sent, dropped)
        # The server may know a field that the model does not.
        return not dropped and _matches(*fields, sent, stored, live, model.rules)
    except _MALFORMED:
        return False


def outcome_digest(resource: Resource, manifest: Raw, live: Raw, fields: Fields) -> bytes | None:
    """Return a digest of a manifest and of all that its apply depends on, or `None` if something is malformed."""
    try:
        sent = _ownable(resource, manifest, live, fields.own)
        state = json.dumps([fields.own, _extract(*fields, sent, live)], sort_keys=True)
        return hashlib.sha256(serialize(manifest) + state.encode()).digest()
    except _MALFORMED:
        return None


def has_empty_value(value: Any) -> bool:
    """Return whether a manifest contains a null, an empty map or an empty list."""
    if isinstance(value, (dict, list)):
        return not value or any(map(has_empty_value, value.values() if isinstance(value, dict) else value))
    return value is None


def _ownable(resource: Resource, manifest: Raw, live: Raw, own: Raw) -> Raw:
    """Return a manifest without the fields that only identify the object, or that the server ignores."""
    sent = {key: value for key, value in manifest.items() if key not in ("apiVersion", "kind", "metadata")}
    if "status" in resource.subresources and "f:status" not in own:
        sent.pop("status", None)
    meta = {key: value for key, value in manifest["metadata"].items() if key not in ("name", "namespace")}
    for key in ("uid", "creationTimestamp"):
        if key in meta and meta[key] in (None, live["metadata"].get(key)):
            del meta[key]
    return {**sent, "metadata": meta} if meta else sent


def _matches(own: Raw, others: list[Raw], sent: Any, stored: Any, live: Any, rules: MergeRules) -> bool:
    """Return whether `own` lists exactly the fields of `sent`, and they have equal values in `stored` and `live`."""
    unmatched = len(own) - ("." in own)
    if not unmatched:
        # The server looks for conflicts before it normalizes, so `0.5` takes a shared `500m` from its other owners.
        return _leaf_matches(sent, sent if others else stored, live, rules)
    if type(sent) is list:
        return _items_match(own, others, sent, stored, live, rules.item())
    if type(sent) is not dict or type(live) is not dict:
        return False
    for name, value in sent.items():
        step = "f:" + name
        below, shared = own.get(step), others and _below(others, step)
        normal, found = stored.get(name, _MISSING), live.get(name, _MISSING)
        if below is None:
            if not _is_ignored(value, value if shared else normal, found, rules.field(name)):
                return False
            continue
        unmatched -= 1
        is_same_string = type(value) is str and value == found and not below  # the most common case
        if not is_same_string and not _matches(below, shared, value, normal, found, rules.field(name)):
            return False
    return not unmatched


def _below(trees: list[Raw], step: str) -> list[Raw]:
    return [tree[step] for tree in trees if step in tree]


def _is_ignored(sent: Any, stored: Any, live: Any, rules: MergeRules) -> bool:
    """Return whether a value is an empty keyed list or set, which has no owner, and adds nothing to the object."""
    return sent == [] and bool(rules.keys or rules.is_set) and (type(live) is list or stored is live)


def _leaf_matches(sent: Any, stored: Any, live: Any, rules: MergeRules) -> bool:
    """Compare a field that is owned as a whole: a scalar, an atomic value, or one that was empty or null."""
    if type(sent) is dict and not rules.is_atomic:
        if sent:
            return False  # the manager would gain the fields inside, even if they have these values
        if rules.expects == "map" and type(live) is dict:
            return True  # an empty map is merged, and leaves defaults and other managers' fields alone
    elif type(sent) is list and (rules.keys or rules.is_set):
        return False  # the manager would own the items, and no longer the list
    return same(stored, live)


def _items_match(own: Raw, others: list[Raw], sent: list[Any], stored: Any, live: Any, rules: MergeRules) -> bool:
    """Compare a keyed list or a set. An apply also restores the order of its items, but ignores other items."""
    found = _owned_items(own, live)
    if found is None or len(found) != len(sent):
        return False
    # The keys need no comparison of their own: each is either an owned field, or a default as in the last apply.
    return all(
        _matches(own[step], others and _below(others, step), one, normal, item, rules)
        for (step, item), one, normal in zip(found, sent, stored, strict=True)
    )


def _owned_items(own: Raw, live: Any) -> list[tuple[str, Any]] | None:
    """Return the step and the value of each owned list item, or `None` unless the list has each exactly once."""
    steps = {_identity(step): step for step in own if step != "."}
    names, *other_names = {names for names, _ in steps}
    if other_names or type(live) is not list:
        return None
    keys = [(names, tuple(map(item.get, names)) if names else item) for item in live]
    found = [(steps[key], item) for key, item in zip(keys, live, strict=True) if key in steps]
    return found if len(found) == len(dict(found)) == len(steps) else None


@functools.lru_cache(maxsize=1024)
def _identity(step: str) -> tuple[tuple[str, ...], Any]:
    """Return the names and values of the keys in a `k:` step, or no names and the value of a `v:` step."""
    if step.startswith("k:"):
        key = json.loads(step[2:])
        return tuple(key), tuple(key.values())
    if step.startswith("v:"):
        return (), json.loads(step[2:])
    raise ValueError(f"{step} is not a list item")


def _extract(own: Raw, others: list[Raw], sent: Any, live: Any) -> Any:
    """Return the parts of a live value that correspond to `sent`, each with whether another manager shares it."""
    if not own.keys() - {"."}:
        return live, bool(others)
    if type(sent) is dict and type(live) is dict:
        return {
            name: (name in live, _extract(own.get(step, {}), _below(others, step), value, live.get(name)))
            for name, value in sent.items()
            for step in ["f:" + name]
        }
    found = _owned_items(own, live) if type(sent) is list else None
    if found is None or len(found) != len(sent):
        return live, others
    return [_extract(own[step], _below(others, step), one, item) for (step, item), one in zip(found, sent, strict=True)]
