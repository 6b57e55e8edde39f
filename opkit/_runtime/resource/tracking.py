"""Update a resource's records of terminating objects and of finalizers, and drop the state of deleted objects."""

from collections.abc import Callable

from opkit._core.api.body import Raw, is_deleting, reference
from opkit._core.api.resource import Resource
from opkit._runtime.cache.store import Change, ChangeType
from opkit._runtime.resource.kind import KindState
from opkit._runtime.resource.kopf_leftovers import WatchedVersion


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
