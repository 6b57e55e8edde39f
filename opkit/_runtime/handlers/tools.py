"""Build the handler arguments that depend on the controller, such as `cluster`, `requeue`, `event` and `memo`."""

import asyncio
import contextlib
import datetime
import functools
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from opkit._core.api.body import Raw, finalizers, identity, metadata
from opkit._core.api.conditions import Conditions
from opkit._core.api.resource import TrackedResource
from opkit._core.reconcile.report import Subject
from opkit._core.reconcile.results import seconds
from opkit._core.reconcile.triggers import DeleteReason, Trigger
from opkit._crd.library_objects import KubernetesModel
from opkit._crd.objects import Object, body_of
from opkit._logging import get_logger
from opkit._registry.plan.parts import ControllerPlan, Handler
from opkit._runtime.children.cross_namespace import CrossNamespaceChildren
from opkit._runtime.children.parent import Parent
from opkit._runtime.children.targets import HandledObject
from opkit._runtime.external.caller import Caller
from opkit._runtime.external.steps import without_foreign_ids
from opkit._runtime.handlers.blocking_cluster import BlockingCluster
from opkit._runtime.handlers.cluster import Cluster
from opkit._runtime.handlers.external import BlockingExternal, External
from opkit._runtime.handlers.run import Run
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.handlers.secondaries import Secondaries
from opkit._runtime.handlers.values import Event, Memo, Requeue, Secondary
from opkit._runtime.observers.child_writes import ChildWrite
from opkit._runtime.recorder.recorder import event as make_event
from opkit._runtime.recorder.recorder import event_action_of
from opkit._runtime.resource.finalizers import Finalizers
from opkit._runtime.resource.kind import KindState
from opkit._runtime.resource.selection import ControllerSelector, Selection
from opkit._runtime.scheduling.scheduler import Scheduler
from opkit._runtime.writer.own_writes import OwnWrite, as_known

logger = get_logger("opkit.finalizers")

_REMOVES_FINALIZER = (
    "%s removes the finalizer %s, so a deletion skips its cleanup until a later run adds it again. Keep it in "
    "metadata.finalizers. To leave objects without it, use when= of @opkit.finalizer."
)


