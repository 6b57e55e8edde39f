"""
A served resource: one resource of the server, with the rooms of all its controllers.

Takes batches of streams and the beginnings and ends of own writes; hands the changes that follow from them to the
controllers, and to those for whom its objects are secondary. One store for each watch; coordinator, journal and memos
are those of the kind. It may be served in another version, or in another way, later on: what is known of its objects,
and what waits for them, stays. Never opens a stream itself.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import Any, Protocol

from opkit._core.api.body import Raw, identity, is_deleting, metadata, reference
from opkit._core.api.protocol import Batch, Mark, Topology, WatchScope
from opkit._core.api.resource import Resource, ServedAs
from opkit._core.api.selector import LabelSelector
from opkit._core.config.settings import OnLeave, WatchStrategy
from opkit._core.reconcile.triggers import Trigger
from opkit._registry.plan.parts import ControllerPlan, ResourcePlan
from opkit._runtime.cache.progress import WatchProgress
from opkit._runtime.cache.store import Change, ChangeType, Origin, Store
from opkit._runtime.cache.view import View
from opkit._runtime.controller.controller import Controller, Polls, Shared
from opkit._runtime.controller.finalizers import Finalizers
from opkit._runtime.controller.kind import Kind
from opkit._runtime.controller.selector_exit import SelectorExit
from opkit._runtime.handlers.runtime import Runtime
from opkit._workqueue.requests import Request

Selector = tuple[str | None, str | None]
"""The label selector and the field selector of a watch."""

EVERYTHING: Selector = (None, None)


class Dependents(Protocol):
    """Those for whom the objects of this resource are secondary."""

    @property
    def owner(self) -> str | None:
        """The kind whose objects own them; `None` if they are told by something else than owner references."""

    def adopt(self) -> None:
        """Take what the store knows already."""

    def offer(self, change: Change) -> None:
        """Take a change of an object."""

    def forget(self, uid: str) -> None:
        """An object is not kept any more, and lives on."""

    def meet(self, raw: Raw, is_late: bool) -> None:
        """The author's functions go by an object that no watch may have shown. `is_late`: it was listed meanwhile."""

    def end_list(self, namespace: str | None) -> None:
        """All objects of a namespace, or of all of them, have been listed."""


