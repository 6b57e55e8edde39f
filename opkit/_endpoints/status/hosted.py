"""Describe the work of hosted kopf handlers in the terms of the status API, as the controller `kopf`."""

from collections.abc import Iterator
from typing import Any

from opkit._core.api.body import finalizers, identity, is_deleting, metadata
from opkit._core.timing.clock import Clock, time_of
from opkit._endpoints.status.controllers import ObjectState
from opkit._endpoints.status.formatting import describe_triggers
from opkit._endpoints.status.waiting import name_finalizers
lazy from opkit._runtime.kopf.host import KopfHost
lazy from opkit._runtime.kopf.objects import KopfObject, Run
lazy from opkit._runtime.operator import Operator

_TRIGGERS = {"create": "ADDED", "resume": "ADDED", "update": "MODIFIED", "event": "MODIFIED", "delete": "FINALIZER"}


class HostedSnapshot:
    """Capture the running and failed kopf handlers at one moment. Daemons count only when they fail."""

    def __init__(self, host: KopfHost, clock: Clock) -> None:
        self.host = host
        self.name = host.stats.name
        self.objects = host.objects.all if host.objects is not None else {}
        """The objects for which a handler was called, by UID."""
        self.terminating = host.objects.terminating if host.objects is not None else set()
        self.active = host.objects.active() if host.objects is not None else []
        self.running = [identity(one.body) for one in self.active if one.calls()]
        self.scheduled = [identity(one.body) for one in self.active if one.retries()]
        self.failing = {identity(one.body): runs[0].error or "" for one in self.active if (runs := one.failures())}
        self._clock = clock

    @classmethod
    def of(cls, operator: Operator) -> HostedSnapshot | None:
        """Return a snapshot, or `None` unless the operator hosts handlers of objects."""
        host = operator._internals.kopf
        return cls(host, operator.clock) if host is not None and host.has_watches else None

    def durations(self) -> list[float]:
        """Return the seconds for which each object's longest call has been running."""
        now = self._clock.now()
        starts = ([run.started for run in one.calls() if run.started is not None] for one in self.active)
        return [now - min(times) for times in starts if times]

    def uids(self, state: ObjectState | None) -> list[str]:
        match state:
            case None:
                return list(self.objects)
            case ObjectState.RUNNING:
                return self.running
            case ObjectState.SCHEDULED:
                return self.scheduled
            case ObjectState.FAILING:
                return list(self.failing)
            case ObjectState.TERMINATING:
                return list(self.terminating)
        return []

    def names(self) -> Iterator[tuple[str, str | None, str]]:
        """Yield each object's UID, namespace and name."""
        for one in list(self.objects.values()):
            yield identity(one.body), metadata(one.body).get("namespace"), metadata(one.body).get("name") or ""

    def row(self, one: KopfObject, state: ObjectState | None) -> dict[str, Any]:
        """Return an item of `/api/v1/objects`, about the handler that puts the object in the requested state."""
        first = one.calls() if state is ObjectState.RUNNING else one.retries() if state is ObjectState.SCHEDULED else []
        return self._row(one, next((run.handler for run in (*first, *one.failures(), *one.calls())), None))

    def rows(self, one: KopfObject) -> list[dict[str, Any]]:
        """Return a row for each of an object's running or failed handlers, or a single one if it has none."""
        names: list[str | None] = [*dict.fromkeys([*(run.handler for run in one.failures()), *one.running])]
        return [self._row(one, name) for name in names or [None]]

    def _row(self, one: KopfObject, handler: str | None) -> dict[str, Any]:
        running = one.running.get(handler or "")
        failed = next((run for run in one.failures() if run.handler == handler), None)
        state, due_in, attempt, triggers = None, None, failed and failed.attempt + 1, []
        if running is not None:
            state, attempt, triggers = ObjectState.RUNNING, running.attempt, _triggers(running)
        elif failed is not None and failed.due is not None:
            state, due_in, triggers = ObjectState.SCHEDULED, max(0.0, failed.due - self._clock.now()), ["RETRY"]
        last = running or failed or next(reversed(one.finished.values()), None)
        return {
            "controller": self.name,
            "handler": handler,
            "resource": one.resource.kind_name,
            **{key: metadata(one.body).get(key) for key in ("namespace", "name", "uid")},
            "state": state,
            "due_in": None if due_in is None else round(due_in, 3),
            "priority": None,
            "attempt": attempt,
            "triggers": triggers,
            "because": describe_triggers(triggers) if state is not None else None,
            "since": time_of(self._clock, last.started) if last and last.started is not None else None,
            "failing": failed is not None,
            "message": failed and failed.error,
            "terminating": is_deleting(one.body),
            "deletion": _deletion(one),
            "not_ready": None,  # the status of kopf's objects is not kept
            "paused": False,
            "paused_by": None,
            "throttled": False,
        }

    def decisions(self, one: KopfObject) -> list[dict[str, Any]]:
        """Return the last attempt of each handler, as entries of an object's history."""
        return [
            {
                "at": run.ended,
                "at_wall": time_of(self._clock, run.ended),
                "what": "run",
                "controller": self.name,
                "handler": run.handler,
                "subject": f"the handler {run.handler}",
                "attempt": run.attempt,
                "trigger": _triggers(run),
                "outcome": "success" if run.error is None else "failure",
                "duration": run.ended - run.started,
                "message": run.error or "",
                "run": None,
                "finalizing": run.cause == "delete",
            }
            for run in one.finished.values()
            if run.started is not None and run.ended is not None
        ]


def _deletion(one: KopfObject) -> str | None:
    """Return a sentence that names what an object's deletion waits for, if anything."""
    if not is_deleting(one.body):
        return None
    if failed := [run.handler for run in one.retries() if run.cause == "delete"]:
        return f"The deletion waits for the kopf handler {failed[0]}, which has failed."
    if running := [run.handler for run in one.calls() if run.cause == "delete"]:
        return f"The deletion waits for the kopf handler {running[0]}."
    names = finalizers(one.body)
    return f"The deletion waits for the {name_finalizers(names)}." if names else None


def _triggers(run: Run) -> list[str]:
    return ["RETRY"] if run.is_retry else [_TRIGGERS[run.cause]] if run.cause in _TRIGGERS else []
