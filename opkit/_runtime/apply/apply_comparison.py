"""
Work out whether a server-side apply would change an object, without sending it.

It would not if its field manager already owns exactly the manifest's fields, and these have the values that the server
would store. The manager's FieldsV1 tree guides the comparison. Every unclear case counts as a change.

The merge rules, defaults and normal forms of a kind come from `opkit._kubemodel`.
"""

import collections
import functools
import hashlib
import itertools
from collections.abc import Callable, Hashable
from typing import Any

import msgspec

from opkit._core.api.body import Raw
from opkit._core.api.patches import same
from opkit._core.api.resource import Resource
from opkit._core.bounded_dict import BoundedDict
from opkit._kubemodel import decoding, field_sets, types
from opkit._kubemodel.errors import DecodeError
from opkit._kubemodel.field_rules import MergeRules, SchemaRules, type_rules
from opkit._kubemodel.field_sets import FIELD_PREFIX, ITSELF
from opkit._kubemodel.structure import SchemaNode

# Bytes of `managedFields` as JSON, for each watch. Their shapes take up to 30 times as much.
_SHAPES_SIZE = 64 * 1024

# How many results of the normalization are kept for a kind. Each takes about 150 bytes.
_NORMAL_FORMS = 10_000

# Unlike `==`, MessagePack tells 1 from True. By default, a Decimal is encoded like its string.
# The hook encodes a `SecretText`, and rejects all but strings.
_ENCODER = msgspec.msgpack.Encoder(decimal_format="number", enc_hook=str.__str__)

# Malformed data from a handler, a schema or the cache must lead to a request, which the server then judges.
_MALFORMED = (AttributeError, LookupError, TypeError, ValueError, OverflowError, RecursionError, DecodeError)

_numbers = itertools.count()

MISSING = sentinel("MISSING")

_SCALARS = (int, bool)

_Path = tuple[Any, ...]
"""The path to a value, as the pair of its parent's path and its key or index. That of the root is empty."""


class SizedDict[K, V](dict[K, V]):
    """Drop the oldest entries when the sizes of all exceed a limit. The newest always stays."""

    def __init__(self, limit: int) -> None:
        super().__init__()
        self._free = limit
        self._sizes: collections.deque[tuple[K, int]] = collections.deque()

    def put(self, key: K, value: V, size: int) -> None:
        self._free -= size
        while self._free < 0 and self._sizes:
            oldest, freed = self._sizes.popleft()
            del self[oldest]
            self._free += freed
        self[key] = value
        self._sizes.append((key, size))


class Difference(msgspec.Struct, eq=False):
    """Describe a value of a manifest that the object lacks, or has in another form."""

    path: _Path
    sent: Any
    live: Any
    rules: MergeRules

    @property
    def needs_context(self) -> bool:
        """Return whether the stored value may come from other fields, as that of an empty `imagePullPolicy` does."""
        if self.live is MISSING:
            return bool(self.sent)
        return not self.sent or self.rules.expects in ("string", "numeric", "boolean")

    def vanishes_in(self, normalized: Raw) -> bool:
        """Return whether the normalized manifest has the object's value."""
        return same(_value_at(normalized, self.path), self.live)


