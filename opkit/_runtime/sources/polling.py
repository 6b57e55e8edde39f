"""
Poll external state on a timer, and reconcile the objects whose value has changed.

An object is polled when it is first seen, and again right after each reconcile. The first poll after a reconcile sets
the baseline that later values are compared with. If that poll starts more than a second after the reconcile, its value
may include an external change, so it is compared with the value from before the reconcile.

A failing poll backs off without affecting other objects. Event filters don't apply to polled values, and a standby
replica does not poll.
"""

import asyncio
import contextlib
import copy
import dataclasses
import heapq
import itertools
import logging
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from opkit import _tracing
from opkit._core.api.body import Raw, identity, is_deleting, metadata, reference
from opkit._core.api.resource import TrackedResource
from opkit._core.reconcile.report import Outcome
from opkit._core.reconcile.triggers import Trigger
from opkit._core.timing.backoff import TokenBucket, exponential
from opkit._logging import get_logger
from opkit._registry.plan.parts import Poll
from opkit._runtime.handlers.background import begin_background_call
from opkit._runtime.handlers.failures import describe_failure, describe_failure_for_users
from opkit._runtime.handlers.run import Calls, ObjectSource, Source
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.handlers.values import Stopping
from opkit._runtime.resource.selection import Selection
from opkit._runtime.scheduling.scheduler import Scheduler
from opkit._runtime.sources.secondary import named
from opkit._workqueue.coordinator import LONG_RUN, Coordinator
from opkit.errors import describe

# A poll that starts within this many seconds after a reconcile is assumed to show the state that the reconcile left.
_AT_ONCE = 1.0

_UNKNOWN = sentinel("_UNKNOWN")

Moment = tuple[float, int]
"""A monotonic time, and a sequence number that orders simultaneous events."""


@dataclasses.dataclass(eq=False, slots=True)
class PolledValues:
    """Track the values that a poll handler returned for one object."""

    baseline: Any = _UNKNOWN
    """The value that shows a change: the one polled after the last reconcile, or else the first."""
    polled: Any = _UNKNOWN
    """The latest polled value."""
    ended: Moment | None = None
    """When the object's last reconcile ended, until a later poll has set the baseline."""
    failed: bool = False
    """Whether the poll handler has failed, or was in backoff, since the object's last reconcile."""
    is_initial: bool = False
    """Whether the object existed before this process handled it, so that its first value is not known to be new."""

    def note_run(self, now: Moment, *, is_in_backoff: bool = False) -> None:
        """
        Record the end of a reconcile, so that the next polled value becomes the one that later polls are compared with.

        `is_in_backoff` means that the poll handler is failing, so that poll will be late and may include an external
        change.
        """
        self.ended, self.failed = now, is_in_backoff

    def note_queued(self) -> None:
        """
        Compare future polls with the latest polled value, because a reconcile for that value was just queued.

        This is for a shared queue, where another worker may do the reconcile and its end is not reported here.
        """
        self.baseline = self.polled

    def note_failure(self) -> None:
        self.failed = True

    def take(self, value: Any, begun: Moment) -> bool:
        """Record the result of a poll that started at `begun`, and return whether it has changed."""
        value = copy.deepcopy(value)  # the user may modify it later
        before, self.polled = self.polled, value
        if self.ended is None:
            if self.baseline is _UNKNOWN:
                self.baseline = value
                return False
            return not is_same(value, self.baseline)
        if begun < self.ended:
            return False  # the poll predates the end of the reconcile, so it is no baseline
        at_once = begun[0] - self.ended[0] <= _AT_ONCE and not self.failed
        self.baseline, self.ended = value, None
        if at_once:
            return False
        # Compare with the value from before the reconcile. Without one, a failed poll may have hidden a change.
        return self.failed if before is _UNKNOWN else not is_same(value, before)


def is_same(one: Any, other: Any) -> bool:
    """Return whether two values are equal. Values that can't be compared count as different."""
    try:
        return bool(one == other)
    except Exception:
        return False


logger = get_logger("opkit.polling")

# The maximum backoff of a failing poll in seconds, unless its interval is longer.
_LONGEST_PAUSE = 600.0

# The timeout of one object's poll in seconds, unless its interval is longer. It occupies a concurrency slot.
_LONGEST_FETCH = 60.0

# The least number of seconds that a poll for all objects may take.
_SHORTEST_TIMEOUT_FOR_ALL = 600.0

