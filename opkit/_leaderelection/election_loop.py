"""
Do the I/O for a leader election state machine (the elector).

The loop sends the elector's Lease requests, passes it the watched Leases, and reports each change of its status. It
makes no election decisions, and may run in another event loop than the operator's.
"""

import asyncio
import contextlib
import dataclasses
import math
import random
from collections.abc import Callable, Sequence

from opkit._client.access_review import is_allowed
from opkit._core.api.body import Raw, metadata
from opkit._core.api.protocol import ClusterApi, EventType, Mark, WatchScope
from opkit._core.api.resource import Resource
from opkit._core.timing.clock import Clock
from opkit._leaderelection.elector import ElectionStatus, ElectionTimings, LeaseElector, LeaseRequest
from opkit._leaderelection.state import ElectionState
from opkit._logging import get_logger
from opkit.errors import ApiError, StartupError, Unreachable

logger = get_logger("opkit.lease")

LEASES = Resource("coordination.k8s.io", "v1", "leases", kind="Lease")

# The server is asked to end each watch sooner, so a watch that is silent for this long is dead.
_WATCH_TIMEOUT = 90.0

# All reconciles must end this many seconds before the Lease expires, or fewer if the renew deadline is close to the
# expiry.
_MARGIN = 1.0

# Seconds between checks whether the operator's stalled event loop has recovered.
_STALL_CHECK_INTERVAL = 1.0

# Seconds before a forbidden watch is retried.
_FORBIDDEN_WATCH_RETRY = 300.0

# An invalid name, a missing permission, a quota, or a terminating namespace.
_REJECTED = (400, 403, 422)

StatusCallback = Callable[[ElectionStatus], None]
"""A callback for each change of the election status. It runs in the election's loop, and must not block or raise."""


NEEDED = ("get", "create", "update")
"""The verbs that a replica needs on its Lease to become the leader."""

NEEDED_FOR_SHARDING = (*NEEDED, "delete", "list", "watch")
"""The verbs that sharded replicas need on all Leases in the namespace."""

RECOMMENDED = ("list", "watch")
"""The optional RBAC verbs that let a replica watch its Lease instead of polling it."""


@dataclasses.dataclass(frozen=True, slots=True)
class LeaseClient:
    """Send an election's Lease requests to the API server, and select the Leases to watch."""

    cluster: ClusterApi
    namespace: str
    label_selector: str | None = None
    field_selector: str | None = None

    @property
    def scope(self) -> WatchScope:
        return WatchScope(LEASES, self.namespace, self.label_selector, self.field_selector)

    async def send(self, request: LeaseRequest) -> Raw:
        """Send a Lease request to the API server and return the response. Raises `ApiError`."""
        match request.verb:
            case "get":
                return await self.cluster.get(LEASES, request.name, self.namespace)
            case "delete":
                return await self.cluster.delete(LEASES, request.name, self.namespace)
        assert request.body is not None
        if request.verb == "create":
            return await self.cluster.create(LEASES, request.body, self.namespace)
        return await self.cluster.replace(LEASES, request.name, self.namespace, request.body)


