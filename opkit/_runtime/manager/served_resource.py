"""
List the components of one watched resource and of its controllers, for the manager and the status endpoints.

`wiring.py` creates them. No step of a reconcile refers to these records.
"""

import dataclasses
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from opkit._core.api.body import Raw, identity, reference
from opkit._core.api.resource import Resource, TrackedResource
from opkit._core.api.watch import WatchOptions
from opkit._core.counters import ControllerCounters
from opkit._core.reconcile.triggers import Trigger
from opkit._registry.plan.parts import ControllerPlan, Reference, ResourcePlan
from opkit._runtime.cache.store import Store, first_body
from opkit._runtime.children.keeper import Keeper
from opkit._runtime.controller.current_state import CurrentState
from opkit._runtime.controller.delete_queue import DeleteQueue
from opkit._runtime.controller.event_handler import EventHandler
from opkit._runtime.controller.finalizer_calls import FinalizerCalls
from opkit._runtime.controller.loop_warnings import LoopWarnings
from opkit._runtime.controller.results import Results
from opkit._runtime.controller.selector_exit import SelectorExit
from opkit._runtime.controller.shared_failures import SharedFailures
from opkit._runtime.handlers.secondaries import Secondaries
from opkit._runtime.protection.protected_references import Protections
from opkit._runtime.protection.protector import Protector
from opkit._runtime.resource.caches import Caches
from opkit._runtime.resource.finalizers import Finalizers
from opkit._runtime.resource.kind import KindState
from opkit._runtime.resource.selection import ControllerSelector, Selection
from opkit._runtime.resource.tracking import ObjectTracker
from opkit._runtime.scheduling.scheduler import Scheduler
from opkit._runtime.scheduling.throttle import Throttle
from opkit._runtime.sources.any_references import AnyReferences
from opkit._runtime.sources.polling import Poller
from opkit._workqueue.coordinator import ControllerQueue, Coordinator
from opkit._workqueue.requests import Request


@dataclasses.dataclass(frozen=True, eq=False, repr=False, slots=True)
class Controller:
    """List the components that serve one reconcile handler."""

    plan: ControllerPlan
    stats: ControllerCounters
    watch: WatchOptions
    """The options of the watch that feeds the controller."""
    selector: ControllerSelector
    event_handler: EventHandler
    scheduler: Scheduler
    controller_queue: ControllerQueue
    current: CurrentState
    secondaries: Secondaries
    any_references: Mapping[Reference, AnyReferences]
    protections: Protections
    finalizer_calls: FinalizerCalls
    results: Results
    shared_failures: SharedFailures | None
    throttle: Throttle
    deletions: DeleteQueue | None
    loop_warnings: LoopWarnings

    @property
    def name(self) -> str:
        return self.plan.name

    @property
    def store(self) -> Store:
        return self.selector.store


@dataclasses.dataclass(eq=False, repr=False, slots=True)
class ServedResource:
    """List the components of one watched resource, which may be primary, secondary or both, and look up its objects."""

    served_as: TrackedResource
    plans: Sequence[ResourcePlan]
    kind: KindState
    caches: Caches
    selection: Selection
    finalizers: Finalizers
    tracker: ObjectTracker
    is_dynamic: bool = False
    """Whether this serves a `"*"`. It then shares no cache with the named resource, which objects must not affect."""
    controllers: list[Controller] = dataclasses.field(default_factory=list)
    pollers: list[Poller] = dataclasses.field(default_factory=list)
    protectors: list[Protector] = dataclasses.field(default_factory=list)
    """For each kind that this resource refers to, the component that keeps its objects while they are in use."""
    keepers: list[Keeper] = dataclasses.field(default_factory=list)
    """For each watch in an `owns=`, the component that releases and repairs its children."""
    selector_exit: SelectorExit | None = None
    """Set if the resource has finalizers, and an object can stop matching all selectors."""

    @property
    def resource(self) -> Resource:
        """Return the resource in the API version that is currently watched."""
        return self.served_as.current

    @property
    def stores(self) -> Mapping[WatchOptions, Store]:
        return self.caches.stores

    @property
    def coordinator(self) -> Coordinator:
        return self.kind.coordinator

    @property
    def terminating(self) -> Mapping[str, str]:
        return self.tracker.terminating

    def count(self) -> int:
        """Return the number of distinct objects in all caches of this resource."""
        stores = [store for store in self.stores.values() if len(store)]
        return len(stores[0]) if len(stores) == 1 else len({uid for store in stores for uid in store})

    def queue_finalizers(self, raw: Raw) -> None:
        """Queue a run of a terminating object that has pending finalizers."""
        for controller in self.controllers:
            cached = controller.store.get(identity(raw))
            if cached is not None and self.finalizers.pending(cached):
                controller.scheduler.schedule(identity(raw), 0.0, Trigger.FINALIZER, reset_backoff=True, low=False)

    def find(self, name: str, namespace: str | None) -> Raw | None:
        """Return the newest cached body with this name."""
        return next(iter(self.caches.bodies(name, namespace) or self.caches.partial_bodies(name, namespace)), None)

    def body(self, uid: str) -> Raw | None:
        """Return the newest cached body for a UID, or `None`."""
        return first_body(self.stores.values(), uid)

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

    def trigger(self, name: str, namespace: str | None, after: float, controller: str | None, trigger: Trigger) -> bool:
        """Queue a reconcile of the named object in one controller, or in all, and return whether any queued it."""
        accepted = [
            one.scheduler.schedule_named(name, namespace, after, trigger)
            for one in self.controllers
            if controller in (None, one.name)
        ]
        return any(accepted)
