"""
Recognize updates that change only the state that kopf stores in objects.

kopf records each change that it has handled. If that triggered a reconcile whose write kopf handles in turn, the two
would never stop.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import Any

from opkit._core.api.body import Raw, finalizers, metadata
from opkit._core.api.patches import value_at
from opkit._registry.predicates.defaults import DefaultFilter

_DEFAULT_PREFIX = "kopf.zalando.org"

# The API server changes these as a result of other changes.
_DERIVED = ("resourceVersion", "generation", "managedFields")


class KopfState:
    """Locate kopf's finalizer, annotations and status fields in objects."""

    def __init__(self, persistence: Any) -> None:
        """Read the locations from kopf's `settings.persistence`."""
        self._finalizer: str = persistence.finalizer
        self._keys: set[str] = set()
        self._fields: set[tuple[str, ...]] = set()
        prefixes = set()
        # Custom storage classes may have none of these attributes.
        for storage in _flattened((persistence.progress_storage, persistence.diffbase_storage)):
            if prefix := getattr(storage, "prefix", None):
                prefixes.add(f"{prefix}/")
                self._keys.add(f"{prefix}/kopf-managed")
                if key := getattr(storage, "key", None) or getattr(storage, "touch_key", None):
                    # kopf adds the suffix on a Deployment's ReplicaSets, and shortens long keys.
                    self._keys.update(*(storage.make_keys(one) for one in (key, f"{key}-ofDRS")))
            fields = (getattr(storage, name, None) for name in ("field", "touch_field"))
            self._fields.update(field for field in fields if field and isinstance(field, tuple))
        self._prefixes = tuple(prefixes)

    def ignored_by(self, accepts: DefaultFilter) -> DefaultFilter:
        """Return a default filter that also rejects the updates that change only kopf's state."""

        def without_kopf(new: Raw, old: Raw, required: Collection[str]) -> bool:
            return accepts(new, old, required) and not self.is_only_change(new, old)

        return without_kopf

    def is_only_change(self, new: Raw, old: Raw) -> bool:
        """Return whether two versions of an object differ in kopf's state, and in nothing else."""
        try:
            return self.state_of(new) != self.state_of(old) and self.without_state(new) == self.without_state(old)
        except RecursionError:
            return False  # too deep to compare: fail its reconcile, not the whole watch

    def state_of(self, raw: Raw) -> tuple[object, ...]:
        annotations = {key: text for key, text in _annotations(raw).items() if self._owns(key, text)}
        return annotations, self._finalizer in finalizers(raw), [value_at(raw, field) for field in self._fields]

    def without_state(self, raw: Raw) -> Raw:
        meta = {key: value for key, value in metadata(raw).items() if key not in _DERIVED}
        meta["annotations"] = {key: text for key, text in _annotations(raw).items() if not self._owns(key, text)}
        meta["finalizers"] = [name for name in finalizers(raw) if name != self._finalizer]
        rest = {**raw, "metadata": meta}
        for field in self._fields:
            rest = _without(rest, field)
        return rest

    def _owns(self, key: str, text: object) -> bool:
        if key in self._keys or f".{key.partition('/')[0]}".endswith(f".{_DEFAULT_PREFIX}"):
            return True
        # A custom prefix is often the operator's own domain, so only handlers' progress records count under it.
        return key.startswith(self._prefixes) and isinstance(text, str) and text.startswith('{"started":')


def _flattened(storages: Collection[Any]) -> Iterator[Any]:
    for storage in storages:
        yield storage
        yield from _flattened(getattr(storage, "storages", ()))


def _annotations(raw: Raw) -> Raw:
    return metadata(raw).get("annotations") or {}


def _without(parent: Raw, path: Sequence[str]) -> Raw:
    """Return a copy of a mapping without the field at a path, and without the parents that are then empty."""
    key, child = path[0], parent.get(path[0])
    if len(path) > 1 and not isinstance(child, dict):
        return parent
    others = {name: value for name, value in parent.items() if name != key}
    rest = _without(parent[key], path[1:]) if len(path) > 1 else None
    return {**others, key: rest} if rest else others
