"""
Keep API responses for secondary objects that are newer than the cache, so that handlers can read their own writes.

Each response is dropped once the watch has caught up with it.
"""

import collections
import math
from collections.abc import Iterable, Set

from opkit._core.api.body import Raw, identity, metadata, name_of
from opkit._core.bounded_dict import BoundedDict
from opkit._runtime.cache.progress import Scope, WatchProgress, version_number
from opkit._runtime.cache.store import Store
from opkit._runtime.sources.relations import add_member, remove_member
from opkit._runtime.sources.secondary import Key, Lookup, Name

# A delete response has no resource version that the watch could catch up with, so only the newest tombstones are kept.
_MAX_TOMBSTONES = 10_000


class Overlay:
    """Store API responses that are newer than the cache, indexed by primary object, and merge them into cache reads."""

    def __init__(self, store: Store, progress: WatchProgress) -> None:
        self._store = store
        self._progress = progress
        self._entries: dict[Scope, collections.OrderedDict[Name, tuple[Raw, tuple[Key, ...]]]] = {}
        self._index: dict[Key, dict[Name, Raw]] = {}
        self._namespaces: dict[str, dict[str | None, None]] = {}
        """The namespaces of the stored responses, by name."""
        self._deleted: BoundedDict[str, float] = BoundedDict(_MAX_TOMBSTONES)
        """By UID: the resource version up to which reads omit an object."""

    def is_ahead(self, raw: Raw) -> bool:
        """Return whether a response is newer than what the watch has delivered."""
        namespace, name = name_of(raw)
        version = version_number(raw)
        if version is None:
            return identity(raw) not in self._store
        if version <= (version_number(self._store.find(name, namespace, own_writes=False)) or 0):
            return False
        reached = self._progress.versions.get(self._progress.scope_of(namespace), 0)
        return version > reached or self._store.is_buffering_events(name, namespace)

    def put(self, raw: Raw, keys: tuple[Key, ...]) -> None:
        """Store a response under the keys of its primary objects."""
        name = name_of(raw)
        scope = self._progress.scope_of(name[0])
        if (known := self._get(name)) is not None:
            if (version_number(known) or 0) > (version_number(raw) or 0):
                return  # responses can arrive out of order
            self._remove(scope, name)
        self._entries.setdefault(scope, collections.OrderedDict())[name] = (raw, keys)
        add_member(self._namespaces, [name[1]], name[0])
        for key in keys:
            self._index.setdefault(key, {})[name] = raw

    def delete(self, uid: str, up_to: int | None = None) -> None:
        """
        Record that a secondary object was deleted, so that reads omit it even while it is still cached.

        `up_to` is the version of a list that lacks the object. It may only have left a selector, and can return later.
        """
        self._deleted[uid] = max(self._deleted.get(uid, 0), math.inf if up_to is None else up_to)

    def uids(self, namespace: str | None, name: str | None) -> set[str]:
        """Return the UIDs with a namespace and name, in the cache and the responses. `None` is a wildcard."""
        if name is not None:
            return {identity(raw) for raw in (self._get((namespace, name)), self._store.find(name, namespace)) if raw}
        recorded = [(key, identity(raw)) for entries in self._entries.values() for key, (raw, _) in entries.items()]
        return {uid for key, uid in (*self._store.names().items(), *recorded) if namespace in (None, key[0])}

    def is_empty(self) -> bool:
        """Return whether nothing is known beyond the cache, so that `merge` would change nothing."""
        return not self._deleted and not self._namespaces

    def has_only(self, key: Key, uids: Set[str]) -> bool:
        """Return whether all responses under a primary object's key are for objects with these UIDs."""
        return key not in self._index or uids >= set(map(identity, self._index[key].values()))

    def merge(self, cached: list[Raw], keys: Iterable[Key], lookup: Lookup | None = None) -> list[Raw]:
        """
        Return one primary object's secondary objects: those in `cached`, updated with newer API responses.

        `keys` are those under which the primary object's secondary objects are stored. A lookup limits the responses
        that are added.
        """
        found: Iterable[Raw] = cached
        if self._namespaces:
            by_name = {
                name_of(raw): raw
                for raw in cached
                if (newer := self._get(name_of(raw))) is None or not self.is_ahead(newer)
            }
            for key in keys:
                by_name |= {name: raw for name, raw in self._under(key, lookup).items() if self.is_ahead(raw)}
            found = by_name.values()
        deleted = self._deleted
        return [
            raw for raw in found if (uid := identity(raw)) not in deleted or (version_number(raw) or 0) > deleted[uid]
        ]

    def _under(self, key: Key, lookup: Lookup | None) -> dict[Name, Raw]:
        stored = self._index.get(key, {})
        if lookup is None or len(stored) <= 1:
            return stored
        namespaces = self._namespaces.get(lookup.name, ()) if lookup.namespace is None else [lookup.namespace]
        return {name: stored[name] for namespace in namespaces if (name := (namespace, lookup.name)) in stored}

    def prune(self, scope: Scope) -> bool:
        """Drop the responses that the cache has caught up with, up to the first newer one. Return whether any stay."""
        entries = self._entries.get(scope)
        while entries and not self.is_ahead(entries[name := next(iter(entries))][0]):
            self._remove(scope, name)
        return bool(self._namespaces)

    def clear(self, scope: Scope) -> None:
        """Drop all stored API responses of a namespace (`None` for a cluster-wide watch)."""
        for name in list(self._entries.get(scope, ())):
            self._remove(scope, name)
        self._entries.pop(scope, None)
        if scope in self._progress.scopes:
            self._deleted.clear()  # a rollback brings deleted objects back

    def _get(self, name: Name) -> Raw | None:
        entries = self._entries.get(self._progress.scope_of(name[0]))
        return entries[name][0] if entries and name in entries else None

    def _remove(self, scope: Scope, name: Name) -> None:
        remove_member(self._namespaces, [name[1]], name[0])
        for key in self._entries[scope].pop(name)[1]:
            del self._index[key][name]
            if not self._index[key]:
                del self._index[key]


def is_removed(verb: str, response: Raw) -> bool:
    """Return whether the response to a write says that the object no longer exists."""
    meta = metadata(response)
    if not meta.get("deletionTimestamp"):
        return verb == "delete"
    if response.get("kind") == "Namespace" and (response.get("spec") or {}).get("finalizers"):
        return False
    return not meta.get("finalizers") and not meta.get("deletionGracePeriodSeconds")
