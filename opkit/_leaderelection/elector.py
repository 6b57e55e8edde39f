"""
Define the elector protocol, which decides from observed Leases whether this process may reconcile and write.

An elector does no I/O. It receives the time and API responses, and returns requests and a status. `lease_lock` and
`ring` implement it, and `election_loop` drives it.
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
"""A replica's shards, by resource."""

# The jitter between attempts, as a fraction of the retry period.
_JITTER = 0.2


@dataclasses.dataclass(frozen=True, slots=True)
class Times:
    """Store the timing settings of an election, in seconds."""

    duration: float = 15.0
    """The lease duration: no other replica takes over until this long after a renewal."""
    deadline: float = 10.0
    """The renew deadline: the leader keeps working for this long after sending its last successful renewal."""
    period: float = 2.0
    """The retry period: the time between renewals, and between attempts to acquire the Lease."""

    @property
    def timeout(self) -> float:
        """Return the timeout of a renewal request."""
        return self.deadline / 2

    def next_try(self, rng: random.Random) -> float:
        """Return the seconds until the next attempt, with jitter."""
        return self.period * (1 + _JITTER * rng.random())

    @property
    def longest_renewal(self) -> float:
        """Return the longest time that a live leader needs to renew after the server becomes reachable."""
        return self.timeout + self.period * (1 + _JITTER)


@dataclasses.dataclass(frozen=True, slots=True)
class ElectionStatus:
    """Describe this process's current election status. Times are on the elector's clock."""

    state: ElectionState = ElectionState.STANDBY
    valid_until: float = NEVER
    """The time until which this process may start runs and send writes, even if its connection fails."""
    lease_end: float = NEVER
    """The time by which all runs of this process must have ended, because another replica may take over."""
    epoch: int = 0
    """The local number of the leadership epoch. Another replica may have been the leader between two epochs."""
    term: int | None = None
    """The fencing token: the resource version of the write that began this epoch, greater than all earlier ones."""
    identity: str = ""
    """This process's holder identity."""
    holder: str = ""
    """The last known holder of the Lease."""
    shares: Shares | None = None
    """The shards that this process owns, by resource; `None` without sharding."""
    map: str | None = None
    """The version of the shard map that `shares` comes from, to pass to `LeaseElector.gave_up`."""
    ring: ShardMap | None = None
    """The shard map."""
    problem: str | None = None
    """The reason why this process can't take part until an administrator acts, with the fix."""

    @property
    def awaited(self) -> frozenset[int]:
        """Return the shards that are assigned to this process, but that their previous owner has not released."""
        if self.ring is None or self.shares is None:
            return frozenset()
        mine = next((one.slots for one in self.ring.members.values() if one.process == self.identity), frozenset())
        return mine.difference(*self.shares.values())


@dataclasses.dataclass(frozen=True, slots=True, eq=False)
class Request:
    """Describe a Lease request, which must be sent immediately and never retried."""

    verb: Literal["get", "create", "update", "delete"]
    name: str
    body: Raw | None = None
    timeout: float = 5.0
    """The seconds after which the response counts as lost. The server may still execute the request, even later."""


class LeaseElector(Protocol):
    """Decide an election without doing I/O. All times are in seconds on one monotonic clock."""

    def tick(self, now: float, wall: datetime.datetime) -> Sequence[Request]:
        """Return the requests to send now. `wall` is used only for the timestamps in the Leases."""

    def due(self) -> float:
        """Return when `tick` next has work if no input arrives, or `math.inf` for never."""

    def on_response(self, request: Request, response: Raw | ApiError, now: float) -> None:
        """Process the result of a request. An error with status 0 means that there was no response."""

    def listed(self, bodies: Sequence[Raw], now: float) -> None:
        """Process a complete list of the watched Leases."""

    def saw(self, type: str, body: Raw, now: float) -> None:
        """Process a watch event: `ADDED`, `MODIFIED` or `DELETED`."""

    def on_watch_error(self, now: float) -> None:
        """Record a watch failure. Until the next list, holders may renew their Leases unobserved."""

    def request_read(self, now: float) -> None:
        """Schedule a read of the Lease, because there is no working watch."""

    def status(self, now: float) -> ElectionStatus:
        """Return the current election status."""

    def serve(self, resources: Collection[str], now: float) -> None:
        """Record that the caches of these resources are synced. A sharded replica requests shards only after that."""

    def gave_up(self, map: str | None, keeps: Collection[int], now: float) -> None:
        """
        Acknowledge a shard map. `keeps` are the shards that moved to another replica but still have active runs here.
        """

    def leave(self) -> None:
        """Begin shutdown: keep renewing the Lease if this replica has it, but don't acquire it."""

    def release(self) -> None:
        """Release the Lease after all runs have ended. The state becomes `STOPPED` when that is done."""