class KindModel:
    """Compare applies with the objects of one kind, as the API server would merge and store them."""

    def __init__(self, resource: Resource, schema: Raw | None = None) -> None:
        """Create the model from the kind's Go type, or else from its OpenAPI v3 schema."""
        self.resource = resource
        self.number = next(_numbers)
        """Tells the results of this model from those of an earlier schema."""
        self.shapes: SizedDict[Hashable, Any] = SizedDict(_SHAPES_SIZE)
        """The shapes of `children/comparer.py`, which hold only for this schema."""
        self._normal_forms: BoundedDict[bytes, None] = BoundedDict(_NORMAL_FORMS)
        """The digests of the differences that normalization has explained, such as `0.5` and `500m`."""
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

    def fields(self, own: Raw, others: list[Raw]) -> OwnedFields:
        """Prepare the FieldsV1 tree of an apply's field manager, given those of the other managers."""
        return OwnedFields(own, others, self._rules)

    def is_no_op(self, manifest: Raw, live: Raw, fields: OwnedFields, shape: bytes | None = None) -> bool:
        """
        Return whether an apply certainly changes neither the values of `live` nor their ownership.

        `shape` identifies the fields, so that manifests that differ from their objects alike are normalized only once.
        """
        differences: list[Difference] = []
        try:
            sent = _ownable(self.resource, manifest, live, fields.tree)
            if not (sent and fields.tree):
                return not (sent or fields.tree)
            if not fields.matches(sent, live, (), differences):
                return False
            return not differences or self._are_normal_forms(differences, sent, shape)
        except _MALFORMED:
            return False

    def _are_normal_forms(self, differences: list[Difference], sent: Raw, shape: bytes | None) -> bool:
        """Return whether the server would store all differing values as the object has them."""
        if self._normalize is None:
            return False
        digest = None if shape is None else _digest(differences, sent, shape)
        if digest in self._normal_forms:
            return True
        dropped = decoding.DroppedFields()
        stored = self._normalize(sent, dropped)
        # The server may know a field that the model does not.
        if dropped or not all(difference.vanishes_in(stored) for difference in differences):
            return False
        if digest is not None:
            self._normal_forms[digest] = None
        return True


def _digest(differences: list[Difference], manifest: Raw, shape: bytes) -> bytes | None:
    """Return a digest of all that decides on some differences, or `None` if a value can't be encoded."""
    values = [(one.path, one.sent) if one.live is MISSING else (one.path, one.sent, one.live) for one in differences]
    context = manifest if any(difference.needs_context for difference in differences) else None
    try:
        return hashlib.sha256(_ENCODER.encode((shape, values, context))).digest()
    except _MALFORMED:
        return None


def _normalize_custom(schema: Raw, manifest: Raw, dropped: list[str]) -> Raw:
    """Return a custom object with its schema's defaults, and its metadata in normal form."""
    stored = SchemaNode(schema, is_root=True).complete(manifest, dropped)
    return {**stored, "metadata": decoding.decode("meta.v1.ObjectMeta", manifest.get("metadata", {}), dropped)}


def _ownable(resource: Resource, manifest: Raw, live: Raw, own: Raw) -> Raw:
    """Return a manifest without the fields that only identify the object, or that the server ignores."""
    sent = manifest.copy()
    meta = sent.pop("metadata").copy()
    del sent["apiVersion"], sent["kind"], meta["name"]
    meta.pop("namespace", None)
    if "status" in sent and "status" in resource.subresources and field_sets.field("status") not in own:
        del sent["status"]
    for key in ("uid", "creationTimestamp"):
        if key in meta and meta[key] in (None, live["metadata"].get(key)):
            del meta[key]
    if meta:
        sent["metadata"] = meta
    return sent


