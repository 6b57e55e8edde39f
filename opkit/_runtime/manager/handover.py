"""
Sharing: how objects change hands between replicas.

Takes what an election gives to this replica; lets go of objects that are another's from now on, takes those that are
new, and says in which slots something of ours still runs, since nobody begins there before that is over. Never decides
who has what.
"""

from __future__ import annotations

import asyncio
import functools
import logging
from collections.abc import Callable, Collection, Iterable, Iterator

from opkit._core.api.body import identity
from opkit._core.counters import LeaseCounters
from opkit._core.timing.clock import Clock
from opkit._leaderelection.elector import Standing
from opkit._leaderelection.shard_ownership import ShardOwnership
from opkit._runtime.controller.served_resource import ServedResource
from opkit._runtime.manager.cached_shards import CachedShards

logger = logging.getLogger("opkit.lease")

# Seconds between two warnings of a run that another replica waits for.
_REMINDER = 60.0

GaveUp = Callable[[str | None, Collection[int]], None]
"""Tells the election that nothing begins any more in the slots that a map has taken, and in which something runs."""


class ShardHandover:
    """The hand-overs of one replica. It belongs to the loop's thread."""

    def __init__(
        self,
        shares: ShardOwnership,
        clock: Clock,
        grace: float,
        gave_up: GaveUp,
        stats: LeaseCounters,
        portions: CachedShards | None = None,
    ) -> None:
        """`portions` say what is kept of the objects; `None`: all are."""
        self.shares = shares
        self.portions = portions
        if portions is not None:
            portions.on_news = self._divide
        self._stats = stats
        self._awaited_since: float | None = None
        self._clock = clock
        self._grace = grace
        self._gave_up = gave_up
        self._turn = 0
        self._standing = Standing()
        self._map: str | None = None
        self._told: tuple[str | None, frozenset[int]] | None = None
        self._served: Iterable[ServedResource] = ()
        self._foreign: set[asyncio.Task[None]] = set()
        """Runs in slots that are another's by now."""
        self._timer: asyncio.TimerHandle | None = None

    def follow(self, standing: Standing, served: Iterable[ServedResource]) -> None:
        """Let go of what is lost, take what is new, and tell the election."""
        if standing.turn != self._turn:
            self._turn, self._told = standing.turn, None  # whoever we are now has said nothing yet
        self._standing, self._map, self._served = standing, standing.map, list(served)
        self._divide()
        self._measure(is_waiting=bool(standing.awaited))

    def _divide(self) -> None:
        change_of = self.shares.follow(self._standing)
        for one in self._served:
            change = change_of(one.resource.kind_name)
            if change.has_lost:
                one.let_go()
            if change.is_new is not None:
                one.take(change.is_new)
        self._tell()

    def _measure(self, *, is_waiting: bool) -> None:
        now = self._clock.now()
        if is_waiting and self._awaited_since is None:
            self._awaited_since = now
        elif not is_waiting and self._awaited_since is not None:
            self._stats.handovers.observe(now - self._awaited_since)
            self._awaited_since = None

    def _tell(self) -> None:
        """Say what still runs that is not ours any more, whenever that is something else."""
        if self.portions is not None:
            self.portions.adjust(frozenset(self._kept()))  # by which some may be ours again
        keeps = frozenset(self._kept())
        if self._map is not None and (self._map, keeps) != self._told:
            self._told = (self._map, keeps)
            self._gave_up(*self._told)
        if keeps and self._timer is None:
            self._timer = self._clock.call_at(self._clock.now() + self._grace, self._hurry)
        elif not keeps and self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _kept(self) -> Iterator[int]:
        """The slots of others in which something of ours runs."""
        for served in self._served:
            for raw, task in served.foreign_runs():
                if task not in self._foreign:
                    self._foreign.add(task)
                    task.add_done_callback(functools.partial(self._end, served, identity(raw)))
                yield self.shares.slot(raw)

    def _end(self, served: ServedResource, uid: str, task: asyncio.Task[None]) -> None:
        """A run in another's slot is over: nothing may follow from it here."""
        self._foreign.discard(task)
        served.let_go([uid])
        self._tell()

    def _hurry(self) -> None:
        """The time for runs in others' slots is over: they are cancelled, and threads are waited for."""
        self._timer = self._clock.call_at(self._clock.now() + _REMINDER, self._hurry)
        for served in self._served:
            for name in served.cancel_foreign_runs():
                logger.warning("%s does not end, and another replica waits for it.", name)
