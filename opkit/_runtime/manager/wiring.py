"""
Create the components of a watched resource and of its controllers, and connect them.

    informer -> event handler -> scheduler -> queue -> coordinator -> runner -> reconciler -> calls -> results -> writer

Only this module knows all of them, and it has no part in a reconcile.
"""

import asyncio
import functools
from collections.abc import Sequence

from opkit._core.api.resource import Resource, TrackedResource
from opkit._core.api.selector import FieldSelector, LabelSelector
from opkit._core.api.watch import EVERYTHING, WatchOptions
from opkit._core.config.settings import OnLeave, WatchStrategy
from opkit._core.counters import ControllerCounters
from opkit._core.reconcile.external_fields import ExternalFields
from opkit._logging import get_logger
from opkit._registry.declarations.declarations import FromSettings
from opkit._registry.plan.external_fields import UNKNOWN_FIELD, known_fields, unclear_handlers
from opkit._registry.plan.kept_watches import can_be_unselected, kept_watch, secondary_watches
from opkit._registry.plan.parts import ControllerPlan, Parts, Reference, ResourcePlan
from opkit._runtime.cache.informer import Informer
from opkit._runtime.cache.predicates import FilterEvaluator, PredicateChain
from opkit._runtime.cache.store import first_body
from opkit._runtime.cache.view import View
from opkit._runtime.children.own_finalizers import finalizer_name
from opkit._runtime.conditions.error_tracker import ErrorTracker, ErrorTrackers
from opkit._runtime.conditions.health_triggers import HealthTriggers
from opkit._runtime.controller.calls import HandlerCalls
from opkit._runtime.controller.children_cleanup import ChildrenCleanup
from opkit._runtime.controller.delays import Delays
from opkit._runtime.controller.delete_queue import DeleteQueue
from opkit._runtime.controller.event_handler import EventHandler
from opkit._runtime.controller.finalizer_calls import FinalizerCalls
from opkit._runtime.controller.long_runs import warn_of_long_run
from opkit._runtime.controller.reconciler import Reconciler
from opkit._runtime.controller.reporter import Reporter
from opkit._runtime.controller.results import Results
from opkit._runtime.controller.run_spans import traced
from opkit._runtime.controller.runner import Runner
from opkit._runtime.controller.selector_exit import SelectorExit
from opkit._runtime.controller.shared_failures import SharedFailures
from opkit._runtime.controller.terminating import TerminatingRuns
from opkit._runtime.controller.throttle_events import ThrottleEvents
from opkit._runtime.dynamic.kinds import DynamicKinds
from opkit._runtime.handlers.children_finalizer import children_finalizer
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.handlers.secondaries import Secondaries
from opkit._runtime.handlers.tools import HandlerTools
from opkit._runtime.manager.modes import Mode
from opkit._runtime.manager.served_resource import Controller, ServedResource
from opkit._runtime.observers.child_loops import ChildLoops
from opkit._runtime.observers.decision_log import DecisionLog
from opkit._runtime.observers.observer import Observers
from opkit._runtime.patching.unsent import UnsentPatches
from opkit._runtime.protection.object_usage import ObjectUsage
from opkit._runtime.protection.protected_references import Protections
from opkit._runtime.protection.wait_reports import WaitReports
from opkit._runtime.recorder.failure_events import FailureEvents
from opkit._runtime.resource.caches import Caches
from opkit._runtime.resource.finalizers import FinalizerResults, Finalizers, kopf_finalizer_of
from opkit._runtime.resource.kind import KindState
from opkit._runtime.resource.kopf_leftovers import KopfLeftovers, WatchedVersion
from opkit._runtime.resource.selection import ControllerSelector, KeptObjects, Selection
from opkit._runtime.resource.tracking import ObjectTracker
from opkit._runtime.resource.undeclared_finalizers import UndeclaredFinalizers
from opkit._runtime.scheduling.min_interval import MinInterval
from opkit._runtime.scheduling.priority import LowPriorityRuns
from opkit._runtime.scheduling.retry_policy import RetryPolicy
from opkit._runtime.scheduling.throttle import Throttle
from opkit._runtime.sources.any_references import AnyReferences
from opkit._runtime.writer.field_managers import field_manager, finalizer_manager
from opkit._workqueue.coordinator import ControllerQueue, Coordinator

