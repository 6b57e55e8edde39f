"""Describe one object's state in one controller, as an item of the status API's lists."""

from typing import Any

from opkit._core.api.body import Raw, is_deleting, metadata
from opkit._core.timing.clock import Clock, time_of
from opkit._endpoints.status import waiting
from opkit._endpoints.status.controllers import ControllerSnapshot, ObjectState
from opkit._endpoints.status.formatting import describe_triggers
from opkit._workqueue.requests import Request


def row(snapshot: ControllerSnapshot, uid: str, raw: Raw, clock: Clock) -> dict[str, Any]:
    """Return an object's reconcile state in one controller, as an item of the `/api/v1/objects` response."""
    request, controller, meta = snapshot.request(uid), snapshot.controller, metadata(raw)
    state = snapshot.state_of(request) if request is not None else None
    began = request.started if request is not None and state is ObjectState.RUNNING else controller.last_runs.get(uid)
    paused_by = snapshot.paused_by(uid, raw)
    return {
        "controller": snapshot.name,
        "resource": snapshot.served.resource.kind_name,
        "namespace": meta.get("namespace"),
        "name": meta.get("name"),
        "uid": uid,
        "state": state,
        "due_in": _due_in(request, state, snapshot.now),
        "priority": None if request is None else "low" if request.low_priority else "high",
        "attempt": request.attempt if request is not None else None,
        "triggers": sorted(request.triggers) if request is not None else [],
        "because": describe_triggers(request.triggers) if request is not None else None,
        "since": time_of(clock, began) if began is not None else None,
        "failing": uid in controller.failing,
        "message": controller.failing.get(uid),
        "terminating": is_deleting(raw) or uid not in snapshot.controller.store,
        "deletion": waiting.deletion(controller, raw),
        "not_ready": waiting.not_ready(raw),
        "paused": paused_by is not None,
        "paused_by": paused_by,
        "throttled": uid in controller.throttled,
    }


def _due_in(request: Request | None, state: ObjectState | None, now: float) -> float | None:
    return None if request is None or state is ObjectState.RUNNING else round(max(0.0, request.due - now), 3)
