"""
Store the state that all API versions of a resource share, and drop it when an object goes.

An object has one lock, one history for `opkit explain` and one `memo`, regardless of the version through which it is
watched. A finalizer that has succeeded in one version counts for all.
"""

import dataclasses
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from typing import Any

from opkit._core.api.body import Raw, identity, is_deleting, metadata, reference
from opkit._core.api.resource import Resource
from opkit._core.api.watch import EVERYTHING, WatchOptions
from opkit._core.reconcile.external_fields import ExternalFields
from opkit._runtime.cache.progress import version_number
from opkit._runtime.cache.store import Change, ChangeType, Store, WrittenBy, first_body
from opkit._runtime.observers.decision_log import DecisionLog, OtherWrite
from opkit._runtime.observers.observer import Observer, Write
from opkit._runtime.patching.unsent import UnsentPatches
from opkit._runtime.resource.finalizers import FinalizerResults
from opkit._runtime.resource.kopf_leftovers import KopfLeftovers, WatchedVersion
from opkit._runtime.resource.lost_role import LostRoles
from opkit._runtime.resource.selection import ControllerSelector, Selection
from opkit._runtime.resource.undeclared_finalizers import UndeclaredFinalizers
from opkit._workqueue.coordinator import Coordinator


@dataclasses.dataclass(eq=False, slots=True)
class KindState:
    """Store the object locks, reconcile history, `memo`s and finalizer results of one kind, for all its versions."""

    key: tuple[str, str]
    """The API group and the plural."""
    coordinator: Coordinator
    decision_log: DecisionLog
    observer: Observer
    """The observer that forwards this kind's events to `decision_log`, and to the operator's observers."""
    unsent: UnsentPatches
    undeclared_finalizers: UndeclaredFinalizers
    kopf_leftovers: KopfLeftovers
    lost_roles: LostRoles = dataclasses.field(default_factory=LostRoles)
    has_in_use_finalizers: bool = False
    cleanups: FinalizerResults = dataclasses.field(default_factory=FinalizerResults)
    memos: dict[str, Any] = dataclasses.field(default_factory=dict)
    external_fields: ExternalFields = dataclasses.field(default_factory=ExternalFields)
    stores: list[Mapping[WatchOptions, Store]] = dataclasses.field(default_factory=list)
    """The caches of each watched API version."""
    primary_stores: set[Store] = dataclasses.field(default_factory=set)
    """The caches from which the kind's controllers take their objects."""
    selections: list[Selection] = dataclasses.field(default_factory=list)
    """The selection of each watched API version."""
    pending_deletes: list[Container[str]] = dataclasses.field(default_factory=list)
    """For each delete handler, the UIDs of the objects for which a call is pending."""
    finalizer_triggers: list[Callable[[Raw], None]] = dataclasses.field(default_factory=list)
    """For each API version, a function that queues the pending finalizers of an object."""

    def queue_finalizers(self, raw: Raw) -> None:
        """Queue the finalizers of an object if it is terminating, regardless of the filters."""
        for trigger in self.finalizer_triggers if is_deleting(raw) else ():
            trigger(raw)

    def close(self) -> None:
        """Stop starting reconciles and background checks, because the operator is shutting down."""
        self.coordinator.close()
        self.kopf_leftovers.close()

    def selectors(self) -> Iterable[ControllerSelector]:
        return (selector for selection in self.selections for selector in selection.selectors)

    def has_cached_all(self, namespace: str | None) -> bool:
        """Return whether a controller's cache has received all objects of a namespace, without selectors or shards."""
        if any(selection.is_sharded for selection in self.selections):
            return False
        unfiltered = (stores[EVERYTHING] for stores in self.stores if EVERYTHING in stores)
        return any(
            store in self.primary_stores and store.admits is None and namespace in store.listed for store in unfiltered
        )

    def note_seen(self, raw: Raw) -> None:
        """Record a state that a handler has got, so that no later run gets an older one with that name."""
        if (version := version_number(raw)) is not None and (name := metadata(raw).get("name")):
            self.require(name, metadata(raw).get("namespace"), version)

    def require(self, name: str | None, namespace: str | None, version: float) -> None:
        """Record that a primary object, or without a name all in the namespace, has reached a resource version."""
        for store in self.primary_stores:
            store.require(name, namespace, version)

    def check_finalizers(self, raw: Raw, resource: Resource) -> None:
        """Update the record of undeclared finalizers after an object was added, changed or removed from a cache."""
        undeclared, uid = self.undeclared_finalizers, identity(raw)
        if uid not in undeclared.tracked and not undeclared.of(raw, resource):
            return
        # An object that has left one controller's selector may still match another's, in any API version.
        for selection in self.selections:
            for selector in selection.selectors:
                if (cached := selector.store.get(uid)) is not None and selection.is_selected(cached):
                    undeclared.note(cached, resource)
                    return
        undeclared.forget(uid)

    def note_write(self, write: Write, response: Raw | None, written_by: WrittenBy | None) -> None:
        """Add a write to the history of the object of this kind whose reconcile sent it, if it is to another object."""
        if written_by is None or not self.decision_log.knows(uid := written_by[1]):
            return
        body = response or {}
        is_status = body.get("kind") == "Status"
        target = (body.get("details") if is_status else body.get("metadata")) or {}
        if target.get("uid") == uid or (not target.get("uid") and self._names(write, uid)):
            return
        # An injected client knows only the plural, and the server may have generated the name.
        kind = write.resource.kind or (not is_status and body.get("kind")) or write.resource.kind_name
        name = write.name or target.get("name")
        namespace = write.namespace if write.resource.namespaced else None
        self.decision_log.note_write(
            uid,
            _controller_name(written_by),
            OtherWrite(write.verb, kind, namespace, name, write.subresource, response is not None),
        )

    def note_skipped_applies(self, writes: Sequence[Write], written_by: WrittenBy) -> None:
        """Add skipped applies to the history of the object of this kind whose reconcile requested them."""
        children = [(write.resource.kind, write.namespace, write.name) for write in writes]
        self.decision_log.note_skipped_applies(written_by[1], _controller_name(written_by), tuple(children))

    def _names(self, write: Write, uid: str) -> bool:
        """Return whether a write is addressed to the cached object with this UID."""
        raw = first_body(self._stores(), uid)
        if raw is None or write.resource.kind_key != self.key:
            return False
        return (write.name, write.namespace) == (metadata(raw).get("name"), metadata(raw).get("namespace"))

    def forget(self, uid: str, name: str, *, is_deleted: bool = False) -> None:
        """Drop the state of an object that is no longer cached, and archive its history."""
        if self.is_cached(uid):
            return
        if is_deleted:  # an object that has left a selector or moved to another process may return
            self.unsent.forget(uid)
        self.cleanups.forget(uid)
        self.kopf_leftovers.forget(uid)
        self.undeclared_finalizers.forget(uid)
        self.decision_log.close(uid, name)
        self.drop_memo(uid)

    def drop_memo(self, uid: str) -> None:
        """Drop an object's `memo`, unless the object is cached or awaits a delete handler call."""
        if self.is_cached(uid):
            return
        if not any(uid in pending for pending in self.pending_deletes):
            self.memos.pop(uid, None)

    def is_cached(self, uid: str) -> bool:
        return any(uid in store for store in self._stores())

    def _stores(self) -> Iterable[Store]:
        return (store for stores in self.stores for store in stores.values())