class OwnedFields:
    """Hold a node of a FieldsV1 tree with its merge rules. The nodes below it are built on first use, and kept."""

    __slots__ = ("_fields", "_items", "_keys", "_leaves", "_others", "_rules", "_size", "tree")

    def __init__(self, tree: Raw, others: list[Raw], rules: MergeRules) -> None:
        """Create the node. `others` are the same node in the trees of the other field managers."""
        self.tree = tree
        self._others = others
        self._rules = rules
        self._size = len(tree) - (ITSELF in tree)
        self._leaves = {step[2:] for step, below in tree.items() if below == {} and step[:2] == FIELD_PREFIX}
        self._fields: dict[str, OwnedFields] = {}
        self._keys: tuple[str, ...] = ()
        self._items: dict[Any, OwnedFields] | None = None

    def matches(self, sent: Any, live: Any, path: _Path, differences: list[Difference]) -> bool:
        """Return whether these are exactly the fields of `sent`. Add its values that `live` lacks to `differences`."""
        expected = self._size
        if not expected:
            return self._matches_whole(sent, live, path, differences)
        if type(sent) is not dict or type(live) is not dict:
            return type(sent) is type(live) is list and self._matches_items(sent, live, path, differences)
        leaves = self._leaves
        for name, value in sent.items():
            found = live.get(name, MISSING)
            if name in leaves and value == found and (type(value) is str or type(value) is type(found) in _SCALARS):
                continue  # the most common case
            if below := self._fields.get(name) or self._field(name):
                if not below.matches(value, found, (path, name), differences):
                    return False
            elif self._is_ignored(name, value, found, path, differences):
                expected += 1
            else:
                return False
        return len(sent) == expected

    def _field(self, name: str) -> OwnedFields | None:
        if (step := FIELD_PREFIX + name) in self.tree:
            self._fields[name] = self._below(step, self._rules.field(name))
        return self._fields.get(name)

    def _below(self, step: str, rules: MergeRules) -> OwnedFields:
        others = self._others and [tree[step] for tree in self._others if step in tree]
        return OwnedFields(self.tree[step], others, rules)

    def _is_ignored(self, name: str, sent: Any, live: Any, path: _Path, differences: list[Difference]) -> bool:
        """Return whether a field is an empty keyed list or set, which has no owner, and adds no item."""
        rules = self._rules.field(name)
        if sent != [] or not (rules.keys or rules.is_set):
            return False
        if type(live) is list:
            return True
        differences.append(Difference((path, name), sent, live, rules))
        return not any(FIELD_PREFIX + name in tree for tree in self._others)

    def _matches_whole(self, sent: Any, live: Any, path: _Path, differences: list[Difference]) -> bool:
        """Compare a field that is owned as a whole: a scalar, an atomic value, or one that was empty or null."""
        rules = self._rules
        if (sent is None or type(sent) is dict) and not rules.is_atomic:
            if sent:
                return False  # the manager would gain the fields inside, even if they have these values
            if rules.expects == "map" and type(live) is dict and (live or sent is not None):
                return True  # an empty map or a null is merged, and leaves defaults and other managers' fields alone
        elif type(sent) is list and (rules.keys or rules.is_set):
            return False  # the manager would own the items, and no longer the list
        if same(sent, live):
            return True
        differences.append(Difference(path, sent, live, rules))
        # The server looks for conflicts before it normalizes, so `0.5` takes a shared `500m` from its other owners.
        return not self._others

    def _index_items(self) -> dict[Any, OwnedFields]:
        self._keys, steps = _parse_items(tuple(self.tree))
        return {key: self._below(step, self._rules.item()) for key, step in steps.items()}

    def _matches_items(self, sent: list[Any], live: list[Any], path: _Path, differences: list[Difference]) -> bool:
        """Compare a keyed list or a set. An apply also restores the order of its items, but ignores other items."""
        if self._items is None:
            self._items = self._index_items()
        keys = self._keys
        found: set[OwnedFields] = set()
        # The keys need no comparison of their own: each is either an owned field, or a default as in the last apply.
        for item in live:
            values = (item.get(keys[0]),) if len(keys) == 1 else tuple(map(item.get, keys)) if keys else item
            if owned := self._items.get(values):
                index = len(found)
                if owned in found or index == len(sent):
                    return False
                if not owned.matches(sent[index], item, (path, index), differences):
                    return False
                found.add(owned)
        return len(found) == len(sent) == self._size


def _value_at(root: Raw, path: _Path) -> Any:
    """Return a nested value, which may be a missing field. Raises if its parent is missing too."""
    if not path:
        return root
    parent = _value_at(root, path[0])
    return parent[path[1]] if isinstance(parent, list) else parent.get(path[1], MISSING)


@functools.lru_cache(maxsize=1024)
def _parse_items(steps: tuple[str, ...]) -> tuple[tuple[str, ...], dict[Any, str]]:
    """Return the names of a list's keys (none for a set), and each item's step by its key values or its value."""
    items = {step: field_sets.keys_of(step) for step in steps if step != ITSELF}
    if not any(items.values()):
        return (), {field_sets.value_of(step): step for step in items}
    (names,) = {tuple(key) for key in items.values()}  # raises if an item lacks an optional key
    return names, {tuple(key.values()): step for step, key in items.items()}
