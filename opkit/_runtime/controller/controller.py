"""
Connect the components that serve one reconcile handler.

    cache --change--> filters --request--> queue --> reconciler --report--> result processor --retry--> queue

The work queue is normally in memory. With a queue that several processes share, a request may name an object that is
not cached here; the object is then read from the API server before its reconcile, and evicted afterwards.
"""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Collection, Iterable
from typing import Protocol

from opkit._core.api.body import Raw, identity, is_deleting, metadata, reference
from opkit._core.api.resource import TrackedResource
from opkit._core.api.selector import FieldSelector
from opkit._core.config.settings import QueueStrategy, Role
from opkit._core.reconcile.report import Outcome, Report, Subject
from opkit._core.reconcile.triggers import DeleteReason, Trigger
from opkit._registry.declarations.declarations import FromSettings
from opkit._registry.plan.parts import ControllerPlan
from opkit._runtime.cache.predicates import PredicateChain
from opkit._runtime.cache.store import EVERYONE, Change, ChangeType, Store
from opkit._runtime.cache.view import View
from opkit._runtime.controller.current_state import LAST_PATCH, CurrentState
from opkit._runtime.controller.delete_queue import DeleteQueue
from opkit._runtime.controller.error_condition import ErrorCondition
from opkit._runtime.controller.failure_events import FailureEvents
from opkit._runtime.controller.finalizers import Finalizers
from opkit._runtime.controller.foreign_finalizers import attached_by
from opkit._runtime.controller.kind import KindState
from opkit._runtime.controller.priority import ListedObjects
from opkit._runtime.controller.reconciler import Reconciler, ReconcilerConfig, undecodable
from opkit._runtime.controller.results import Results
from opkit._runtime.controller.retry_policy import RetryPolicy, logger
from opkit._runtime.handlers.run import Run
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.handlers.secondaries import Secondaries
from opkit._runtime.handlers.tools import HandlerTools
from opkit._runtime.observers.loop_detector import LoopDetector
from opkit._runtime.observers.observer import Refusal
from opkit._runtime.writer.field_managers import field_manager, finalizer_manager
from opkit._runtime.writer.writer import ObjectGone
from opkit._workqueue.coordinator import ControllerQueue, Serve
from opkit._workqueue.queue import Added, InMemoryQueue, Queue
from opkit._workqueue.requests import RESYNC_ONLY, Request
from opkit.errors import ApiError, is_not_leading

# Seconds to wait for our watch to deliver an object that another process has already seen.
_WATCH_LAG = 1.0


def make_controller_queue(
    controller: Controller, serve: Serve, resource: TrackedResource, runtime: Runtime, kind: KindState
) -> ControllerQueue:
    """Create a controller's work queue. `serve` is the callback that reconciles a cached object."""
    settings, queue_client = runtime.settings.queue, runtime.queue_client
    queue: Queue
    if queue_client is not None:
        from opkit._workqueue.shared_queue import SharedQueue

        takes = settings.role is not Role.WATCH
        queue = SharedQueue(queue_client, runtime.clock, resource.now.kind_name, controller.name, takes=takes)
        reader = UncachedReader(controller, serve, resource, runtime, kind)
        serve = reader.serve if settings.role is Role.WORK else reader.serve_known
    elif isinstance(settings.strategy, QueueStrategy):
        queue = InMemoryQueue(keeps_bodies=False)
    else:
        queue = settings.strategy  # its methods were validated when the plan was compiled
    return ControllerQueue(controller.name, queue, serve, stats=controller.stats)