logger = get_logger("opkit.operator")


def secondary_informer(served: ServedResource, options: WatchOptions) -> Informer:
    """Return the informer through which a resource is watched as a secondary resource, and create it if needed."""
    informer = served.caches.informer(options)
    if not informer.trackers:
        # The objects of a dynamic kind leave the cache when its watch stops, although they exist.
        is_complete = options == EVERYTHING and not served.is_dynamic
        informer.trackers.append(functools.partial(served.tracker.on_change, False, is_complete))
    return informer


class Wiring:
    """Build a `ServedResource` for each resource that API discovery finds."""

    def __init__(self, plan: Parts, runtime: Runtime, mode: Mode) -> None:
        self._plan = plan
        self._runtime = runtime
        self._mode = mode
        self._kinds: dict[tuple[str, str], KindState] = {}
        self._error_trackers: dict[KindState, ErrorTrackers] = {}
        self._low_runs = LowPriorityRuns()
        self.usage = ObjectUsage(runtime.settings.name, runtime.cluster, runtime.writer)
        self.wait_reports = WaitReports(self.usage.cycles.describe, runtime.events, runtime.clock.now)

    def resource(self, resource: Resource, plans: Sequence[ResourcePlan]) -> ServedResource:
        """Create the caches and the controllers of a resource. Raises `StartupError`."""
        runtime = self._runtime
        settings = runtime.settings
        declared = [finalizer for plan in plans for finalizer in plan.finalizers]
        planned = [controller for plan in plans for controller in plan.controllers]
        crosses_namespaces = resource.namespaced and any(plan.cross_namespace for plan in planned)
        if crosses_namespaces:
            declared.append(children_finalizer(settings.name, declared))
        names = [finalizer.name for finalizer in declared]
        if runtime.kopf is not None:
            runtime.kopf.check_finalizers(resource, names)
        tracked = TrackedResource(resource)
        kind = self._kind(resource)
        caches = Caches(
            kind, runtime.clock.now, runtime.cache_budget, keep_managed_fields=settings.watch.keep_managed_fields
        )
        on_leave = settings.finalizers.on_leave
        can_leave = bool(declared) and can_be_unselected(planned)
        kept = KeptObjects(names if can_leave and on_leave is OnLeave.KEEP else [])
        informers = self._informers(resource, planned, caches, keeps_finalizers=bool(kept.names))
        is_partial = any(plan.metadata_only for plan in planned)
        selectors = [self._selector(*pair, resource, kept, is_partial) for pair in zip(planned, informers, strict=True)]
        if kept.names:
            self._limit_caches(resource, informers, selectors, kept)
        selection = Selection(
            tracked,
            selectors,
            declared=declared,
            auto_attach=settings.finalizers.auto_attach,
            kept=kept,
            shards=runtime.leader_state.shares,
            writer=runtime.writer,
        )
        finalizers = Finalizers(
            tracked,
            declared,
            runtime.writer,
            kind.cleanups,
            kopf_finalizer=kopf_finalizer_of(settings),
            applies=selection.would_attach,
        )
        tracker = ObjectTracker(
            WatchedVersion(tracked, caches.stores, selection, finalizers), kind, runtime.children.forget
        )
        served = ServedResource(tracked, plans, kind, caches, selection, finalizers, tracker)
        self._register(served, informers, names)
        siblings: list[Secondaries] = []
        for plan, informer, selector in zip(planned, informers, selectors, strict=True):
            controller = self._controller(plan, informer.options, selector, served, siblings)
            served.controllers.append(controller)
            informer.event_handlers.append(controller.event_handler)
        if can_leave:
            served.selector_exit = self._selector_exit(served, on_leave)
        _add_trackers(served, informers, selectors)
        return served

    def _informers(
        self, resource: Resource, planned: list[ControllerPlan], caches: Caches, *, keeps_finalizers: bool
    ) -> list[Informer]:
        """Return the informer that feeds each controller. Several may share one."""
        if keeps_finalizers:
            return [caches.informer(kept_watch(plan, resource.kind_key)) for plan in planned]
        is_shared = self._runtime.settings.watch.strategy is WatchStrategy.SHARED and len(planned) > 1
        return [caches.informer(plan.watch(is_shared=is_shared)) for plan in planned]

    def _limit_caches(
        self, resource: Resource, informers: list[Informer], selectors: list[ControllerSelector], kept: KeptObjects
    ) -> None:
        """Keep unselected objects out of the caches, unless they may be needed as secondary objects."""
        # The plan decides, because a link is connected only once its primary resource is served.
        shared = {one.watch for one in secondary_watches(self._plan) if one.resource.matches_kind(resource)}
        for informer in informers:
            if informer.options not in shared:
                views = [selector.view for selector in selectors if selector.store is informer.store]
                informer.store.admits = functools.partial(kept.is_needed, views)

    def _register(self, served: ServedResource, informers: list[Informer], finalizer_names: list[str]) -> None:
        """Make a resource known to the parts that all of its API versions, or all resources, share."""
        kind = served.kind
        writer = self._runtime.writer
        self.usage.caches.append((served.served_as, served.caches.stores))
        kind.finalizer_triggers.append(served.queue_finalizers)
        kind.stores.append(served.caches.stores)
        kind.selections.append(served.selection)
        kind.primary_stores.update(informer.store for informer in informers)
        kind.undeclared_finalizers.declared.update(finalizer_names)
        own_finalizers = self._runtime.children.finalizers
        own_finalizers.declare(served.resource, finalizer_names, served.selection.is_selected)
        if (kopf := self._runtime.kopf) is not None:
            hosted = [kopf_finalizer_of(self._runtime.settings)]
            own_finalizers.declare(served.resource, hosted, lambda _: kopf.serves(served.resource))
        _note_external_fields(kind.external_fields, served.plans)
        if informers and kind.note_write not in writer.listeners:
            writer.listeners.append(kind.note_write)
            writer.skip_listeners.append(kind.note_skipped_apply)

    def _kind(self, resource: Resource) -> KindState:
        """Return the state that all API versions of a kind share, and create it for the first one."""
        if resource.kind_key in self._kinds:
            return self._kinds[resource.kind_key]
        runtime, parallel, kopf = self._runtime, self._runtime.settings.parallel, self._runtime.kopf
        decision_log, kopf_finalizer = DecisionLog(runtime.clock.now), kopf_finalizer_of(runtime.settings)
        undeclared = UndeclaredFinalizers(kopf_finalizer, own=finalizer_name(runtime.settings.name))

        def on_long_run(uid: str, task: asyncio.Task[None]) -> None:
            cached = first_body(kind.primary_stores, uid)
            warn_of_long_run(task, cached, kind.coordinator.statistics())

        cleanups = FinalizerResults()
        kind = self._kinds[resource.kind_key] = KindState(
            key=resource.kind_key,
            coordinator=Coordinator(
                clock=runtime.clock,
                limit=parallel.limit,
                conflict=parallel.conflict,
                requeue_delay=parallel.requeue_delay,
                leader_state=runtime.leader_state,
                on_bug=runtime.observer.on_bug,
                on_long_run=on_long_run,
            ),
            decision_log=decision_log,
            observer=Observers(decision_log, runtime.observer),
            unsent=UnsentPatches(runtime.writer, on_conflict=cleanups.repeat),
            cleanups=cleanups,
            undeclared_finalizers=undeclared,
            kopf_leftovers=KopfLeftovers(
                undeclared.declared,
                kopf_finalizer=kopf_finalizer,
                is_hosted=lambda resource: kopf is not None and kopf.serves(resource),
                writer=runtime.writer,
                clock=runtime.clock,
                leader_state=runtime.leader_state,
            ),
        )
        self._error_trackers[kind] = ErrorTrackers()
        return kind

    def _stats(self, plan: ControllerPlan) -> ControllerCounters:
        return self._runtime.counters.controller(plan.metrics_name or plan.name, plan.reconcile.name)

    def _selector(
        self, plan: ControllerPlan, informer: Informer, resource: Resource, kept: KeptObjects, gets_partial_bodies: bool
    ) -> ControllerSelector:
        operator = self._runtime.settings.name
        # Include the resource: controllers of different resources may share a name, but their writes must differ.
        full_name = f"{plan.name}@{resource}"
        labels = LabelSelector.parse(plan.label_selector) if plan.label_selector else None
        watched = FieldSelector.parse(informer.options.field_selector)
        local = tuple(term for term in FieldSelector.parse(plan.field_selector).terms if term not in watched.terms)
        return ControllerSelector(
            store=informer.store,
            view=View(
                labels,
                FieldSelector(local) or None,
                by_server=informer.options.label_selector is not None,
                fields=bool(watched),
                needs_finalizing=kept.needs_finalizing,
            ),
            fields=watched or None,
            filters=FilterEvaluator(
                full_name,
                self._runtime.clock.now,
                self._stats(plan).filter_errors,
                plan.when,
                metadata_only=plan.metadata_only,
            ),
            field_manager=field_manager(operator, plan.name),
            finalizer_manager=finalizer_manager(operator, plan.name, plan.label_selector, plan.field_selector),
            gets_partial_bodies=gets_partial_bodies,
        )

    def _controller(
        self,
        plan: ControllerPlan,
        watch: WatchOptions,
        selector: ControllerSelector,
        served: ServedResource,
        siblings: list[Secondaries],
    ) -> Controller:
        """Create the components of one controller, each after those that it uses."""
        runtime, mode, settings, now = self._runtime, self._mode, self._runtime.settings, self._runtime.clock.now
        resource, kind, selection, finalizers = served.served_as, served.kind, served.selection, served.finalizers
        stats, full_name = self._stats(plan), selector.filters.controller

        # A handler can queue more work, so the queue exists before the runner that serves it.
        queue = mode.make_queue(resource.current.kind_name, plan.name)
        controller_queue = ControllerQueue(plan.name, queue, stats=stats)
        child_loops = ChildLoops(full_name, runtime.writer.cached_whole, now)
        reporter = Reporter(plan.name, resource, stats, kind.observer, kind.decision_log, now, child_loops)
        predicates = PredicateChain(
            selector.filters,
            filters=plan.filters,
            strategy=plan.strategy or settings.reconcile.strategy,
            default_filters=plan.default_filters,
            finalizers=finalizers.declared,
            inherited=finalizers.inherited,
            kopf_state=runtime.kopf_state(),
            metadata_only=plan.metadata_only,
        )
        scheduler = mode.scheduler(
            controller_queue,
            kind.coordinator,
            full_name=full_name,
            resource=resource,
            selector=selector,
            selection=selection,
            predicates=predicates,
            low_runs=self._low_runs,
            observer=kind.observer,
            decision_log=kind.decision_log,
            now=now,
        )
        scheduler.secondary_listeners.append(child_loops.note_secondary)
        runtime.writer.listeners.append(child_loops.note_own_change)
        errors = ErrorTracker(
            plan.name,
            plan.error_condition,
            self._error_trackers[kind],
            resource=resource,
            selector=selector,
            scheduler=scheduler,
            now=runtime.clock.wall,
            reports_health=plan.health,
        )
        resync = settings.reconcile.resync if isinstance(plan.resync, FromSettings) else plan.resync
        long_waits = ThrottleEvents(plan.name, runtime.events, selector.store.get, now)
        throttle = Throttle(plan.name, plan.throttle_key, now, long_waits.post if settings.events.failures else None)
        results = Results(
            controller=full_name,
            resource=resource,
            policy=RetryPolicy(plan.retry or settings.retry, resync),
            writer=runtime.writer,
            manager=selector.field_manager,
            now=now,
            random=runtime.random,
            failures=FailureEvents(runtime.events, selector.store.get) if settings.events.failures else None,
            errors=errors,
            unsent=kind.unsent,
            throttle=throttle,
            events=runtime.events,
        )
        any_references = self._any_references(served, selector)
        dynamic = None
        if plan.owned_any or any_references:
            dynamic = DynamicKinds(
                plan,
                any_references,
                selector=selector,
                scheduler=scheduler,
                resource=resource,
                all_watches=runtime.dynamic_watches,
                clock=runtime.clock,
                operator=settings.name,
            )
            if mode.has_watches:
                served.caches.informers[watch].add_index(dynamic.update)
        secondaries = Secondaries(
            plan,
            store=selector.store,
            scheduler=scheduler,
            finalizers=[finalizer.handler for finalizer in finalizers.declared],
            group=siblings,
            dynamic=dynamic,
            runtime=runtime,
        )
        tools = HandlerTools(
            plan,
            full_name=full_name,
            resource=resource,
            selector=selector,
            selection=selection,
            finalizers=finalizers,
            scheduler=scheduler,
            secondaries=secondaries,
            kind=kind,
            runtime=runtime,
            on_child_write=reporter.loop_warnings.check,
        )
        protections = Protections(runtime.cluster, runtime.writer)
        min_interval = MinInterval(plan.min_interval, now) if plan.min_interval else None
        calls = HandlerCalls(
            plan,
            resource=resource,
            settings=settings,
            tools=tools,
            secondaries=secondaries,
            protections=protections,
            invoker=runtime.invoker,
            results=results,
            throttle=throttle,
            min_interval=min_interval,
            coordinator=kind.coordinator,
            leader_state=runtime.leader_state,
            run_numbers=runtime.run_numbers,
            observer=kind.observer,
            stats=stats,
            clock=runtime.clock,
        )
        builtin = next((finalizer for finalizer in finalizers.declared if finalizer.is_builtin), None)
        children_cleanup = (
            None if builtin is None else ChildrenCleanup(builtin, selector.filters, tools, scheduler, kind, now)
        )
        finalizer_calls = FinalizerCalls(
            finalizers,
            resource=resource,
            usage=self.usage,
            wait_reports=self.wait_reports,
            selector=selector,
            selection=selection,
            calls=calls,
            children_cleanup=children_cleanup,
            results=results,
            unsent=kind.unsent,
            writer=runtime.writer,
            auto_detach=settings.finalizers.auto_detach,
            has_error_condition=plan.error_condition is not None,
        )
        current = mode.state(
            resource,
            selector.store,
            kind=kind,
            selection=selection,
            finalizers=finalizers,
            writer=runtime.writer,
            leader_state=runtime.leader_state,
        )
        terminating = None
        if plan.terminating:
            terminating = TerminatingRuns(
                resource,
                selector=selector,
                current=current,
                finalizers=finalizers,
                calls=calls,
                finalizer_calls=finalizer_calls,
                results=results,
            )
        reconciler = Reconciler(
            selector=selector,
            selection=selection,
            current=current,
            finalizers=finalizers,
            calls=calls,
            finalizer_calls=finalizer_calls,
            terminating=terminating,
            restore_record=functools.partial(dynamic.restore_record, runtime.writer) if dynamic else None,
            auto_attach=settings.finalizers.auto_attach,
        )
        controller_queue.serve = Runner(
            selector=selector,
            selection=selection,
            scheduler=scheduler,
            reconciler=reconciler,
            current=current,
            results=results,
            follow_ups=secondaries.follow_ups,
            children_cleanup=children_cleanup if plan.cross_namespace else None,
            pollers=served.pollers,
            reporter=reporter,
            leader_state=runtime.leader_state,
            on_finalizer_error=lambda message: kind.lost_roles.report(resource.current, message),
            flush_client_writes=runtime.flush_client_writes,
            now=now,
        ).serve
        shared_failures = None
        if mode.uncached_reader is not None and runtime.queue_client is not None:
            shared_failures = SharedFailures(runtime.queue_client, results, selector, selection, now)
            runtime.queue_client.failure_listeners[resource.current.kind_name, plan.name] = shared_failures.update
            controller_queue.serve = mode.uncached_reader(
                controller_queue.serve,
                name=plan.name,
                resource=resource,
                selector=selector,
                tracker=served.tracker,
                results=results,
                failures=shared_failures,
                reporter=reporter,
                writer=runtime.writer,
                now=now,
            ).serve
        controller_queue.serve = traced(controller_queue.serve, plan.name, resource, selector.store.get)
        if min_interval is not None or dynamic is not None:
            controller_queue.serve = Delays(
                controller_queue.serve, selector.store, reporter, min_interval, dynamic
            ).serve
        kind.coordinator.join(controller_queue)
        deletions = None
        if plan.delete is not None:
            deletions = DeleteQueue(
                plan.name,
                resource=resource,
                checks_existence=selector.view.may_leave_unseen,
                coordinator=kind.coordinator,
                calls=calls,
                results=results,
                reporter=reporter,
                stats=stats,
                on_done=kind.drop_memo,
                writer=runtime.writer,
                leader_state=runtime.leader_state,
                now=now,
                random=runtime.random,
            )
            kind.pending_deletes.append(deletions.pending)
        event_handler = EventHandler(
            selector=selector,
            selection=selection,
            predicates=predicates,
            scheduler=scheduler,
            deletions=deletions,
            errors=errors,
            health=HealthTriggers(errors, has_workers=settings.queue.is_shared),
            results=results,
            secondaries=secondaries,
            pollers=served.pollers,
            reporter=reporter,
        )
        return Controller(
            plan=plan,
            stats=stats,
            watch=watch,
            selector=selector,
            event_handler=event_handler,
            scheduler=scheduler,
            controller_queue=controller_queue,
            current=current,
            secondaries=secondaries,
            any_references=any_references,
            protections=protections,
            finalizer_calls=finalizer_calls,
            results=results,
            shared_failures=shared_failures,
            throttle=throttle,
            deletions=deletions,
            loop_warnings=reporter.loop_warnings,
        )

    def _any_references(self, served: ServedResource, selector: ControllerSelector) -> dict[Reference, AnyReferences]:
        call = self._runtime.call_relation
        return {
            one: AnyReferences(one, functools.partial(call, one.function, served.served_as), selector.store)
            for plan in served.plans
            for one in plan.any_references
        }

    def _selector_exit(self, served: ServedResource, policy: OnLeave) -> SelectorExit:
        runtime = self._runtime
        return SelectorExit(
            served.served_as,
            selection=served.selection,
            finalizers=served.finalizers,
            controller=served.controllers[0].plan.name,
            finalizer_calls=served.controllers[0].finalizer_calls,
            policy=policy,
            events=runtime.events,
            finalizes_here=self._mode.scheduler.runs_here,
            coordinator=served.coordinator,
            settings=runtime.settings,
            cluster=runtime.cluster,
            writer=runtime.writer,
            now=runtime.clock.now,
            random=runtime.random,
        )


def _add_trackers(served: ServedResource, informers: list[Informer], selectors: list[ControllerSelector]) -> None:
    """Report the changes in the controllers' informers to the parts that the controllers share."""
    for informer in dict.fromkeys(informers):
        if served.selector_exit is not None:
            unseen = any(selector.view.may_leave_unseen for selector in selectors if selector.store is informer.store)
            informer.trackers.append(functools.partial(served.selector_exit.on_change, unseen))
        is_complete = not (informer.options.label_selector or informer.options.field_selector)
        informer.trackers.append(functools.partial(served.tracker.on_change, True, is_complete))


def _note_external_fields(fields: ExternalFields, plans: Sequence[ResourcePlan]) -> None:
    """Record the status fields that hold external IDs, and warn about handlers that may use others."""
    for plan in plans:
        fields.names.update(known_fields(plan))
        for handler in unclear_handlers(plan):
            fields.is_incomplete = True
            logger.warning("%s %s", handler.name, UNKNOWN_FIELD)
