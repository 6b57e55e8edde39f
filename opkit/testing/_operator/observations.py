"""Let a test inspect handler calls, API writes and queued reconciles, without advancing virtual time."""

import dataclasses
from collections.abc import Sequence

from opkit._core.reconcile.report import Call
from opkit._core.reconcile.triggers import Trigger
from opkit._runtime.observers.observer import Write
from opkit.testing._cluster.edits import ClusterEdits
from opkit.testing._cluster.recorder import KOPF, describe_call, is_call_of
from opkit.testing._cluster.references import Reference
from opkit.testing._operator.process import RESYNCS, Process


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


class Records(ClusterEdits):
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
        return self._hooks.on_read("now", self._recorder.now())

    def calls(self, handler: str | None = None, ref: Reference | None = None) -> Sequence[Call]:
        """Return the handler calls in order, optionally only those of one handler or object."""
        uid = self._uid(ref)
        calls = [call for call in self._recorder.calls if is_call_of(handler, call) and uid in (None, call.uid)]
        return self._hooks.on_read("calls", calls)

    def filtered(self, ref: Reference | None = None) -> Sequence[Filtered]:
        """Return the watch events that were filtered out."""
        uid = self._uid(ref)
        events = [
            Filtered(event.type, event.by, event.controller, event.uid)
            for event in self._recorder.filtered
            if uid in (None, event.uid)
        ]
        return self._hooks.on_read("filtered", events)

    def writes(self, ref: Reference | None = None) -> Sequence[Write]:
        """Return the API writes that opkit and the handlers sent, in order."""
        return self._hooks.on_read("writes", self._of_object(self._recorder.writes, ref))

    def skipped_writes(self, ref: Reference | None = None) -> Sequence[Write]:
        """Return the writes that were skipped because they would have changed nothing."""
        return self._hooks.on_read("skipped_writes", self._of_object(self._recorder.skipped, ref))

    def _of_object(self, writes: Sequence[Write], ref: Reference | None) -> Sequence[Write]:
        if ref is None:
            return [*writes]
        target = self._target(ref)
        wanted = (target.resource.kind_key, target.name, target.namespace)
        return [write for write in writes if (write.resource.kind_key, write.name, write.namespace) == wanted]

    def timeline(self, last: int | None = None) -> str:
        """
        Return a readable log of the test's actions and the operator's handler calls, writes and filtered-out events.

        With `last`, return only that many of the latest entries.
        """
        return self._hooks.on_read("timeline", self._recorder.timeline(last))


def scheduled_in(process: Process | None, now: float) -> list[Scheduled]:
    resources = process.operator._watches if process is not None else None
    queued = [
        Scheduled(request.key, request.due - now, request.triggers, request.attempt, controller.name)
        for served in resources or ()
        for controller, request in served.waiting()
    ]
    return sorted(queued, key=lambda reconcile: reconcile.due_in)


def describe_work(process: Process, calls: Sequence[Call], now: float) -> list[str]:
    """Describe the handlers that a process is running, and the reconciles that it has queued, apart from resyncs."""
    running = [call for call in calls if call.outcome is None and call.controller != KOPF]
    lines = [
        f"handler {call.handler} for {call.namespace}/{call.name} has been running since virtual time {call.at:g} s"
        for call in running
    ]
    last_calls = {(call.uid, call.controller): call for call in calls}
    for queued in scheduled_in(process, now):
        if queued.trigger == RESYNCS:
            continue
        lines.append(
            f"controller {queued.controller} will reconcile {_name_of(process, queued.uid)} in {queued.due_in:g} s "
            f"({', '.join(sorted(queued.trigger))})"
        )
        if (last := last_calls.get((queued.uid, queued.controller))) is not None and last.error is not None:
            lines.append(f"  after the {describe_call(last)}")
    lines += process.kopf_work(calls)
    if running and process.loop.next_timer() is None:
        lines.append(
            "the running handlers are blocked forever, because no timer is left that could wake "
            "them; waiting tasks: " + "; ".join(process.loop.waiting_tasks())
        )
    return lines


def _name_of(process: Process, uid: str) -> str:
    names = (served.name_of(uid) for served in process.operator._watches or ())
    return next((name for name in names if name != uid), uid)
