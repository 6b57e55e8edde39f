"""
Store the state that all API versions of a resource share.

An object has one lock, one history for `opkit explain` and one `memo`, regardless of the version through which it is
watched. A finalizer that has succeeded in one version counts for all.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Protocol

from opkit._core.api.body import Raw, identity, metadata
from opkit._core.api.resource import Resource
from opkit._core.api.watch import WatchOptions
from opkit._runtime.cache.progress import version_number
from opkit._runtime.cache.store import Origin, Store
from opkit._runtime.controller.error_condition import ErrorConditions
from opkit._runtime.controller.finalizers import FinalizerResults, kopf_finalizer_of
from opkit._runtime.controller.kopf_leftovers import KopfLeftovers
from opkit._runtime.controller.undeclared_finalizers import UndeclaredFinalizers
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.handlers.values import Memo
from opkit._runtime.observers.decision_log import DecisionLog, OtherWrite
from opkit._runtime.observers.observer import Observers, Write
from opkit._runtime.writer.unsent import UnsentPatches
from opkit._workqueue.coordinator import Coordinator


class KindController(Protocol):
    """Expose the field manager and the cache of a controller, and which objects it reconciles."""

    manager: str
    store: Store

    def is_selected(self, raw: Raw) -> bool: ...

    def reconciles(self, raw: Raw) -> bool: ...


class WatchedKindVersion(Protocol):
    """Expose the controllers, caches and pending delete handler calls of one watched API version of a kind."""

    @property
    def resource(self) -> Resource: ...

    @property
    def stores(self) -> dict[WatchOptions, Store]: ...

    @property
    def controllers(self) -> Sequence[KindController]: ...

    def has_pending_delete(self, uid: str) -> bool: ...


class KindState:
    """
    Store the state that all API versions of one kind share: object locks, reconcile history, `memo`s and finalizer
    results.
    """

    def __init__(self, runtime: Runtime) -> None:
        settings = runtime.settings
        self.decision_log = DecisionLog(runtime.clock.now)
        self.observer = Observers(self.decision_log, runtime.observer)
        """
        The observer that forwards this kind's events to the history for `opkit explain`, and to the operator's
        observers.
        """
        self.coordinator = Coordinator(
            clock=runtime.clock,
            limit=settings.parallel.limit,
            conflict=settings.parallel.conflict,
            requeue_delay=settings.parallel.requeue_delay,
            leader_state=runtime.lead,
            on_bug=runtime.observer.on_bug,
        )
        self.memos: dict[str, Memo] = {}
        self.cleanups = FinalizerResults()
        self.undeclared_finalizers = UndeclaredFinalizers(kopf_finalizer_of(settings))
        self.kopf_leftovers = KopfLeftovers(runtime, self.undeclared_finalizers.declared)
        self.error_conditions = ErrorConditions()
        self.unsent = UnsentPatches(runtime.writer)
        self.primary_stores: set[Store] = set()
        """The caches from which the kind's controllers take their objects."""
        self._members: list[WatchedKindVersion] = []

    def join(self, member: WatchedKindVersion) -> None:
        """Register a watched API version of this kind."""
        self._members.append(member)

    def close(self) -> None:
        """Stop starting reconciles and background checks, because the operator is shutting down."""
        self.coordinator.close()
        self.kopf_leftovers.close()

    def controllers(self) -> Iterable[KindController]:
        """Return the controllers of all API versions."""
        return (controller for member in self._members for controller in member.controllers)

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
        if not undeclared.is_tracked(uid) and not undeclared.of(raw, resource):
            return
        # An object that has left one controller's selector may still match another's, in any API version.
        for controller in self.controllers():
            if (cached := controller.store.get(uid)) is not None and controller.is_selected(cached):
                undeclared.note(cached, resource)
                return
        undeclared.forget(uid)

    def note_write(self, write: Write, response: Raw | None, origin: Origin | None) -> None:
        """Add a write to the history of the object of this kind whose reconcile sent it, if it is to another object."""
        if origin is None or not self.decision_log.knows(uid := origin[1]):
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
            _controller_name(origin),
            OtherWrite(write.verb, kind, namespace, name, write.subresource, response is not None),
        )

    def note_skipped_apply(self, write: Write, origin: Origin | None) -> None:
        """Add a skipped apply to the history of the object of this kind whose reconcile requested it."""
        if origin is not None:
            child = (write.resource.kind, write.namespace, write.name)
            self.decision_log.note_skipped_apply(origin[1], _controller_name(origin), child)

    def _names(self, write: Write, uid: str) -> bool:
        """Return whether a write is addressed to the cached object with this UID."""
        raw = next((raw for store in self._stores() if (raw := store.get(uid)) is not None), None)
        if raw is None or not any(write.resource.kind_key == one.resource.kind_key for one in self._members):
            return False
        return (write.name, write.namespace) == (metadata(raw).get("name"), metadata(raw).get("namespace"))

    def forget(self, uid: str, name: str, *, is_deleted: bool = False) -> None:
        """
        Drop the `memo` and finalizer results of an object that is no longer cached, and archive its `opkit explain`
        history.
        """
        if any(uid in store for store in self._stores()):
            return
        if is_deleted:  # an object that has left a selector or moved to another process may return
            self.unsent.forget(uid)
        self.cleanups.forget(uid)
        self.kopf_leftovers.forget(uid)
        self.undeclared_finalizers.forget(uid)
        self.decision_log.close(uid, name)
        self.drop_memo(uid)

    def drop_memo(self, uid: str) -> None:
        """
        Drop an object's `memo` (its handlers' in-memory data), unless it is still cached or awaits a delete handler
        call.
        """
        if any(uid in store for store in self._stores()):
            return
        if not any(member.has_pending_delete(uid) for member in self._members):
            self.memos.pop(uid, None)

    def _stores(self) -> Iterable[Store]:
        return (store for member in self._members for store in member.stores.values())


def _controller_name(origin: Origin) -> str:
    return origin[0].rpartition("@")[0] or origin[0]
