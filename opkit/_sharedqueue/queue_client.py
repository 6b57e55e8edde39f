"""
Connect one process to the shared work queue: add entries, claim entries to reconcile, and extend those claims.

A claim reserves an object for one worker until it expires. If claims can't be extended in time, API writes are rejected
and reconciles are cancelled before another worker can take over.
"""

import asyncio
import collections
import contextlib
import functools
import math
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from typing import Any, Protocol

from opkit._core.counters import BackendCounters
from opkit._core.signatures import signature_of
from opkit._core.timing.clock import Clock
from opkit._leaderelection.leader_state import LeaderState, Period
from opkit._logging import get_logger
from opkit._sharedqueue.backend import (
    MAX_EXPIRIES,
    Claim,
    ClaimResult,
    Completion,
    Entry,
    QueueBackend,
    WritesRejectedError,
    shift_times,
)
from opkit._sharedqueue.outbox import CompletionBuffer, Outbox
from opkit.errors import QueueBackendError, QueueBackendUnavailable, describe_for_users

logger = get_logger("opkit.shared_queue")

# Fractions of the claim duration: when unextended reconciles are cancelled, and when they must have ended.
_SURE, _LAST = 0.8, 0.95

# Seconds for cancelled reconciles to end.
_MOMENT = 1.0

# Seconds between maintenance rounds, which extend claims and check the backend.
_MAINTENANCE_INTERVAL = 5.0

# Seconds between counts of the queue's entries.
_COUNTS = 15.0

# The maximum number of failing objects to list. An outage can make all of them fail.
_MAX_FAILURES = 10_000

# Minimum seconds between warnings about a flapping backend.
_WARNING_INTERVAL = 60.0


Step = Callable[[], Awaitable[None]]
"""A function that performs one iteration of a background loop of the queue client. It may raise `QueueBackendError`."""

# Seconds between retries during an outage, and for the final flush at shutdown.
_PAUSE, _FLUSH_TIMEOUT = 0.5, 5.0


class _OtherOperatorError(QueueBackendError):
    """Report that the shared queue has recorded another operator's name, which no retry changes."""


class QueueClientListener(Protocol):
    """Let the shared queue's client pause, cancel and requeue the operator's reconciles."""

    def requeue_all(self) -> None:
        """Queue a reconcile of every cached object, because the shared queue may have lost entries."""

    def pause(self) -> None:
        """Cancel the active reconciles and start no more, because this worker's claims are about to expire."""

    def unpause(self) -> None:
        """Start reconciling again after `pause`, because the shared queue has extended this worker's claims."""

    def handle_stuck_runs(self) -> None:
        """Log, or end the process, if cancelled reconciles go on when another worker may take their objects."""

    def cancel(self, resource: str, uid: str, grace: float) -> None:
        """Stop a reconcile within `grace` seconds, because another worker may have its object."""


