"""
Work out whether a server-side apply would change an object, without sending it.

It would not if its field manager already owns exactly the manifest's fields, and these have the values that the server
would store. The manager's FieldsV1 tree guides the comparison. Every unclear case counts as a change.

The merge rules, defaults and normal forms of a kind come from `opkit._kubemodel`.
"""

from __future__ import annotations

import functools
import itertools
from collections.abc import Callable
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.api.patches import same
from opkit._core.api.resource import Resource
from opkit._kubemodel import decoding, field_sets, types
from opkit._kubemodel.errors import DecodeError
from opkit._kubemodel.field_rules import MergeRules, SchemaRules, type_rules
from opkit._kubemodel.field_sets import FIELD_PREFIX, ITSELF
from opkit._kubemodel.structure import SchemaNode

_MISSING: Any = object()
_LEAF: Raw = {}
_SCALARS = (int, bool)

_numbers = itertools.count()

# Malformed data from a handler, a schema or the cache must lead to a request, which the server then judges.
_MALFORMED = (AttributeError, LookupError, TypeError, ValueError, RecursionError, DecodeError)


class KindModel:
    """Compare applies with the objects of one kind, as the API server would merge and store them."""

    def __init__(self, resource: Resource, schema: Raw | None = None) -> None:
        """Create the model from the kind's Go type, or else from its OpenAPI v3 schema."""
        self.resource = resource
        self.number = next(_numbers)
        """A number that tells this model from one with an earlier schema."""
        self._rules: MergeRules = SchemaRules(schema or {}, is_root=True)
        self._normalize: Callable[[Raw, list[str]], Raw] | None = None
        """A function that returns a manifest as it would be stored, and adds the fields that it drops to the list."""
        if (builtin := types.kind_type(resource.api_version, resource.kind)) is not None:
            self._rules, self._normalize = type_rules(builtin.name), functools.partial(decoding.decode, builtin.name)
        elif schema is not None:
            self._normalize = functools.partial(_normalize_custom, schema)

    @property
    def needs_schema(self) -> bool:
        """Return whether the kind's defaults and atomic maps are unknown."""
        return self._normalize is None

    def with_defaults(self, manifest: Raw) -> Raw:
        """Return a manifest with the defaults that the server adds, as far as they are known."""
        try:
            return manifest if self._normalize is None else self._normalize(manifest, decoding.DroppedFields())
        except _MALFORMED:
            return manifest

    def is_no_op(self, manifest: Raw, live: Raw, own: Raw, others: list[Raw]) -> bool:
        """
        Return whether an apply certainly changes neither the values of `live` nor their ownership.

        `own` is the FieldsV1 tree of the apply's field manager, and `others` are those of the other managers.
        """
        try:
            sent = _ownable(self.resource, manifest, live, own)
            if _matches(own, others, sent, sent, live, self._rules):
                return True
            if self._normalize is None:
                return False
            dropped = decoding.DroppedFields()
            stored = self._normalize(sent, dropped)
            # The server may know a field that the model does not.
            return not dropped and _matches(own, others, sent, stored, live, self._rules)
        except _MALFORMED:
            return False


def _normalize_custom(schema: Raw, manifest: Raw, dropped: list[str]) -> Raw:
    """Return a custom object with its schema's defaults, and its metadata in normal form."""
    stored = SchemaNode(schema, is_root=True).complete(manifest, dropped)
    return {**stored, "metadata": decoding.decode("meta.v1.ObjectMeta", manifest.get("metadata", {}), dropped)}


def _ownable(resource: Resource, manifest: Raw, live: Raw, own: Raw) -> Raw:
    """Return a manifest without the fields that only identify the object, or that the server ignores."""
    sent = dict(manifest)
    meta = dict(sent.pop("metadata"))
    del sent["apiVersion"], sent["kind"], meta["name"]
    meta.pop("namespace", None)
    if "status" in resource.subresources and field_sets.field("status") not in own:
        sent.pop("status", None)
    for key in ("uid", "creationTimestamp"):
        if key in meta and meta[key] in (None, live["metadata"].get(key)):
            del meta[key]
    return {**sent, "metadata": meta} if meta else sent


