"""
The election: the operator's part in it, from its start until the Lease is given back.

Takes the settings and a connection of its own; tells what is decided. In production it lives in another thread than the
operator, so that a handler that blocks the loop does not lose the Lease; but only as long as the loop turns at all now
and then. Never touches the operator's rooms.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import logging
import random
from collections.abc import Callable, Collection
from typing import Protocol

from opkit._core.api.protocol import ClusterApi
from opkit._core.config.settings import LeaderElectionSettings
from opkit._core.counters import LeaseCounters
from opkit._core.timing.clock import Clock
from opkit._leaderelection.election_loop import Announce, ElectionLoop, Office
from opkit._leaderelection.elector import Elector, Request, Times
from opkit._leaderelection.lease_lock import LeaseLock
from opkit._leaderelection.lease_metadata import selector
from opkit._leaderelection.loops import Place
from opkit._leaderelection.permissions import NEEDED, NEEDED_TO_SHARE, review
from opkit._leaderelection.pod_identity import PodIdentity
from opkit._leaderelection.ring import Ring
from opkit._leaderelection.shard_ownership import Shards
from opkit.errors import ApiError, StartupError

logger = logging.getLogger("opkit.lease")

# Seconds for giving the Lease back: three tries of a second, and a look.
_RELEASE = 4.0

Action = Callable[[Elector, float], None]
"""Something that the elector is to be told, with the time."""

Connect = Callable[[], contextlib.AbstractAsyncContextManager[tuple[ClusterApi, str | None]]]
"""Opens a connection for the Leases; gives it with the namespace that its credentials name, if they do."""


@dataclasses.dataclass(frozen=True, slots=True)
class Candidate:
    """What the election needs to know and to tell."""

    settings: LeaderElectionSettings
    lease: str
    pod_identity: PodIdentity
    random: random.Random
    shards: Shards | None
    """How the objects are shared; `None`: they are not, and one replica has all of them."""
    announce: Announce
    last_call: Callable[[], None]
    stats: LeaseCounters


class Election(Protocol):
    """One operator's part in an election."""

    @property
    def running(self) -> asyncio.Future[None]:
        """Ends only with the election. Raises `StartupError` if the operator can't take part."""

    def serve(self, kinds: Collection[str]) -> None:
        """All objects of these kinds are known."""

    def gave_up(self, map: str | None, keeps: Collection[int]) -> None:
        """Nothing begins any more in what this map has taken from us; in the slots `keeps` something still runs."""

    def leave(self) -> None:
        """The operator stops: the lead is not taken any more, and kept as long as something has to end."""

    async def end(self, *, is_at_rest: bool) -> None:
        """Give back what is held, if the operator is at rest. Else others have to wait until it lapses."""


class LeaseElection:
    """An election by Leases. To be made in the operator's loop."""

    def __init__(self, candidate: Candidate, place: Place, connect: Connect, make_clock: Callable[[], Clock]) -> None:
        self._candidate = candidate
        self._place = place
        self._connect = connect
        self._make_clock = make_clock
        self._campaign: ElectionLoop | None = None
        self._actions: list[Action] = []
        """What the operator has said before there was an elector."""
        self.running = place.submit(self._run())

    # In the election's own loop.

    async def _run(self) -> None:
        settings, clock = self._candidate.settings, self._make_clock()
        async with self._connect() as (cluster, home):
            namespace = settings.lease_namespace or self._candidate.pod_identity.namespace or home
            if namespace is None:
                raise StartupError(
                    "the leader election needs a namespace for its Lease: set settings.leader_election.lease_namespace"
                )
            await self._review(cluster, namespace, clock)
            self._campaign = ElectionLoop(
                self._elector(namespace),
                self._office(cluster, namespace),
                times=self._times,
                clock=clock,
                random=self._candidate.random,
                announce=self._candidate.announce,
                last_call=self._candidate.last_call,
                count=self._count,
                is_alive=lambda: self._place.is_heard(settings.stall),
            )
            for action in self._actions:
                self._campaign.act(action)
            await self._campaign.run()

    def _office(self, cluster: ClusterApi, namespace: str) -> Office:
        if self._candidate.shards is not None:
            return Office(cluster, namespace, label_selector=selector(self._candidate.lease))
        return Office(cluster, namespace, field_selector=f"metadata.name={self._candidate.lease}")

    def _count(self, request: Request, seconds: float) -> None:
        if request.verb == "get":
            self._candidate.stats.looks += 1
        else:
            self._candidate.stats.renewals.observe(seconds)

    @property
    def _times(self) -> Times:
        settings = self._candidate.settings
        return Times(settings.lease_duration, settings.renew_deadline, settings.retry_period)

    def _elector(self, namespace: str) -> Elector:
        candidate = self._candidate
        lease, place, name = candidate.lease, candidate.pod_identity.place, candidate.settings.identity
        identify = functools.partial(candidate.pod_identity.identity, candidate.random, name)
        if candidate.shards is None:
            return LeaseLock(lease, namespace, identify(), times=self._times, random=candidate.random, place=place)
        return Ring(
            lease,
            namespace,
            name or candidate.pod_identity.pod,
            identify,
            times=self._times,
            random=candidate.random,
            layout=candidate.shards.layout,
            place=place,
            address=candidate.pod_identity.address,
        )

    async def _review(self, cluster: ClusterApi, namespace: str, clock: Clock) -> None:
        """Find out whether there are the rights that it takes; as soon as the server answers at all."""
        while True:
            try:
                if self._candidate.shards is not None:
                    return await review(cluster, None, namespace, NEEDED_TO_SHARE)
                return await review(cluster, self._candidate.lease, namespace, NEEDED)
            except ApiError as error:
                logger.debug("The rights on Leases can't be reviewed yet: %s", error)
                await clock.sleep(self._times.next_try(self._candidate.random))

    # From the operator's loop.

    def serve(self, kinds: Collection[str]) -> None:
        self._tell(lambda elector, now: elector.serve(kinds, now))

    def gave_up(self, map: str | None, keeps: Collection[int]) -> None:
        self._tell(lambda elector, now: elector.gave_up(map, keeps, now))

    def leave(self) -> None:
        self._tell(lambda elector, now: elector.leave())

    async def end(self, *, is_at_rest: bool) -> None:
        if is_at_rest and self._campaign is not None:
            self._tell(lambda elector, now: elector.release())
            await asyncio.wait({self.running}, timeout=_RELEASE)
        self.running.cancel()
        with contextlib.suppress(asyncio.CancelledError, Exception):  # told where it was waited for
            await self.running
        self._place.close()

    def _tell(self, action: Action) -> None:
        self._place.call(self._act, action)

    def _act(self, action: Action) -> None:
        if self._campaign is None:
            self._actions.append(action)
        else:
            self._campaign.act(action)