class HandlerTools:
    """Build the arguments of one controller's handlers."""

    def __init__(
        self,
        plan: ControllerPlan,
        *,
        full_name: str,
        resource: TrackedResource,
        selector: ControllerSelector,
        selection: Selection,
        finalizers: Finalizers,
        scheduler: Scheduler,
        secondaries: Secondaries,
        kind: KindState,
        runtime: Runtime,
        on_child_write: Callable[[Raw, ChildWrite], None],
    ) -> None:
        """Create the factory. `full_name` identifies the controller as the sender of its writes."""
        self._plan = plan
        self._full_name = full_name
        self._resource = resource
        self._selector = selector
        self._selection = selection
        self._finalizers = finalizers
        self._scheduler = scheduler
        self._secondaries = secondaries
        self._kind = kind
        self._runtime = runtime
        self._on_child_write = on_child_write
        self._removed_finalizers: set[str] = set()
        self.external_fields = kind.external_fields
        self.own_finalizers = runtime.children.finalizers

    def warn_of_removed_finalizers(self, run: Run) -> None:
        """Warn once of each finalizer that a finished call removes with a patch, unless it is that finalizer's call."""
        if not self._finalizers.declared:
            return
        # `cluster.detach_finalizer` names the one that it removes on purpose.
        named = [step.get("value") for sent, _ in run.own_writes if isinstance(sent, list) for step in sent]
        left = [*finalizers(as_known(run.raw, run.own_writes)), *named]
        if "patch" in run.received and isinstance(meta := run.patch.get("metadata"), dict):
            left = meta.get("finalizers", left) or []
        for one in self._finalizers.of(run.raw) if isinstance(left, list | tuple) else ():
            if one.name not in left and one.handler is not run.handler and one.name not in self._removed_finalizers:
                self._removed_finalizers.add(one.name)
                logger.warning(_REMOVES_FINALIZER, run.handler.name, one.name, extra=run.log_fields())

    def now(self) -> datetime.datetime:
        """Return the current time in UTC."""
        return self._runtime.clock.wall()

    def fencing_token(self) -> int | None:
        """
        Return a handler's `fencing_token` argument: a fencing token that increases whenever leadership changes hands.
        """
        return self._runtime.leader_state.fencing_token

    def memo(self, run: Run) -> Memo:
        """Return a handler's `memo` argument: the object's in-memory dict, which is kept between reconciles."""
        uid = identity(run.raw)
        memo: Memo | None = self._kind.memos.get(uid)
        if memo is None:
            # Start with the values that startup handlers have stored.
            memo = self._kind.memos[uid] = Memo(self._runtime.memo)
        return memo

    def cluster(self, run: Run) -> Cluster | BlockingCluster:
        """Return a handler's `cluster` argument: its Kubernetes API client, async or blocking like the handler."""
        uid = identity(run.raw)
        writer = self._runtime.writer.for_run(uid)
        on_child_write = self._on_first_write if Trigger.ADDED in run.trigger else self._on_child_write
        cluster = Cluster(
            self._runtime.cluster,
            writer,
            manager=self._selector.field_manager,
            namespace=metadata(run.raw).get("namespace"),
            origin=(self._full_name, uid),
            handled=HandledObject(
                self._resource.current,
                run.raw,
                uid,
                self._selection.may_attach,
                self._selector.finalizer_manager,
                self._finalizers.record,
                run.own_writes,
                run.collector_wait,
                run.own_reads,
                on_child_write if run.handler is self._plan.reconcile else None,
                self._secondaries.missed_reads.get(uid),
                self._secondaries.may_be_deleted if run.handler is self._plan.reconcile else None,
            ),
            calls=run.calls,
            # Not `run` itself: a reference cycle would keep its bodies until the next garbage collection.
            parent=functools.partial(self._parent, run.handler, run.raw, run.own_writes, run.pruning_delays),
            secondaries=self._secondaries,
            owned_caches=self._secondaries.caches_of,
            # A finalizer or a delete handler may be the last run, so no later event could correct a stale cache.
            may_skip=run.handler is self._plan.reconcile and Trigger.RESYNC not in run.trigger,
            children=self._runtime.children,
            subject=run.raw,
        )
        cluster._readings = run.readings
        return cluster if run.handler.is_async else BlockingCluster(cluster, asyncio.get_running_loop())

    def _on_first_write(self, owner: Raw, write: ChildWrite) -> None:
        # A first run writes all children, and recording those would cost memory. Only a Secret's limit needs it.
        if write.is_secret:
            self._on_child_write(owner, write)

    @contextlib.contextmanager
    def cross_namespace_children(self, handler: Handler, raw: Raw) -> Iterator[CrossNamespaceChildren]:
        """Provide an object's cross-namespace children outside a call, as a finalizer's handler would see them."""
        cluster = Cluster(
            self._runtime.cluster,
            self._runtime.writer.for_run(identity(raw)),
            manager=self._selector.field_manager,
            origin=(self._full_name, identity(raw)),
            parent=functools.partial(self._parent, handler, raw, (), []),
            children=self._runtime.children,
        )
        try:
            yield cluster._cross_namespace_children()
        finally:
            self._secondaries.release(raw, handler)

    def external(self, run: Run) -> External | BlockingExternal:
        """Return a handler's `external` argument, async or blocking like the handler."""
        return (External if run.handler.is_async else BlockingExternal)(self._caller(run, run.handler), run.calls)

    async def hide_foreign_ids(self, run: Run, handler: Handler) -> None:
        """Remove the IDs of other objects' external resources from the body that a finalizer or delete handler gets."""
        if self._is_cleanup(handler):
            run.raw = await without_foreign_ids(self._caller(run, handler))

    def _is_cleanup(self, handler: Handler) -> bool:
        return handler is not self._plan.reconcile and handler is not self._plan.on_invalid

    def _caller(self, run: Run, handler: Handler) -> Caller:
        return Caller(
            subject=Subject(run.raw, run.resource, run.controller, run.number, run.attempt),
            own_writes=run.own_writes,
            written_by=(self._full_name, identity(run.raw)),
            manager=self._selector.field_manager,
            writer=self._runtime.writer.for_run(identity(run.raw)),
            unsent=self._kind.unsent,
            state=self._runtime.external,
            fields=self.external_fields,
            used_fields=run.used_external_fields,
            namespaces=self._selection.namespaces,
            stores=self._kind.primary_stores,
            has_cached_all=self._kind.has_cached_all,
            started=self.now(),
            is_cleanup=self._is_cleanup(handler),
            is_gone=run.reason not in (None, DeleteReason.LEFT_SELECTOR),
        )

    def _parent(
        self, handler: Handler, raw: Raw, own_writes: Sequence[OwnWrite], pruning_delays: list[float]
    ) -> Parent:
        def requeue(after: float) -> None:
            pruning_delays.append(after)
            self._scheduler.schedule(identity(raw), after, Trigger.REQUEUE)

        return Parent(
            resource=self._resource.current,
            raw=raw,
            own_writes=own_writes,
            controller=self._plan.name,
            manager=self._selector.field_manager,
            finalizer_manager=self._selector.finalizer_manager,
            is_reconciling=handler is self._plan.reconcile,
            owned=self._secondaries.owned(handler),
            dynamic=self._secondaries.owning_any(handler),
            other_managers=functools.partial(self._other_managers, raw),
            find=functools.partial(self._secondaries.children, handler, raw),
            count_children=functools.partial(self._secondaries.count_children, raw),
            requeue=requeue,
            referenced=functools.partial(self._secondaries.referenced, raw),
            namespaces=self._selection.namespaces,
            crosses_namespaces=self._secondaries.crosses_namespaces(handler),
            may_attach=self._selection.may_attach,
        )

    def _other_managers(self, raw: Raw) -> list[str]:
        """Return the field managers of the kind's other controllers that reconcile an object."""
        return [
            selector.field_manager
            for selection in self._kind.selections
            for selector in selection.selectors
            if selector is not self._selector and selector.may_reconcile(raw)
        ]

    def secondary(self, run: Run) -> Secondary:
        """Return a handler's `secondary` argument: a function that reads the handled object's secondary objects."""
        return self._secondaries.bind(run.handler, run.raw, run.readings)

    def requeue(self, run: Run) -> Requeue:
        """Return a handler's `requeue` argument: a function that queues another reconcile."""
        scheduler = self._scheduler

        def requeue(after: float = 0, name: str | None = None, namespace: str | None = None) -> bool:
            wait = seconds(after, "requeue(after=...)") or 0.0
            if name is None or (name == run.name and namespace in (None, run.namespace)):
                run.requeue_after = wait
            if name is None:
                return self._runtime.in_loop(scheduler.schedule, identity(run.raw), wait, Trigger.REQUEUE)
            # The namespace defaults to the handled object's, as in `cluster`.
            where = namespace if namespace is not None else run.namespace
            by = identity(run.raw)
            return self._runtime.in_loop(scheduler.schedule_named, name, where, wait, Trigger.REQUEUE, by)

        return requeue

    def event(self, run: Run) -> Event:
        """Return a handler's `event` argument: a function that posts a Kubernetes Event."""
        writer = self._runtime.writer.for_run(identity(run.raw))

        def event(
            reason: str,
            message: str,
            type: str = "Normal",
            *,
            action: str | None = None,
            related: Mapping[str, Any] | Object | KubernetesModel | None = None,
            about: Mapping[str, Any] | Object | KubernetesModel | None = None,
        ) -> None:
            made = make_event(
                run.raw if about is None else body_of(about),
                reason,
                message,
                type,
                action=event_action_of(run.handler.name) if action is None else action,
                related=body_of(related) if related is not None else None,
            )
            # Handlers may run in threads, and the recorder is not thread-safe.
            self._runtime.in_loop(self._runtime.events.take, made, writer)

        return event

    def conditions(self, run: Run) -> Conditions:
        """Return a handler's `conditions` argument, which reads and sets the object's `status.conditions`."""
        # Without a status subresource, writing a condition increments the generation, which would outdate the
        # condition.
        clock = self._runtime.clock  # `deepcopy` would follow a bound method to the event loop
        return Conditions(run.raw, lambda: clock.wall(), has_generation="status" in run.resource.subresources)
