"""Relate the objects of one secondary resource to the primary objects of one controller, in both directions."""

import abc
from collections.abc import Collection, Hashable, Iterable, Set

from opkit._core.api.body import Raw, identity, is_deleting, metadata, name_of, reference
from opkit._core.api.marks import KEEP_ANNOTATION, is_kept, labeled_owner_of
from opkit._core.api.resource import TrackedResource
from opkit._logging import get_logger
from opkit._runtime.cache.store import Change, ChangeType, Store
from opkit._runtime.children.rules.decisions import is_own, is_released
from opkit._runtime.children.rules.marks import RETAINED, is_cross_namespace, owner_in_origin, read_marks
from opkit._runtime.children.rules.marks import Relation as Kinship
from opkit._runtime.sources.secondary import Key, Lookup, Name, Relate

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
        if change.type is ChangeType.DELETED:
            self._move(change.uid, before, ())
        elif after != before:
            self._move(change.uid, before, after)
        # An object that moves to another primary object also affects the old one.
        return [(change, {*before, *after})]

    def forget(self, uid: str) -> None:
        self._move(uid, self._keys.get(uid, ()), ())

    def _move(self, uid: str, before: tuple[Key, ...], after: tuple[Key, ...]) -> None:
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
        meta, other = raw["metadata"], cached["metadata"]
        version = meta.get("resourceVersion")
        return version is not None and version == other.get("resourceVersion") and meta.get("uid") == other.get("uid")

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


class Children(PrimaryIndex):
    """
    Index the objects of an owned resource by the UIDs of their owners, and detached ones by their owner's name.

    A child is *detached* if `cluster.sync` would treat it as the owner's, although nothing on it has the owner's UID.
    It was restored, cloned, orphaned, released, or retained for a former owner (rule 13.14).
    """

    def __init__(
        self,
        resource: TrackedResource,
        store: Store,
        owner: TrackedResource,
        operator: str,
        *,
        crosses_namespaces: bool,
        is_triggered_by_released: bool,
    ) -> None:
        super().__init__(resource, store, owners(owner, cross_namespace=crosses_namespaces))
        self._is_triggered_by_released = is_triggered_by_released
        self._owner = owner
        self._operator = operator
        self._crosses_namespaces = crosses_namespaces

    def update(self, change: Change) -> Concerned:
        concerned = super().update(change)
        if change.type is ChangeType.DELETED:  # a read by name may have returned it to any of these
            owner = owner_in_origin(change.body, self._owner.current)
            return [(seen_as, {*keys, owner} if owner else keys) for seen_as, keys in concerned]
        annotations = change.body["metadata"].get("annotations")
        keep = annotations.get(KEEP_ANNOTATION) if isinstance(annotations, dict) else None
        if self._is_triggered_by_released or keep in (None, RETAINED):
            return concerned
        return [(seen_as, [key for key in keys if isinstance(key, str)]) for seen_as, keys in concerned]

    def lookup_keys(self, raw: Raw) -> tuple[Key, ...]:
        return tuple(dict.fromkeys([*self.related(raw), name_of(raw)]))

    def keys_of(self, primary: Raw, lookup: Lookup | None = None) -> tuple[Key, ...]:
        return (identity(primary),)

    def count(self, uid: str) -> int:
        return len(self._uids.get(uid, ()))

    def has_only(self, owner: str, uids: Set[str]) -> bool:
        """Return whether the owner with this UID has no cached children but these."""
        return uids >= set(self._uids.get(owner, ()))

    def detached_keys(self, owner: Raw, lookup: Lookup | None) -> list[Key]:
        """Return the keys under which an owner's detached children are found, among other objects."""
        return [name_of(owner)] if lookup is None else [name_of(owner), self._place_of(lookup, owner)]

    def cached_candidates(self, owner: Raw, lookup: Lookup | None) -> list[Raw]:
        """Return the cached objects that may be detached children of an owner."""
        named = self._uids.get(name_of(owner), ())
        if lookup is None:
            attached = self._uids.get(identity(owner), ())
            return self._among([uid for uid in named if uid not in attached], None)
        namespace, name = self._place_of(lookup, owner)
        found = self.store.find(name, namespace, whole=not self.store.metadata_only)  # never an unrelated object
        return [*self._among(named, lookup), *filter(None, [found])]

    def _place_of(self, lookup: Lookup, owner: Raw) -> tuple[str | None, str]:
        """Return where to look for a child whose `opkit/origin` is missing, or names another namespace."""
        if not self.resource.current.namespaced:
            return None, lookup.name
        return lookup.namespace or metadata(owner).get("namespace"), lookup.name

    def is_detached(self, raw: Raw, owner: Raw, *, with_released: bool) -> bool:
        is_outside = is_cross_namespace(owner, raw)
        if (is_outside and not self._crosses_namespaces) or identity(owner) in self.related(raw):
            return False
        marks = read_marks(raw, self._operator, owner, recognizes_clones=True)
        if is_deleting(raw) or (marks.controller is Kinship.PREDECESSOR and marks.synced_for is Kinship.NONE):
            return False  # it goes with a former owner, and would keep the handler from creating its own
        return is_own(marks, is_cross_namespace=is_outside) and (with_released or not is_released(marks))


def owners(resource: TrackedResource, *, cross_namespace: bool = False) -> Relate:
    """
    Return a function that returns the UIDs of an object's owners of the kind `resource`, whether controlling or not.

    For a child without an owner reference, it adds the owner's name, which outlasts the UID.
    """

    def relate(raw: Raw) -> list[Key]:
        found: list[Key] = []
        primary = resource.current
        for owner in (raw.get("metadata") or {}).get("ownerReferences") or ():
            if owner.get("kind") == primary.kind and (uid := owner.get("uid")):
                version = owner.get("apiVersion")
                if version == primary.api_version or str(version or "").rpartition("/")[0] == primary.group:
                    found.append(str(uid))
        is_referenced = bool(found)
        if (cross_namespace or (not is_referenced and is_kept(raw))) and (uid := labeled_owner_of(raw)) is not None:
            found.append(uid)
        if not is_referenced and (name := owner_in_origin(raw, primary)) is not None:
            found.append(name)
        return found

    return relate


def add_member[K: Hashable, V: Hashable](index: dict[K, dict[V, None]], keys: Iterable[K], member: V) -> None:
    """Add a member under each key of an index. Unlike sets, dicts have the same order in every process."""
    for key in keys:
        index.setdefault(key, {})[member] = None


def remove_member[K: Hashable, V: Hashable](index: dict[K, dict[V, None]], keys: Iterable[K], member: V) -> None:
    """Undo `add_member`, and drop the keys that become empty."""
    for key in keys:
        del index[key][member]
        if not index[key]:
            del index[key]
