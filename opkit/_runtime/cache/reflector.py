"""
The stream: one watch, kept alive.

Takes a scope; gives batches of events, with marks around each complete list, to whoever is given as `sink`. Goes on
from the last version where it can and lists again where it must; whatever fails, it starts again after a while, for
as long as it is served (semantics: 1.8). Never knows handlers or queues.

The states of one connection, and what may follow:

    listing      (no version)  -> watching when the list is complete; -> waiting when it fails
    watching     (a version)   -> watching when the server ends it cleanly; -> waiting when it fails
    waiting      (a backoff)   -> watching from the last version, after one failure in a row
                               -> listing, after several, or when the version is too old (410)
"""

from __future__ import annotations

import contextlib
import dataclasses
import logging
import random
from collections.abc import Callable
from typing import Literal

from opkit._core.api.protocol import Batch, ClusterApi, Mark, WatchScope
from opkit._core.config.settings import WatchSettings
from opkit._core.counters import ResourceCounters
from opkit._core.timing.backoff import TOO_SHORT, Backoff
from opkit._core.timing.clock import Clock
from opkit.errors import ApiError

logger = logging.getLogger("opkit.stream")

# Watches in a row that end at once without having shown anything. Some servers say by them that a version is too old,
# instead of 410.
_SUSPICIOUS = 3

# Failures in a row after which the version is given up, and the state is listed anew.
_RELIST_AFTER = 2

_ADVICE = {
    401: "the server refuses the credentials; check the kubeconfig, or the service account's token",
    403: "permission is missing; grant list and watch on it to the operator's user or service account",
    404: "the server does not serve it (any more); apply its CustomResourceDefinition",
}


@dataclasses.dataclass(frozen=True, slots=True)
class WatchStatistics:
    """A snapshot of a stream. Times are the clock's monotonic seconds."""

    scope: WatchScope
    listed: bool
    """A complete list has been seen."""
    last_sign: float
    """When the server last accepted the watch, or sent an event or a bookmark."""
    failures: int
    """In a row, up to now."""
    problem: str | None
    """What is wrong with it and what helps, as the log has it; `None` as soon as something comes again."""
    pausing: bool
    """It waits before it connects again."""
    lists: int
    watches: int
    shards: Literal["server", "client"] | None = None
    """Who leaves out what other replicas have; `None`: nobody does, or nobody knows yet."""
    is_denied: bool = False
    """Whether the server rejects the credentials, or a permission is missing."""


