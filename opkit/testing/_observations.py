"""Let a test inspect handler calls, API writes, queued reconciles and metrics, without advancing virtual time."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from typing import Any

from opkit._aliases.members import legacy_members
from opkit._core.reconcile.report import Call
from opkit._core.reconcile.triggers import Trigger
from opkit._endpoints.metrics.samples import read
from opkit._endpoints.metrics.values import value_of
from opkit._registry.plan.plan import Plan
from opkit._runtime.observers.observer import Write
from opkit.testing._cluster_edits import ClusterEdits
from opkit.testing._process import Process
from opkit.testing._recorder import is_call_of
from opkit.testing._references import Reference


@dataclasses.dataclass(frozen=True, slots=True)
class Scheduled:
    """Describe a queued reconcile. `due_in` is in seconds, and is negative if the reconcile is overdue."""

    uid: str
    due_in: float
    trigger: frozenset[Trigger]
    attempt: int
    controller: str


@dataclasses.dataclass(frozen=True, slots=True)
class Filtered:
    """Describe a watch event that was filtered out, and the filter that rejected it."""

    type: str
    by: str
    controller: str
    uid: str


@legacy_members
class Records(ClusterEdits):
    """Let a test query the recorded handler calls, API writes and filtered-out watch events."""

    _plan: Plan

    def _require_reconciles(self, method: str, ref: Reference | None = None) -> None:
        """Raise `ValueError` if only kopf handles the object, or all objects, so that `method` would find nothing."""
        resources, hosted = self._plan.resources, self._plan.kopf_handlers
        what = "the operator has"
        if hosted and ref is not None:
            resource = self._target(ref).resource
            resources = tuple(one for one in resources if one.resource.select([resource]))
            hosted = tuple(
                one for one in hosted if one.target and (not one.resource or one.resource.select([resource]))
            )
            what = f"{resource.plural} have"
        if hosted and not resources:
            raise ValueError(
                f"{method}() covers only opkit's handlers, and {what} only kopf handlers; check calls(), writes() or "
                "the objects instead"
            )

    @property
    def now(self) -> float:
        """Return the virtual seconds since the start of the test."""
        return self._recorder.now()

    def calls(self, handler: str | None = None, ref: Reference | None = None) -> Sequence[Call]:
        """Return the handler calls in order, optionally only those of one handler or object."""
        uid = self._uid(ref)
        return [call for call in self._recorder.calls if is_call_of(handler, call) and uid in (None, call.uid)]

    def filtered(self, ref: Reference | None = None) -> Sequence[Filtered]:
        """Return the watch events that were filtered out."""
        uid = self._uid(ref)
        return [
            Filtered(one.type, one.by, one.controller, one.uid)
            for one in self._recorder.filtered
            if uid in (None, one.uid)
        ]

    def writes(self, ref: Reference | None = None) -> Sequence[Write]:
        """Return the API writes that opkit and the handlers sent, in order."""
        return self._of_object(self._recorder.writes, ref)

    def skipped_writes(self, ref: Reference | None = None) -> Sequence[Write]:
        """Return the writes that were skipped because they would have changed nothing."""
        return self._of_object(self._recorder.skipped, ref)

    def _of_object(self, writes: Sequence[Write], ref: Reference | None) -> Sequence[Write]:
        if ref is None:
            return [*writes]
        target = self._target(ref)
        wanted = (target.resource, target.name, target.namespace)
        return [write for write in writes if (write.resource, write.name, write.namespace) == wanted]

    def timeline(self, last: int | None = None) -> str:
        """
        Return a readable log of the test's actions and the operator's handler calls, writes and filtered-out events.

        With `last`, return only that many of the latest entries.
        """
        return self._recorder.timeline(last)


class Observations(Records):
    """Query the queues, per-object reconcile history and metrics of a single operator."""

    _process: Process | None = None

    def scheduled(self, ref: Reference | None = None) -> Sequence[Scheduled]:
        """Return the queued reconciles, earliest first, optionally only those of one object."""
        self._require_reconciles("scheduled", ref)
        uid = self._uid(ref)
        found = []
        process = self._process
        for served in (process.operator._watches or ()) if process is not None else ():
            for controller, request in served.waiting():
                if uid in (None, request.key):
                    due_in = request.due - self.now
                    found.append(Scheduled(request.key, due_in, request.triggers, request.attempt, controller.name))
        return sorted(found, key=lambda one: one.due_in)

    def explain(self, ref: Reference) -> Sequence[dict[str, Any]]:
        """
        Return an object's recent watch events, reconciles and writes as dicts. `opkit explain` shows the same data.
        """
        self._require_reconciles("explain", ref)
        target = self._target(ref)
        process = self._process
        if process is None:
            return []
        return process.operator.explain(tuple(target.resource), target.name, target.namespace)

    def metric(self, name: str, /, **labels: str) -> float:
        """
        Return the current value of a metric, as in `op.metric("workqueue_adds_total", controller="webapps")`.

        Series that differ in other labels are summed. For a histogram, add `_count`, `_sum` or `_bucket` (with `le`) to
        the name. Raises `LookupError` for an unknown metric or label.
        """
        if self._process is None:
            raise LookupError("there are no metrics before the operator has started; call drain() first")
        return value_of(read(self._process.operator), name, labels)