def _controller_name(written_by: WrittenBy) -> str:
    return written_by[0].rpartition("@")[0] or written_by[0]


class ObjectTracker:
    """Follow the changes of one resource's caches, after all other listeners."""

    def __init__(
        self, version: WatchedVersion, kind: KindState, on_gone: Callable[[Resource, Raw, bool], None]
    ) -> None:
        """Create the tracker. `on_gone` gets each object that leaves the last cache, and whether it was deleted."""
        self._on_gone = on_gone
        self._version = version
        self._finalizers = version.finalizers
        self._kept = version.selection.kept
        self._kind = kind
        self.terminating: dict[str, str] = {}
        """The deletion timestamp of each object that waits for one of our finalizers, by UID."""

    def on_change(self, is_primary: bool, is_complete: bool, change: Change) -> None:
        """Record a change of a cache that feeds a controller if `is_primary`, and has no selector if `is_complete`."""
        uid, body = change.uid, change.body
        # An object that leaves the selector of a secondary watch is still a primary object.
        has_primaries = is_primary or is_complete
        if self._finalizers.declared and has_primaries:
            since = body["metadata"].get("deletionTimestamp")
            if since and change.type is not ChangeType.DELETED and self._finalizers.pending(body):
                self.terminating[uid] = since
            else:
                self.terminating.pop(uid, None)
        has_finalizers = bool(body["metadata"].get("finalizers"))
        if change.type is ChangeType.DELETED:
            if has_primaries:
                self._kept.forget(uid)
            is_deleted = is_complete and not change.left
            self._kind.forget(uid, reference(body), is_deleted=is_deleted)
            if is_deleted or not self._kind.is_cached(uid):
                self._on_gone(self._version.resource.current, body, is_deleted)
        elif is_primary and has_finalizers and (change.type is ChangeType.ADDED or is_deleting(body)):
            self._kind.kopf_leftovers.note(body, self._version)
        if is_primary and (has_finalizers or uid in self._kind.undeclared_finalizers.tracked):
            self._kind.check_finalizers(body, self._version.resource.current)

    def forget(self, uid: str, name: str) -> None:
        """Drop the state of an object that was evicted from a cache, although it still exists."""
        self.terminating.pop(uid, None)
        self._kept.forget(uid)  # without a watch, no event would invalidate it
        self._kind.forget(uid, name)
