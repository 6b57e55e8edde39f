"""
Observations: what a test may ask about the operator under test, or about several.

Takes questions; answers from what the recorder has seen and from what waits in the operator. Never moves time.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from typing import Any

from opkit._core.reconcile.report import Call
from opkit._core.reconcile.triggers import Trigger
from opkit._endpoints.metrics.samples import read
from opkit._endpoints.metrics.values import value_of
from opkit._runtime.observers.observer import Write
from opkit.testing._cluster_edits import ClusterEdits
from opkit.testing._process import Process
from opkit.testing._references import Reference


@dataclasses.dataclass(frozen=True, slots=True)
class Scheduled:
    """A request that waits. `due_in` is in seconds; negative while its object is being reconciled."""

    uid: str
    due_in: float
    trigger: frozenset[Trigger]
    attempt: int
    controller: str


@dataclasses.dataclass(frozen=True, slots=True)
class Refused:
    """An event that did not become a request, and who decided that."""

    type: str
    by: str
    controller: str
    uid: str


class Records(ClusterEdits):
    """The answers that the recorder has."""

    @property
    def now(self) -> float:
        """Virtual seconds since the start."""
        return self._recorder.now()

    def calls(self, handler: str | None = None, ref: Reference | None = None) -> Sequence[Call]:
        """The calls of handlers, in order: of one handler, or for one object, or all."""
        uid = self._uid(ref)
        return [call for call in self._recorder.calls if handler in (None, call.handler) and uid in (None, call.uid)]

    def refused(self, ref: Reference | None = None) -> Sequence[Refused]:
        """The events that did not become requests."""
        uid = self._uid(ref)
        return [
            Refused(one.type, one.by, one.controller, one.uid)
            for one in self._recorder.refusals
            if uid in (None, one.uid)
        ]

    def writes(self, ref: Reference | None = None) -> Sequence[Write]:
        """What opkit and the handlers have sent, in order."""
        return self._of_object(self._recorder.writes, ref)

    def skipped_writes(self, ref: Reference | None = None) -> Sequence[Write]:
        """What was not sent, because it would have changed nothing."""
        return self._of_object(self._recorder.skipped, ref)

    def _of_object(self, writes: Sequence[Write], ref: Reference | None) -> Sequence[Write]:
        if ref is None:
            return [*writes]
        target = self._target(ref)
        wanted = (target.resource, target.name, target.namespace)
        return [write for write in writes if (write.resource, write.name, write.namespace) == wanted]

    def timeline(self, last: int | None = None) -> str:
        """The history, readable: what happened when, and which rule decided. With `last` only so many moments."""
        return self._recorder.timeline(last)


class Observations(Records):
    """Those too that the operator itself has."""

    _process: Process | None = None

    def scheduled(self, ref: Reference | None = None) -> Sequence[Scheduled]:
        """What waits for its time, the earliest first."""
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
        """The decisions about an object, as data."""
        target = self._target(ref)
        process = self._process
        if process is None:
            return []
        return process.operator.explain(tuple(target.resource), target.name, target.namespace)

    def metric(self, name: str, /, **labels: str) -> float:
        """
        A metric as `--metrics` would show it now, as in `op.metric("workqueue_adds_total", controller="webapps")`.

        Series that differ in other labels are added up. Of a histogram, `name` says whether its `_count`, `_sum` or a
        `_bucket` with `le` is meant. Raises `LookupError` for a metric or a label that there is not.
        """
        if self._process is None:
            raise LookupError("nothing is counted before the operator has started: call drain() first")
        return value_of(read(self._process.operator), name, labels)
