"""
Trigger reconciles of primary objects when their secondary objects change.

A change triggers the primary objects of both its old and its new body. An index from primary to secondary objects
serves the `secondary` argument of handlers. Secondary resources have their own filters, and no default filters (see
rule 2.18 in the specification).
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Iterator, Set
from typing import TYPE_CHECKING, Any, NamedTuple

from opkit._core.api.body import Raw, identity, metadata, reference
from opkit._core.api.children import is_kept, labeled_owner_of
from opkit._core.api.owner_references import controller_of
from opkit._core.api.resource import Resource, TrackedResource
from opkit._core.bounded_dict import BoundedDict
from opkit._core.safe_text import safe_repr
from opkit._runtime.cache.predicates import PredicateChain
from opkit._runtime.cache.store import EVENT_TYPES, Change, ChangeType, Store, WrittenBy
from opkit._runtime.children.marks import recorded_owner
from opkit._runtime.observers.observer import FilteredEvent
from opkit._runtime.scheduling.scheduler import Scheduler
from opkit._runtime.sources.label_index import Labeled, LabelQuery

if TYPE_CHECKING:
    from opkit._registry.predicates.kopf_state import KopfState

logger = logging.getLogger("opkit.secondary")

# The limit on objects that handlers have used but the watch has not delivered. Deleted ones stay until the next list.
_MAX_TRACKED = 10_000

Name = tuple[str | None, str]
"""A namespace and a name."""

Key = str | Name
"""A reference to a primary object, by UID or by name."""

Relate = Callable[[Raw], Iterable[Key]]
"""A function that returns the primary objects of a secondary object."""


class Lookup(NamedTuple):
    """Ask for the objects with a name, in one namespace or, with `None`, in any."""

    name: str
    namespace: str | None


class ResolvedSelector(NamedTuple):
    """Pair a query with the namespaces that its namespace selector matches now, or with `None` if it has none."""

    query: LabelQuery
    namespaces: frozenset[str] | None

    def matches(self, raw: Raw) -> bool:
        """Return whether an object is selected."""
        labeled = Labeled.of(raw)
        return self.includes(labeled.namespace) and self.query.matches(labeled)

    def includes(self, namespace: str | None) -> bool:
        """Return whether a namespace can have matches. `None` stands for the whole cluster."""
        if self.namespaces is None:
            return namespace is None or self.query.namespace in (None, namespace)
        return bool(self.namespaces) if namespace is None else namespace in self.namespaces


def owners(resource: TrackedResource, *, cross_namespace: bool = False) -> Relate:
    """
    Return a function that returns the UIDs of an object's owners of the kind `resource`, whether controlling or not.
    """

    def relate(raw: Raw) -> list[Key]:
        found: list[Key] = []
        primary = resource.current
        for owner in metadata(raw).get("ownerReferences") or ():
            if owner.get("kind") == primary.kind and (uid := owner.get("uid")):
                version = owner.get("apiVersion")
                if version == primary.api_version or str(version or "").rpartition("/")[0] == primary.group:
                    found.append(str(uid))
        may_be_retained = not found and is_kept(raw)
        if (cross_namespace or may_be_retained) and (uid := labeled_owner_of(raw)) is not None:
            found.append(uid)
        return found

    return relate


def former_owners(resource: TrackedResource, operator: str) -> Relate:
    """Return a function that returns the name of the object from which a child was released."""

    def relate(raw: Raw) -> list[Key]:
        is_released = is_kept(raw) and labeled_owner_of(raw) is None and controller_of(raw) is None
        owner = recorded_owner(raw, operator, resource.current) if is_released else None
        return [] if owner is None else [name_of(owner)]

    return relate


def name_of(raw: Raw) -> Name:
    """Return the namespace and name of an object."""
    meta = metadata(raw)
    return meta.get("namespace"), str(meta.get("name"))


def named(result: Any, namespace: str | None, *, namespaced: bool) -> Iterator[Name]:
    """
    Yield the names in the result of a mapper or references function: a name, a (namespace, name) pair, or several.

    Raises `TypeError` for anything else.
    """
    if result is None:
        return
    if isinstance(result, str):
        if result and namespaced and namespace is None:
            raise TypeError(f"for a cluster-scoped object, the function must return (namespace, name), not {result!r}")
        yield (namespace if namespaced else None, result)
    elif isinstance(result, tuple) and len(result) == 2 and isinstance(result[1], str):
        if result[0] is not None and not isinstance(result[0], str):
            raise TypeError(f"expected a pair of namespace and name, not {safe_repr(result)}")
        yield ((result[0] or namespace) if namespaced else None, result[1])
    elif isinstance(result, Iterable) and not isinstance(result, (bytes, dict)):
        for item in result:
            yield from named(item, namespace, namespaced=namespaced)
    else:
        raise TypeError(f"the function must return names, or pairs of namespace and name, not {safe_repr(result)}")


class Dependents:
    """Index the objects of one secondary resource by the primary objects of one controller."""

    def __init__(
        self,
        *,
        resource: TrackedResource,
        store: Store,
        scheduler: Scheduler,
        relate: Relate,
        predicates: PredicateChain,
        on_filtered: Callable[[FilteredEvent], None],
        owner: str | None = None,
        crosses_namespaces: bool = False,
        also_triggers: Relate | None = None,
        is_local: Callable[[], bool] = lambda: False,
        kopf_state: KopfState | None = None,
    ) -> None:
        """
        Create the index. `relate` finds a secondary object's primaries; if it follows owner references, `owner` is
        their kind. With `kopf_state`, updates that change only hosted kopf's state are ignored.
        """
        self.served_as = resource
        self._store = store
        self._scheduler = scheduler
        self._on_filtered = on_filtered
        self._relate = relate
        self._also_triggers = also_triggers
        """A function that returns further primary objects, whose `secondary()` does not show the object."""
        self._predicates = predicates
        self.has_filters = predicates.has_user_filters
        self._kopf_state = kopf_state
        self.owner = owner
        self.crosses_namespaces = crosses_namespaces
        """Whether children may be in another namespace than their owner, and so have no owner reference."""
        self.is_local = is_local
        """A function that returns whether a mapper is known to relate only objects in the same namespace."""
        self.changes = 0
        """The number of changes to the cached objects so far."""
        self._keys: dict[str, tuple[Key, ...]] = {}
        self._uids: dict[Key, set[str] | tuple[str]] = {}
        """Most primary objects have one object of a kind, and a tuple is a quarter the size of a set."""
        self._tracked: BoundedDict[Name, tuple[Key, ...]] = BoundedDict(_MAX_TRACKED)
        """
        The secondary objects that handlers have read or written but the watch has not delivered, each with its primary
        objects.
        """

    @property
    def resource(self) -> Resource:
        """Return the secondary resource."""
        return self.served_as.current

    def adopt(self) -> None:
        """
        Index the secondary objects that are already cached, and trigger their primary objects, as if they had just been
        added.
        """
        for uid in self._store:
            if (raw := self._store.get(uid)) is not None:
                self.on_change(Change(ChangeType.ADDED, uid, raw, is_initial=True))

    def on_change(self, change: Change) -> None:
        """Index a change of a secondary object, and queue reconciles of its primary objects."""
        self.changes += 1
        # Index before filtering, because a filtered-out change may still change the owner.
        for seen_as, concerned in self._index(change):
            self._deliver(seen_as, concerned)

    def _deliver(self, change: Change, concerned: Collection[Key]) -> None:
        name = name_of(change.body)
        # Keep tracking the object for the primaries that this event does not reach, such as a newer owner.
        if (met := self._tracked.pop(name, None)) and (waiting := tuple(key for key in met if key not in concerned)):
            self._tracked[name] = waiting
        if not concerned:
            return
        result = self._predicates.evaluate(change)
        # Skip the primary object whose own reconcile wrote this change, but not the others.
        others = [key for key in concerned if not self._is_writer(key, change.written_by)]
        by = result.by if not result.accepted else "write-echo" if not others else ""
        if not by and self._is_kopf_update(change):
            by = "kopf-state"
        if by:
            type_ = EVENT_TYPES[change.type]
            self._on_filtered(FilteredEvent(type_, by, self._scheduler.name, self.resource, change.uid, change.body))
            return
        self._trigger(others, name, change)

    def _is_kopf_update(self, change: Change) -> bool:
        if self._kopf_state is None or change.type is not ChangeType.UPDATED or change.old is None:
            return False
        return self._kopf_state.is_only_change(change.body, change.old)

    def _trigger(self, primaries: Iterable[Key], source: Name, change: Change | None) -> None:
        for key in primaries:
            if uid := key if isinstance(key, str) else self._scheduler.uid_of(key[1], key[0]):
                self._scheduler.schedule_for_secondary(uid, self.resource.kind, *source, change)

    def track(self, raw: Raw, is_late: bool) -> None:
        """
        Remember a secondary object that a handler has read or written, until the watch delivers it.

        If the object is deleted while the watch is down, neither the cache nor the next list contains it, and only this
        record reveals the deletion. `is_late` means that a list already ended during the handler's API call, so the
        primary objects are reconciled at once.
        """
        namespace, name = name_of(raw)
        cached = self._store.find(name, namespace, own_writes=False)
        if cached is not None and self._has_same_primaries(raw, cached):
            return
        # The deletion of a cached object reaches only the primaries in the index, which lags behind a change of owner.
        indexed = set(self._indexed((namespace, name)))
        keys = tuple(key for key in self.related(raw) if key not in indexed)
        if is_late:
            self._trigger(keys, (namespace, name), None)
        elif keys:
            self._tracked[namespace, name] = keys

    def _has_same_primaries(self, raw: Raw, cached: Raw) -> bool:
        """Return whether two bodies are known to have the same primary objects, without finding those."""
        version = metadata(raw).get("resourceVersion")
        return version is not None and (version, identity(raw)) == (
            metadata(cached).get("resourceVersion"),
            identity(cached),
        )

    def _indexed(self, name: Name) -> Collection[Key]:
        """Return the primary objects that the deletion of the cached object with this name would trigger."""
        return self._keys.get(self._store.names().get(name, ""), ())

    def end_list(self, namespace: str | None) -> None:
        """
        After a list, reconcile the primary objects of each secondary object that a handler has seen but the list lacks.

        The secondary object was probably deleted. If it was instead created after the list began, this costs one extra
        reconcile, at low priority.
        """
        for name in [name for name in self._tracked if namespace in (None, name[0])]:
            self._trigger(self._tracked.pop(name), name, None)

    def forget(self, uid: str) -> None:
        """Remove a secondary object that was evicted from the cache from the index, without triggering a reconcile."""
        self.changes += 1
        self._predicates.forget(uid)
        self._move(uid, self._keys.get(uid, ()), ())

    def _is_writer(self, key: Key, written_by: WrittenBy | None) -> bool:
        """
        Return whether a change of a secondary object was written by the reconcile of the primary object `key` itself.
        """
        if written_by is None or written_by[0] != self._scheduler.full_name:
            return False
        if isinstance(key, str):
            return key == written_by[1]
        return self._scheduler.uid_of(key[1], key[0]) == written_by[1]

    def _index(self, change: Change) -> Iterable[tuple[Change, Collection[Key]]]:
        """
        Update the index for a change of a secondary object. Return its primary objects from before and after the
        change, grouped by the event that their filters get.
        """
        before = self._keys.get(change.uid, ())
        # Also for a deletion: a mapper that uses an index may name other primaries than it did before.
        after = self.related(change.body, before)
        self._move(change.uid, before, () if change.type is ChangeType.DELETED else after)
        # An object that moves to another primary object also affects the old one.
        concerned = {*before, *after}
        if self._also_triggers is not None:
            concerned.update(self._also_triggers(change.body), self._also_triggers(change.old or {}))
        return [(change, concerned)]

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

    def related(self, raw: Raw, before: tuple[Key, ...] = ()) -> tuple[Key, ...]:
        """Return the keys of a secondary object's primary objects, or `before` if the user's mapper function raises."""
        try:
            return tuple(dict.fromkeys(self._relate(raw)))  # two references to the same object are common
        except Exception:
            # Fall back to the previous primary objects.
            logger.exception("The mapper of %s failed on %s.", self.resource, reference(raw))
            return before

    def is_invalid_referrer(self, primary: Raw) -> bool:
        """Return whether a primary object's own references function fails for it, or can't be called."""
        return False

    def names(self, primary: Raw) -> tuple[Name, ...] | None:
        """Return the names of a primary object's secondary objects, or `None` if only the objects can tell."""
        return None

    def namespaces_of(self, primary: Raw, name: str) -> Collection[str | None]:
        """Return the namespaces in which `names` has a name."""
        return ()

    def named_namespaces(self, primary: Raw) -> Set[str | None]:
        """Return the namespaces of a primary object's references by name, and of its selectors for one namespace."""
        return frozenset()

    def hold(self, primary: Raw, revision: Callable[[], object]) -> None:
        """Keep a primary object's references until `release`, and resolve them again only if `revision` changes."""

    def release(self, uid: str) -> None:
        """Undo `hold`."""

    def selectors(self, primary: Raw) -> list[ResolvedSelector]:
        """Return the selectors that add secondary objects to those in `names`."""
        return []

    def narrow(self, found: list[Raw], primary: Raw) -> list[Raw]:
        """Return those of the objects under a primary object's keys that belong to it."""
        return found

    def check(self, primary: Raw) -> None:
        """Raise an exception if it is unknown which secondary objects belong to a primary object."""

    def lookup_keys(self, raw: Raw) -> tuple[Key, ...]:
        """Return the keys under which a secondary object is found."""
        return self.related(raw)

    def keys_of(self, primary: Raw, lookup: Lookup | None = None) -> tuple[Key, ...]:
        """Return the keys under which the secondary objects of a primary object, or those of a lookup, are found."""
        meta = metadata(primary)
        return str(meta.get("uid")), (meta.get("namespace"), str(meta.get("name")))

    def cached(self, primary: Raw, lookup: Lookup | None = None) -> list[Raw]:
        """Return the cached secondary objects of a primary object, or at least those that a lookup asks for."""
        # Owners are indexed by UID, and the results of a mapper by name.
        uid_key, name_key = self.keys_of(primary)
        uids: Collection[str] = self._uids.get(uid_key) or self._uids.get(name_key, ())
        if lookup is not None and len(uids) > 1 and len(namespaces := self._namespaces_with(lookup)) < len(uids):
            names = self._store.names()
            uids = [uid for namespace in namespaces if (uid := names.get((namespace, lookup.name), "")) in uids]
        return list(filter(None, map(self._store.get, uids)))

    def count(self, uid: str) -> int:
        """Return the number of an owner's cached children."""
        return len(self._uids.get(uid, ()))

    def _namespaces_with(self, lookup: Lookup) -> Set[str | None]:
        """Return the namespaces in which a lookup may find a cached object."""
        return self._store.namespaces_with(lookup.name) if lookup.namespace is None else {lookup.namespace}

    def __len__(self) -> int:
        """Return the number of secondary objects that have a primary object."""
        return len(self._keys)