class ElectionLoop:
    """
    Send the Lease requests of a leader election state machine, and pass it the responses and watch events.

    Create this object in the event loop that it will run in.
    """

    def __init__(
        self,
        elector: LeaseElector,
        client: LeaseClient,
        *,
        times: ElectionTimings,
        clock: Clock,
        random: random.Random,
        announce: StatusCallback,
        on_stop_deadline: Callable[[], None] = lambda: None,
        count: Callable[[LeaseRequest, float], None] = lambda request, seconds: None,
        is_alive: Callable[[], bool] = lambda: True,
    ) -> None:
        """
        Create the election loop. `count` receives each finished Lease request and its duration in seconds.

        `on_stop_deadline` is called after leadership is lost, a second before another replica may take over, to deal
        with handlers that are still running. While `is_alive` returns false, the operator's event loop is stalled and
        the Lease is not renewed.
        """
        self.elector = elector
        self._client = client
        self._times = times
        self._clock = clock
        self._random = random
        self._announce = announce
        self._on_stop_deadline = on_stop_deadline
        self._count = count
        self._is_alive = is_alive
        self._announced: ElectionStatus | None = None
        self._ends_at = math.inf
        self._wake = asyncio.Event()
        self._responded = asyncio.Event()
        """An event that is set when the API server responds to a Lease request."""
        self._is_reached = self._may_watch = True
        self._sending: set[asyncio.Task[None]] = set()
        self._last_error: str | None = None
        self._rejections: dict[str, tuple[str, float]] = {}
        """By Lease: why the API server rejected the last write, and until when to report that."""

    def act(self, action: Callable[[LeaseElector, float], None]) -> None:
        """Call `action` with the elector and the time, and wake the loop. Call it in the election's loop."""
        action(self.elector, self._clock.now())
        self._wake.set()

    async def run(self) -> None:
        """Send Lease requests and watch the Leases until the election state is `STOPPED`."""
        watching = asyncio.create_task(self._watch(), name="watch of the Lease")
        try:
            while self._step().state is not ElectionState.STOPPED:
                await self._wait()
        finally:
            tasks = {watching, *self._sending}
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
        if not watching.cancelled() and (error := watching.exception()) is not None:
            raise error

    def _step(self) -> ElectionStatus:
        """Send the Lease requests that are due, and pass the election status to the callback if it has changed."""
        self._wake.clear()
        now = self._clock.now()
        if self._is_alive():
            for request in self.elector.tick(now, self._clock.wall()):
                task = asyncio.create_task(self._send(request), name=f"{request.verb} of the Lease {request.name}")
                self._sending.add(task)
                task.add_done_callback(self._sending.discard)
        status = self.elector.status(now)
        if self._rejections:
            self._rejections = {name: one for name, one in self._rejections.items() if now < one[1]}
            for problem, _ in self._rejections.values():
                status = dataclasses.replace(status, problem=problem)
        if status != self._announced:
            self._report_problem(status.problem)
            self._set_stop_deadline(status, now)
            self._announced = status
            self._announce(status)
        if now >= self._ends_at:
            self._ends_at = math.inf
            self._on_stop_deadline()
        return status

    def _report_problem(self, problem: str | None) -> None:
        before = self._announced.problem if self._announced is not None else None
        if problem is not None and problem != before:
            logger.error("Leader election is blocked: %s.", problem)
        elif problem is None and before is not None:
            logger.info("Leader election is unblocked.")

    def _set_stop_deadline(self, status: ElectionStatus, now: float) -> None:
        """When leadership ends, set the deadline by which all running reconciles must have stopped."""
        if status.state is ElectionState.LEADING:
            self._ends_at = math.inf
        elif self._announced is not None and self._announced.state is ElectionState.LEADING:
            end = status.lease_end - min(_MARGIN, (self._times.duration - self._times.deadline) / 2)
            # A process that was suspended beyond the Lease's expiry gets a moment to react.
            self._ends_at = end if now < end else now + _MARGIN

    async def _wait(self) -> None:
        """Wait until the election's next deadline, an API response or a Lease watch event."""
        assert self._announced is not None
        due, now = self.elector.due(), self._clock.now()
        if not self._is_alive():
            due = max(due, now + _STALL_CHECK_INTERVAL)
        # These deadlines apply even while the operator is stalled.
        due = min(due, self._ends_at, *(until for _, until in self._rejections.values()))
        if self._announced.state is ElectionState.LEADING:
            due = min(due, self._announced.valid_until)
        delay = due - now
        if delay <= 0:
            await asyncio.sleep(0)
            return
        timer = None
        if delay < math.inf:
            timer = self._clock.call_at(self._clock.now() + delay, self._wake.set)
        try:
            await self._wake.wait()
        finally:
            if timer is not None:
                timer.cancel()

    async def _send(self, request: LeaseRequest) -> None:
        response: Raw | ApiError
        sent = self._clock.now()
        try:
            async with asyncio.timeout(request.timeout):
                response = await self._client.send(request)
        except TimeoutError:
            response = Unreachable(f"no response from the API server within {request.timeout:g} s")
        except ApiError as error:
            response = error
        self._count(request, self._clock.now() - sent)
        # The elector expects 404 and 409, and a rejection has its own log line.
        expected = (404, 409, *_REJECTED) if self._record_rejection(request, response) else (404, 409)
        self._log_outage(response if isinstance(response, ApiError) and response.status not in expected else None)
        self.elector.on_response(request, response, self._clock.now())
        if isinstance(response, ApiError) and _is_unavailable(response):
            self._handle_outage()
        else:
            self._is_reached = True
            self._responded.set()
        self._wake.set()

    def _record_rejection(self, request: LeaseRequest, response: Raw | ApiError) -> bool:
        """Record and return whether the API server rejected a Lease write for a reason that a retry does not fix."""
        if request.verb not in ("create", "update"):
            return False
        if not isinstance(response, ApiError):
            self._rejections.pop(request.name, None)
            return False
        namespace = self._client.namespace
        if response.status == 404 and request.verb == "create":
            problem = f"the namespace {namespace} of the Lease does not exist; create it, or set --lease-namespace"
        elif response.status in _REJECTED:
            problem = f"the API server rejects writes of the Lease {namespace}/{request.name}: {response}"
        else:
            return False
        # A replica that sees another one take the Lease stops writing, so the rejection has to expire.
        self._rejections[request.name] = problem, self._clock.now() + 2 * self._times.duration
        return True

    def _handle_outage(self) -> None:
        """
        Handle an unavailable API server by making a standby re-read the Lease before it tries to acquire it.

        An outage also keeps the leader from renewing, so the leader gets time to renew afterwards. Otherwise every
        outage would change the leader, and the new leader would reconcile every object again.
        """
        if self._is_reached and not self._holds_lease():
            self._is_reached = False
            self.elector.request_read(self._clock.now())

    def _log_outage(self, error: ApiError | None) -> None:
        """Log when Lease requests start to fail, and when they succeed again."""
        if error is not None and self._last_error is None:
            logger.warning(
                "Failed to access the Leases in %s; retrying every %g s: %s",
                self._client.namespace,
                self._times.period,
                error,
            )
        elif error is None and self._last_error is not None:
            logger.info("Access to the Leases in %s has recovered.", self._client.namespace)
        self._last_error = str(error) if error is not None else None

    async def _watch(self) -> None:
        """Watch the Leases and pass their events to the elector, until cancelled."""
        since: str | None = None
        while True:
            began, error = self._clock.now(), None
            try:
                since = await self._watch_once(since)
            except ApiError as failure:
                since, error = None, failure
                self.elector.on_watch_error(self._clock.now())
                self._handle_outage()
                self._wake.set()
            if error is not None and error.status == 403:
                await self._poll(error)
            elif error is not None or self._clock.now() - began < self._times.period:
                await self._wait_before_rewatch(error)

    async def _watch_once(self, since: str | None) -> str | None:
        """
        Watch the Leases until the server ends the watch, and return the resourceVersion to resume from.

        Raises `ApiError`.
        """
        listed: list[Raw] = []
        watch = self._client.cluster.watch(self._client.scope, since=since, inactivity_timeout=_WATCH_TIMEOUT)
        async with contextlib.aclosing(watch) as batches:
            async for batch in batches:
                if batch is Mark.END_LIST:
                    self._may_watch = True
                    self.elector.listed(listed, self._clock.now())
                elif not isinstance(batch, Mark):
                    since = self._process_events(batch, listed) or since
                self._wake.set()
        return since

    def _process_events(self, batch: Sequence[tuple[EventType | str, Raw]], listed: list[Raw]) -> str | None:
        """Pass Lease watch events to the elector, and return the last resourceVersion that a watch can resume from."""
        version = None
        for type_, body in batch:
            if type_ == EventType.LISTED:
                listed.append(body)
                continue
            version = metadata(body).get("resourceVersion")
            if type_ != EventType.BOOKMARK:
                self.elector.on_watch_event(str(type_), body, self._clock.now())
        return version

    async def _wait_before_rewatch(self, error: ApiError | None) -> None:
        """
        Wait before restarting the watch of the Leases.

        After an error, a leader waits until a renewal gets a response, to avoid loading a struggling server.
        """
        self._responded.clear()
        await self._clock.sleep(self._times.retry_delay(self._random))
        while error is not None and self._holds_lease() and not self._responded.is_set():
            await self._clock.sleep(self._times.period)

    def _holds_lease(self) -> bool:
        return self.elector.status(self._clock.now()).state in (ElectionState.LEADING, ElectionState.SUSPECT)

    async def _poll(self, error: ApiError) -> None:
        """Poll the Leases for a while, because watching them is forbidden. The permission may be granted later."""
        if self._may_watch:
            self._may_watch = False
            logger.warning("Failed to watch the Leases in %s; polling them instead: %s", self._client.namespace, error)
        until = self._clock.now() + _FORBIDDEN_WATCH_RETRY
        while self._clock.now() < until:
            if not self._holds_lease():  # a leader's renewals already detect changes
                self.act(lambda elector, now: elector.request_read(now))
            await self._clock.sleep(self._times.retry_delay(self._random))


