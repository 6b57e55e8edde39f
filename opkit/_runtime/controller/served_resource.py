"""
Connect the caches of one resource to its controllers.

Watch events and the operator's own writes are applied to the caches, one per watch selector. The resulting changes go
to the resource's controllers, and to those that watch it as a secondary resource. Cached objects and queued reconciles
survive a change of the served API version. The manager owns the watches themselves.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import Any

from opkit._core.api.body import Raw, identity, is_deleting, reference
from opkit._core.api.protocol import Batch, Mark, Topology, WatchScope
from opkit._core.api.resource import Resource, TrackedResource
from opkit._core.api.selector import LabelSelector
from opkit._core.api.watch import EVERYTHING, WatchOptions
from opkit._core.config.settings import OnLeave, WatchStrategy
from opkit._core.reconcile.triggers import Trigger
from opkit._registry.plan.parts import ControllerPlan, Finalizer, ResourcePlan
from opkit._runtime.cache.freshness import UNKNOWN
from opkit._runtime.cache.store import Change, ChangeType, Origin, Store
from opkit._runtime.cache.view import View
from opkit._runtime.controller.controller import Controller, Polls, SharedResourceState
from opkit._runtime.controller.finalizers import Finalizers, kopf_finalizer_of
from opkit._runtime.controller.kind import KindState
from opkit._runtime.controller.selector_exit import SelectorExit
from opkit._runtime.controller.watch_listeners import WatchListeners
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.writer.writer import ObjectGone
from opkit._workqueue.requests import Request
from opkit.errors import StartupError


class ServedResource:
    """Manage the caches and controllers of one watched resource, which may be primary, secondary or both."""

    def __init__(self, resource: Resource, plans: Sequence[ResourcePlan], runtime: Runtime, kind: KindState) -> None:
        self.served_as = TrackedResource(resource)
        self.plans = plans
        self._runtime = runtime
        self.kind = kind
        self.observer = kind.observer
        self.coordinator = kind.coordinator
        declared = [finalizer for plan in plans for finalizer in plan.finalizers]
        kopf_finalizer = kopf_finalizer_of(runtime.settings)
        if any(one.name == kopf_finalizer for one in declared) and runtime.kopf and runtime.kopf.serves(resource):
            raise StartupError(
                f"the finalizer {kopf_finalizer} of {resource.kind_name} has the name of kopf's, so the hosted kopf "
                "handlers would keep removing it; remove name= from @opkit.finalizer, which then takes over from "
                "kopf's, or skip the kopf handlers with --ignore-kopf-handlers"
            )
        self.finalizers = Finalizers(
            self.served_as,
            declared,
            runtime.writer,
            kind.cleanups,
            kopf_finalizer=kopf_finalizer,
            applies=self._applies,
        )
        self.namespaces: Collection[str | None] = (None,)
        """The namespaces in which the resource is watched. `None` stands for the whole cluster."""
        kind.undeclared_finalizers.declared.update(finalizer.name for finalizer in declared)
        self._shared = SharedResourceState(self.served_as, runtime, kind, self.finalizers)
        self.stores: dict[WatchOptions, Store] = {}
        self.controllers: list[Controller] = []
        self._readers: dict[WatchOptions, list[Controller]] = {}
        self._listeners: dict[WatchOptions, WatchListeners] = {}
        planned = [controller for plan in plans for controller in plan.controllers]
        for plan in planned:
            self._add_controller(plan, alone=len(planned) == 1)
        # An object can only become unselected if every controller has a selector.
        narrowed = all(plan.label_selector or plan.field_selector for plan in planned)
        self._leaving = self._make_leaving() if declared and planned and narrowed else None
        self.terminating: dict[str, str] = {}
        """The deletion timestamp of each object that waits for one of our finalizers, by UID."""
        self.relist: Callable[[Collection[WatchOptions]], None] = lambda options: None
        """A function that restarts the watches with these options, and delays reconciles until they have listed."""
        self._swept: set[str | None] = set()
        self._writing: dict[tuple[str | None, str], list[dict[WatchOptions, Store]]] = {}
        kind.join(self)

    @property
    def resource(self) -> Resource:
        """Return the resource in the API version that is currently watched."""
        return self.served_as.now

    def move(self, resource: Resource) -> None:
        """
        Switch to another API version of the resource, or to its changed CRD. Active reconciles keep using the old
        version.
        """
        self.served_as.move(resource)

    def follow(self, topology: Topology, *, is_served: bool) -> None:
        """Record the namespaces in which this resource is watched, and which of its secondary resources exist."""
        self.namespaces = scopes = topology.namespaces if self.resource.namespaced else frozenset({None})
        for listeners in self._listeners.values():
            listeners.progress.set_scopes(scopes if is_served else frozenset())
        related = [one.resource for plan in self.plans for one in plan.relations]
        for controller in self.controllers:
            controller.secondaries.follow([*controller.plan.owns, *related], topology)

    def _add_controller(self, plan: ControllerPlan, alone: bool) -> None:
        selector = self._watch_selector(plan, alone)
        labels = LabelSelector.parse(plan.label_selector) if plan.label_selector else None
        view = View(
            labels,
            by_server=selector != EVERYTHING,
            fields=plan.field_selector is not None,
            needs_finalizing=self._needs_finalizing,
        )
        controller = Controller(plan, self._shared, self.watch(selector).store, view)
        self.controllers.append(controller)
        self._readers.setdefault(selector, []).append(controller)
        self.kind.primary_stores.add(controller.store)

    def _watch_selector(self, plan: ControllerPlan, alone: bool) -> WatchOptions:
        """Return the label and field selectors of the watch that feeds a controller."""
        if plan.field_selector is not None:
            return WatchOptions(field_selector=plan.field_selector)
        settings = self._runtime.settings
        shared = settings.watch.strategy is WatchStrategy.SHARED and not alone
        watched_on = settings.finalizers.on_leave == OnLeave.KEEP and bool(self.finalizers.declared)
        return EVERYTHING if shared or watched_on else WatchOptions(plan.label_selector)

    def _needs_finalizing(self, raw: Raw) -> bool:
        is_kept = self._runtime.settings.finalizers.on_leave == OnLeave.KEEP and bool(self.finalizers.of(raw))
        return is_kept and self._shared.kept.get(identity(raw), True)

    def _applies(self, finalizer: Finalizer, raw: Raw) -> bool:
        """Return whether a reconcile by any controller would attach a finalizer to an object."""
        return self._runtime.settings.finalizers.auto_attach and any(
            one.reconciles(raw) and one.predicates.wants(finalizer, raw) for one in self.controllers
        )

    def handles(self, raw: Raw) -> bool:
        """Return whether a controller's selector matches an object, and the object is in this replica's shards."""
        return self.controllers[0].is_selected(raw) and self.controllers[0].is_ours(raw)

    @property
    def has_finalizers(self) -> bool:
        """Return whether this operator declares a finalizer for the resource."""
        return bool(self.finalizers.declared)

    async def take_over_from_kopf(self, raw: Raw) -> bool:
        """
        Attach the missing finalizers to a live object from which hosted kopf is about to remove its own.

        Return whether kopf must wait for the object's next change. Raises `ApiError`.
        """
        ours = self.finalizers
        if is_deleting(raw):
            return any(not ours.has_succeeded(raw, one.name) for one in ours.inherited(raw))
        if not ours.unattached(raw):
            return False
        await self._attach_missing(raw)
        return True

    async def attach_for_kopf(self, raw: Raw) -> bool:
        """
        Attach the missing finalizers to a live object for which hosted kopf is about to call a handler.

        Return `False` if the object's deletion began without them. Raises `ApiError`.
        """
        ours, cached = self.finalizers, self.body(identity(raw))
        missing = set(ours.unattached(raw))
        if not missing or (cached is not None and missing.issubset(ours.of(cached))):
            return True
        try:
            newest = await self._attach_missing(raw)
        except ObjectGone:
            return False
        return not is_deleting(newest) or not ours.unattached(newest)

    async def _attach_missing(self, raw: Raw) -> Raw:
        # Not left to the reconcile, which may be filtered out or queued for long: kopf's handlers wait meanwhile.
        ours = self.finalizers
        manager = next(one.finalizer_manager for one in self.controllers if one.reconciles(raw))
        return await ours.attach(raw, lambda body: [one.name for one in ours.unattached(body)], manager)

    def note_leftovers(self) -> None:
        """Check all cached primary objects for kopf's finalizer."""
        for selector in self._readers:
            store = self.stores[selector]
            for uid in store:
                if (raw := store.get(uid)) is not None:
                    self.kind.kopf_leftovers.note(raw, self)

    def _make_leaving(self) -> SelectorExit:
        return SelectorExit(
            self.controllers[0],
            resource=self.served_as,
            runtime=self._runtime,
            finalizers=self.finalizers,
            coordinator=self.coordinator,
        )

    def watch(self, options: WatchOptions) -> WatchListeners:
        """Request a watch of this resource unless one has the same options, and return its cache and listeners."""
        if options not in self.stores:
            keep_managed_fields = self._runtime.settings.watch.keep_managed_fields
            store = self.stores[options] = Store(keep_managed_fields, metadata_only=options.metadata_only)
            self._listeners[options] = WatchListeners(options, store, self._runtime.clock.now)
        return self._listeners[options]

    def watch_of(self, controller: Controller) -> WatchListeners:
        """Return the cache and listeners of the watch that feeds one of this resource's controllers."""
        return next(one for one in self._listeners.values() if one.store is controller.store)

    def owners(self) -> set[str | None]:
        """
        Return the primary kinds whose controllers watch this resource through `owns=`, plus `None` if a mapper or a
        references function does.
        """
        return {one.owner for listeners in self._listeners.values() for one in listeners.dependents}

    def scopes(self, namespaces: Iterable[str | None]) -> Iterator[WatchScope]:
        """Yield the parameters of each watch that this resource needs: one per selector in each of these namespaces."""
        wanted = set(namespaces) if self.resource.namespaced else {None}
        for (labels, fields, metadata_only), store in self.stores.items():
            flags = {"metadata_only": metadata_only, "managed_fields": store.keeps_applied_fields}
            for namespace in sorted(wanted, key=str):  # set order varies between processes
                yield WatchScope(self.resource, namespace, labels, fields, None, **flags)

    def apply(self, scope: WatchScope, batch: Batch) -> None:
        """Apply a batch of watch events to the cache, and pass the resulting changes to the controllers."""
        selector = WatchOptions.of(scope)
        # Most batches are bookmarks or our own writes, and change nothing.
        if changes := self.stores[selector].apply(scope.namespace, batch):
            # A later list yields only the objects that have really changed.
            if self._listeners[selector].is_in_initial_list(scope.namespace):
                for change in changes:
                    change.listed = change.type is ChangeType.ADDED
            self._offer(selector, changes)
        self._listeners[selector].advance(scope.namespace, batch)
        if batch is Mark.END_LIST:
            for controller in self._readers.get(selector, ()):
                controller.retry_dropped_changes()
                controller.raise_new_objects()

    def listed(self, scope: WatchScope) -> None:
        """
        After a namespace's first complete list, search it for objects that have this operator's finalizers but match no
        selector.
        """
        if self._leaving is not None and scope.namespace not in self._swept:
            # Sweep only once. After that, the watch reports the objects that leave.
            self._swept.add(scope.namespace)
            self._leaving.sweep(scope.namespace)

    def drop(self, scope: WatchScope) -> None:
        """Remove the cached objects of a watch that has stopped for good, and treat them as deleted."""
        selector = WatchOptions.of(scope)
        self._offer(selector, self.stores[selector].drop(scope.namespace))
        self._listeners[selector].drop(scope.namespace)
        # Objects can leave unobserved until the scope is watched again, so it needs a new sweep.
        self._swept.discard(scope.namespace)

    def _offer(self, selector: WatchOptions, changes: list[Change]) -> None:
        readers = self._readers.get(selector, ())
        dependents, indexes = self._listeners[selector].dependents, self._listeners[selector].indexes
        # An object that leaves the selector of a secondary watch is still a primary object.
        has_primaries = bool(readers) or selector == EVERYTHING
        for change in changes:
            if self.finalizers.declared and has_primaries:
                self._track_terminating(change)
            for update in indexes:
                update(change.uid)
            for controller in readers:
                controller.offer(change)
            for one in dependents:
                one.offer(change)
            if readers and self._leaving is not None and change.type is not ChangeType.ADDED:
                self._check_selector_exit(change, readers)
            if change.type is ChangeType.DELETED:
                # Last, because the receivers above still need this state.
                if has_primaries:
                    self._shared.kept.pop(change.uid, None)
                self.kind.forget(change.uid, reference(change.body), is_deleted=selector == EVERYTHING)
            elif readers and change.body["metadata"].get("finalizers"):
                is_terminating = is_deleting(change.body)
                if is_terminating or change.type is ChangeType.ADDED:
                    self.kind.kopf_leftovers.note(change.body, self)
            if readers:
                self.kind.check_finalizers(change.body, self.resource)

    def _track_terminating(self, change: Change) -> None:
        """Track the objects whose deletion waits for our finalizers."""
        since = change.body["metadata"].get("deletionTimestamp")
        if since and change.type is not ChangeType.DELETED and self.finalizers.pending(change.body):
            self.terminating[change.uid] = since
        else:
            self.terminating.pop(change.uid, None)

    def _check_selector_exit(self, change: Change, readers: Iterable[Controller]) -> None:
        """
        Queue the removal of this operator's finalizers if a change may mean that an object no longer matches any
        selector.
        """
        assert self._leaving is not None
        if change.type is ChangeType.DELETED:
            if any(controller.view.may_leave_unseen for controller in readers):
                self._leaving.note(change.body, was_deleting=is_deleting(change.body))
        elif change.old is not None and not self.controllers[0].is_selected(change.body):
            if self.controllers[0].is_selected(change.old):
                if self._runtime.settings.finalizers.on_leave == OnLeave.KEEP:
                    self._shared.kept[change.uid] = True
                self._leaving.note(change.body, was_deleting=is_deleting(change.old))
            elif is_deleting(change.body) and not is_deleting(change.old):
                self._leaving.note(change.body, was_selected=False)

    def has_pending_delete(self, uid: str) -> bool:
        """Return whether a delete handler call is pending for an object."""
        return any(controller.has_pending_delete(uid) for controller in self.controllers)

    def bodies(self, name: str, namespace: str | None) -> Sequence[Raw]:
        """Return the newest body with this name from each cache of whole objects. They differ while a watch lags."""
        stores = self.stores.values()
        return [raw for one in stores if not one.metadata_only and (raw := one.find(name, namespace)) is not None]

    def partial_bodies(self, name: str, namespace: str | None) -> Sequence[Raw]:
        """Return the newest body with this name from each metadata-only cache."""
        stores = self.stores.values()
        return [raw for one in stores if one.metadata_only and (raw := one.find(name, namespace)) is not None]

    def count(self) -> int:
        """Return the number of distinct objects in all caches of this resource."""
        stores = [store for store in self.stores.values() if len(store)]
        return len(stores[0]) if len(stores) == 1 else len({uid for store in stores for uid in store})

    def find(self, name: str, namespace: str | None) -> Raw | None:
        """Return the newest cached body with this name."""
        return next(iter(self.bodies(name, namespace) or self.partial_bodies(name, namespace)), None)

    def begin_write(self, name: str, namespace: str | None) -> None:
        stores = dict(self.stores)  # a store added during the write must not get `end_write`
        self._writing.setdefault((namespace, name), []).append(stores)
        for store in stores.values():
            store.begin_write(name, namespace)

    def end_write(
        self, name: str, namespace: str | None, response: Raw | None, *, origin: Origin | None, created: bool
    ) -> None:
        begun = self._writing[namespace, name]
        if response is None:
            self.kind.require(name, namespace, UNKNOWN)
        for selector, store in begun.pop().items():
            self._offer(selector, store.end_write(name, namespace, response, origin=origin, created=created))
            # The next reconcile sees the response, possibly before its watch event arrives.
            for update in self._listeners[selector].indexes if response is not None else ():
                update(identity(response or {}))
        if not begun:
            self._writing.pop((namespace, name), None)

    def mark_stale(self, name: str | None, namespace: str | None, version: float = UNKNOWN) -> None:
        for store in self.stores.values():
            store.mark_stale(name, namespace)
        self.kind.require(name, namespace, version)

    def track(self, found: Sequence[Raw], since: float) -> None:
        """
        Report objects that a handler has read or written to the controllers that watch them.

        `since` is the time when the handler's API call started.
        """
        for listeners in self._listeners.values():
            listeners.track(found, since)
        for raw in found if self.kind.primary_stores else ():
            self.kind.note_seen(raw)

    def trigger(self, name: str, namespace: str | None, after: float, controller: str | None, trigger: Trigger) -> bool:
        """Queue a reconcile of the named object in one controller, or in all, and return whether any queued it."""
        accepted = [
            one.schedule_named(name, namespace, after, trigger)
            for one in self.controllers
            if controller in (None, one.name)
        ]
        return any(accepted)

    def add_poll(self, poll: Polls) -> None:
        """Register a poll handler, to be notified whenever an object is first seen or is reconciled."""
        self._shared.polls.append(poll)

    def remove_poll(self, poll: Polls) -> None:
        """Unregister a poll handler."""
        self._shared.polls.remove(poll)

    def explain(self, name: str, namespace: str | None) -> list[dict[str, Any]]:
        """
        Return the recent events, reconciles and writes of the object that has, or last had, this name, for `opkit
        explain`.
        """
        namespace = namespace if self.resource.namespaced else None
        raw = self.find(name, namespace)
        if raw is not None:
            return self.kind.decision_log.explain(identity(raw))
        return self.kind.decision_log.explain_gone(f"{namespace}/{name}" if namespace else name)

    def suspend(self) -> None:
        """Stop reconciling, because leadership was lost."""
        self.coordinator.suspend()
        for controller in self.controllers:
            controller.stand_by()

    def resume(self) -> None:
        """
        After gaining leadership, list and reconcile all objects, and search for unselected ones that still have
        finalizers.
        """
        for controller in self.controllers:
            controller.secondaries.invalidate()
            controller.store.freshness.taken_over.update(controller.store)
        if (shares := self._runtime.lead.shares) is None or shares.count(self.resource.kind_name):
            self.relist(self._readers)
        self.coordinator.wake()
        self.reconcile_all()
        self.kind.kopf_leftovers.check_later()
        self._sweep_again()

    def reconcile_all(self) -> None:
        """Queue a reconcile of every cached object."""
        for controller in self.controllers:
            for uid in controller.store:
                controller.schedule(uid, 0.0, Trigger.ADDED)
            controller.raise_new_objects()

    def drop_reassigned(self, uids: Collection[str] | None = None) -> None:
        """
        Drop the queued reconciles of objects whose shard moved to another replica. `uids` limits the objects to check.
        """
        for controller in self.controllers:
            controller.drop_reassigned(uids)

    def evict_reassigned(self, selector: WatchOptions, uids: Collection[str]) -> None:
        """
        Evict objects from the cache because their shard moved to another replica, without reporting them as deleted.
        """
        self.drop_reassigned(uids)
        for raw in self.stores[selector].evict(uids):
            uid = identity(raw)
            self.terminating.pop(uid, None)
            self._shared.kept.pop(uid, None)
            self._listeners[selector].forget(uid)
            self.kind.forget(uid, reference(raw))

    def take(self, is_new: Callable[[Raw], bool]) -> None:
        """
        Take over the objects whose shard moved to this replica (`is_new` selects them), and reconcile each as if it
        were new.
        """
        self.relist(self._readers)
        for controller in self.controllers:
            controller.secondaries.invalidate()
            for uid in controller.store:
                if (raw := controller.store.get(uid)) is not None and is_new(raw):
                    if not self.coordinator.is_running(uid):
                        self.kind.memos.pop(uid, None)
                    controller.store.freshness.taken_over.add(uid)
                    controller.take(uid)
            controller.raise_new_objects()
        self.kind.kopf_leftovers.check_later()
        self._sweep_again()

    def _sweep_again(self) -> None:
        """
        Search again for objects that have this operator's finalizers but match no selector: another replica may have
        missed them.
        """
        if self._leaving is not None:
            for namespace in self._swept:
                self._leaving.sweep(namespace)

    def foreign_runs(self) -> Iterator[tuple[Raw, asyncio.Task[None]]]:
        """Yield the object body and the task of each active reconcile whose shard has moved to another replica."""
        for request, task in self.coordinator.running_tasks():
            raw = self.body(request.key) or request.body
            if raw and not all(controller.is_ours(raw) for controller in self.controllers):
                yield raw, task

    def cancel_foreign_runs(self) -> Sequence[str]:
        """Cancel the reconciles of objects whose shard has moved to another replica, and return the objects' names."""
        found = [raw for raw, _ in self.foreign_runs()]
        self.coordinator.cancel_runs([identity(raw) for raw in found])
        return [reference(raw) for raw in found]

    def body(self, uid: str) -> Raw | None:
        """Return the newest cached body for a UID, or `None`."""
        return next((raw for store in self.stores.values() if (raw := store.get(uid)) is not None), None)

    def name_of(self, uid: str) -> str:
        """Return an object's display name, or its UID if it is not cached."""
        raw = self.body(uid)
        return reference(raw) if raw is not None else uid

    def waiting(self) -> Iterator[tuple[Controller, Request]]:
        """Yield each queued reconcile request with its controller."""
        for controller in self.controllers:
            for request in controller.controller_queue.queue.waiting():
                yield controller, request

    def invalid(self) -> set[str]:
        """Return the UIDs of the objects that fail validation against a handler's models."""
        return {uid for controller in self.controllers for uid in controller.results.invalid}

    def failing(self) -> dict[str, str]:
        """Return the error message of each object whose last reconcile failed, by UID."""
        return {uid: why for controller in self.controllers for uid, why in controller.results.failing.items()}
