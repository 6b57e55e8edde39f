"""
Keep one watch running, and pass its events to a callback in batches, with start and end markers around each list.

The watch resumes from the last resource version if it can, and relists otherwise. Every failure is retried with
backoff. The states and their transitions are:

    listing      (no version)  -> watching when the list is complete; -> waiting when it fails
    watching     (a version)   -> watching when the server ends it cleanly; -> waiting when it fails
    waiting      (a backoff)   -> watching from the last version, after a single failure or any number of 429s
                               -> listing, after several failures, or when the version is too old (410)
"""

import asyncio
import contextlib
import dataclasses
import random
from collections.abc import Callable, Collection
from typing import Literal, NamedTuple

from opkit._core.api.protocol import Batch, ClusterApi, Mark, WatchScope
from opkit._core.api.resource import Resource
from opkit._core.config.settings import WatchSettings
from opkit._core.counters import ResourceCounters
from opkit._core.timing.backoff import TOO_SHORT, Backoff
from opkit._core.timing.clock import Clock
from opkit._logging import get_logger
from opkit.errors import ApiError

logger = get_logger("opkit.watches")

# Relist after this many consecutive watches that end at once without an event. Some servers signal an expired resource
# version this way instead of with 410.
_SUSPICIOUS = 3

# Relist after this many consecutive failures.
_RELIST_AFTER = 2

_ADVICE = {
    401: "the server rejected the credentials; check the kubeconfig or the service account's token",
    403: "RBAC permission is missing; grant list and watch on this resource to the operator's user or service account",
    404: "the server does not serve this resource; apply a CustomResourceDefinition that serves this version",
}


@dataclasses.dataclass(frozen=True, slots=True)
class WatchStatistics:
    """Describe the current state of a watch. Times are in seconds on the monotonic clock."""

    scope: WatchScope
    listed: bool
    """Whether a complete list has been received."""
    last_sign: float
    """The time when the server last accepted the watch, or sent an event or a bookmark."""
    failures: int
    """The number of consecutive failed list or watch requests."""
    problem: str | None
    """The watch's current error message, with advice on how to fix it; `None` as soon as the server responds again."""
    pausing: bool
    """Whether the watch is in backoff before reconnecting."""
    lists: int
    watches: int
    shards: Literal["server", "client"] | None = None
    """
    Whether the API server or opkit (the client) filters out the objects of other replicas' shards.

    This is `None` without sharding, and until the first list shows which.
    """
    is_denied: bool = False
    """Whether the server rejects the credentials, or a permission is missing."""
    is_unserved: bool = False
    """Whether the server does not serve the resource, as after its version is removed from its CRD."""
    is_dynamic: bool = False
    """Whether only a `"*"` needs the watch. Any object or CRD can cause one, so it does not count for readiness."""


class SyncState(NamedTuple):
    """Describe what a watch means for readiness. The watches of a resource in many namespaces share a few states."""

    resource: Resource
    has_namespace: bool
    is_listed: bool
    is_denied: bool

    @classmethod
    def of(cls, watch: WatchStatistics) -> SyncState:
        """Return the state of a watch. As with a missing CRD, readiness does not wait for a removed version."""
        return cls(
            watch.scope.resource, bool(watch.scope.namespace), watch.listed or watch.is_unserved, watch.is_denied
        )


def blocking_states(states: Collection[SyncState]) -> set[SyncState]:
    """Return the states without a first list, except denied ones whose resource is listed in another namespace."""
    listed = {state.resource for state in states if state.is_listed}
    return {
        state
        for state in states
        if not state.is_listed and not (state.is_denied and state.has_namespace and state.resource in listed)
    }


def blocking_readiness(watches: Collection[WatchStatistics]) -> list[WatchStatistics]:
    """Return the watches that keep the operator from being ready."""
    watches = [watch for watch in watches if not watch.is_dynamic]
    blocking = blocking_states(set(map(SyncState.of, watches)))
    return [watch for watch in watches if SyncState.of(watch) in blocking]