def _is_unavailable(error: ApiError) -> bool:
    """Return whether an error means that the API server is unreachable, overloaded or failing (429 or 5xx)."""
    return error.status in (0, 429) or error.status >= 500


async def review_permissions(cluster: ClusterApi, name: str | None, namespace: str, needed: Sequence[str]) -> None:
    """
    Check the RBAC permissions on one Lease, or without `name` on all Leases in the namespace.

    Raises `StartupError` with the rule to add if a permission is missing, or `ApiError` if the check itself fails.
    """
    missing = [verb for verb in needed if not await _may(cluster, verb, name, namespace)]
    if missing:
        what = f"the Lease {namespace}/{name}" if name is not None else f"Leases in {namespace}"
        raise StartupError(
            f"leader election lacks the RBAC permission to {', '.join(missing)} {what}; add this rule to "
            f"a Role in the namespace {namespace}: "
            f"{{apiGroups: [{LEASES.group}], resources: [{LEASES.plural}], "
            f"verbs: [{', '.join(dict.fromkeys((*needed, *RECOMMENDED)))}]}}"
        )


async def _may(cluster: ClusterApi, verb: str, name: str | None, namespace: str) -> bool:
    # RBAC can't restrict create to one name.
    named = name if verb != "create" else None
    try:
        return await is_allowed(cluster, verb, LEASES.group, LEASES.plural, namespace=namespace, name=named)
    except ApiError as error:
        if error.status in (403, 404, 405):
            return True  # access reviews are unavailable, so just try the request
        raise
