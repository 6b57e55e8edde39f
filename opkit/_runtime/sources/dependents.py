"""
Trigger reconciles of primary objects when their secondary objects change.

A change triggers the primary objects of both its old and its new body, as a `Relation` finds them. Secondary resources
have their own filters, and no default filters.
"""

from collections.abc import Callable, Collection

from opkit._core.api.body import Raw
from opkit._core.api.owner_references import reference_to
from opkit._core.bounded_dict import BoundedDict
from opkit._runtime.cache.predicates import PredicateChain
from opkit._runtime.cache.store import EVENT_TYPES, Change, ChangeType
from opkit._runtime.observers.observer import FilteredEvent
from opkit._runtime.scheduling.scheduler import Scheduler
from opkit._runtime.sources.relations import Relation
from opkit._runtime.sources.secondary import Key, Name
lazy from opkit._registry.predicates.kopf_state import KopfState

# The limit on objects that handlers have used but the watch has not delivered. Deleted ones stay until the next list.
_MAX_TRACKED = 10_000


class Dependents:
    """Queue reconciles of one controller for the changes of one secondary resource."""

    def __init__(
        self,
        relation: Relation,
        *,
        scheduler: Scheduler,
        predicates: PredicateChain,
        on_filtered: Callable[[FilteredEvent], None] | None,
        owner: str | None = None,
        crosses_namespaces: bool = False,
        is_local: Callable[[], bool] = lambda: False,
        kopf_state: KopfState | None = None,
    ) -> None:
        """
        Create the listener. If the relation follows owner references, `owner` is their kind. With `kopf_state`, updates
        that change only hosted kopf's state are ignored.
        """
        self.relation = relation
        self._store = relation.store
        self._scheduler = scheduler
        self._on_filtered = on_filtered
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
        self._tracked: BoundedDict[Name, list[Key]] = BoundedDict(_MAX_TRACKED)
        """The primary objects of each object that a handler has seen, but the watch has not delivered."""

    def adopt(self) -> None:
        """Treat the secondary objects that are already cached as if they had just been added."""
        for uid in self._store:
            if (raw := self._store.get(uid)) is not None:
                self.on_change(Change(ChangeType.ADDED, uid, raw, is_initial=True))

    def on_change(self, change: Change) -> None:
        """Index a change of a secondary object, and queue reconciles of its primary objects."""
        self.changes += 1
        # Index before filtering, because a filtered-out change may still change the owner.
        for seen_as, concerned in self.relation.update(change):
            self._deliver(seen_as, concerned)

    def _deliver(self, change: Change, concerned: Collection[Key]) -> None:
        meta = change.body["metadata"]
        name = (meta.get("namespace"), meta["name"])
        # Keep tracking the object for the primaries that this event does not reach, such as a newer owner.
        if (met := self._tracked.pop(name, None)) and (waiting := [key for key in met if key not in concerned]):
            self._tracked[name] = waiting
        if not concerned:
            return
        by = self._predicates.evaluate(change).by if self.has_filters or change.written_by is not None else ""
        if not by and change.written_by is not None and change.written_by[0] == self._scheduler.full_name:
            # Skip the primary object whose own reconcile wrote this change, but not the others.
            writer, uid_of = change.written_by[1], self._scheduler.uid_of
            concerned = [
                key for key in concerned if writer != (key if isinstance(key, str) else uid_of(key[1], key[0]))
            ]
            by = "" if concerned else "write-echo"
        if not by and self._kopf_state is not None and _is_kopf_update(self._kopf_state, change):
            by = "kopf-state"
        if not by:
            self._trigger(concerned, name, change)
        elif self._on_filtered is not None:
            type_ = EVENT_TYPES[change.type]
            resource = self.relation.resource.current
            self._on_filtered(FilteredEvent(type_, by, self._scheduler.name, resource, change.uid, change.body))

    def _trigger(self, primaries: Collection[Key], source: Name, change: Change | None) -> None:
        uids = [key if isinstance(key, str) else self._scheduler.uid_of(key[1], key[0]) for key in primaries]
        for uid in dict.fromkeys(filter(None, uids)):
            if change is None or _may_follow_deletion(change, uid):
                self._scheduler.note_lost_child(uid)
            self._scheduler.schedule_for_secondary(uid, self.relation.resource.current.kind, *source, change)

    def track(self, name: Name, raw: Raw, is_late: bool) -> None:
        """
        Remember a secondary object that a handler has read or written, until the watch delivers it.

        If the object is deleted while the watch is down, neither the cache nor the next list contains it, and only this
        record reveals the deletion. `is_late` means that a list already ended during the handler's API call, so the
        primary objects are reconciled at once.
        """
        cached = self._store.find(name[1], name[0], own_writes=False)
        if cached is not None and self.relation.has_same_primaries(raw, cached):
            return
        # The deletion of a cached object reaches only the primaries in the index, which lags behind a change of owner.
        indexed = set(self.relation.primaries_of_cached(name))
        keys = [key for key in self.relation.related(raw) if key not in indexed]
        if is_late:
            self._trigger(keys, name, None)
        elif keys:
            self._tracked[name] = keys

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
        self.relation.forget(uid)


def _is_kopf_update(state: KopfState, change: Change) -> bool:
    is_update = change.type is ChangeType.UPDATED
    return is_update and change.old is not None and state.is_only_change(change.body, change.old)


def _may_follow_deletion(change: Change, owner: str) -> bool:
    """Return whether an object was deleted or orphaned, as the garbage collector would do for the owner with a UID."""
    new, old = change.body, change.old or change.body
    if change.type is ChangeType.DELETED or new["metadata"].get("deletionTimestamp"):
        return reference_to(old, owner) is not None
    has_other_owners = new["metadata"].get("ownerReferences") != old["metadata"].get("ownerReferences")
    return has_other_owners and reference_to(old, owner) is not None and reference_to(new, owner) is None
