"""
Turn the triggers of one controller into queued requests, each with its due time and its priority.

Watch events, secondary objects, polls and `requeue()` all arrive here. `retry_policy.py` times what follows a run.
"""

from collections.abc import Callable

from opkit._core.api.body import is_deleting, metadata
from opkit._core.api.resource import TrackedResource
from opkit._core.bounded_dict import BoundedDict
from opkit._core.reconcile.triggers import Trigger
from opkit._runtime.cache.predicates import PredicateChain
from opkit._runtime.cache.progress import UNKNOWN
from opkit._runtime.cache.store import Change, ChangeType, WrittenBy
from opkit._runtime.resource.kind import KindState
from opkit._runtime.resource.object_state import ObjectStates
from opkit._runtime.resource.selection import ControllerSelector, Selection
from opkit._runtime.scheduling.edits import Edits
from opkit._runtime.scheduling.priority import ListedObjects
from opkit._runtime.scheduling.sync_waits import AwaitedLists, SyncWaits, WatchKey
from opkit._workqueue.coordinator import ControllerQueue
from opkit._workqueue.queue import Added
from opkit._workqueue.requests import Request

# Seconds until a failed list of secondary objects is repeated, for handlers that catch NotSynced.
_REFRESH_RETRY = 10.0

LowPriorityRuns = BoundedDict[WrittenBy, None]
"""An operator's latest low-priority runs, so that the runs that their writes trigger are low too."""

_ADDED = frozenset({Trigger.ADDED})
_MODIFIED = frozenset({Trigger.MODIFIED})
_FINALIZER = frozenset({Trigger.FINALIZER})


