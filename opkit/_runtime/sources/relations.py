"""Relate the objects of one secondary resource to the primary objects of one controller, in both directions."""

import abc
from collections.abc import Collection, Iterable, Set

from opkit._core.api.body import Raw, identity, metadata, reference
from opkit._core.api.resource import TrackedResource
from opkit._logging import get_logger
from opkit._runtime.cache.store import Change, ChangeType, Store
from opkit._runtime.sources.secondary import Key, Lookup, Name, Relate, name_of

logger = get_logger("opkit.secondary")

Concerned = Iterable[tuple[Change, Collection[Key]]]
"""The primary objects from before and after a change, grouped by the event that their filters get."""


class Relation(abc.ABC):
    """Find the primary objects of a secondary object, and the secondary objects of a primary object."""

    def __init__(self, resource: TrackedResource, store: Store, relate: Relate) -> None:
        self.resource = resource
        self.store = store
        self._relate = relate

    def related(self, raw: Raw, before: tuple[Key, ...] = ()) -> tuple[Key, ...]:
        """Return the keys of a secondary object's primary objects, or `before` if the user's mapper function raises."""
        try:
            return tuple(dict.fromkeys(self._relate(raw)))  # two references to the same object are common
        except Exception:
            logger.exception("The mapper of %s failed on %s.", self.resource.current, reference(raw))
            return before

    @abc.abstractmethod
    def update(self, change: Change) -> Concerned:
        """Record a change of a secondary object, and return the primary objects that it concerns."""

    @abc.abstractmethod
    def forget(self, uid: str) -> None:
        """Forget a secondary object that was evicted from the cache."""

    @abc.abstractmethod
    def has_same_primaries(self, raw: Raw, cached: Raw) -> bool:
        """Return whether two bodies are known to have the same primary objects, without finding those."""

    @abc.abstractmethod
    def primaries_of_cached(self, name: Name) -> Collection[Key]:
        """Return the primary objects that the deletion of the cached object with this name would trigger."""

    @abc.abstractmethod
    def lookup_keys(self, raw: Raw) -> tuple[Key, ...]:
        """Return the keys under which a secondary object is found."""

    @abc.abstractmethod
    def keys_of(self, primary: Raw, lookup: Lookup | None = None) -> tuple[Key, ...]:
        """Return the keys under which the secondary objects of a primary object, or those of a lookup, are found."""

    @abc.abstractmethod
    def cached(self, primary: Raw, lookup: Lookup | None = None) -> list[Raw]:
        """Return the cached secondary objects of a primary object, or at least those that a lookup asks for."""

    def _namespaces_with(self, lookup: Lookup) -> Set[str | None]:
        """Return the namespaces in which a lookup may find a cached object."""
        return self.store.namespaces_with(lookup.name) if lookup.namespace is None else {lookup.namespace}


class PrimaryIndex(Relation):
    """Index secondary objects by the primary objects that they name, as the result of a mapper does."""

    def __init__(self, resource: TrackedResource, store: Store, relate: Relate) -> None:
        super().__init__(resource, store, relate)
        self._keys: dict[str, tuple[Key, ...]] = {}
        self._uids: dict[Key, set[str] | tuple[str]] = {}
        """Most primary objects have one object of a kind, and a tuple is a quarter the size of a set."""

    def update(self, change: Change) -> Concerned:
        before = self._keys.get(change.uid, ())
        # Also for a deletion: a mapper that uses an index may name other primaries than it did before.
        after = self.related(change.body, before)
        self._move(change.uid, before, () if change.type is ChangeType.DELETED else after)
        # An object that moves to another primary object also affects the old one.
        return [(change, {*before, *after})]

    def forget(self, uid: str) -> None:
        self._move(uid, self._keys.get(uid, ()), ())

    def _move(self, uid: str, before: tuple[Key, ...], after: tuple[Key, ...]) -> None:
        if before == after:
            return
        for key in before:
            if isinstance(uids := self._uids[key], set) and len(uids) > 1:
                uids.discard(uid)
            else:
                del self._uids[key]
        for key in after:
            if isinstance(known := self._uids.get(key), set):
                known.add(uid)
            else:
                self._uids[key] = (uid,) if known is None else {*known, uid}
        if after:
            self._keys[uid] = after
        else:
            self._keys.pop(uid, None)

    def has_same_primaries(self, raw: Raw, cached: Raw) -> bool:
        version = metadata(raw).get("resourceVersion")
        is_same_version = version is not None and version == metadata(cached).get("resourceVersion")
        return is_same_version and identity(raw) == identity(cached)

    def primaries_of_cached(self, name: Name) -> Collection[Key]:
        return self._keys.get(self.store.names().get(name, ""), ())

    def lookup_keys(self, raw: Raw) -> tuple[Key, ...]:
        return self.related(raw)

    def keys_of(self, primary: Raw, lookup: Lookup | None = None) -> tuple[Key, ...]:
        return (name_of(primary),)

    def cached(self, primary: Raw, lookup: Lookup | None = None) -> list[Raw]:
        return self._among(self._uids.get(self.keys_of(primary)[0], ()), lookup)

    def _among(self, uids: Collection[str], lookup: Lookup | None) -> list[Raw]:
        if lookup is not None and len(uids) > 1 and len(namespaces := self._namespaces_with(lookup)) < len(uids):
            names = self.store.names()
            uids = [uid for namespace in namespaces if (uid := names.get((namespace, lookup.name), "")) in uids]
        return list(filter(None, map(self.store.get, uids)))

    def __len__(self) -> int:
        """Return the number of secondary objects that have a primary object."""
        return len(self._keys)