class QueueClient:
    """Access the shared queue for all controllers of a process. Create it in the operator's event loop."""

    def __init__(
        self,
        backend: QueueBackend,
        *,
        clock: Clock,
        leader_state: LeaderState,
        hold: float,
        limit: int,
        operator: str,
        holder: str,
        delay: Callable[[int], float],
        listener: QueueClientListener,
        stats: BackendCounters,
        watches: bool = True,
    ) -> None:
        """
        Create the client. `hold` is the seconds for which a claim reserves a shared-queue entry for this worker.

        `limit` is the number of entries to buffer during an outage. `delay` returns the backoff in seconds for a number
        of failures. `watches` means that this process watches the cluster, so it fills the queue and reports its size
        as metrics. `operator` is the name that the queue must have recorded, if it has one.
        """
        self._backend = backend
        self._take: Callable[..., Awaitable[ClaimResult]] = backend.take
        self.splits_priorities = "low_limit" in signature_of(backend.take).parameters
        """Whether the backend can be asked for each priority separately. A custom backend may lack that."""
        self._list_failed: Callable[[int], Awaitable[Sequence[Entry]]] | None = getattr(backend, "failed_entries", None)
        self.lists_failures = self._list_failed is not None
        """Whether the backend can list the entries of failing objects. A custom backend may lack that."""
        self._record_operator: Callable[[str], Awaitable[str]] | None = getattr(backend, "record_operator", None)
        self.failure_listeners: dict[tuple[str, str], Callable[[Sequence[Entry], float], None]] = {}
        """By resource and controller: what gets the failing objects' entries, and the time that the list covers."""
        self._is_counted = False
        self._last_count_took = 0.0
        self._clock = clock
        self._leader_state = leader_state
        self._hold = hold
        self._operator = operator
        self._holder = holder
        self._delay = delay
        self._listener = listener
        self._stats = stats
        self._watches = watches
        self._loop = asyncio.get_running_loop()
        self.outbox = Outbox(backend, clock, limit)
        self._ends = CompletionBuffer(backend, clock, self._ended_late)
        self._holds: dict[tuple[str, str], Claim] = {}
        self._identity: str | None = None
        self._opened, self._begun, self._leaving = asyncio.Event(), asyncio.Event(), asyncio.Event()
        self._maintain_now = asyncio.Event()
        self._timer: asyncio.TimerHandle | None = None
        self._is_paused = False
        self._takers: set[asyncio.Task[None]] = set()
        self.error = "not connected yet"
        """The reason why the backend is unavailable, or an empty string."""
        # By whether the cause is rejected writes, which is logged even if the outage began with a lost connection.
        self._logged: set[bool] = set()
        self._next_warning = {False: -math.inf, True: -math.inf}
        self._failed_senders: set[Step] = set()

    async def run(self) -> None:
        """
        Connect to the shared queue, and keep sending updates and extending claims until cancelled.

        Raises `QueueBackendError` if the configuration is wrong, or the queue is another operator's.
        """
        await self._when_available(self._backend.open)
        self._identity = await self._when_available(self._checked_identity)
        self._mark_available()
        self._opened.set()
        steps: list[Step] = [functools.partial(self._send, sender) for sender in (self.outbox.send, self._ends.send)]
        steps += [self._maintain] + [self._count] * self._watches
        tasks = [self._loop.create_task(self._repeat(step)) for step in steps]
        try:
            await asyncio.gather(*tasks)
        finally:
            for task in tasks:
                task.cancel()

    async def _checked_identity(self) -> str:
        """Return the queue's identity. If that is new, record the operator's name, which may have been lost too."""
        identity = await self._backend.identity()
        if identity == self._identity or self._record_operator is None:  # a custom backend may lack that
            return identity
        if (recorded := await self._record_operator(self._operator)) != self._operator:
            raise _OtherOperatorError(
                f"the shared queue belongs to the operator {recorded!r}, but this one's settings.name is "
                f"{self._operator!r}, and each would drop the other's entries. Give this one its own queue with "
                "--queue-name. Do the same if you have renamed it: a watcher fills the new queue when it starts"
            )
        return identity

    async def _when_available[T](self, call: Callable[[], Awaitable[T]]) -> T:
        while True:
            try:
                return await call()
            except QueueBackendUnavailable as error:
                await self._fail(error)

    async def _send(self, sender: Step) -> None:
        """
        Call `sender` to send one batch of updates to the shared queue, and remember whether it failed.

        An outage counts as over only when each failed sender has succeeded again, and not as soon as reads work.
        """
        try:
            await sender()
        except Exception:
            self._failed_senders.add(sender)
            raise
        if sender in self._failed_senders:
            self._failed_senders.remove(sender)
            self._maintain_now.set()

    def serve(self, fill: Step) -> None:
        """Call `fill` in a loop until shutdown, to prefetch a controller's work."""
        self._takers.add(self._loop.create_task(self._repeat(fill), name="prefetching from the shared queue"))

    def begin(self) -> None:
        """Allow taking entries from the shared queue, because the caches are synced."""
        self._begun.set()

    def leave(self) -> None:
        """Stop taking entries from the shared queue."""
        self._leaving.set()

    async def finish(self) -> None:
        """Send the buffered updates within a time limit, and disconnect. All reconciles must have ended."""
        self.leave()
        if self._opened.is_set():
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_FLUSH_TIMEOUT):
                    await self._flush()
        for task in self._takers:
            task.cancel()
        self._forget_timer()
        if not self._holds:
            self._leader_state.limit(math.inf)  # later writes don't depend on a claim
        with contextlib.suppress(TimeoutError, QueueBackendError):
            async with asyncio.timeout(_FLUSH_TIMEOUT):
                await self._backend.close()

    async def _flush(self) -> None:
        if self._takers:
            await asyncio.wait(self._takers)  # claims in flight must be received, so that they can be released
        await self._ends.sent()
        while True:
            try:
                return await self.outbox.stored()
            except QueueBackendError:
                await self._clock.sleep(_PAUSE)

    async def _repeat(self, step: Step) -> None:
        """Call `step` in a loop once connected, and retry after errors. Prefetch loops end at shutdown."""
        await self._opened.wait()
        while not (self._leaving.is_set() and asyncio.current_task() in self._takers):
            try:
                await step()
            except _OtherOperatorError:
                raise
            except QueueBackendError as error:
                await self._fail(error)
            except Exception as error:  # a custom backend's error, or a bug
                await self._fail(QueueBackendError(f"unexpected error: {describe_for_users(error)}"), error)

    async def _fail(self, error: QueueBackendError, unknown: Exception | None = None) -> None:
        """
        Mark the shared queue as unavailable, log a warning, and sleep before the next attempt.

        Each outage is logged once, and repeated outages at most once a minute. `unknown` is an unexpected exception
        whose traceback is added to the warning.
        """
        now, cause = self._clock.now(), isinstance(error, WritesRejectedError)
        if not self._logged & {cause, True} and now >= self._next_warning[cause]:
            self._logged.add(cause)
            self._next_warning[cause] = now + _WARNING_INTERVAL
            why = str(error).rstrip(".")
            logger.warning("The shared queue can't be used: %s. Retrying; no work is lost.", why, exc_info=unknown)
        self.error, self.outbox.is_unavailable = str(error), True
        self._maintain_now.set()
        await self._clock.sleep(_PAUSE)

    def _mark_available(self) -> None:
        self.error, self.outbox.is_unavailable = "", False
        if self._logged:
            self._logged.clear()
            logger.info("The shared queue has recovered.")

    async def take(self, resource: str, controller: str, limit: int, low_limit: int) -> ClaimResult:
        """
        Wait until this worker may reconcile, then claim due entries from the shared queue. Raises `QueueBackendError`.

        With `splits_priorities`, `limit` is for high priority and `low_limit` for low. Otherwise `limit` is for both.
        """
        if not await self._may_take():
            return ClaimResult(())
        sent, started = self._leader_state.now(), self._clock.now()
        split = {"low_limit": low_limit} if self.splits_priorities else {}
        taken = await self._take(resource, controller, limit, holder=self._holder, hold=self._hold, **split)
        self._stats.takes.observe(self._clock.now() - started)
        if self._leader_state.now() - sent > (1 - _SURE) * self._hold:
            # Release these claims: the response was so slow that they would expire before the others, which were
            # extended.
            for hold in taken.claims:
                self._ends.add(Completion(hold, shift_times(hold.entry, self._clock.now())))
            return ClaimResult((), 0.0)
        is_first = not self._holds
        for hold in taken.claims:
            if (earlier := self._holds.get((resource, hold.entry.request.key))) is not None:
                self._lose(earlier)  # the queue grants no second claim while it knows the first
            self._holds[resource, hold.entry.request.key] = hold
        if is_first and taken.claims:
            self._restart_expiry_timer(sent)  # existing claims expire earlier, so only the first sets the limit
        return taken

    async def _may_take(self) -> bool:
        """Wait until the caches are synced and this process may reconcile. Return `False` if it is shutting down."""
        if self._begun.is_set() and self._leader_state.is_held:
            return not self._leaving.is_set()
        await self._await_until_shutdown(self._begun.wait())
        while not (self._leader_state.is_held or self._leaving.is_set()):
            await self._await_until_shutdown(self._leader_state.wait())
        return not self._leaving.is_set()

    async def wait_for_work(self, resource: str, controller: str, taken: ClaimResult, interrupt: asyncio.Event) -> None:
        """
        Wait until a controller's shared queue may have new work, or until `interrupt` is set.

        `taken` is the last fetch's result. Raises `QueueBackendError`.
        """
        timeout = (
            _MAINTENANCE_INTERVAL if taken.next_in is None else min(max(0.0, taken.next_in), _MAINTENANCE_INTERVAL)
        )
        await self._await_until_shutdown(self._backend.wait(resource, controller, timeout), interrupt.wait())

    async def _await_until_shutdown(self, *waiting: Coroutine[Any, Any, Any]) -> None:
        """Wait until one of the coroutines ends, but return early at shutdown."""
        tasks = {self._loop.create_task(one) for one in (*waiting, self._leaving.wait())}
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()
        for task in done:
            task.result()

    @property
    def puts(self) -> bool:
        """Return whether this process adds entries to the shared queue: it has watches, and is not a standby."""
        return self._watches and self._leader_state.is_open

    @property
    def has_counts(self) -> bool:
        """Return whether the last count of the queue's entries has succeeded, and no outage has begun since."""
        return self._is_counted and not self.error

    def has(self, hold: Claim) -> bool:
        """Return whether this worker's claim on a queue entry is still active."""
        return self._holds.get((hold.entry.resource, hold.entry.request.key)) is hold

    def begin_run(self, uid: str) -> None:
        """Begin the period in which the run of a claimed object may write."""
        self._leader_state.claims[uid] = Period(self._leader_state.period)

    def end_run(self, uid: str) -> None:
        self._leader_state.claims.pop(uid, None)

    def end(self, hold: Claim, again: Entry | None) -> None:
        """
        Release this worker's claim on a shared-queue entry whose reconcile has ended or never started.

        `again` is the object's next entry to queue, such as a retry.
        """
        if self.has(hold):
            del self._holds[hold.entry.resource, hold.entry.request.key]
        self._ends.add(Completion(hold, again))

    def _ended_late(self, end: Completion) -> None:
        """
        Queue an object's next entry (such as a retry) separately, after a reconcile that outlasted its claim.

        The shared queue ignores the result of such a reconcile, including that entry.
        """
        if end.next_entry is not None:
            self.outbox.put(end.next_entry)

    async def _maintain(self) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(min(_MAINTENANCE_INTERVAL, self._hold / 5)):
                await self._maintain_now.wait()
        self._maintain_now.clear()
        await self._extend()
        for entry in await self._backend.reclaim(self._delay_of):
            self._log_expiry(entry)
        identity = await self._checked_identity()
        if self._failed_senders:
            return
        self._mark_available()  # first, because a full outbox rejects entries during an outage
        if identity != self._identity or self.outbox.has_overflowed:
            self.outbox.has_overflowed = False
            if identity != self._identity:
                again = "; queueing all cached objects again" if self._watches else ""
                logger.warning("The shared queue was restarted, restored or emptied%s.", again)
                # Wait one maintenance round, so that every worker notices its lost claims first.
                self._clock.call_at(self._clock.now() + _MAINTENANCE_INTERVAL + _PAUSE, self._listener.requeue_all)
            else:
                self._listener.requeue_all()
            self._identity = identity

    async def _count(self) -> None:
        """Count the shared queue's entries for metrics, then sleep until the next count: longer, if counts are slow."""
        begun = self._clock.now()
        try:
            counts = await self._backend.counts()
            self._stats.counts = {place: (one.due, one.scheduled, one.claimed) for place, one in counts.items()}
            await self._report_failures(begun - _COUNTS)  # this process's newest results may not be stored yet
            self._is_counted = True
        except Exception as error:
            self._is_counted = False
            if not isinstance(error, QueueBackendUnavailable):  # the other loops log an outage
                raise
        took = self._clock.now() - begun if self._is_counted else 0.0  # a timeout says nothing about the cost
        cost = min(took, self._last_count_took, 1.0)  # a single slow count may have waited for an outage to end
        self._last_count_took = took
        await self._clock.sleep(max(_COUNTS, 100 * cost))

    async def _report_failures(self, since: float) -> None:
        if self._list_failed is None:
            return
        failed = collections.defaultdict(list)
        for entry in await self._list_failed(_MAX_FAILURES):
            failed[entry.resource, entry.controller].append(shift_times(entry, self._clock.now()))
        for place, listener in self.failure_listeners.items():
            listener(failed[place], since)

    async def _extend(self) -> None:
        sent, holds = self._leader_state.now(), list(self._holds.values())
        lost = await self._backend.extend(holds, self._hold) if holds else ()
        for hold in filter(self.has, lost):
            self._lose(hold)
        self._restart_expiry_timer(sent)

    def _lose(self, hold: Claim) -> None:
        """Stop the run of a claim that the queue no longer has. It gets as long to end as before an expiry."""
        key = (hold.entry.resource, hold.entry.request.key)
        del self._holds[key]
        self._stats.lost += 1
        self._listener.cancel(*key, max(_MOMENT, (_LAST - _SURE) * self._hold))

    def _restart_expiry_timer(self, sent: float) -> None:
        """
        Restart the expiry timer of this worker's shared-queue claims, because the queue has just granted or extended
        them.

        The timer counts from `sent`, the time when this worker sent that call.
        """
        self._forget_timer()
        if self._holds:
            self._leader_state.limit(sent + _SURE * self._hold)
            start = self._clock.now() - (self._leader_state.now() - sent)
            last = start + _LAST * self._hold
            self._timer = self._clock.call_at(start + _SURE * self._hold, self._pause_before_expiry, last)
        else:
            self._leader_state.limit(math.inf)
        if self._is_paused:
            self._is_paused = False
            self._listener.unpause()

    def _forget_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _pause_before_expiry(self, last: float) -> None:
        """
        Cancel the active reconciles, because this worker could not extend its shared-queue claims and they will soon
        expire.

        `last` is the time by which the reconciles must have ended.
        """
        if self._holds:
            # A process that was suspended is late, but its reconciles still need a moment to end.
            self._timer = self._clock.call_at(max(last, self._clock.now() + _MOMENT), self._call_last)
            self._is_paused = True
            logger.warning(
                "Failed to extend this worker's claims on shared queue entries; cancelling the active reconciles "
                "before another worker takes them over."
            )
            self._listener.pause()

    def _call_last(self) -> None:
        if self._holds:
            self._listener.handle_stuck_runs()

    def _delay_of(self, entry: Entry) -> float:
        return self._delay(entry.expirations - MAX_EXPIRIES + 1)

    def _log_expiry(self, entry: Entry) -> None:
        self._stats.expired += 1
        where = f"{entry.namespace}/{entry.name}" if entry.namespace else entry.name
        if entry.expirations < MAX_EXPIRIES:
            logger.info(
                "A worker's claim on %s %s expired before its reconcile ended; requeued the object for another worker.",
                entry.resource,
                where,
            )
        else:
            logger.warning(
                "%d workers in a row failed to finish %s %s before their claims expired; retrying in "
                "%.0f s. Its handler may be crashing them.",
                entry.expirations,
                entry.resource,
                where,
                entry.request.due,
            )
