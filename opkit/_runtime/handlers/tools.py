"""Build the handler arguments that depend on the controller, such as `cluster`, `requeue`, `event` and `memo`."""

import asyncio
import contextlib
import dataclasses
import datetime
from collections.abc import Iterator, Mapping
from typing import Any

from opkit._core.api.body import Raw, finalizers, identity
from opkit._core.api.conditions import Conditions
from opkit._core.reconcile.report import Subject
from opkit._core.reconcile.results import seconds
from opkit._core.reconcile.triggers import DeleteReason, Trigger
from opkit._crd.library_objects import KubernetesModel
from opkit._crd.objects import Object, body_of
from opkit._logging import get_logger
from opkit._registry.plan.parts import Handler
from opkit._runtime.children.call import ControllerParts, ObjectCall
from opkit._runtime.handlers.patch import Patch
from opkit._runtime.handlers.run import RUN_MAKERS, Makers, Run, note_foreign_kind
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.handlers.secondaries import Secondaries
from opkit._runtime.handlers.values import Event, Memo, Requeue, Secondary
from opkit._runtime.recorder.recorder import event as make_event
from opkit._runtime.recorder.recorder import event_action_of
from opkit._runtime.writer.own_writes import as_known
lazy from opkit._runtime.children.sync.cross_namespace import CrossNamespaceChildren
lazy from opkit._runtime.handlers.blocking_cluster import BlockingCluster
lazy from opkit._runtime.handlers.cluster import Cluster
lazy from opkit._runtime.handlers.external import BlockingExternal, External

logger = get_logger("opkit.finalizers")

# After one of these, a run has a reason to change the children.
_NEW_INPUTS = frozenset({Trigger.ADDED, Trigger.MODIFIED, Trigger.MANUAL, Trigger.POLL})

_REMOVES_FINALIZER = (
    "%s removes the finalizer %s, so a deletion skips its cleanup until a later run adds it again. Keep it in "
    "metadata.finalizers. To leave objects without it, use when= of @opkit.finalizer."
)


