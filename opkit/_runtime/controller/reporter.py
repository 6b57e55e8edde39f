"""Report one controller's events and runs to the metrics and the observers. Nothing here affects a reconcile."""

from collections.abc import Callable

from opkit import _tracing
from opkit._core.api.body import Raw
from opkit._core.api.resource import TrackedResource
from opkit._core.counters import ControllerCounters
from opkit._core.reconcile.dropped_fields import counts_as_success
from opkit._core.reconcile.report import Outcome, Report, Subject
from opkit._core.reconcile.triggers import Trigger
from opkit._logging import get_logger
from opkit._runtime.cache.predicates import PredicateResult
from opkit._runtime.cache.store import EVENT_TYPES, Change, ChangeType
from opkit._runtime.controller.loop_warnings import LoopWarnings
from opkit._runtime.observers.child_loops import ChildLoops
from opkit._runtime.observers.decision_log import DecisionLog
from opkit._runtime.observers.loop_detector import LoopDetector
from opkit._runtime.observers.observer import FilteredEvent, Observer
from opkit._workqueue.requests import Request

logger = get_logger("opkit.objects")

# A change within this many seconds after a reconcile is assumed to be caused by that reconcile.
_SELF_TRIGGER_WINDOW = 1.0


class Reporter:
    """Count and report what one controller does, and warn if it keeps triggering itself."""

    def __init__(
        self,
        name: str,
        resource: TrackedResource,
        stats: ControllerCounters,
        observer: Observer,
        decision_log: DecisionLog,
        now: Callable[[], float],
        child_loops: ChildLoops,
    ) -> None:
        self._name = name
        self._resource = resource
        self._stats = stats
        self._observer = observer
        self._decision_log = decision_log
        self._now = now
        self._reports_filtered = observer.wants("on_filtered")
        self._loops = LoopDetector(now)
        self.child_loops = child_loops
        self.loop_warnings = LoopWarnings(name, resource, self.child_loops, stats, observer, now)

    def on_event(self, change: Change, result: PredicateResult) -> None:
        """Report a change, and whether the filters accepted it."""
        self._stats.events[change.type, result.by] += 1
        self._observer.on_event(change.uid, change.type, self._name, result.accepted, result.by or "every filter")
        if result.by == "default" and change.old is not None:
            self._observer.on_ignored(change.uid, change.body, change.old)
        if change.type is ChangeType.UPDATED and change.old is not None:
            before, after = change.old["metadata"].get("generation"), change.body["metadata"].get("generation")
            if before != after and before is not None and after is not None:
                self._decision_log.note_generations(change.uid, before, after)
            self.child_loops.note_update(change, is_accepted=result.accepted)
        if self._reports_filtered and not result.accepted:
            self._refuse(EVENT_TYPES[change.type], result.by, change.uid, change.body)

    def check_loop(self, change: Change, last_run: float | None, *, is_running: bool) -> None:
        """Warn if an object's accepted updates keep arriving during its reconciles, or right after them."""
        is_recent = last_run is not None and self._now() - last_run < _SELF_TRIGGER_WINDOW
        if change.old is None or not (is_running or is_recent):
            return
        if (paths := self._loops.note(change.uid, change.body, change.old)) is not None:
            message = (
                f"{self._name} seems to trigger itself: it keeps running after its own writes, although the "
                "spec has not changed. Fields that keep changing: "
                f"{', '.join(paths) or 'only the resource version'}"
            )
            logger.warning(message, extra=Subject(change.body, self._resource.current, self._name).log_fields())
            self._observer.on_warning(change.uid, message)
        self._stats.self_triggered = self._loops.repeated

    def on_takeover(self, uid: str) -> None:
        """Begin the history of an object that another replica has handled so far."""
        self._decision_log.open(uid)

    def on_run(self, request: Request, report: Report, again: Request | None, now: float) -> None:
        """Count and report a finished run. `again` is the object's next request."""
        started = request.started
        needs_retry = report.outcome is Outcome.FAILURE and not counts_as_success(report)
        gave_up = needs_retry and (again is None or not again.in_backoff)
        self._stats.count_run(report, started - request.due, now - started, gave_up=gave_up)
        if counts_as_success(report):
            self.child_loops.note_success(request.key, started)
        _tracing.note_report(report)
        self._observer.on_run(request.key, self._name, request.attempt, request.triggers, report)

    def on_paused(self, request: Request, by: str, body: Raw) -> None:
        """Report a reconcile that the `when=` condition with the name `by` has prevented."""
        self._refuse(_reason_of(request), by, request.key, body)

    def on_next(self, again: Request, now: float) -> None:
        """Report the request that follows a reconcile."""
        self._observer.on_next(again.key, self._name, again.due - now, again.triggers, again.attempt)

    def on_delayed(self, request: Request, why: str) -> None:
        """Report a request that has returned to the queue without a run."""
        due_in = request.due - self._now()
        self._decision_log.note_delay(request.key, self._name, due_in, why)
        self._decision_log.on_next(request.key, self._name, due_in, request.triggers, request.attempt)

    def forget(self, uid: str) -> None:
        """Forget the recent updates of an object and its children."""
        self._loops.forget(uid)
        self.child_loops.forget(uid)
        self.loop_warnings.forget(uid)

    def _refuse(self, type_: str, by: str, uid: str, body: Raw) -> None:
        self._observer.on_filtered(FilteredEvent(type_, by, self._name, self._resource.current, uid, body))


def _reason_of(request: Request) -> str:
    """Return the name of the main trigger of a reconcile request, preferring watch events."""
    for trigger in (Trigger.ADDED, Trigger.MODIFIED):
        if trigger in request.triggers:
            return str(trigger)
    return min(map(str, request.triggers))  # any trigger will do, but the choice must be deterministic
