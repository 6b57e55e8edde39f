"""
Define the elector protocol, which decides from observed Leases whether this process may reconcile and write.

An elector does no I/O. It receives the time and API responses, and returns Lease requests and the election status.
`lease_lock` (single leader) and `shard_elector` (sharded replicas) implement it, and `election_loop` drives it.
"""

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

ShardsByResource = Mapping[str, frozenset[int]]
"""The shard numbers that one replica owns, by resource name."""

# The jitter between attempts, as a fraction of the retry period.
_JITTER = 0.2


@dataclasses.dataclass(frozen=True, slots=True)
class ElectionTimings:
    duration: float = 15.0
    """The lease duration: no other replica takes over until this long after a renewal."""
    deadline: float = 10.0
    """The renew deadline: the leader keeps working for this long after sending its last successful renewal."""
    period: float = 2.0
    """The retry period: the time between renewals, and between attempts to acquire the Lease."""

    @property
    def timeout(self) -> float:
        """Return the timeout in seconds of a request that renews the Lease."""
        return self.deadline / 2

    def retry_delay(self, rng: random.Random) -> float:
        """Return the seconds until the next attempt to acquire or renew the Lease, with jitter."""
        return self.period * (1 + _JITTER * rng.random())

    @property
    def longest_renewal(self) -> float:
        """Return the most seconds that a healthy leader needs to renew its Lease after an API server outage."""
        return self.timeout + self.period * (1 + _JITTER)


@dataclasses.dataclass(frozen=True, slots=True)
class ElectionStatus:
    """Describe this process's status in the leader election. Times are monotonic seconds."""

    state: ElectionState = ElectionState.STANDBY
    valid_until: float = NEVER
    """The time until which this process may start reconciles and send writes, even if it can't renew its Lease."""
    lease_end: float = NEVER
    """The time by which all reconciles in this process must have ended, because another replica may take over."""
    epoch: int = 0
    """The number of times that this process has become the leader. Another replica may have led in between."""
    fencing_token: int | None = None
    """The fencing token: the Lease's resourceVersion when this process acquired it, greater than all earlier ones."""
    identity: str = ""
    """The `holderIdentity` that this process writes to its Lease."""
    holder: str = ""
    """The last known holder of the Lease."""
    shares: ShardsByResource | None = None
    """The shards that this process owns, by resource; `None` without sharding."""
    map: str | None = None
    """The resourceVersion of the Lease that stores the shard map, with which this replica acknowledges that map."""
    shard_map: ShardMap | None = None
    """The current assignment of shards to replicas; `None` without sharding or without a valid shard map."""
    problem: str | None = None
    """The reason why this process can't take part in the election until an administrator acts, with the fix."""
    successor: str = ""
    """The ready standby to which this process leaves the Lease, because it is not ready itself."""
    leavers: frozenset[str] = frozenset()
    """The Lease names of the sharded replicas that had announced their shutdown when `shard_map` arrived."""

    @property
    def awaited(self) -> frozenset[int]:
        """Return the shards that are assigned to this process, but that their previous owner has not released."""
        if self.shard_map is None or self.shares is None:
            return frozenset()
        mine = next(
            (one.shards for one in self.shard_map.members.values() if one.process == self.identity), frozenset()
        )
        return mine.difference(*self.shares.values())


@dataclasses.dataclass(frozen=True, slots=True, eq=False)
class LeaseRequest:
    """Describe an API request for a Lease. It must be sent immediately and never retried."""

    verb: Literal["get", "create", "update", "delete"]
    name: str
    body: Raw | None = None
    timeout: float = 5.0
    """The seconds after which the response counts as lost. The server may still execute the request, even later."""


class LeaseElector(Protocol):
    """Define a leader election state machine, which does no I/O. All times are seconds on one monotonic clock."""

    def tick(self, now: float, wall: datetime.datetime) -> Sequence[LeaseRequest]:
        """Return the requests to send now. `wall` is used only for the Leases' timestamps."""

    def due(self) -> float:
        """Return the time at which `tick` must be called next, or `math.inf` if only a response or event needs it."""

    def on_response(self, request: LeaseRequest, response: Raw | ApiError, now: float) -> None:
        """Process the response to a Lease request. An error with status 0 means that there was no response."""

    def listed(self, bodies: Sequence[Raw], now: float) -> None:
        """Process a complete list of the watched Leases."""

    def on_watch_event(self, type: str, body: Raw, now: float) -> None:
        """Process a watch event for a Lease: `ADDED`, `MODIFIED` or `DELETED`."""

    def on_watch_error(self, now: float) -> None:
        """Record that the Lease watch failed. Until the next list, other replicas may renew their Leases unobserved."""

    def request_read(self, now: float) -> None:
        """Schedule a read of the Lease, because there is no working watch."""

    def status(self, now: float) -> ElectionStatus:
        """Return the current election status."""

    def serve(self, resources: Collection[str], now: float) -> None:
        """Record that the caches of these resources are synced. A sharded replica requests shards only after that."""

    def acknowledge_map(self, map: str | None, draining: Collection[int], now: float) -> None:
        """
        Acknowledge version `map` of the shard map, which assigns shards to replicas.

        `draining` are the shards that moved to another replica but whose objects are still being reconciled here.
        """

    def leave(self) -> None:
        """Begin shutdown: keep renewing the Lease if this replica has it, but don't acquire it."""

    def release(self) -> None:
        """Start releasing the Lease, once all reconciles have ended. The state then becomes `STOPPED`."""
