"""
Report liveness at /healthz and readiness at /readyz.

Liveness fails only for problems that a restart can fix: a blocked event loop, or an internal task that has crashed. A
kopf probe handler that raises fails it too, as under `kopf run`. An unreachable API server or queue and failing objects
appear in the response, but don't fail the probe. Readiness requires synced caches, also on a standby replica, so that a
ready replica can take over at once. A replica with `--webhook` is instead ready while it serves its webhooks: a Service
routes only to ready pods, and the first list may need conversion.
"""

import copy
import dataclasses
import datetime
import enum
import json
from collections.abc import Mapping, Set
from typing import Any

lazy import aiohttp.web

from opkit._core.api.body import identity
from opkit._core.config.settings import LeaderElectionMode, Role
from opkit._core.timing.clock import Clock, LoopClock
from opkit._endpoints.server.lag import meter
from opkit._endpoints.server.routes import RouteGroup
from opkit._leaderelection.state import ElectionState
from opkit._logging import get_logger
from opkit._runtime.cache.reflector import blocking_readiness
from opkit.errors import describe
lazy from opkit._runtime.operator import Operator

logger = get_logger("opkit.activities")

# The event loop lag, in seconds, at which liveness fails. The usual cause is a blocking call in an async handler.
_MAX_LAG = 5.0

# The maximum number of unsynced watches named in a message.
_MAX_NAMES = 5


@dataclasses.dataclass(frozen=True, slots=True)
class LivenessCheck:
    name: str
    ok: bool
    detail: str = ""


def check(operator: Operator, clock: Clock, lag: float) -> list[LivenessCheck]:
    """Run the liveness checks. `lag` is the event loop lag in seconds."""
    checks = [LivenessCheck("loop", lag < _MAX_LAG, f"lag {lag:.3f} s")]
    for stream in operator.streams():
        # A watch retries forever, and a new process would do no better.
        failing = f"; failed attempts: {stream.failures}" if stream.problem is not None else ""
        detail = f"last response {clock.now() - stream.last_sign:.0f} s ago{failing}"
        checks.append(LivenessCheck(f"stream of {stream.scope}", True, detail))
    checks += [LivenessCheck(name, False, "exited unexpectedly") for name in operator.dead()]
    if (leadership := operator.leadership()).mode is not LeaderElectionMode.NONE:
        left = f", valid for at least {leadership.valid_for:.1f} s" if leadership.valid_for is not None else ""
        # Always healthy: if the election loop dies, the operator exits anyway.
        checks.append(LivenessCheck("lease", True, f"{leadership.state}{left}"))
    if (queue_client := operator._internals.queue_client) is not None:
        checks.append(
            LivenessCheck("queue", True, queue_client.error or "reachable")
        )  # a restart would not fix the backend
    if (manager := operator._internals.manager) is not None:
        checks += [
            LivenessCheck(f"kopf probe {name}", False, why) for name, why in manager.failed_kopf_probes().items()
        ]
    return checks


class Phase(enum.StrEnum):
    STARTING = "starting"
    """Startup or login handlers are running, or no replica is the leader yet."""
    LISTING = "listing"
    """API discovery is still running, or the caches are not synced yet."""
    READY = "ready"
    CUT_OFF = "cut off"
    """The shared queue is unavailable, leader election is blocked, or the API server denies every watch."""
    STANDBY = "standby"
    """The caches are synced, and this replica is not the leader."""
    STOPPING = "stopping"


@dataclasses.dataclass(frozen=True, slots=True)
class Readiness:
    phase: Phase
    reason: str
    serves_webhooks: bool = False

    @property
    def is_ready(self) -> bool:
        return self.serves_webhooks or self.phase in (Phase.READY, Phase.STANDBY)

    def as_json(self) -> dict[str, Any]:
        """Return the fields that `/readyz` and the status API report."""
        found = {"ready": self.is_ready, "phase": self.phase, "reason": self.reason}
        return {**found, "webhooks": True} if self.serves_webhooks else found


def readiness(operator: Operator) -> Readiness:
    """Return the operator's lifecycle phase and the reason for it, as reported at `/readyz`."""
    found, host = _phase(operator), operator._internals.webhooks
    if host is None or not host.has_listener or operator.is_stopping or not operator.is_connected:
        return found
    if host.listener_problem is not None:
        return Readiness(Phase.STARTING, host.listener_problem)
    return copy.replace(found, serves_webhooks=True)


