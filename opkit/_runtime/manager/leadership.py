"""
Leading: what the operator does when it gains the lead, when that is in doubt, and when it is lost.

Takes standings of an election, or orders of whoever embeds the operator; lets the rooms go on, pause or stand by.
Streams and stores never notice. Never decides who leads.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import re
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from opkit._core.api.body import Raw
from opkit._core.config.settings import LeaderElectionMode, OnStuck
from opkit._leaderelection.leader_state import LeaderState
from opkit._leaderelection.leadership import Leadership
from opkit._leaderelection.state import ElectionState
from opkit._runtime.controller.served_resource import ServedResource
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.manager.watches import Watches
from opkit.errors import LeadershipLost

if TYPE_CHECKING:
    from opkit._core.sharding import ShardMember
    from opkit._leaderelection.elector import Standing
    from opkit._runtime.manager.handover import ShardHandover

logger = logging.getLogger("opkit.lease")

# As `Whereabouts.identity` makes them.
_OURS = re.compile(r".+_[0-9a-f]{10}")

GiveUp = Callable[[Sequence[str]], None]
"""Ends the process, whatever it is at. It is called from another thread, with what goes on, for people."""


class LeadershipManager:
    """The operator's part in the lead. All but `hear`, `at_work` and `call_last` belong to the loop's thread."""

    def __init__(self, lead: LeaderState, give_up: GiveUp | None = None) -> None:
        self.lead = lead
        self._give_up = give_up
        self._standing: Standing | None = None
        self._since = 0.0
        self._loop = asyncio.get_running_loop()
        self.failure: asyncio.Future[None] = self._loop.create_future()
        """Fails with `LeadershipLost` when something goes on that another replica may begin."""
        self._told: Standing | None = None
        self._is_in_doubt = False
        self.sharing: ShardHandover | None = None
        """How objects change hands, where several replicas share them."""
        self._is_over = False
        self._runtime: Runtime | None = None
        self._watches: Watches | None = None

    def serve(self, runtime: Runtime, watches: Watches) -> None:
        """These are the rooms that it is about."""
        self._runtime, self._watches = runtime, watches

    # What an election decides.

    def hear(self, standing: Standing) -> None:
        """
        Take a standing, from any thread.

        Its time counts at once. Only what is more than a renewal has to wait until the operator's loop comes to it.
        """
        self.lead.extend(standing.turn, standing.valid_until)
        before, self._told = self._told, standing
        if before is None or _news_of(before) != _news_of(standing):
            with contextlib.suppress(RuntimeError):  # the loop is closed: nothing runs any more
                self._loop.call_soon_threadsafe(self._follow, standing)

    def _follow(self, standing: Standing) -> None:
        """Do what follows from a standing."""
        is_ours = standing.state in (ElectionState.LEADING, ElectionState.SUSPECT)
        before, self._standing = self._standing, standing
        if before is None or before.state is not standing.state:
            self._since = self.lead.now()
        if self._is_over:
            return
        if self.lead.is_open and not (is_ours and before is not None and standing.turn == before.turn):
            self._say(logging.WARNING, "This replica does not lead any more, and stops its work.")
            self.lose()
        if standing.state is ElectionState.LEADING:
            if not self.lead.is_open:
                does = "leads" if self.sharing is None else "takes part"
                self._say(logging.INFO, "This replica %s, as %s.", does, standing.identity or "its elector says")
                self.gain(standing.turn, standing.term)
            elif self._is_in_doubt:
                self._say(logging.INFO, "The Lease is renewed again, and nobody has taken it: the work goes on.")
                self._resume()
        elif standing.state is ElectionState.SUSPECT and self.lead.is_open and not self._is_in_doubt:
            self._say(
                logging.WARNING, "The Lease can't be renewed: nothing runs, and nothing is written, until it can."
            )
            self._interrupt()
        elif standing.state is ElectionState.STANDBY and standing.holder:
            if self.sharing is None:
                self._say(logging.INFO, "This replica stands by: %s leads.", standing.holder)
            self._watch_stranger(standing)
        if self.sharing is not None:
            self.sharing.follow(standing, self._watches or ())
            if standing.ring is not None and standing.map is not None and standing.map.isdigit():
                self.lead.term = int(standing.map)  # with which objects change hands: greater than each before

    def _watch_stranger(self, standing: Standing) -> None:
        """Warn of a holder that may be none of our replicas, or no other one, if it turns out to be alive."""
        name, holder = standing.identity.rpartition("_")[0], standing.holder
        if self._runtime is None or (_OURS.fullmatch(holder) and holder.rpartition("_")[0] != name):
            return
        why = (
            f"has the name of this replica, {name}: give each one another identity"
            if _OURS.fullmatch(holder)
            else "is no replica of an opkit operator: if it is a stranger, use another lease_name"
        )

        def look() -> None:
            if self._told is not None and self._told.state is ElectionState.STANDBY and self._told.holder == holder:
                self._say(logging.WARNING, "%s still holds the Lease, and %s.", holder, why)

        clock, patience = self._runtime.clock, self._runtime.settings.leader_election.lease_duration
        clock.call_at(clock.now() + 2 * patience, look)

    def _say(self, level: int, message: str, *args: object) -> None:
        if not self.lead.is_leaving:  # whoever stops lets go of everything, which is no news
            logger.log(level, message, *args)

    def retire(self) -> None:
        """Everything has ended, and the lead is given back: nobody is to be warned of that."""
        self._is_over = True

    def leadership(self, mode: LeaderElectionMode) -> Leadership:
        """This replica's part at this moment."""
        return Leadership.of(mode, self._told, self.lead.now(), self._since)

    def owner(self, kind: str, raw: Raw) -> ShardMember | None:
        """The replica that has an object, as far as is known."""
        standing = self._told
        if standing is None:
            return None
        if self.sharing is None:
            from opkit._core.sharding import ShardMember  # most operators have no election, and never load it

            return ShardMember(standing.holder) if standing.holder else None
        if standing.ring is None:
            return None
        name = standing.ring.owner(self.sharing.shares.slot(raw), kind)
        return standing.ring.members[name] if name is not None else None

    async def seek(self, served: ServedResource, name: str, namespace: str | None) -> ShardMember | None:
        """
        The replica that has an object, also if it is not kept here. Raises `ApiError`, as `NotFound` if there is none.
        """
        raw = served.find(name, namespace)
        if raw is None and self._runtime is not None:
            raw = await self._runtime.cluster.get(served.resource, name, namespace)
        return self.owner(served.resource.kind_name, raw) if raw is not None else None

    def at_work(self) -> Sequence[str]:
        """What runs for objects at this moment, for people. From any thread, also while the loop is blocked."""
        while True:
            try:
                return [
                    f"{handler} on {served.name_of(uid)}"
                    for served in self._watches or ()
                    for handler, uid in served.coordinator.running()
                ]
            except RuntimeError:  # something has begun or ended meanwhile
                continue

    def call_last(self) -> None:
        """Another replica may begin in a second: nothing may run here by then. From any thread."""
        runtime, names = self._runtime, self.at_work()
        if runtime is None or not names:
            return
        if runtime.settings.leader_election.on_stuck is OnStuck.LOG:
            logger.error("Another replica may begin, and this one still runs %s.", ", ".join(names))
        elif self._give_up is not None:
            self._give_up(names)
        else:
            self._loop.call_soon_threadsafe(self._fail, names)

    def _fail(self, names: Sequence[str]) -> None:
        if not self.failure.done():
            self.failure.set_exception(
                LeadershipLost(f"another replica may begin, and {', '.join(names)} does not end")
            )

    # What the rooms do.

    def lose(self) -> None:
        """
        Another process leads: nothing is accepted, run, polled or written any more. Watches and stores go on.

        Writes are refused first, so that nothing that is being cancelled can still slip one through.
        """
        self.lead.lose()
        self._is_in_doubt = False
        self._stop_work()
        for served in self._watches or ():
            served.suspend()

    def gain(self, turn: int = 0, term: int | None = None) -> None:
        """This process leads: every known object is reconciled."""
        self.lead.gain(turn, term)
        for served in self._watches or ():
            served.resume()

    def _interrupt(self) -> None:
        """The Lease can't be renewed."""
        self._is_in_doubt = True
        self.pause()

    def _resume(self) -> None:
        """Nobody else has led meanwhile."""
        self._is_in_doubt = False
        self.go_on()

    def pause(self) -> None:
        """Others may soon work: what runs is cancelled, and kept with what waits until that is over."""
        self.lead.interrupt()
        self._stop_work()
        for served in self._watches or ():
            served.coordinator.interrupt()

    def go_on(self) -> None:
        """Nobody else has worked meanwhile."""
        self.lead.resume()
        for served in self._watches or ():
            served.coordinator.wake()

    # What a shared queue has to tell.

    def put_again(self) -> None:
        """What waited may be lost: everything that is known is put into the queue again."""
        if self.lead.is_open:
            for served in self._watches or ():
                served.reconcile_all()

    def cancel(self, resource: str, uid: str) -> None:
        """Somebody else may have this object by now: its run is cancelled."""
        for served in self._watches or ():
            if served.resource.kind_name == resource and served.coordinator.is_running(uid):
                served.coordinator.cancel_runs([uid])

    def _stop_work(self) -> None:
        if self._runtime is not None:
            self._runtime.writer.abandon()
            self._runtime.invoker.stop_runs()


def _news_of(standing: Standing) -> tuple[object, ...]:
    """All that is more than a renewal."""
    return standing.state, standing.turn, standing.holder, standing.map, standing.shares
