"""
Hand objects over between replicas when the shard assignment changes.

The replica releases lost shards and takes over new ones. It reports the lost shards that still have active reconciles,
because their new owner must wait for those reconciles.
"""

import asyncio
import functools
from collections.abc import Callable, Collection, Iterable, Iterator

from opkit._core.api.body import Raw, identity, reference
from opkit._core.counters import LeaseCounters
from opkit._core.sharding import ShardMap
from opkit._core.timing.clock import Clock
from opkit._leaderelection.elector import ElectionStatus
from opkit._leaderelection.shard_ownership import ShardOwnership
from opkit._logging import get_logger
from opkit._runtime.manager import takeover
from opkit._runtime.manager.cached_shards import CachedShards
from opkit._runtime.manager.served_resource import ServedResource
from opkit._runtime.manager.watches import Watches

logger = get_logger("opkit.lease")

# Seconds between warnings about a reconcile that blocks another replica.
_REMINDER = 60.0

AcknowledgeAssignment = Callable[[str | None, Collection[int]], None]
"""
A callback that confirms to the other replicas that this one has applied a version of the shard assignment.

Its second argument is the shards that moved away but still have active reconciles here.
"""


class ShardHandover:
    """Release and take over the shards that are reassigned. Use it only in the event loop's thread."""

    def __init__(
        self,
        shares: ShardOwnership,
        clock: Clock,
        grace: float,
        acknowledge_map: AcknowledgeAssignment,
        stats: LeaseCounters,
        cached_shards: CachedShards | None = None,
    ) -> None:
        """Without `cached_shards`, the replica caches the objects of all shards."""
        self.shares = shares
        self.cached_shards = cached_shards
        if cached_shards is not None:
            cached_shards.on_synced_change = self._apply_assignment
        self._stats = stats
        self._awaited_since: float | None = None
        self._clock = clock
        self._grace = grace
        self._gave_up = acknowledge_map
        self._epoch = 0
        self._status = ElectionStatus()
        self._map: str | None = None
        self._acknowledged: tuple[str | None, frozenset[int]] | None = None
        self._watches: Watches | None = None
        self._served: Iterable[ServedResource] = ()
        self._foreign: set[asyncio.Task[None]] = set()
        """The tasks of the active reconciles whose shards have moved to another replica."""
        self._timers: dict[asyncio.Task[None], asyncio.TimerHandle] = {}
        """For each reconcile that another replica waits for, the end of its grace period or its next warning."""

    def follow(self, status: ElectionStatus, watches: Watches | None) -> None:
        """Release the shards that have moved away, take over the new ones, and confirm the assignment."""
        if status.epoch != self._epoch:
            self._epoch, self._acknowledged = status.epoch, None  # nothing is acknowledged yet in a new epoch
        _log_takeover(self._status.shard_map, status)
        self._status, self._map, self._served = status, status.map, list(watches or ())
        self._watches = watches
        self._apply_assignment()
        self._measure(is_waiting=bool(status.awaited))

    def _apply_assignment(self) -> None:
        change_of = self.shares.follow(self._status)
        for served in self._served:
            change = change_of(served.resource.kind_name)
            if change.has_lost:
                takeover.drop_reassigned(served)
            if change.is_new is not None and self._watches is not None:
                self._watches.relist(served)
                takeover.take(served, change.is_new)
        self._acknowledge()

    def _measure(self, *, is_waiting: bool) -> None:
        now = self._clock.now()
        if is_waiting and self._awaited_since is None:
            self._awaited_since = now
        elif not is_waiting and self._awaited_since is not None:
            self._stats.handovers.observe(now - self._awaited_since)
            self._awaited_since = None

    def _acknowledge(self) -> None:
        """
        Confirm the current shard assignment to the other replicas, unless the same confirmation was already sent.

        The confirmation lists the shards that moved away but still have active reconciles here, so that their new
        owners wait.
        """
        if self.cached_shards is not None:
            self.cached_shards.adjust(frozenset(self._busy_lost_shards()))  # this may return some shards to us
        busy_shards = frozenset(self._busy_lost_shards())
        if self._map is not None and (self._map, busy_shards) != self._acknowledged:
            self._acknowledged = (self._map, busy_shards)
            self._gave_up(*self._acknowledged)
        self._update_timers()

    def _update_timers(self) -> None:
        """Start the grace period of each reconcile whose shard has just moved, and stop those that nobody waits for."""
        awaited = {task: (served, raw) for served in self._served for raw, task in _foreign_runs(served)}
        for task in self._timers.keys() - awaited.keys():
            self._timers.pop(task).cancel()
        for task, (served, raw) in awaited.items():
            if task not in self._timers:
                self._cancel_after(self._grace, served, raw, task)

    def _busy_lost_shards(self) -> Iterator[int]:
        """Yield the shards that moved to another replica but still have active reconciles here."""
        for served in self._served:
            for raw, task in _foreign_runs(served):
                if task not in self._foreign:
                    self._foreign.add(task)
                    task.add_done_callback(functools.partial(self._end, served, identity(raw)))
                yield self.shares.shard_of(raw)

    def _end(self, served: ServedResource, uid: str, task: asyncio.Task[None]) -> None:
        """Drop the retries of a finished reconcile whose shard has moved, and end the new owner's wait."""
        self._foreign.discard(task)
        takeover.drop_reassigned(served, [uid])
        self._acknowledge()

    def _cancel_after(self, delay: float, served: ServedResource, raw: Raw, task: asyncio.Task[None]) -> None:
        """Cancel a reconcile after a delay, and then warn until it ends. Handlers in threads can't be interrupted."""

        def cancel() -> None:
            if any(task is other for _, other in _foreign_runs(served)):
                self._cancel_after(_REMINDER, served, raw, task)
                served.coordinator.cancel_runs([identity(raw)])
                name = reference(raw)
                logger.warning("The reconcile of %s has not finished, and another replica is waiting for it.", name)
            else:
                del self._timers[task]

        self._timers[task] = self._clock.call_at(self._clock.now() + delay, cancel)


def _log_takeover(before: ShardMap | None, status: ElectionStatus) -> None:
    """Log the shards that a new shard map gives to this replica from each other replica that has died."""
    if before is None or (after := status.shard_map) is None or after is before:
        return
    shards_of = {member.process: member.shards for member in after.members.values()}
    own_names = {name for name, member in after.members.items() if member.process == status.identity}
    for name in sorted(before.members.keys() - own_names - status.leavers):
        member = before.members[name]
        if member.process not in shards_of and (taken := member.shards & shards_of.get(status.identity, frozenset())):
            logger.info("Taking over %d shards from %s, which stopped without handing them over.", len(taken), name)


def _foreign_runs(served: ServedResource) -> Iterator[tuple[Raw, asyncio.Task[None]]]:
    """Yield the object body and the task of each active reconcile whose shard has moved to another replica."""
    for request, task in served.coordinator.running_tasks():
        raw = served.body(request.key) or request.body
        if raw and served.controllers and not served.selection.is_ours(raw):
            yield raw, task
