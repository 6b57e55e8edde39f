"""Compare a manifest with an object, along the fields that its field manager owns there."""

import functools
from typing import Any, NamedTuple

from opkit._core.api.body import Raw
from opkit._core.api.patches import same
from opkit._kubemodel import field_sets
from opkit._kubemodel.field_sets import FIELD_PREFIX, ITSELF
lazy from opkit._kubemodel.field_rules import MergeRules

# A named tuple evaluates its annotations, so an alias keeps this import lazy.
type _MergeRules = MergeRules

MISSING = sentinel("MISSING")

_SCALARS = (int, bool)

_Path = tuple[Any, ...]
"""The path to a value, as the pair of its parent's path and its key or index. That of the root is empty."""


class Difference(NamedTuple):
    """Describe a value of a manifest that the object lacks, or has in another form."""

    path: _Path
    sent: Any
    live: Any
    rules: _MergeRules

    @property
    def needs_context(self) -> bool:
        """Return whether the stored value may come from other fields, as that of an empty `imagePullPolicy` does."""
        if self.live is MISSING:
            return bool(self.sent)
        return not self.sent or self.rules.expects in ("string", "numeric", "boolean")

    def vanishes_in(self, normalized: Raw) -> bool:
        """Return whether the normalized manifest has the object's value."""
        return same(_value_at(normalized, self.path), self.live)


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
