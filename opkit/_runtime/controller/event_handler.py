"""Pass each change of a primary object through one controller's selector and filters, and on to its scheduler."""

import dataclasses
from collections.abc import Iterable, Sequence

from opkit._core.reconcile.triggers import Trigger
from opkit._runtime.cache.predicates import PredicateChain
from opkit._runtime.cache.store import EVERYONE, Change, ChangeType
from opkit._runtime.conditions.error_tracker import ErrorTracker
from opkit._runtime.conditions.health_triggers import HealthTriggers
from opkit._runtime.controller.delete_queue import DeleteQueue
from opkit._runtime.controller.reporter import Reporter
from opkit._runtime.controller.results import Results
from opkit._runtime.handlers.secondaries import Secondaries
from opkit._runtime.resource.selection import ControllerSelector, Selection
from opkit._runtime.scheduling.scheduler import Scheduler
from opkit._runtime.sources.polling import Poller


class EventHandler:
    """Decide which changes lead to a reconcile or to a delete handler call."""

    def __init__(
        self,
        *,
        selector: ControllerSelector,
        selection: Selection,
        predicates: PredicateChain,
        scheduler: Scheduler,
        deletions: DeleteQueue | None,
        errors: ErrorTracker,
        health: HealthTriggers,
        results: Results,
        secondaries: Secondaries,
        pollers: Sequence[Poller],
        reporter: Reporter,
    ) -> None:
        """Create the event handler. `pollers` is a live view, and `deletions` is `None` without a delete handler."""
        self._selector = selector
        self._selection = selection
        self._predicates = predicates
        self._scheduler = scheduler
        self._deletions = deletions
        self._errors = errors
        self._health = health
        self._results = results
        self._secondaries = secondaries
        self._pollers = pollers
        self._reporter = reporter

    def on_change(self, change: Change) -> None:
        """Filter a change from the cache, and queue a reconcile or a delete handler call if it passes."""
        if self._selection.is_sharded and not self._selection.is_ours(change.body):
            return  # the replica that owns it sees the change too
        if not self._selector.view.shows_all:
            if (seen := self._selector.view.of(change)) is None:
                return
            change = seen
        if change.type is ChangeType.ADDED:
            self._on_added(change.uid, is_initial=change.is_initial)
        elif change.type is ChangeType.UPDATED and self._errors.group.by_type:
            change = self._mark_error_echo(change)
        result = self._predicates.evaluate(change, is_required=self._health.requires_run(change))
        self._reporter.on_event(change, result)
        if change.type is ChangeType.DELETED:
            self._forget(change.uid)  # regardless of the filters, so that no state outlives the object
            if result.accepted and self._deletions is not None and self._is_our_deletion(change):
                self._deletions.add(change)
            return
        if change.uid in self._results.failing and self._selector.paused_by(change.body):
            self._results.clear_failure(change.uid)
        if result.accepted:
            self._queue(change)

    def _queue(self, change: Change) -> None:
        last_run = self._results.last_run.get(change.uid)
        self._reporter.check_loop(change, last_run, is_running=self._scheduler.is_running(change.uid))
        follows_delete = self._deletions is not None and bool(self._deletions.pending)
        # The conflict strategy or a closed queue may drop the request.
        if not self._scheduler.add_change(change, follows_delete=follows_delete):
            self._predicates.dropped(change)

    def end_list(self) -> None:
        """After a complete list, queue the changes that the work queue dropped earlier, and prioritize new objects."""
        for uid in self._predicates.lost():
            if (raw := self._selector.store.get(uid)) is not None:
                self.on_change(Change(ChangeType.UPDATED, uid, raw, raw, is_initial=True))
        self._scheduler.raise_new_objects()

    def take(self, uid: str) -> None:
        """Take over an object whose shard moved to this replica, and reconcile it as if it were new."""
        self._reporter.on_takeover(uid)
        if self._scheduler.schedule(uid, 0.0, Trigger.ADDED):
            self._on_added(uid, is_initial=True)

    def drop_reassigned(self, uids: Iterable[str] | None = None) -> None:
        """Drop the queued work for objects whose shard moved to another replica. `uids` limits the objects to check."""
        store = self._selector.store
        for uid in store if uids is None else uids:
            if (raw := store.get(uid)) is not None and not self._selection.is_ours(raw):
                self._forget(uid)
        if self._deletions is not None:
            self._deletions.drop_reassigned(self._selection.is_ours)

    def _on_added(self, uid: str, *, is_initial: bool) -> None:
        """Cancel any pending delete handler call for an added object, and notify the poll handlers."""
        if self._deletions is not None:
            self._deletions.cancel(uid)
        for poller in self._pollers:
            poller.note_first_seen(uid, is_initial=is_initial)

    def _mark_error_echo(self, change: Change) -> Change:
        """Return an update as this operator's own write, if it only reports a failure in an error condition."""
        uid = change.uid
        if not self._errors.is_echo(change.body, change.old):
            return change
        has_succeeded = uid not in self._results.failing and not self._scheduler.is_running(uid)
        if change.written_by is None and has_succeeded and self._errors.is_reported(change.body):
            self._scheduler.schedule_for_late_error(uid)
        return dataclasses.replace(change, written_by=EVERYONE)

    def _is_our_deletion(self, change: Change) -> bool:
        """Return whether this controller's delete handler is responsible for a deletion."""
        if change.precedes_takeover:
            return False
        raw = change.old or change.body
        if self._selector.view.shows_all or self._selector.selects(raw):
            return True
        # This controller has seen the object only for its finalizers. It may be another controller's or installation's.
        return not self._selection.is_selected(raw) and self._selection.kept.attached.get(change.uid, False)

    def _forget(self, uid: str) -> None:
        self._scheduler.cancel(uid)
        self._results.forget(uid)
        self._predicates.forget(uid)
        self._reporter.forget(uid)
        self._secondaries.forget(uid)