def _phase(operator: Operator) -> Readiness:
    if operator.is_stopping:
        return Readiness(Phase.STOPPING, "shutting down")
    if not operator.is_connected:
        return Readiness(Phase.STARTING, "waiting for the startup handlers to finish and for cluster credentials")
    if operator.unserved() is None:
        return Readiness(Phase.LISTING, "waiting for API discovery")
    missing = [str(stream.scope) for stream in blocking_readiness(operator.streams())]
    if (kopf := operator._internals.kopf) is not None:
        missing += kopf.blocking_readiness()
    if missing:
        more = f" and {len(missing) - _MAX_NAMES} more" if len(missing) > _MAX_NAMES else ""
        return Readiness(Phase.LISTING, f"waiting for caches to sync: {', '.join(missing[:_MAX_NAMES])}{more}")
    # While one watch works, so does a part of the operator.
    streams = [stream for stream in operator.streams() if not stream.is_dynamic]
    if streams and all(stream.is_denied for stream in streams):
        return Readiness(Phase.CUT_OFF, "the API server denies every watch; see the log for the missing permissions")
    if (queue_client := operator._internals.queue_client) is not None and queue_client.error:
        return Readiness(Phase.CUT_OFF, f"the shared queue is unavailable: {queue_client.error}")
    leadership = operator.leadership()
    if leadership.problem is not None:
        return Readiness(Phase.CUT_OFF, f"leader election is blocked: {leadership.problem}")
    if operator.leads:
        does = "processing the shared queue" if operator.settings.queue.role is Role.WORK else ("caches synced")
        return Readiness(Phase.READY, does)
    if leadership.state is ElectionState.SUSPECT:
        return Readiness(Phase.STANDBY, "caches synced; reconciles are paused until this replica renews its Lease")
    if leadership.mode is LeaderElectionMode.SINGLE and not leadership.holder:
        # Only the first write shows whether the Lease can be taken. A rollout must not continue before that.
        return Readiness(Phase.STARTING, "caches synced; no replica holds the leader election Lease yet")
    if leadership.holder:
        return Readiness(Phase.STANDBY, f"caches synced; the leader is {leadership.holder}")
    return Readiness(Phase.STANDBY, "caches synced; waiting to become the leader")


def _as_json(value: Any) -> Any:
    """Return a probe handler's return value as JSON data, or an error message if it cannot be converted."""
    try:
        return json.loads(json.dumps(value, default=_default), parse_constant=str)
    except Exception as error:  # `default` runs the user's code
        logger.error("A probe handler's result can't be converted to JSON: %s", describe(error))
        return f"the probe handler's result can't be converted to JSON: {type(error).__name__}"


def _default(value: Any) -> Any:
    if isinstance(value, datetime.date | datetime.time):
        return value.isoformat()
    if isinstance(value, enum.Enum):
        return value.value
    if hasattr(value, "model_dump"):
        return value.model_dump(mode="json")
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return dataclasses.asdict(value)
    if isinstance(value, Mapping):
        return dict(value)
    return list(value) if isinstance(value, Set) else str(value)


def route_group(operator: Operator, path: str = "/healthz") -> RouteGroup:
    """Return the liveness route at `path`, and the readiness route at `/readyz`."""

    async def answer_health(request: aiohttp.web.Request) -> aiohttp.web.Response:
        lag, probes = meter.lag(), await operator.probe()
        checks = check(operator, LoopClock(), lag)
        ok = all(one.ok for one in checks)
        body: dict[str, Any] = {
            "ok": ok,
            "checks": {one.name: {"ok": one.ok, "detail": one.detail} for one in checks},
            "failing": _count_failing(operator),
            "polls": operator.settings.ui.shown_polls(operator._internals.polls(is_public=True)),
            "probes": {name: _as_json(value) for name, value in probes.items()},
        }
        return aiohttp.web.json_response(body, status=200 if ok else 503)

    async def answer_readiness(request: aiohttp.web.Request) -> aiohttp.web.Response:
        now = readiness(operator)
        return aiohttp.web.json_response(now.as_json(), status=200 if now.is_ready else 503)

    routes = (aiohttp.web.get(path, answer_health), aiohttp.web.get("/readyz", answer_readiness))
    return RouteGroup("probes", routes)


def _count_failing(operator: Operator) -> int:
    """Count the objects whose reconcile or kopf handler has failed."""
    uids = {uid for served in operator._internals.resources() for uid in served.failing()}
    if (kopf := operator._internals.kopf) is not None and kopf.objects is not None:
        uids.update(identity(one.body) for one in kopf.objects.active() if one.failures())
    return len(uids)