class Scheduler:
    def __init__(
        self,
        queue: ControllerQueue,
        kind: KindState,
        *,
        selector: ControllerSelector,
        selection: Selection,
        predicates: PredicateChain,
        objects: ObjectStates,
        low_runs: LowPriorityRuns,
        resource: TrackedResource,
        now: Callable[[], float],
        runs_here: bool,
    ) -> None:
        self.name = queue.name
        self.full_name = selector.filters.controller
        self.objects = objects
        self.runs_here = runs_here
        """Whether this process runs the reconciles that it queues, and so learns of their end."""
        self._queue = queue
        self._kind = kind
        self._coordinator = kind.coordinator
        self._resource = resource
        self._selector = selector
        self._selection = selection
        self._predicates = predicates
        self._low_runs = low_runs
        self._now = now
        self._listed = ListedObjects(resource)
        self._edits = Edits()
        self.secondary_listeners: list[Callable[[str, Change], None]] = []
        """The callbacks for each change of a secondary object that queues a reconcile. They get the primary UID."""
        self._unsynced = SyncWaits()
        """The UIDs of the objects that wait for the cache of a secondary resource to sync."""

    def add_change(self, change: Change, *, follows_delete: bool) -> bool:
        """
        Queue the reconcile for a change that has passed the filters, and return whether the queue accepted it.

        `follows_delete` means that a delete handler call of this controller is pending.
        """
        triggers = _ADDED if change.type is ChangeType.ADDED else _MODIFIED
        body, old, begins_deletion, now = change.body, change.old, False, self._now()
        if body["metadata"].get("deletionTimestamp"):
            triggers |= _FINALIZER
            begins_deletion = old is None or not is_deleting(old)
        # Neither a new deletion nor the end of a pause waits for the backoff of earlier failures.
        filters = self._selector.filters
        ends_pause = filters.when is not None and old is not None and filters.ends_pause(body, old)
        reset_backoff = begins_deletion or ends_pause
        generation = body["metadata"].get("generation")
        request = Request(change.uid, now, triggers, generation=generation, body=body, reset_backoff=reset_backoff)
        if generation is None or body.get("kind") == "Pod":  # only newer servers give Pods a generation
            request.edit_delay = self._edits.note(change, now)
        # In the low-priority share, a recreated object could overtake its predecessor's delete handler.
        if not follows_delete:
            if change.is_initial:
                request.low_priority = self._listed.can_wait(change.uid, body)
            elif change.written_by in self._low_runs:
                request.low_priority = not _is_deletion(change)
        return self._add(request, now)

    def schedule(
        self, uid: str, after: float, trigger: Trigger, *, reset_backoff: bool = False, low: bool | None = None
    ) -> bool:
        """
        Queue a reconcile of a cached object, and return whether it was queued. `reset_backoff` bypasses the retry
        backoff.

        Unless `low` sets the priority, a manual trigger is high, `ADDED` is treated like an initial list, and any other
        trigger continues the object's work at the same priority. A requeue after the run has ended is high.
        """
        raw, view = self._selector.store.get(uid), self._selector.view
        if raw is None or not (view.matches_all or view.matches(raw)):
            return False
        if self._selection.is_sharded and not self._selection.is_ours(raw):
            return False
        generation, now = raw["metadata"].get("generation"), self._now()
        request = Request(
            uid, now + after, frozenset({trigger}), generation=generation, body=raw, reset_backoff=reset_backoff
        )
        if low is not None:
            request.low_priority = low
        elif trigger is Trigger.ADDED:  # part of a bulk add: a failover or a shard handover
            request.low_priority = self._listed.can_wait(uid, raw)
        elif trigger is Trigger.REQUEUE:
            request.low_priority = self._runs_at_low_priority(uid)
        elif trigger is not Trigger.MANUAL:
            work = self._coordinator.running_request(uid) or self._queue.queue.get(uid)
            request.low_priority = work is None or work.low_priority
        return self._add(request, now)

    def schedule_for_secondary(
        self, uid: str, resource: str, namespace: str | None, name: str, change: Change | None
    ) -> None:
        """
        Queue a reconcile because a secondary object changed, and record which one for `opkit explain`.

        `change` is `None` if a change is only suspected.
        """
        low = change is None or change.is_initial or (change.written_by in self._low_runs and not _is_deletion(change))
        if self.schedule(uid, 0.0, Trigger.SECONDARY, low=low):
            self._kind.decision_log.note_source(uid, resource, namespace, name)
            if change is not None:
                for listener in self.secondary_listeners:
                    listener(uid, change)

    def note_lost_child(self, uid: str) -> None:
        """Have an object read before its next run, because it may have lost a child by being deleted (rule 13.18)."""
        if uid in self._selector.store:
            self.objects[uid].has_lost_child = True

    def require_read_if_lost_child(self, uid: str) -> None:
        """Mark an object as outdated after `note_lost_child`. Earlier, the response to a write could undo that."""
        if (state := self.objects.get(uid)) is not None and state.has_lost_child:
            state.has_lost_child = False
            if (raw := self._selector.store.get(uid)) is not None:
                self._selector.store.require(metadata(raw)["name"], metadata(raw).get("namespace"), UNKNOWN)

    def schedule_named(
        self, name: str, namespace: str | None, after: float, trigger: Trigger, by: str | None = None
    ) -> bool:
        """
        Queue a reconcile of the cached object with this name in `after` seconds, and return whether it was queued.

        `by` is the UID of the object whose run requests this, and passes on its priority.
        """
        low = by is not None and self._runs_at_low_priority(by)
        return (uid := self.uid_of(name, namespace)) is not None and self.schedule(uid, after, trigger, low=low)

    def uid_of(self, name: str, namespace: str | None) -> str | None:
        return self._selector.store.names().get((namespace if self._resource.current.namespaced else None, name))

    def schedule_refresh(self, uid: str) -> None:
        """Queue a delayed reconcile of an object whose secondary objects could not be listed."""
        self.schedule(uid, _REFRESH_RETRY, Trigger.SECONDARY)

    def wait_for_sync(self, uid: str, lists: AwaitedLists | None) -> None:
        """Reconcile an object again as soon as these lists of a secondary resource arrive, or with `None` any."""
        if self.runs_here:  # a worker lists the secondary objects from the API server
            self._unsynced.add(uid, lists)

    def stop_waiting(self, uid: str) -> None:
        """Undo `wait_for_sync`."""
        self._unsynced.discard(uid)

    def on_synced(self, watch: WatchKey | None) -> None:
        """Queue the reconciles whose wait for a cache sync ends with this watch, regardless of their backoff."""
        for uid in self._unsynced.pop_ready(watch):
            self.schedule(uid, 0.0, Trigger.SECONDARY, reset_backoff=True)

    def raise_new_objects(self) -> None:
        """Give high priority to the queued objects that were never reconciled. Only a complete list reveals them."""
        for uid in self._listed.pop_new():
            if self._awaits_first_run(uid) and not self._coordinator.is_running(uid):
                self.schedule(uid, 0.0, Trigger.ADDED, low=False)

    def note_start(self, request: Request) -> None:
        """Record the start of a reconcile, whose writes pass its priority on to the reconciles that they trigger."""
        if self._predicates.unreconciled:
            self._predicates.seen(request.key)
        if request.key in self.objects:
            self.require_read_if_lost_child(request.key)
        self._low_runs.pop((self.full_name, request.key), None)
        if request.low_priority:
            self._low_runs[self.full_name, request.key] = None

    def cancel(self, uid: str) -> None:
        """Drop an object's queued reconcile, and forget the priority of its last one."""
        self._queue.queue.cancel(uid)
        self._low_runs.pop((self.full_name, uid), None)  # a delete handler's writes have the same `written_by`

    def _awaits_first_run(self, uid: str) -> bool:
        if not self.runs_here:
            return True  # the entries of a shared queue can't be looked up
        return (waiting := self._queue.queue.get(uid)) is not None and Trigger.ADDED in waiting.triggers

    def _runs_at_low_priority(self, uid: str) -> bool:
        return (request := self._coordinator.running_request(uid)) is not None and request.low_priority

    def _add(self, request: Request, now: float) -> bool:
        request.requested = now
        added = self._coordinator.add(self._queue, request)
        due_in = request.due - now if request.due > now else 0.0  # a conflict strategy may have delayed it
        self._kind.observer.on_request(
            request.key, self.name, request.triggers, added or "discarded", due_in, request.attempt
        )
        accepted = added is not None and added is not Added.REFUSED
        if accepted and self._predicates.unreconciled and request.due <= now:
            self._predicates.seen(request.key)  # or it could be queued again as a dropped change
        return accepted


def _is_deletion(change: Change) -> bool:
    """Return whether a change is part of a deletion, which has high priority whichever run has caused it."""
    return change.type is ChangeType.DELETED or is_deleting(change.body)