class ServedResource:
    """A resource that is served by the operator, as primary, as secondary, or as both."""

    def __init__(self, resource: Resource, plans: Sequence[ResourcePlan], runtime: Runtime, kind: Kind) -> None:
        self.served_as = ServedAs(resource)
        self.plans = plans
        self._runtime = runtime
        self.kind = kind
        self.observer = kind.observer
        self.coordinator = kind.coordinator
        declared = [finalizer for plan in plans for finalizer in plan.finalizers]
        self.finalizers = Finalizers(self.served_as, declared, runtime.writer, kind.cleanups)
        kind.unknown_finalizers.declared.update(finalizer.name for finalizer in declared)
        self._shared = Shared(self.served_as, runtime, kind, self.finalizers)
        self.stores: dict[Selector, Store] = {}
        self.controllers: list[Controller] = []
        self._readers: dict[Selector, list[Controller]] = {}
        self._dependents: list[Dependents] = []
        self._listed: dict[str | None, float] = {}
        """When the last list of each scope that is watched without a selector was complete."""
        self.progress = WatchProgress()
        """The progress of the watches without a selector."""
        planned = [controller for plan in plans for controller in plan.controllers]
        for plan in planned:
            self._add_controller(plan, alone=len(planned) == 1)
        # An object can only leave where every controller looks at a part of them.
        narrowed = all(plan.label_selector or plan.field_selector for plan in planned)
        self._leaving = self._make_leaving() if declared and planned and narrowed else None
        self.terminating: dict[str, str] = {}
        """Objects (UID) that wait for a finalizer of ours, and when their deletion was requested."""
        self._swept: set[str | None] = set()
        self._writing: dict[tuple[str | None, str], list[dict[Selector, Store]]] = {}
        kind.join(self)

    @property
    def resource(self) -> Resource:
        """The resource, as it is served now."""
        return self.served_as.now

    def move(self, resource: Resource) -> None:
        """It is served in another way from now on: all rooms see that. What is under way goes on as it began."""
        self.served_as.move(resource)

    def follow(self, topology: Topology, *, is_served: bool) -> None:
        """Record where this resource is served, and which of its secondary resources are."""
        scopes = topology.namespaces if self.resource.namespaced else frozenset({None})
        self.progress.set_scopes(scopes if is_served else frozenset())
        mapped = [one.resource for plan in self.plans for one in plan.secondaries]
        for controller in self.controllers:
            controller.secondaries.follow([*controller.plan.owns, *mapped], topology)

    def _add_controller(self, plan: ControllerPlan, alone: bool) -> None:
        selector = self._watch_of(plan, alone)
        labels = LabelSelector.parse(plan.label_selector) if plan.label_selector else None
        view = View(
            labels,
            by_server=selector != EVERYTHING,
            fields=plan.field_selector is not None,
            keeps=self._keeps,
        )
        controller = Controller(plan, self._shared, self._store(selector), view)
        self.controllers.append(controller)
        self._readers.setdefault(selector, []).append(controller)

    def _watch_of(self, plan: ControllerPlan, alone: bool) -> Selector:
        """The watch that serves a controller (semantics: 3.1, 3.2)."""
        if plan.field_selector is not None:
            return (None, plan.field_selector)
        settings = self._runtime.settings
        shared = settings.watch.strategy is WatchStrategy.SHARED and not alone
        watched_on = settings.finalizers.on_leave == OnLeave.KEEP and bool(self.finalizers.declared)
        return EVERYTHING if shared or watched_on else (plan.label_selector, None)

    def _store(self, selector: Selector) -> Store:
        return self.stores.setdefault(selector, Store(self._runtime.settings.watch.keep_managed_fields))

    def _keeps(self, raw: Raw) -> bool:
        is_kept = self._runtime.settings.finalizers.on_leave == OnLeave.KEEP and bool(self.finalizers.of(raw))
        return is_kept and self._shared.kept.get(identity(raw), True)

    def _make_leaving(self) -> SelectorExit:
        return SelectorExit(
            self.controllers[0],
            resource=self.served_as,
            runtime=self._runtime,
            finalizers=self.finalizers,
            coordinator=self.coordinator,
        )

    def watch_everything(self) -> Store:
        """Also watch this resource without any selector, for those who need all of its objects."""
        return self._store(EVERYTHING)

    def add_dependents(self, dependents: Dependents) -> None:
        """Tell somebody, for whom its objects are secondary, what changes."""
        self._dependents.append(dependents)
        dependents.adopt()

    def owners(self) -> set[str | None]:
        """The kinds that its objects are secondary to; `None` among them if only a mapper knows whom they concern."""
        return {one.owner for one in self._dependents}

    def scopes(self, namespaces: Iterable[str | None]) -> Iterator[WatchScope]:
        """The watches that serve this resource in these namespaces."""
        wanted = set(namespaces) if self.resource.namespaced else {None}
        for labels, fields in self.stores:
            for namespace in sorted(wanted, key=str):  # sets have another order in each process
                yield WatchScope(self.resource, namespace, labels, fields)

    # From the streams.

    def apply(self, scope: WatchScope, batch: Batch) -> None:
        """Take what a stream brought."""
        selector = (scope.label_selector, scope.field_selector)
        # Most batches are bookmarks and echoes: they end here.
        if changes := self.stores[selector].apply(scope.namespace, batch):
            self._offer(selector, changes)
        if selector == EVERYTHING:
            self.progress.advance(scope.namespace, batch)
            if isinstance(batch, Mark):
                self._see_list(scope.namespace, batch)
        if batch is Mark.END_LIST:
            for controller in self._readers.get(selector, ()):
                controller.offer_lost()

    def _see_list(self, namespace: str | None, mark: Mark) -> None:
        if mark is Mark.BEGIN_LIST:
            self._listed.setdefault(namespace, -math.inf)
            return
        self._listed[namespace] = self._runtime.clock.now()
        for one in self._dependents:
            one.end_list(namespace)

    def listed(self, scope: WatchScope) -> None:
        """A scope has been listed completely."""
        if self._leaving is not None and scope.namespace not in self._swept:
            # Once: from then on the watch itself tells of what leaves.
            self._swept.add(scope.namespace)
            self._leaving.sweep(scope.namespace)

    def drop(self, scope: WatchScope) -> None:
        """A scope is not served any more: its objects count as deleted."""
        selector = (scope.label_selector, scope.field_selector)
        self._offer(selector, self.stores[selector].drop(scope.namespace))
        if selector == EVERYTHING:
            self._listed.pop(scope.namespace, None)
        # Until it is served again, nobody sees what leaves: that has to be looked for then.
        self._swept.discard(scope.namespace)

    def _offer(self, selector: Selector, changes: list[Change]) -> None:
        readers = self._readers.get(selector, ())
        dependents = self._dependents if selector == EVERYTHING else ()
        for change in changes:
            if self.finalizers.declared:
                self._see_deletion(change)
            for controller in readers:
                controller.offer(change)
            for one in dependents:
                one.offer(change)
            if readers and self._leaving is not None and change.type is not ChangeType.ADDED:
                self._see_leaving(change, readers)
            if change.type is ChangeType.DELETED:
                # Last of all: those before still ask for what is known of it.
                self._shared.kept.pop(change.uid, None)
                self.kind.forget(change.uid, reference(change.body))
            elif readers and is_deleting(change.body) and readers[0].is_selected(change.body):
                self.kind.unknown_finalizers.check(change.body, self.resource)

    def _see_deletion(self, change: Change) -> None:
        """Keep in mind what can't go before our finalizers have let go of it."""
        since = change.body["metadata"].get("deletionTimestamp")
        if since and change.type is not ChangeType.DELETED and self.finalizers.of(change.body):
            self.terminating[change.uid] = since
        else:
            self.terminating.pop(change.uid, None)

    def _see_leaving(self, change: Change, readers: Iterable[Controller]) -> None:
        """Notice objects that may have left the last selector with our finalizers on them."""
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

    def owes_delete(self, uid: str) -> bool:
        """Whether a delete handler is still to be told of this object."""
        return any(controller.owes_delete(uid) for controller in self.controllers)

    # From own writes.

    def bodies(self, name: str, namespace: str | None) -> Sequence[Raw]:
        """The newest body that has this name, as each stream shows it. They differ while one of them lags."""
        return [raw for store in self.stores.values() if (raw := store.find(name, namespace)) is not None]

    def count(self) -> int:
        """How many objects are known, whatever watch shows them."""
        stores = [store for store in self.stores.values() if len(store)]
        return len(stores[0]) if len(stores) == 1 else len({uid for store in stores for uid in store})

    def find(self, name: str, namespace: str | None) -> Raw | None:
        """The newest body of the object that has this name now."""
        return next(iter(self.bodies(name, namespace)), None)

    def begin_write(self, name: str, namespace: str | None) -> None:
        stores = dict(self.stores)  # a watch that is added during the write knows nothing of its beginning
        self._writing.setdefault((namespace, name), []).append(stores)
        for store in stores.values():
            store.begin_write(name, namespace)

    def end_write(
        self, name: str, namespace: str | None, answer: Raw | None, *, origin: Origin | None, created: bool
    ) -> None:
        begun = self._writing[namespace, name]
        for selector, store in begun.pop().items():
            self._offer(selector, store.end_write(name, namespace, answer, origin=origin, created=created))
        if not begun:
            self._writing.pop((namespace, name), None)

    def meet(self, found: Sequence[Raw], since: float) -> None:
        """Tell those for whom these objects are secondary what the author's functions go by, where it is watched."""
        for raw in found if self._dependents else ():
            ends = [self._listed[scope] for scope in {None, metadata(raw).get("namespace")} if scope in self._listed]
            for one in self._dependents if ends else ():
                one.meet(raw, is_late=max(ends) > since)

    # From outside.

    def trigger(self, name: str, namespace: str | None, after: float, controller: str | None, trigger: Trigger) -> bool:
        """Ask for runs of the object that has this name now; whether any was accepted."""
        accepted = [
            one.schedule_named(name, namespace, after, trigger)
            for one in self.controllers
            if controller in (None, one.name)
        ]
        return any(accepted)

    def add_poll(self, poll: Polls) -> None:
        """Let a poll know when objects come to be known, and when they were reconciled."""
        self._shared.polls.append(poll)

    def remove_poll(self, poll: Polls) -> None:
        """It is not called any more."""
        self._shared.polls.remove(poll)

    def explain(self, name: str, namespace: str | None) -> list[dict[str, Any]]:
        """The last decisions about the object that has this name, or had it last."""
        namespace = namespace if self.resource.namespaced else None
        raw = self.find(name, namespace)
        if raw is not None:
            return self.kind.decision_log.explain(identity(raw))
        return self.kind.decision_log.explain_gone(f"{namespace}/{name}" if namespace else name)

    def suspend(self) -> None:
        """The lead is lost: nothing is reconciled any more."""
        self.coordinator.suspend()
        for controller in self.controllers:
            controller.stand_by()

    def resume(self) -> None:
        """This process leads: everything that is known is reconciled, and what has left meanwhile is let go of."""
        for controller in self.controllers:
            controller.secondaries.invalidate()
        self.coordinator.wake()
        self.reconcile_all()
        self._sweep_again()

    def reconcile_all(self) -> None:
        """Ask for runs of everything that is known."""
        for controller in self.controllers:
            for uid in controller.store:
                controller.schedule(uid, 0.0, Trigger.ADDED)

    # Other replicas.

    def let_go(self, uids: Collection[str] | None = None) -> None:
        """Forget all that waits for objects that are another replica's by now; among these, or all of them."""
        for controller in self.controllers:
            controller.let_go(uids)

    def let_leave(self, selector: Selector, uids: Collection[str]) -> None:
        """Keep nothing of objects that live on with another replica. Nobody is told: nothing has happened to them."""
        self.let_go(uids)
        for raw in self.stores[selector].let_go(uids):
            uid = identity(raw)
            self.terminating.pop(uid, None)
            self._shared.kept.pop(uid, None)
            for one in self._dependents if selector == EVERYTHING else ():
                one.forget(uid)
            self.kind.forget(uid, reference(raw))

    def take(self, is_new: Callable[[Raw], bool]) -> None:
        """These objects are this replica's from now on: each is reconciled, as if it was new."""
        for controller in self.controllers:
            controller.secondaries.invalidate()
            for uid in controller.store:
                if (raw := controller.store.get(uid)) is not None and is_new(raw):
                    if not self.coordinator.is_running(uid):
                        self.kind.memos.pop(uid, None)
                    controller.take(uid)
        self._sweep_again()

    def _sweep_again(self) -> None:
        """Look once more for what has left: whoever had to see it may not have come to it."""
        if self._leaving is not None:
            for namespace in self._swept:
                self._leaving.sweep(namespace)

    def foreign_runs(self) -> Iterator[tuple[Raw, asyncio.Task[None]]]:
        """What runs here on objects that are another replica's by now, each with the task that ends with it."""
        for request, task in self.coordinator.running_tasks():
            raw = self.body(request.key) or request.body
            if raw and not all(controller.is_ours(raw) for controller in self.controllers):
                yield raw, task

    def cancel_foreign_runs(self) -> Sequence[str]:
        """Cancel these runs; the names of their objects."""
        found = [raw for raw, _ in self.foreign_runs()]
        self.coordinator.cancel_runs([identity(raw) for raw in found])
        return [reference(raw) for raw in found]

    def body(self, uid: str) -> Raw | None:
        """The newest body of an object, if it is known."""
        return next((raw for store in self.stores.values() if (raw := store.get(uid)) is not None), None)

    def name_of(self, uid: str) -> str:
        """An object's name for people; the UID if it is not known any more."""
        raw = self.body(uid)
        return reference(raw) if raw is not None else uid

    def waiting(self) -> Iterator[tuple[Controller, Request]]:
        """All requests that wait, with the controller that they wait for."""
        for controller in self.controllers:
            for request in controller.lane.queue.waiting():
                yield controller, request

    def invalid(self) -> set[str]:
        """Objects (UID) that do not fit the types of a handler."""
        return {uid for controller in self.controllers for uid in controller.results.invalid}

    def failing(self) -> dict[str, str]:
        """Objects (UID) whose last run failed, with the message."""
        return {uid: why for controller in self.controllers for uid, why in controller.results.failing.items()}