class UncachedReader:
    """
    Fetch objects from the API server for reconcile requests that come from a shared queue, if they are not cached here.
    """

    def __init__(
        self, controller: Controller, serve: Serve, resource: TrackedResource, runtime: Runtime, kind: KindState
    ) -> None:
        self._controller = controller
        self._serve = serve
        self._resource = resource
        self._runtime = runtime
        self._kind = kind

    async def serve_known(self, request: Request) -> Request | None:
        """
        Reconcile the cached object that a shared-queue request names. If the watch has yet to deliver it, requeue the
        request.
        """
        if request.key in self._controller.store:
            return await self._serve(request)
        raw = await self._read(request)
        if isinstance(raw, dict):
            request.due = self._runtime.clock.now() + _WATCH_LAG
            return request
        return raw

    async def serve(self, request: Request) -> Request | None:
        """
        Fetch the object that a shared-queue request names from the API server, reconcile it, and evict it from the
        cache.
        """
        raw = await self._read(request)
        if not isinstance(raw, dict):
            return raw
        self._controller.store.insert(raw)
        try:
            return await self._serve(request)
        finally:
            self._forget(raw)

    async def _read(self, request: Request) -> Raw | Request | None:
        """
        Fetch the object that a reconcile request names from the API server. If that fails, return a retry request
        instead.

        Return `None` if the object was deleted, was recreated or no longer matches the selector. The process that
        watches the cluster handles those cases.
        """
        assert request.body is not None
        try:
            raw = await self._runtime.writer.fresh(self._resource.now, request.body)
        except ObjectGone:
            return None
        except ApiError as error:
            if is_not_leading(error):
                raise asyncio.CancelledError from error
            return await self._fail(request, request.body, error)
        return raw if self._controller.wants(raw) else None

    async def _fail(self, request: Request, known: Raw, error: ApiError) -> Request | None:
        """Record a failure to fetch an object as a failed reconcile, and return the request for its retry."""
        now = self._resource.now
        subject = Subject({"apiVersion": now.api_version, "kind": now.kind, **known}, now, self._controller.name)
        report = Report(
            Outcome.FAILURE,
            why=f"reading {reference(known)}: {error}",
            error=error,
            subject=subject,
            by_runtime=True,
            handler="reading the object",
        )
        again = await self._controller.results.settle(request, report)
        self._controller.note_run(request, report, again, self._runtime.clock.now())
        self._controller.results.forget(request.key)
        return again

    def _forget(self, raw: Raw) -> None:
        """Drop all local state of an object, because another shared-queue worker may reconcile it next."""
        uid = identity(raw)
        self._controller.store.evict([uid])
        self._controller.results.forget(uid)
        self._kind.forget(uid, reference(raw))


# A change within this many seconds after a reconcile is assumed to be caused by that reconcile.
_SELF_TRIGGER_WINDOW = 1.0

# Seconds for which a finished run keeps its object from other processes, in order to deliver its patch.
_PATCH_BEFORE_HANDOVER = 60.0

_ADDED = frozenset({Trigger.ADDED})
_MODIFIED = frozenset({Trigger.MODIFIED})
_FINALIZER = frozenset({Trigger.FINALIZER})


class Polls(Protocol):
    """Tell a poller (the timer that calls an `@opkit.poll` handler) when an object is first seen or was reconciled."""

    def note_first_seen(self, uid: str, *, is_listed: bool) -> None: ...

    def note_run(self, uid: str) -> None: ...


@dataclasses.dataclass(eq=False, slots=True)
class SharedResourceState:
    """Store the state that the controllers of one resource share."""

    resource: TrackedResource
    runtime: Runtime
    kind: KindState
    finalizers: Finalizers
    controllers: list[Controller] = dataclasses.field(default_factory=list)
    polls: list[Polls] = dataclasses.field(default_factory=list)
    secondaries: list[Secondaries] = dataclasses.field(default_factory=list)
    kept: dict[str, bool] = dataclasses.field(default_factory=dict)
    """
    By UID, for objects that match no selector: whether this operator installation attached their finalizers.

    This is used only if `settings.finalizers.on_leave` is `"keep"`.
    """