@dataclasses.dataclass(eq=False, slots=True)
class HandlerTools(ControllerParts):
    secondaries: Secondaries
    runtime: Runtime
    makers: Makers = dataclasses.field(init=False)
    """The function that builds each argument of the controller's runs."""
    _removed_finalizers: set[str] = dataclasses.field(default_factory=set, init=False)

    def __post_init__(self) -> None:
        self.makers = {
            **RUN_MAKERS,
            "patch": self.patch,
            "call": self.call,
            "memo": self.memo,
            "cluster": self.cluster,
            "external": self.external,
            "requeue": self.requeue,
            "event": self.event,
            "conditions": self.conditions,
            "secondary": self.secondary,
            "now": lambda run: self.now(),
            "fencing_token": lambda run: self.runtime.leader_state.fencing_token,
        }

    def patch(self, run: Run) -> Patch:
        patch = Patch(stored=run.raw)
        if run.handler.resource_class is not None:
            note_foreign_kind(run.handler, run)
        patch._readings = run.readings.of(run.raw)
        patch._own_writes = run.own_writes
        patch._external_fields = self.kind.external_fields
        if patch._external_fields.is_incomplete:
            patch._used_external_fields = run.call.used_external_fields
        return patch

    def call(self, run: Run, handler: Handler | None = None) -> ObjectCall:
        """Return the record of a run's call. The handler is needed only before the invoker has set it."""
        subject = Subject(run.raw, run.resource, run.controller, run.number, run.attempt)
        call = self._call(handler or run.handler, subject)
        call.trusts_cache = call.is_reconciling and Trigger.RESYNC not in run.trigger
        call.may_loop = call.is_reconciling and Trigger.SECONDARY in run.trigger and _NEW_INPUTS.isdisjoint(run.trigger)
        call.is_gone = run.reason not in (None, DeleteReason.LEFT_SELECTOR)
        call.own_writes = run.own_writes
        call.own_reads = run.own_reads
        call.pruning_delays = run.pruning_delays
        call.collector_wait = run.collector_wait
        call.missed_reads = self.secondaries.missed_reads.get(call.uid)
        return call

    def _call(self, handler: Handler, subject: Subject) -> ObjectCall:
        uid = identity(subject.body)
        return ObjectCall(
            controller=self,
            handler=handler,
            is_reconciling=handler is self.plan.reconcile,
            subject=subject,
            raw=subject.body,
            uid=uid,
            namespace=subject.body["metadata"].get("namespace"),
            resource=self.resource.current,
            writer=self.runtime.writer.for_run(uid),
            manager=self.selector.field_manager,
            written_by=(self.full_name, uid),
            state=self.runtime.children,
        )

    def warn_of_removed_finalizers(self, run: Run) -> None:
        """Warn once of each finalizer that a finished call removes with a patch, unless it is that finalizer's call."""
        if not self.finalizers.declared:
            return
        # `cluster.detach_finalizer` names the one that it removes on purpose.
        named = [step.get("value") for sent, _ in run.own_writes if isinstance(sent, list) for step in sent]
        left = [*finalizers(as_known(run.raw, run.own_writes)), *named]
        if "patch" in run.received and isinstance(meta := run.patch.get("metadata"), dict):
            left = meta.get("finalizers", left) or []
        for one in self.finalizers.of(run.raw) if isinstance(left, list | tuple) else ():
            if one.name not in left and one.handler is not run.handler and one.name not in self._removed_finalizers:
                self._removed_finalizers.add(one.name)
                logger.warning(_REMOVES_FINALIZER, run.handler.name, one.name, extra=run.log_fields())

    def now(self) -> datetime.datetime:
        return self.runtime.clock.wall()

    def memo(self, run: Run) -> Memo:
        uid = identity(run.raw)
        memo: Memo | None = self.kind.memos.get(uid)
        if memo is None:
            # Start with the values that startup handlers have stored.
            memo = self.kind.memos[uid] = Memo(self.runtime.memo)
        return memo

    def cluster(self, run: Run) -> Cluster | BlockingCluster:
        cluster = Cluster(run.call, run.calls, run.readings)
        return cluster if run.handler.is_async else BlockingCluster(cluster, asyncio.get_running_loop())

    @contextlib.contextmanager
    def cross_namespace_children(self, handler: Handler, raw: Raw) -> Iterator[CrossNamespaceChildren]:
        """Provide an object's cross-namespace children outside a call, as a finalizer's handler would see them."""
        subject = Subject(raw, self.resource.current, self.plan.name, 0, 0)
        try:
            yield CrossNamespaceChildren(self._call(handler, subject))
        finally:
            self.secondaries.release(raw, handler)

    def external(self, run: Run) -> External | BlockingExternal:
        cls = External if run.handler.is_async else BlockingExternal
        return cls(run.call, self.runtime.external, run.calls, self.now())

    def secondary(self, run: Run) -> Secondary:
        return self.secondaries.bind(run.handler, run.raw, run.readings)

    def requeue(self, run: Run) -> Requeue:
        scheduler = self.scheduler

        def requeue(after: float = 0, name: str | None = None, namespace: str | None = None) -> bool:
            wait = seconds(after, "requeue(after=...)") or 0.0
            if name is None or (name == run.name and namespace in (None, run.namespace)):
                run.requeue_after = wait
            if name is None:
                return self.runtime.in_loop(scheduler.schedule, identity(run.raw), wait, Trigger.REQUEUE)
            # The namespace defaults to the handled object's, as in `cluster`.
            where = namespace if namespace is not None else run.namespace
            by = identity(run.raw)
            return self.runtime.in_loop(scheduler.schedule_named, name, where, wait, Trigger.REQUEUE, by)

        return requeue

    def event(self, run: Run) -> Event:
        writer = self.runtime.writer.for_run(identity(run.raw))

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
            self.runtime.in_loop(self.runtime.events.take, made, writer)

        return event

    def conditions(self, run: Run) -> Conditions:
        # Without a status subresource, writing a condition increments the generation, which would outdate the
        # condition.
        clock = self.runtime.clock  # `deepcopy` would follow a bound method to the event loop
        return Conditions(run.raw, lambda: clock.wall(), has_generation="status" in run.resource.subresources)