# One extra poll is allowed per this fraction of the interval.
_EXTRA_SHARE = 0.1
# The number of extra polls that may follow reconciles in a burst.
_EXTRA_BURST = 10

# Maximum seconds that a poll covering all objects waits for active reconciles to finish.
_CALM = 1.0

_MISSING = sentinel("_MISSING")

_ALL = ""
"""The key that replaces an object's UID in the schedule, when one poll handler call covers all objects."""


@dataclasses.dataclass(eq=False, slots=True)
class _Schedule:
    """Store when a poll is next due and how it has failed, for one object or for one call that covers all."""

    due: float
    allowance: TokenBucket
    failures: int = 0
    error: str = ""
    public_error: str = ""
    """The last error as `/healthz` shows it."""
    is_running: bool = False
    is_repeat_requested: bool = False
    """Whether another poll was requested while this one was running."""


class Poller:
    """Call one `@opkit.poll` handler on a timer, and reconcile the objects for which its result has changed."""

    def __init__(
        self,
        poll: Poll,
        *,
        resource: TrackedResource,
        selection: Selection,
        schedulers: Sequence[Scheduler],
        coordinator: Coordinator,
        runtime: Runtime,
    ) -> None:
        self.name = (
            f"{poll.handler.name} for {resource.current.kind_name}" if poll.of.is_wildcard else poll.handler.name
        )
        self._poll = poll
        self._resource = resource
        self._selection = selection
        self._schedulers = schedulers
        self._coordinator = coordinator
        self._runtime = runtime
        self._polled: dict[str, PolledValues] = {}
        self._schedules: dict[str, _Schedule] = {}
        self._heap: list[tuple[float, int, str]] = []
        self._serial = itertools.count()
        self._running: set[asyncio.Task[None]] = set()
        self._wake = asyncio.Event()
        self._stopping = Stopping()

    def state(self, *, is_public: bool) -> str:
        """Return `ok`, or the error of a poll that is currently failing."""
        failing = (schedule for schedule in self._schedules.values() if schedule.failures)
        return next((schedule.public_error if is_public else schedule.error for schedule in failing), "ok")

    async def run(self) -> None:
        """Call the poll handler whenever it is due, until cancelled."""
        for selector in self._selection.selectors:
            for uid in selector.store:
                self.note_first_seen(uid, is_initial=True)
        if not self._poll.each:
            self._request_poll(_ALL)
        try:
            while True:
                await self._runtime.leader_state.wait()
                self._wake.clear()
                self._start_due()
                await self._wait()
        finally:
            self._stopping.set()
            await self._end_calls()

    async def _end_calls(self) -> None:
        """Cancel the active poll calls, and wait for their cleanup."""
        for task in self._running:
            task.cancel()
        if self._running:
            try:
                await asyncio.wait(self._running)
            except asyncio.CancelledError:  # cancelled again: the grace period is over
                await self._end_calls()
                raise

    def note_first_seen(self, uid: str, *, is_initial: bool) -> None:
        """Schedule an immediate poll handler call for an object that is seen for the first time."""
        if uid not in self._polled:
            self._polled[uid] = PolledValues(is_initial=is_initial)
            self._request_poll(uid if self._poll.each else _ALL)

    def note_run(self, uid: str) -> None:
        """Poll an object again after its reconcile, to get the value that later polls are compared with."""
        values, key = self._polled.get(uid), uid if self._poll.each else _ALL
        if values is not None:
            values.note_run(self._moment(), is_in_backoff=self._schedules[key].failures > 0)
            self._request_poll(key)

    def _moment(self) -> Moment:
        return self._runtime.clock.now(), next(self._serial)

    def _request_poll(self, key: str) -> None:
        """Schedule a poll as early as its backoff and rate limit allow."""
        now = self._runtime.clock.now()
        schedule = self._schedules.get(key)
        if schedule is None:
            schedule = self._schedules[key] = _Schedule(
                now, TokenBucket(_EXTRA_BURST, self._poll.interval * _EXTRA_SHARE)
            )
        elif schedule.is_running:
            schedule.is_repeat_requested = True
            return
        elif schedule.failures:
            return
        else:
            before, schedule.due = schedule.due, min(schedule.due, now + schedule.allowance.wait(now))
            if schedule.due == before:
                return  # already scheduled for that time
        self._enter(key, schedule)

    def _enter(self, key: str, schedule: _Schedule) -> None:
        heapq.heappush(self._heap, (schedule.due, next(self._serial), key))
        self._wake.set()

    def _start_due(self) -> None:
        """Start the polls that are due, up to `parallel.limit` at once."""
        now = self._runtime.clock.now()
        while self._heap and self._heap[0][0] <= now and len(self._running) < self._runtime.settings.parallel.limit:
            due, _, key = heapq.heappop(self._heap)
            schedule = self._schedules.get(key)
            if schedule is None or schedule.is_running or schedule.due != due:
                continue  # a stale entry: rescheduled, or already running
            raw = self._body(key) if key != _ALL else None
            if key != _ALL and raw is None:
                self._forget(key)
                continue
            if raw is not None and self._is_paused(raw):
                schedule.failures, schedule.error = 0, ""
                self._schedule_next(key, schedule)
                continue
            schedule.is_running = True
            schedule.allowance.take(now)
            task = self._runtime.loop.create_task(
                self._poll_once(key, schedule, raw), name=f"poll {self.name} {key}".strip()
            )
            self._running.add(task)
            task.add_done_callback(self._end)

    def _end(self, task: asyncio.Task[None]) -> None:
        self._running.discard(task)
        self._wake.set()

    async def _wait(self) -> None:
        """Wait until a poll handler call is due, is requested, or ends."""
        has_capacity = len(self._running) < self._runtime.settings.parallel.limit
        timer = None
        if self._heap and has_capacity:
            timer = self._runtime.clock.call_at(self._heap[0][0], self._wake.set)
        try:
            await self._wake.wait()
        finally:
            if timer is not None:
                timer.cancel()

    async def _poll_once(self, key: str, schedule: _Schedule, raw: Raw | None) -> None:
        with self._span(schedule, raw):
            try:
                await (self._fetch_all(schedule) if raw is None else self._fetch(key, raw))
            except BaseException as error:
                # No exception may stop the operator. Anything but our own cancellation is a failure of the poll.
                if isinstance(error, asyncio.CancelledError) and self._stopping.is_set():
                    raise
                _tracing.note_outcome(Outcome.FAILURE, error)
                self._fail(key, schedule, raw, error)
            else:
                _tracing.note_outcome(Outcome.SUCCESS)
                schedule.failures, schedule.error = 0, ""
        schedule.is_running = False
        self._schedule_next(key, schedule)  # a deleted object is noticed when its next poll is due

    def _span(self, schedule: _Schedule, raw: Raw | None) -> contextlib.AbstractContextManager[None]:
        if not _tracing.is_enabled():
            return contextlib.nullcontext()
        resource = self._resource.current
        attributes = _tracing.object_attributes(resource.api_version, resource.kind, metadata(raw or {}))
        return _tracing.root_span(f"poll {self.name}", {**attributes, "opkit.attempt": schedule.failures + 1})

    def _schedule_next(self, key: str, schedule: _Schedule) -> None:
        now = self._runtime.clock.now()
        is_extra = schedule.is_repeat_requested and not schedule.failures
        schedule.due = now + (schedule.allowance.wait(now) if is_extra else self._pause(schedule))
        schedule.is_repeat_requested = False
        self._enter(key, schedule)

    def _pause(self, schedule: _Schedule) -> float:
        interval = self._poll.interval
        return exponential(interval, schedule.failures, max(interval, _LONGEST_PAUSE))

    def _fail(self, key: str, schedule: _Schedule, raw: Raw | None, error: BaseException) -> None:
        schedule.failures += 1
        described = describe_failure(error, raw)
        is_new_error, schedule.error = described != schedule.error, described
        schedule.public_error = describe_failure_for_users(error, raw)
        for uid in self._polled if key == _ALL else [key]:
            self._polled[uid].note_failure()
        logger.log(
            logging.ERROR if is_new_error else logging.DEBUG,
            "The poll %s%s failed and will be retried in %g s: %s",
            self.name,
            f" of {reference(raw)}" if raw is not None else "",
            self._pause(schedule),
            described,
            exc_info=error if is_new_error else None,
        )

    def _forget(self, uid: str) -> None:
        self._schedules.pop(uid, None)
        self._polled.pop(uid, None)

    async def _fetch(self, uid: str, raw: Raw) -> None:
        begun = self._moment()
        async with asyncio.timeout(max(_LONGEST_FETCH, self._poll.interval)):
            value = await self._call(raw)
        self._take(uid, value, begun)

    def _timeout_for_all(self) -> float | None:
        """Return the timeout of a poll for all objects. A short one that is meant for one reconcile does not apply."""
        configured = self._runtime.settings.reconcile.timeout
        return None if configured is None else max(_SHORTEST_TIMEOUT_FOR_ALL, configured, self._poll.interval)

    def _warn_of_long_poll(self) -> None:
        logger.warning("The poll %s has been running for %g minutes.", self.name, LONG_RUN / 60)

    async def _fetch_all(self, schedule: _Schedule) -> None:
        # Let a burst of reconciles finish, such as at startup, so that one poll covers them all.
        await self._coordinator.wait_idle(_CALM)
        begun, schedule.is_repeat_requested = self._moment(), False
        warning = self._runtime.clock.call_at(self._runtime.clock.now() + LONG_RUN, self._warn_of_long_poll)
        timeout = self._timeout_for_all()
        limit = asyncio.timeout(timeout)
        try:
            async with limit:
                result = await self._call(None)
        except TimeoutError as error:
            if limit.expired():
                raise TimeoutError(f"took longer than {timeout:g} s; see settings.reconcile.timeout") from error
            raise
        finally:
            warning.cancel()
        if not isinstance(result, Mapping):
            raise TypeError(f"a poll must return a mapping of primary objects to values, not {type(result).__name__}")
        values = dict(self._named(result))
        for uid in list(self._polled):
            raw = self._body(uid)
            if raw is None:
                self._polled.pop(uid)
                continue
            if self._is_paused(raw):
                continue
            meta = metadata(raw)
            self._take(uid, values.get((meta.get("namespace"), str(meta.get("name"))), _MISSING), begun)

    def _named(self, result: Mapping[Any, Any]) -> Iterator[tuple[tuple[str | None, str], Any]]:
        """Yield a poll handler's results, keyed by namespace and name. An invalid key is logged and skipped."""
        for primary, value in result.items():
            try:
                for key in named(primary, "default", namespaced=self._resource.current.namespaced):
                    yield key, value
            except TypeError as error:
                logger.error("The poll %s returned a key that names no primary object: %s", self.name, error)

    def _take(self, uid: str, value: Any, begun: Moment) -> None:
        try:
            can_wait = self._polled[uid].is_initial and self._polled[uid].polled is _UNKNOWN
            is_changed = self._polled[uid].take(None if value is _MISSING else (value,), begun)
        except Exception as error:  # a value that can't be copied
            logger.error("The value that the poll %s returned can't be stored: %s", self.name, describe(error))
            return
        if is_changed:
            for scheduler in self._schedulers:
                if scheduler.schedule(uid, 0.0, Trigger.POLL, low=can_wait) and not scheduler.runs_here:
                    self._polled[uid].note_queued()

    def _is_paused(self, raw: Raw) -> bool:
        """Return whether an object meets the `when=` condition of no controller that selects it."""
        selectors = (selector for selector in self._selection.selectors if selector.wants(raw))
        return not any(is_deleting(raw) or selector.filters.admits(raw).accepted for selector in selectors)

    def _body(self, uid: str) -> Raw | None:
        """Return an object's newest body, if a controller on this replica handles it."""
        for selector in self._selection.selectors:
            raw = selector.store.get(uid)
            if raw is not None and selector.view.matches(raw) and self._selection.is_ours(raw):
                return raw
        return None

    async def _call(self, raw: Raw | None) -> Any:
        handler, runtime, calls = self._poll.handler, self._runtime, Calls()
        arguments: dict[str, Any] = {
            "settings": runtime.settings,
            "memo": runtime.memo,
            "logger": logger,
            "stopping": self._stopping,
            "cluster": begin_background_call(runtime, handler, runtime.leader_state.period, calls, raw),
        }
        source: Source
        if raw is None:
            if self._poll.of.is_wildcard:
                arguments["resource"] = self._resource.current
            source = Source(self.name, **arguments)
        else:
            source = ObjectSource(raw, self._resource.current, f"{self.name} on {reference(raw)}", **arguments)
        is_retry = self._schedules[_ALL if raw is None else identity(raw)].failures > 0
        if is_retry and source.what in runtime.invoker.pool.activities.working():
            raise TimeoutError("its previous call is still running in a thread; give blocking calls a timeout")
        source.calls = calls
        return await runtime.invoker.call(handler, source)