class Reflector:
    """List and watch a resource in one namespace, or in the whole cluster."""

    _shards: Literal["server", "client"] | None = None

    def __init__(
        self,
        scope: WatchScope,
        *,
        cluster: ClusterApi,
        clock: Clock,
        random: random.Random,
        settings: WatchSettings,
        sink: Callable[[Batch], None],
        stats: ResourceCounters | None = None,
        on_progress: Callable[[], None] = lambda: None,
        is_continuation: bool = False,
        is_dynamic: bool = False,
    ) -> None:
        """
        Create the reflector.

        `is_continuation` means that the cache already has objects from an earlier watch. The first list then bypasses
        the API server's watch cache, which could return older states of them.
        """
        self.scope = scope
        self.is_dynamic = is_dynamic
        self._cluster = cluster
        self._clock = clock
        self._settings = settings
        self._sink = sink
        self._stats = stats or ResourceCounters()
        self._on_progress = on_progress
        self._version: str | None = None
        self._listed = False
        self._is_list_incomplete = False
        self._has_list_failed = False
        self._is_broken = True
        self._nothing_seen = not is_continuation
        self._last_sign = clock.now()
        self._backoff = Backoff(settings.reconnect_backoff, random.random)
        self._throttled = 0
        """How many of the consecutive failures were 429 responses."""
        self._empty = 0
        self._just_listed = False
        self._pausing = False
        self._reported: int | None = None
        self._problem: str | None = None
        self._lists = 0
        self._watches = 0
        self._interruption: asyncio.Timeout | None = None
        self._must_relist = False

    @property
    def is_synced(self) -> bool:
        """Return whether the cache holds a complete list, and no later list has failed."""
        return self._listed and not self._has_list_failed

    @property
    def is_unserved(self) -> bool:
        """Return whether the last request has failed because the server does not serve the resource."""
        return self._reported == 404

    def is_watching(self) -> bool:
        """Return whether the cache is complete and receives changes, as far as the reflector can tell."""
        return not (self._is_broken or self._is_list_incomplete)

    async def run(self) -> None:
        """List and watch until cancelled."""
        while True:
            if self._must_relist:
                self._must_relist, self._version = False, None
            with contextlib.suppress(TimeoutError):  # `relist` has interrupted the attempt
                async with asyncio.timeout(None) as self._interruption:
                    try:
                        await self._attempt()
                    finally:
                        self._interruption = None

    def relist(self) -> None:
        """Abandon the current request or backoff, and list again. Nothing more from that request reaches the cache."""
        self._must_relist, self._nothing_seen, self._is_list_incomplete = True, False, True
        if self._interruption is not None:
            self._clock.call_at(self._clock.now(), self._interrupt)

    def _interrupt(self) -> None:
        if self._must_relist and self._interruption is not None:
            self._interruption.reschedule(0)
            self._interruption = None

    async def _attempt(self) -> None:
        """Connect once, and wait for the backoff when the connection has ended."""
        started = self._clock.now()
        try:
            has_events = await self._connect()
        except ApiError as error:
            await self._fail(error, self._clock.now() - started)
        except Exception as error:
            logger.exception("The watch of %s failed with an unexpected error.", self.scope)
            await self._fail(ApiError(str(error), status=500), self._clock.now() - started)
        else:
            if not self._must_relist:
                await self._end(self._clock.now() - started, has_events)

    async def _connect(self) -> bool:
        """Watch, after a list if there is no version to resume from. Return whether any event arrived."""
        since, has_events = self._version, False
        self._is_list_incomplete = since is None
        if since is None:
            self._lists += 1
            self._stats.lists += 1
        else:
            self._watches += 1
        # Even if the user accepts a stale list, our cache must not go back in time. Try it only once, because the
        # server's cache may be the cause of a failure.
        cached = self._settings.cached_first_list and self._nothing_seen and not self._backoff.failures
        async with contextlib.aclosing(
            self._cluster.watch(
                self._next_scope(), since=since, cached=cached, inactivity_timeout=self._settings.inactivity_timeout
            )
        ) as batches:
            async for batch in batches:
                if self._must_relist:
                    break
                if batch is not Mark.BEGIN_LIST:  # this mark precedes the request
                    self._last_sign, self._problem = self._clock.now(), None
                has_events = self._forward_batch(batch) or has_events
        return has_events

    def _next_scope(self) -> WatchScope:
        """Return the resource, namespace and selectors for the next list or watch request."""
        return self.scope

    def _forward_batch(self, batch: Batch) -> bool:
        """Forward a batch, and record its version. Return whether it is from the watch, and not a list."""
        self._sink(batch)
        if isinstance(batch, Mark):
            self._just_listed = batch is Mark.END_LIST
            if batch is Mark.BEGIN_LIST:
                # If this list is interrupted, resuming from the old version would miss the remaining objects.
                self._version = None
            else:
                self._listed, self._is_list_incomplete, self._has_list_failed = True, False, False
                # After a reported failure, a list does not prove that the watch request will succeed.
                self._is_broken = self._reported is not None
                self._on_progress()
            return False
        if batch:
            self._nothing_seen = False
            type_, raw = batch[-1]
            # Resume from the last event or bookmark. The versions of listed objects are not ordered.
            if type_ != "LISTED" and isinstance(raw, dict):
                self._version = (raw.get("metadata") or {}).get("resourceVersion") or self._version
        # The list's version arrives as a bookmark right after the list, before the watch request is sent.
        alive = bool(batch) and not self._just_listed and batch[-1][0] != "LISTED"
        self._just_listed = False
        # An accepted watch resolves a 401, 403 or 404. Other failures can also arrive as events, and need more proof.
        is_accepted = not batch and not self._is_list_incomplete
        if alive or is_accepted:
            self._is_broken = False
        if self._reported is not None and (alive or (is_accepted and self._reported in _ADVICE)):
            self._report_recovery()
        return alive

    def _report_recovery(self) -> None:
        if self._reported is not None:
            self._reported = None
            logger.info("The watch of %s has recovered.", self.scope)
            self._on_progress()

    async def _end(self, lasted: float, has_events: bool) -> None:
        """Handle a watch that the server ended cleanly. Relist if watches keep ending immediately without events."""
        pause = self._backoff.ended(lasted)
        self._is_broken = self._is_broken or pause > 0
        if lasted >= TOO_SHORT:
            self._report_recovery()  # an idle watch gives no other sign of health
        self._empty = 0 if has_events or lasted >= TOO_SHORT else self._empty + 1
        if self._empty >= _SUSPICIOUS:
            self._empty, self._version = 0, None
        await self._pause(pause)

    async def _fail(self, error: ApiError, lasted: float) -> None:
        self._is_broken = True
        pause = self._backoff.failed(lasted, at_least=error.retry_after)
        self._stats.failures[self._reason_of(error, lasted)] += 1
        # A 429 says nothing about the version, and a list is the most expensive request for an overloaded server.
        self._throttled = (self._throttled if self._backoff.failures > 1 else 0) + (error.status == 429)
        failures = self._backoff.failures - self._throttled
        if error.status == 410:
            self._version = None
            if self._backoff.failures == 1:
                return  # an expired version is normal: relist at once
        elif (failures >= _RELIST_AFTER and error.status != 429) or _is_version_too_new(error):
            self._version = None
        self._has_list_failed = self._is_list_incomplete
        self._report(error)
        self._on_progress()
        await self._pause(pause)

    def _reason_of(self, error: ApiError, lasted: float) -> str:
        """Return the metric label for the reason why a watch failed: `expired`, `silent` or `error`."""
        if error.status == 410:
            return "expired"
        silence = min(lasted, self._clock.now() - self._last_sign)
        return "silent" if silence >= self._settings.inactivity_timeout else "error"

    def _report(self, error: ApiError) -> None:
        """Log a watch failure when it first occurs, and again when its HTTP status code changes."""
        advice = _ADVICE.get(error.status)
        problem = f"{advice} ({error})" if advice else str(error)
        if error.status == self._reported:
            self._problem = problem
            logger.debug("The watch of %s failed again: %s", self.scope, error)
            return
        # A dynamic kind's CRD is often new, and the server then rejects the first list with 429.
        if self._backoff.failures < 2 and error.status not in _ADVICE and (self._listed or self.is_dynamic):
            logger.debug("The watch of %s was interrupted: %s", self.scope, error)
            return
        self._reported, self._problem = error.status, problem
        logger.warning("Failed to watch %s: %s. Retrying.", self.scope, problem)

    async def _pause(self, seconds: float) -> None:
        self._pausing = True
        try:
            await self._clock.sleep(seconds)
        finally:
            self._pausing = False

    def statistics(self) -> WatchStatistics:
        return WatchStatistics(
            scope=self.scope,
            listed=self._listed,
            last_sign=self._last_sign,
            failures=self._backoff.failures,
            problem=self._problem,
            pausing=self._pausing,
            lists=self._lists,
            watches=self._watches,
            shards=self._shards,
            is_denied=self._reported in (401, 403),
            is_unserved=self.is_unserved,
            is_dynamic=self.is_dynamic,
        )


def _is_version_too_new(error: ApiError) -> bool:
    """Return whether the server lacks a version, as after a restore of etcd. Only a new list helps."""
    return "too large resource version" in error.message.lower()