class Reflector:
    """One scope's stream."""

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
        goes_on: bool = False,
    ) -> None:
        """With `goes_on`, the first list must be current: an older one could undo what is already known."""
        self.scope = scope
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
        self._nothing_seen = not goes_on
        self._last_sign = clock.now()
        self._pacing = Backoff(settings.reconnect_backoff, random.random)
        self._empty = 0
        self._just_listed = False
        self._pausing = False
        self._reported: int | None = None
        self._problem: str | None = None
        self._lists = 0
        self._watches = 0

    @property
    def is_synced(self) -> bool:
        """Return whether the objects that runs can ask for have been listed, and no later list has failed."""
        return self._listed and not self._has_list_failed

    async def run(self) -> None:
        """Stream until cancelled. Nothing else ends it."""
        while True:
            started, shown = self._clock.now(), False
            try:
                shown = await self._connect()
            except ApiError as error:
                await self._fail(error, self._clock.now() - started)
            except Exception as error:
                logger.exception("The stream of %s failed with an unexpected error.", self.scope)
                await self._fail(ApiError(str(error), status=500), self._clock.now() - started)
            else:
                await self._end(self._clock.now() - started, shown)

    async def _connect(self) -> bool:
        """One connection: a list if there is no version to go on from, then a watch. Whether it showed anything."""
        since, shown = self._version, False
        self._is_list_incomplete = since is None
        if since is None:
            self._lists += 1
            self._stats.lists += 1
        else:
            self._watches += 1
        # What lags behind can't take back what was seen before only as long as nothing was. And it is tried once: the
        # cache may be what is wrong.
        cached = self._settings.cached_first_list and self._nothing_seen and not self._pacing.failures
        async with contextlib.aclosing(
            self._cluster.watch(
                self._next_scope(), since=since, cached=cached, patience=self._settings.inactivity_timeout
            )
        ) as batches:
            async for batch in batches:
                self._last_sign = self._clock.now()
                if batch is not Mark.BEGIN_LIST:  # which comes before the server has been asked
                    self._problem = None
                shown = self._take(batch) or shown
        return shown

    def _next_scope(self) -> WatchScope:
        """What the next connection is to cover."""
        return self.scope

    def _take(self, batch: Batch) -> bool:
        """Pass a batch on; whether it showed that the watch is alive, not only the list before it."""
        self._sink(batch)
        if isinstance(batch, Mark):
            self._just_listed = batch is Mark.END_LIST
            if batch is Mark.BEGIN_LIST:
                # If this list breaks off, watching on from the old version would lose what it has not shown yet.
                self._version = None
            else:
                self._listed, self._is_list_incomplete, self._has_list_failed = True, False, False
                self._on_progress()
            return False
        if batch:
            self._nothing_seen = False
            type_, raw = batch[-1]
            # The version of the last event or bookmark is where to go on. Those of listed objects are not.
            if type_ != "LISTED" and isinstance(raw, dict):
                self._version = (raw.get("metadata") or {}).get("resourceVersion") or self._version
        # The version of the list comes as a bookmark right after it, before the watch is even asked for.
        alive = bool(batch) and not self._just_listed and batch[-1][0] != "LISTED"
        self._just_listed = False
        # Acceptance ends a 401, 403 or 404. Other failures can also come as an event, and need more proof.
        is_accepted = not batch and not self._is_list_incomplete
        if alive or (is_accepted and self._reported in _ADVICE):
            self._report_recovery()
        return alive

    def _report_recovery(self) -> None:
        if self._reported is not None:
            self._reported = None
            logger.info("%s is watched again.", self.scope)

    async def _end(self, lasted: float, shown: bool) -> None:
        """The server ended the stream cleanly: go on, unless this looks like a refusal without words."""
        pause = self._pacing.ended(lasted)
        if lasted >= TOO_SHORT:
            self._report_recovery()  # a quiet watch gives no other sign
        self._empty = 0 if shown or lasted >= TOO_SHORT else self._empty + 1
        if self._empty >= _SUSPICIOUS:
            self._empty, self._version = 0, None
        await self._pause(pause)

    async def _fail(self, error: ApiError, lasted: float) -> None:
        pause = self._pacing.failed(lasted, at_least=error.retry_after)
        self._stats.failures[self._reason_of(error)] += 1
        if error.status == 410:
            self._version = None
            if self._pacing.failures == 1:
                return  # nothing is wrong with a version that has grown old: list at once
        elif self._pacing.failures >= _RELIST_AFTER or _is_of_the_future(error):
            self._version = None
        self._has_list_failed = self._is_list_incomplete
        self._report(error)
        self._on_progress()
        await self._pause(pause)

    def _reason_of(self, error: ApiError) -> str:
        """The kind of a failure, in one word."""
        if error.status == 410:
            return "expired"
        return "silent" if self._clock.now() - self._last_sign >= self._settings.inactivity_timeout else "error"

    def _report(self, error: ApiError) -> None:
        """Say what is wrong once, and again when it becomes something else."""
        advice = _ADVICE.get(error.status)
        problem = f"{advice} ({error})" if advice else str(error)
        if error.status == self._reported:
            self._problem = problem
            logger.debug("The stream of %s failed again: %s", self.scope, error)
            return
        if self._pacing.failures < 2 and error.status not in _ADVICE and self._listed:
            logger.debug("The stream of %s was interrupted: %s", self.scope, error)
            return
        self._reported, self._problem = error.status, problem
        logger.warning("%s can't be watched: %s. Retrying until it works.", self.scope, problem)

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
            failures=self._pacing.failures,
            problem=self._problem,
            pausing=self._pausing,
            lists=self._lists,
            watches=self._watches,
            shards=self._shards,
            is_denied=self._reported in (401, 403),
        )


def _is_of_the_future(error: ApiError) -> bool:
    """Whether the server has never come to the version that was asked for: it was set back, and only a list helps."""
    return "too large resource version" in error.message.lower()