class Controller:
    """Filter, queue and reconcile objects for one reconcile handler."""

    def __init__(self, plan: ControllerPlan, shared: SharedResourceState, store: Store, view: View) -> None:
        self.plan = plan
        self.name = plan.name
        self.store = store
        self.view = view
        self._fields = FieldSelector.parse(plan.field_selector) if plan.field_selector else None
        self._shared = shared
        shared.controllers.append(self)
        self._runtime = runtime = shared.runtime
        self._now = runtime.clock.now
        self._coordinator = shared.kind.coordinator
        self._observer = shared.kind.observer
        self._decision_log = shared.kind.decision_log
        if shared.kind.note_write not in runtime.writer.listeners:
            runtime.writer.listeners.append(shared.kind.note_write)
            runtime.writer.skip_listeners.append(shared.kind.note_skipped_apply)
        settings = runtime.settings
        self.stats = runtime.counters.controller(plan.metrics_name or plan.name, plan.reconcile.name)
        # Include the resource: controllers of different resources may share a name, but are different write origins.
        self.full_name = f"{plan.name}@{shared.resource.now}"
        self.manager = field_manager(settings.name, plan.name)
        self.finalizer_manager = finalizer_manager(settings.name, plan.name, plan.label_selector, plan.field_selector)
        cleanups = [one.handler for one in shared.finalizers.declared]
        handlers = (plan.reconcile, plan.on_invalid, plan.delete)
        self.secondaries = Secondaries(self, handlers, cleanups, shared.secondaries, runtime)
        self.tools = HandlerTools(self, shared.resource, runtime, shared.kind.memos)
        self.predicates = PredicateChain(
            controller=self.full_name,
            filters=plan.filters,
            strategy=plan.strategy or settings.reconcile.strategy,
            default_filters=plan.default_filters,
            finalizers=shared.finalizers.declared,
            inherited=shared.finalizers.inherited,
            kopf_state=runtime.kopf_state(),
            when=plan.when,
            now=self._now,
            errors=self.stats.filter_errors,
        )
        self._errors = ErrorCondition(
            self, plan.error_condition, shared.kind.error_conditions, shared.resource, store.get, runtime.clock.wall
        )
        self.results = self._make_results()
        self.current = CurrentState(shared.resource, store, shared.kind, shared.finalizers, runtime)
        self._reconciler = self._make_reconciler()
        self._reports_refusals = runtime.observer.wants("on_refusal")
        self._shares = runtime.lead.shares
        self._loops = LoopDetector(self._now)
        self._listed = ListedObjects(shared.resource)
        self._low_runs = runtime.low_runs
        self.controller_queue = make_controller_queue(self, self._serve, shared.resource, runtime, shared.kind)
        self._coordinator.join(self.controller_queue)
        self._deletions = self._make_delete_queue() if plan.delete is not None else None

    def _make_results(self) -> Results:
        plan, runtime = self.plan, self._runtime
        given, default = plan.resync, runtime.settings.reconcile.resync
        return Results(
            controller=self.full_name,
            resource=self._shared.resource,
            policy=RetryPolicy(
                plan.retry or runtime.settings.retry, default if isinstance(given, FromSettings) else given
            ),
            writer=runtime.writer,
            manager=self.manager,
            now=self._now,
            random=runtime.random,
            failures=FailureEvents(runtime.events, self.store.get) if runtime.settings.events.failures else None,
            errors=self._errors,
            unsent=self._shared.kind.unsent,
        )

    def _make_reconciler(self) -> Reconciler:
        plan, settings, shared = self.plan, self._runtime.settings, self._shared
        return Reconciler(
            self,
            steps=ReconcilerConfig(
                reconcile=plan.reconcile,
                on_invalid=plan.on_invalid,
                delete=plan.delete,
                timeout=settings.reconcile.timeout if isinstance(plan.timeout, FromSettings) else plan.timeout,
                manager=self.manager,
                auto_attach=settings.finalizers.auto_attach,
                auto_detach=settings.finalizers.auto_detach,
                has_condition=plan.when is not None,
                has_error_condition=plan.error_condition is not None,
            ),
            store=self.store,
            current=self.current,
            view=self.view,
            predicates=self.predicates,
            finalizers=shared.finalizers,
            results=self.results,
            interrupts=self._coordinator,
            invoker=self._runtime.invoker,
            observer=self._observer,
            stats=self.stats,
            clock=self._runtime.clock,
        )

    def _make_delete_queue(self) -> DeleteQueue:
        return DeleteQueue(
            self,
            resource=self._shared.resource,
            runtime=self._runtime,
            coordinator=self._coordinator,
            reconciler=self._reconciler,
            results=self.results,
            checks_existence=self.view.may_leave_unseen,
        )

    def offer(self, change: Change) -> None:
        """
        Pass a change from the cache through the event filters, and queue a reconcile or a delete handler call if it
        passes.
        """
        if self._shares is not None and not self.is_ours(change.body):
            return  # the replica that owns it sees the change too
        if not self.view.shows_all:
            seen = self.view.of(change)
            if seen is None:
                return
            change = seen
        if change.type is ChangeType.ADDED and (self._deletions is not None or self._shared.polls):
            self._on_added(change.uid, is_listed=change.listed)
        errors = self._errors
        if errors.group.by_type and change.type is ChangeType.UPDATED and errors.is_echo(change.body, change.old):
            if change.origin is None and self._is_late_error(change):
                self.schedule(change.uid, 0.0, Trigger.MODIFIED)
            change = dataclasses.replace(change, origin=EVERYONE)
        result = self.predicates.evaluate(change)
        self.stats.events[change.type, result.by] += 1
        self._observer.on_event(change.uid, change.type, self.name, result.accepted, result.by or "every filter")
        if result.by == "default" and change.old is not None:
            self._observer.on_ignored(change.uid, change.body, change.old)
        if change.type is ChangeType.UPDATED and change.old is not None:
            before, after = change.old["metadata"].get("generation"), change.body["metadata"].get("generation")
            if before != after and before is not None and after is not None:
                self._decision_log.note_generations(change.uid, before, after)
        if change.type is ChangeType.DELETED:
            # Clean up first and regardless of the filters, so that no state outlives the object.
            self._end(change)
        elif self.results.failing:
            self._clear_failure_if_paused(change.uid, change.body)
        if not result.accepted:
            if self._reports_refusals:
                self._report_refusal(_WIRE[change.type], result.by, change.uid, change.body)
        elif change.type is not ChangeType.DELETED:
            self._accept(change)
        elif self._deletions is not None and not (change.precedes_takeover or self._is_selected_only_by_others(change)):
            self._deletions.add(change)

    def paused_by(self, raw: Raw) -> str | None:
        """Return the name of the `when=` condition that pauses an object, if any. A deletion can't be paused."""
        return None if self.plan.when is None or is_deleting(raw) else self.predicates.admits(raw).by or None

    def _clear_failure_if_paused(self, uid: str, raw: Raw) -> None:
        if uid in self.results.failing and self.paused_by(raw):
            self.results.clear_failure(uid)

    def _is_late_error(self, change: Change) -> bool:
        """Return whether a change brings a previous leader's error condition, after this process has succeeded."""
        if self._runtime.queue_client is not None:
            return False  # a worker reads the object before each run, or after an earlier attempt
        is_settled = change.uid not in self.results.failing and not self._coordinator.is_running(change.uid)
        return is_settled and self._errors.is_reported(change.body)

    def _is_selected_only_by_others(self, change: Change) -> bool:
        """
        Return whether an object matches another controller's selector, but not this one's.

        This controller then sees the object only to run its finalizers, and must not call its delete handler.
        """
        raw = change.old or change.body
        return not (self.view.shows_all or self._selects(raw)) and self.is_selected(raw)

    def is_selected(self, raw: Raw) -> bool:
        """Return whether the selector of any controller of the resource matches an object."""
        return any(controller._selects(raw) for controller in self._shared.controllers)

    def _selects(self, raw: Raw) -> bool:
        return (self._fields is None or self._fields.matches(raw)) and self.view.selects(raw)

    def _on_added(self, uid: str, *, is_listed: bool) -> None:
        """Cancel any pending delete handler call for an added object, and notify the poll handlers."""
        if self._deletions is not None:
            self._deletions.cancel(uid)
        for poll in self._shared.polls:
            poll.note_first_seen(uid, is_listed=is_listed)

    def retry_dropped_changes(self) -> None:
        """
        Filter and queue again the changes that the work queue dropped earlier. This is called after each complete list.
        """
        for uid in self.predicates.lost():
            if (raw := self.store.get(uid)) is not None:
                self.offer(Change(ChangeType.UPDATED, uid, raw, raw, listed=True))

    def raise_new_objects(self) -> None:
        """Give high priority to the queued objects that were never reconciled. Only a complete list reveals them."""
        is_shared = self._runtime.queue_client is not None  # its entries can't be looked up
        for uid in self._listed.pop_new():
            waiting = self.controller_queue.queue.get(uid)
            is_waiting = is_shared or (waiting is not None and Trigger.ADDED in waiting.triggers)
            if is_waiting and not self._coordinator.is_running(uid):
                self.schedule(uid, 0.0, Trigger.ADDED, low=False)

    def _report_refusal(self, type_: str, by: str, uid: str, body: Raw) -> None:
        self.refuse(Refusal(type_, by, self.name, self._shared.resource.now, uid, body))

    def refuse(self, refusal: Refusal) -> None:
        """Report a filtered-out change to the observers."""
        self._observer.on_refusal(refusal)

    def _accept(self, change: Change) -> None:
        triggers = _ADDED if change.type is ChangeType.ADDED else _MODIFIED
        body, old, begins_deletion, now = change.body, change.old, False, self._now()
        if body["metadata"].get("deletionTimestamp"):
            triggers |= _FINALIZER
            # A new deletion does not wait for the backoff of earlier failures.
            begins_deletion = old is None or not is_deleting(old)
        if old is not None:
            recent = (ended := self.results.last_run.get(change.uid)) is not None and now - ended < _SELF_TRIGGER_WINDOW
            if recent or self._coordinator.is_running(change.uid):
                if (paths := self._loops.note(change.uid, body, old)) is not None:
                    self._warn_of_loop(change, paths)
                self.stats.self_triggered = self._loops.repeated
        request = Request(
            change.uid,
            now,
            triggers,
            generation=body["metadata"].get("generation"),
            body=body,
            afresh=begins_deletion or (old is not None and self.predicates.ends_pause(body, old)),
            listed=self._can_wait(change),
        )
        # The conflict strategy or a closed queue may drop the request.
        if not self.add(request, now):
            self.predicates.dropped(change)

    def _can_wait(self, change: Change) -> bool:
        """Return whether the reconcile for a change of a primary object has low priority."""
        if not change.listed and change.origin is None:
            return False
        if self._deletions is not None and self._deletions.has_pending:
            return False  # in the low-priority share, a recreated object could overtake its predecessor's handler
        return self._listed.can_wait(change.uid, change.body) if change.listed else self._low_runs.caused(change)

    def _runs_at_low_priority(self, uid: str) -> bool:
        """Return whether an object is being reconciled at low priority."""
        return (request := self._coordinator.running_request(uid)) is not None and request.listed

    def add(self, request: Request, now: float) -> bool:
        """Add a reconcile request to this controller's work queue, and return whether the queue accepted it."""
        request.requested = now
        added = self._coordinator.add(self.controller_queue, request)
        due_in = request.due - now if request.due > now else 0.0  # a conflict strategy may have delayed it
        self._observer.on_request(
            request.key, self.name, request.triggers, added or "discarded", due_in, request.attempt
        )
        accepted = added is not None and added is not Added.REFUSED
        if accepted and self.predicates.unreconciled and request.due <= now:
            self.predicates.seen(request.key)  # or it could be queued again as a dropped change
        return accepted

    def _warn_of_loop(self, change: Change, paths: list[str]) -> None:
        message = (
            f"{self.name} seems to trigger itself: it keeps running after its own writes, although the "
            "spec has not changed. Fields that keep changing: "
            f"{', '.join(paths) or 'only the resource version'}"
        )
        logger.warning(message, extra=Subject(change.body, self._shared.resource.now, self.name).log_fields())
        self._observer.on_warning(change.uid, message)

    def is_ours(self, raw: Raw) -> bool:
        """Return whether an object is in this replica's shards. This is always true without sharding."""
        return self._shares is None or self._shares.has(self._shared.resource.now.kind_name, raw)

    def drop_reassigned(self, uids: Iterable[str] | None = None) -> None:
        """
        Drop the queued reconciles of objects whose shard moved to another replica. `uids` limits the objects to check.
        """
        for uid in self.store if uids is None else uids:
            if (raw := self.store.get(uid)) is not None and not self.is_ours(raw):
                self._forget(uid)
        if self._deletions is not None:
            self._deletions.drop_reassigned(self.is_ours)

    def take(self, uid: str) -> None:
        """Take over an object whose shard moved to this replica, and reconcile it as if it were new."""
        self._decision_log.open(uid)
        if self.schedule(uid, 0.0, Trigger.ADDED):
            self._on_added(uid, is_listed=True)

    def _end(self, change: Change) -> None:
        """
        Drop a deleted object's queued reconcile and retry state, whether or not its deletion passes the event filters.
        """
        self._forget(change.uid)

    def _forget(self, uid: str) -> None:
        self.controller_queue.queue.cancel(uid)
        self.results.forget(uid)
        self.predicates.forget(uid)
        self._loops.forget(uid)
        self._low_runs.forget((self.full_name, uid))  # a delete handler's writes have the same origin
        self.secondaries.forget(uid)

    def has_pending_delete(self, uid: str) -> bool:
        """Return whether a delete handler call is pending for an object."""
        return self._deletions is not None and uid in self._deletions

    def note_delete_done(self, uid: str) -> None:
        """Drop an object's `memo` argument after its delete handler call has finished or was dropped."""
        self._shared.kind.drop_memo(uid)

    def stand_by(self) -> None:
        """Drop the pending delete handler calls, because this replica is no longer the leader."""
        if self._deletions is not None:
            self._deletions.drop_all()

    async def _serve(self, request: Request) -> Request | None:
        """Reconcile an object. Before another process may take it over, try to deliver its unsent patches."""
        uid = request.key
        try:
            again = await self._reconcile(request)
        except asyncio.CancelledError:
            await self.current.flush(uid, LAST_PATCH)
            raise
        if uid in self._shared.kind.unsent:
            raw = self.store.get(uid)
            if raw is None or self._runtime.queue_client is not None or not self.is_ours(raw):
                await self.current.flush(uid, _PATCH_BEFORE_HANDOVER)
        return again

    async def _reconcile(self, request: Request) -> Request | None:
        if request.triggers == RESYNC_ONLY:
            request.attempt, request.conflicts = 1, 0  # a resync restarts the attempts
        if self._shares is not None and (raw := self.store.get(request.key)) is not None and not self.is_ours(raw):
            return None
        if self.predicates.unreconciled:
            self.predicates.seen(request.key)
        self._low_runs.note_start((self.full_name, request.key), is_low=request.listed)
        lead = self._runtime.lead
        epoch = lead.epoch
        try:
            report = await self._reconciler.run(request)
        except RecursionError:
            report = undecodable("it is nested too deeply")
        if lead.is_elected and not lead.is_held_since(epoch):
            raise asyncio.CancelledError  # the failure would only reflect the lost leadership
        self._runtime.flush_client_writes()  # so that the history lists them before this reconcile's result
        again = await self.results.settle(request, report)
        now = self._now()
        self.note_run(request, report, again, now)
        # If the object was deleted during the reconcile, schedule nothing. Its deletion is handled as a separate
        # change.
        body = self.store.get(request.key)
        if body is None:
            self.results.forget(request.key)
            return None
        if self.results.failing:
            self._clear_failure_if_paused(request.key, body)
        if report.refused_by:
            self._report_refusal(_reason_of(request), report.refused_by, request.key, body)
        if report.outcome is not Outcome.SKIPPED:
            for poll in self._shared.polls:
                poll.note_run(request.key)
        if again is not None:
            self._observer.on_next(request.key, self.name, again.due - now, again.triggers, again.attempt)
        return again

    def note_run(self, request: Request, report: Report, again: Request | None, now: float) -> None:
        """
        Count a finished reconcile in the metrics, and report it to the observers. `again` is the object's next request.
        """
        started = request.started
        gave_up = report.outcome is Outcome.FAILURE and (again is None or not again.in_backoff)
        self.stats.count_run(report, started - request.due, now - started, gave_up=gave_up)
        self._observer.on_run(request.key, self.name, request.attempt, request.triggers, report)

    def make_run(self, raw: Raw, request: Request, reason: DeleteReason | None) -> Run:
        """
        Create the `Run`, which holds one handler call's arguments. Raises `CancelledError` if leadership was lost.
        """
        lead = self._runtime.lead
        if lead.is_elected and not lead.is_held:
            raise asyncio.CancelledError  # the process was suspended while this request awaited a response
        # The `resource` argument must have the same API version as the body.
        resource, before = self._shared.resource.now, self._shared.resource.before
        if before is not None and raw.get("apiVersion") == before.api_version:
            resource = before  # during a version change, the store may still hold the old version
        return Run(
            raw=raw,
            resource=resource,
            controller=self.name,
            settings=self._runtime.settings,
            number=next(self._runtime.run_numbers),
            attempt=request.attempt,
            trigger=request.triggers,
            tools=self.tools,
            reason=reason,
        )

    def wants(self, raw: Raw) -> bool:
        """Return whether this controller handles an object, which need not be cached."""
        return (self._fields is None or self._fields.matches(raw)) and self.view.matches(raw)

    def reconciles(self, raw: Raw) -> bool:
        """Return whether an object matches this controller's selectors and its `when=` condition."""
        return self._selects(raw) and self.predicates.admits(raw).accepted

    def other_managers(self, raw: Raw) -> list[str]:
        """Return the field managers of the kind's other controllers that reconcile an object."""
        return [one.manager for one in self._shared.kind.controllers() if one is not self and one.reconciles(raw)]

    def is_wanted(self, raw: Raw) -> bool:
        """Return whether any controller of the resource handles an object."""
        return any(controller.wants(raw) for controller in self._shared.controllers)

    def cleanup_record(self, raw: Raw, name: str) -> dict[str, bool] | None:
        """Return the cleanup record to store in an object when a finalizer is removed, if it needs one."""
        return self._shared.finalizers.record(raw, name)

    def attached(self, raw: Raw) -> list[str]:
        """Return the finalizers that this operator installation attached to an object, according to `managedFields`."""
        shared = self._shared
        managers = [controller.finalizer_manager for controller in shared.controllers]
        return attached_by(managers, [one.name for one in shared.finalizers.of(raw)], raw, shared.resource.now)

    async def may_finalize(self, raw: Raw) -> bool:
        """
        Return whether this operator installation attached the finalizers of an object that no selector matches.

        Raises `ApiError` if the object can't be read.
        """
        uid, kept = identity(raw), self._shared.kept
        if self.is_selected(raw) or kept.get(uid):
            return True
        try:
            # The cache has no managedFields.
            is_attached = bool(self.attached(await self._runtime.writer.fresh(self._shared.resource.now, raw)))
        except ObjectGone:
            return False
        if uid in self.store and self._runtime.settings.queue.role is not Role.WORK:
            kept[uid] = is_attached
        return is_attached

    async def finalize(self, raw: Raw, request: Request, only: Collection[str] | None = None) -> Report:
        """
        Call this operator's finalizer handlers for an object, and remove its finalizers. `only` limits them by name.
        """
        return await self._reconciler.finalize(raw, request, only)

    def schedule(
        self, uid: str, after: float, trigger: Trigger, *, afresh: bool = False, low: bool | None = None
    ) -> bool:
        """
        Queue a reconcile of a cached object, and return whether it was queued. `afresh` bypasses the retry backoff.

        Unless `low` sets the priority, a manual trigger is high, `ADDED` counts as listed, and any other trigger
        continues the object's work at the same priority. A requeue after the run has ended is high.
        """
        raw = self.store.get(uid)
        if raw is None or not self.view.matches(raw) or not self.is_ours(raw):
            return False
        generation, now = metadata(raw).get("generation"), self._now()
        request = Request(uid, now + after, frozenset({trigger}), generation=generation, body=raw, afresh=afresh)
        if low is not None:
            request.listed = low
        elif trigger is Trigger.ADDED:  # part of a bulk add: a failover or a shard handover
            request.listed = self._listed.can_wait(uid, raw)
        elif trigger is Trigger.REQUEUE:
            request.listed = self._runs_at_low_priority(uid)
        elif trigger is not Trigger.MANUAL:
            work = self._coordinator.running_request(uid) or self.controller_queue.queue.get(uid)
            request.listed = work is None or work.listed
        return self.add(request, now)

    def schedule_for_secondary(
        self, uid: str, resource: str, namespace: str | None, name: str, change: Change | None
    ) -> None:
        """
        Queue a reconcile because a secondary object changed, and record which one for `opkit explain`.

        `change` is `None` if a change is only suspected.
        """
        low = change is None or change.listed or self._low_runs.caused(change)
        if self.schedule(uid, 0.0, Trigger.SECONDARY, low=low):
            self._decision_log.note_source(uid, resource, namespace, name)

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
        """Return the UID of the cached object with this name."""
        return self.store.names().get((namespace if self._shared.resource.now.namespaced else None, name))


def _reason_of(request: Request) -> str:
    """Return the name of the main trigger of a reconcile request, preferring watch events."""
    for trigger in (Trigger.ADDED, Trigger.MODIFIED):
        if trigger in request.triggers:
            return str(trigger)
    return min(map(str, request.triggers))  # any trigger will do, but the choice must be deterministic


_WIRE = {ChangeType.ADDED: "ADDED", ChangeType.UPDATED: "MODIFIED", ChangeType.DELETED: "DELETED"}