def _matches(own: Raw, others: list[Raw], sent: Any, stored: Any, live: Any, rules: MergeRules) -> bool:
    """Return whether `own` lists exactly the fields of `sent`, and they have equal values in `stored` and `live`."""
    owned = len(own) - (ITSELF in own)
    if not owned:
        # The server looks for conflicts before it normalizes, so `0.5` takes a shared `500m` from its other owners.
        return _leaf_matches(sent, sent if others else stored, live, rules)
    if type(sent) is not dict or type(live) is not dict:
        return type(sent) is list and _items_match(own, others, sent, stored, live, rules.item())
    ignored = 0
    for name, value in sent.items():
        below = own.get(FIELD_PREFIX + name)
        if type(value) is str and value == live.get(name) and below == _LEAF:  # the most common case
            continue
        found = live.get(name, _MISSING)
        if type(value) is type(found) in _SCALARS and value == found and below == _LEAF:
            continue
        shared, normal = others and _below(others, FIELD_PREFIX + name), stored.get(name, _MISSING)
        if below is None and _is_ignored(value, value if shared else normal, found, rules.field(name)):
            ignored += 1
        elif below is None or not _matches(below, shared, value, normal, found, rules.field(name)):
            return False
    return len(sent) - ignored == owned


def _below(trees: list[Raw], step: str) -> list[Raw]:
    return [tree[step] for tree in trees if step in tree]


def _is_ignored(sent: Any, stored: Any, live: Any, rules: MergeRules) -> bool:
    """Return whether a value is an empty keyed list or set, which has no owner, and adds nothing to the object."""
    return sent == [] and bool(rules.keys or rules.is_set) and (type(live) is list or stored is live)


def _leaf_matches(sent: Any, stored: Any, live: Any, rules: MergeRules) -> bool:
    """Compare a field that is owned as a whole: a scalar, an atomic value, or one that was empty or null."""
    if (sent is None or type(sent) is dict) and not rules.is_atomic:
        if sent:
            return False  # the manager would gain the fields inside, even if they have these values
        if rules.expects == "map" and type(live) is dict and (live or sent is not None):
            return True  # an empty map or a null is merged, and leaves defaults and other managers' fields alone
    elif type(sent) is list and (rules.keys or rules.is_set):
        return False  # the manager would own the items, and no longer the list
    return same(stored, live)


def _items_match(own: Raw, others: list[Raw], sent: list[Any], stored: Any, live: Any, rules: MergeRules) -> bool:
    """Compare a keyed list or a set. An apply also restores the order of its items, but ignores other items."""
    found = _owned_items(own, live)
    if found is None or not len(found) == len(sent) == len(stored):
        return False
    # The keys need no comparison of their own: each is either an owned field, or a default as in the last apply.
    for index, (step, item) in enumerate(found):
        if not _matches(own[step], others and _below(others, step), sent[index], stored[index], item, rules):
            return False
    return True


def _owned_items(own: Raw, live: Any) -> list[tuple[str, Any]] | None:
    """Return the step and the value of each owned list item, or `None` unless the list has each exactly once."""
    if type(live) is not list:
        return None
    names, steps = _parse_items(tuple(own))
    found = []
    for item in live:
        if (step := steps.get(tuple(map(item.get, names)) if names else item)) is not None:
            found.append((step, item))
    return found if len(found) == len(dict(found)) == len(own) - (ITSELF in own) else None


@functools.lru_cache(maxsize=1024)
def _parse_items(steps: tuple[str, ...]) -> tuple[tuple[str, ...], dict[Any, str]]:
    """Return the names of a list's keys (none for a set), and each item's step by its key values or its value."""
    items = {step: field_sets.keys_of(step) for step in steps if step != ITSELF}
    if not any(items.values()):
        return (), {field_sets.value_of(step): step for step in items}
    (names,) = {tuple(key) for key in items.values()}  # raises if an item lacks an optional key
    return names, {tuple(key.values()): step for step, key in items.items()}
