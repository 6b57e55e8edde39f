"""
The elector: what decides, from the Leases that it is shown, what this process may do.

Pure: it is told the time and what the API server says, and gives requests to be sent and a standing to act on. Whoever
carries that out (`campaign`) never decides anything, and whoever decides (`keeper`, `ring`) never waits.
"""

from __future__ import annotations

import dataclasses
import datetime
import math
import random
from collections.abc import Collection, Mapping, Sequence
from typing import Literal, Protocol

from opkit._core.api.body import Raw
from opkit._core.sharding import ShardMap
from opkit._leaderelection.state import ElectionState
from opkit.errors import ApiError

NEVER = -math.inf

Shares = Mapping[str, frozenset[int]]
"""Slots by resource."""

# The share of the period by which two tries are apart at random.
_JITTER = 0.2


@dataclasses.dataclass(frozen=True, slots=True)
class Times:
    """The periods of an election, in seconds."""

    duration: float = 15.0
    """What a Lease promises after each renewal: nobody succeeds its holder before."""
    deadline: float = 10.0
    """For so long after sending its last renewal, a holder works on without another one."""
    period: float = 2.0
    """Between two renewals, and between two tries."""

    @property
    def timeout(self) -> float:
        """For how long the answer to a renewal is waited for."""
        return self.deadline / 2

    def next_try(self, chance: random.Random) -> float:
        """The seconds until the next try: never the same for all."""
        return self.period * (1 + _JITTER * chance.random())

    @property
    def longest_renewal(self) -> float:
        """A holder that is heard by the server again has renewed its Lease by then."""
        return self.timeout + self.period * (1 + _JITTER)


@dataclasses.dataclass(frozen=True, slots=True)
class Standing:
    """What a process may do at a moment. Times are those of the clock that the elector is told."""

    state: ElectionState = ElectionState.STANDBY
    valid_until: float = NEVER
    """Until then it may start runs and send writes, whatever happens to its connection."""
    lease_end: float = NEVER
    """By then nothing of it may work any more: another one can be at its place."""
    turn: int = 0
    """Which of its times as a holder this is. Between two of them somebody else may have worked."""
    term: int | None = None
    """The version of the write that has begun this turn: greater than that of every earlier holder's."""
    identity: str = ""
    """Who we are in it."""
    holder: str = ""
    """Who holds the Lease, as far as is known."""
    shares: Shares | None = None
    """The slots of a ring that this process has, by resource; `None`: everything is its own."""
    map: str | None = None
    """The version of the map that these shares follow from, to be named in `Elector.gave_up`."""
    ring: ShardMap | None = None
    """That map: who has what."""
    problem: str | None = None
    """Why this process can't take part until a person acts, with the fix."""

    @property
    def awaited(self) -> frozenset[int]:
        """The slots that this process gets by the map, and does not have yet, since something runs there elsewhere."""
        if self.ring is None or self.shares is None:
            return frozenset()
        mine = next((one.slots for one in self.ring.members.values() if one.process == self.identity), frozenset())
        return mine.difference(*self.shares.values())


@dataclasses.dataclass(frozen=True, slots=True, eq=False)
class Request:
    """A request for a Lease, to be sent at once and once."""

    verb: Literal["get", "create", "update", "delete"]
    name: str
    body: Raw | None = None
    timeout: float = 5.0
    """Seconds after which its answer counts as lost. It may be carried out all the same, also later."""


class Elector(Protocol):
    """Decides. All times are seconds of one clock that never goes back."""

    def tick(self, now: float, wall: datetime.datetime) -> Sequence[Request]:
        """What is to be sent now. `wall` is the time of day, for people who look at the Leases."""

    def due(self) -> float:
        """When `tick` has something to do next, if nothing else happens; `math.inf` for never."""

    def answered(self, request: Request, answer: Raw | ApiError, now: float) -> None:
        """What has become of a request. An error with the status 0 tells that there was no answer."""

    def listed(self, bodies: Sequence[Raw], now: float) -> None:
        """All Leases that are watched, as a list or the beginning of a watch shows them: there are no others."""

    def saw(self, type: str, body: Raw, now: float) -> None:
        """An event of the watch: `ADDED`, `MODIFIED` or `DELETED`."""

    def lost_sight(self, now: float) -> None:
        """The watch has failed: until Leases are listed again, their holders may renew them without being seen."""

    def look(self, now: float) -> None:
        """There is no watch: what is to be known has to be asked for."""

    def standing(self, now: float) -> Standing:
        """What this process may do."""

    def serve(self, resources: Collection[str], now: float) -> None:
        """All objects of these resources are known: who shares the work takes part only from then on."""

    def gave_up(self, map: str | None, keeps: Collection[int], now: float) -> None:
        """Nothing begins any more in slots that this map has taken away; in the slots `keeps` something still runs."""

    def leave(self) -> None:
        """The operator stops: what is held is renewed, and nothing is taken any more."""

    def release(self) -> None:
        """Everything has ended: give back what is held. `standing` says `STOPPED` when that is over."""
