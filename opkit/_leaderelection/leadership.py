"""Define the public snapshot of a replica's leader election state."""

import dataclasses
import math
from typing import Any

from opkit._core.config.settings import LeaderElectionMode
from opkit._leaderelection.state import ElectionState
lazy from opkit._leaderelection.elector import ElectionStatus


@dataclasses.dataclass(unsafe_hash=True, slots=True)
class Leadership:
    """
    Describe this replica's current leader election state, as returned by `Operator.leadership`.

    ```python
    def describe(operator: opkit.Operator) -> str:
        leadership = operator.leadership()
        return f"{leadership.state}; the leader is {leadership.holder}"
    ```
    """

    mode: LeaderElectionMode
    state: ElectionState = ElectionState.STANDBY
    """`leading`, `standby`, `suspect` (the Lease can't be renewed, and work is paused) or `stopped`."""
    identity: str | None = None
    """This replica's holder identity in the Lease."""
    holder: str | None = None
    """The identity of the last known leader."""
    fencing_token: int | None = None
    """A fencing token, which is greater than that of every previous leader."""
    valid_for: float | None = None
    """The seconds for which this replica may keep working without renewing the Lease."""
    since: float | None = None
    """The seconds since the last change of `state`."""
    members: tuple[str, ...] = ()
    """The identities of all replicas that share the objects, if sharding is enabled."""
    epoch: int | None = None
    """The sequence number of the current assignment of shards to replicas, which grows with each rebalance."""
    total_shards: int | None = None
    """The total number of shards."""
    owned_shards: int | None = None
    """The number of shards that this replica owns."""
    pending_shards: int | None = None
    """The number of shards that this replica takes over once their previous owners release them."""
    problem: str | None = None
    """The reason why this replica can't take part in the election, such as a missing Lease namespace."""

    @classmethod
    def of(cls, mode: LeaderElectionMode, standing: ElectionStatus | None, now: float, since: float) -> Leadership:
        """Build a `Leadership` snapshot from the election status at the monotonic time `now`."""
        if standing is None:
            return cls(mode, ElectionState.STANDBY if mode is not LeaderElectionMode.NONE else ElectionState.LEADING)
        state, left = standing.state, standing.valid_until - now
        if state is ElectionState.LEADING and left <= 0:
            state = ElectionState.SUSPECT
        return cls(
            mode=mode,
            state=state,
            identity=standing.identity or None,
            holder=standing.holder or None,
            fencing_token=standing.fencing_token if state in (ElectionState.LEADING, ElectionState.SUSPECT) else None,
            valid_for=left if state is ElectionState.LEADING and left < math.inf else None,
            since=now - since,
            problem=standing.problem,
            **_sharding_fields(standing),
        )


def _sharding_fields(status: ElectionStatus) -> dict[str, Any]:
    """Return the `Leadership` fields that apply only to sharded replicas, or nothing without a shard map."""
    map, shares = status.shard_map, status.shares
    if map is None or shares is None:
        return {}
    held: frozenset[int] = frozenset().union(*shares.values())
    return {
        "members": tuple(one.process for one in map.members.values()),
        "epoch": map.epoch,
        "total_shards": map.layout.count,
        "owned_shards": len(held),
        "pending_shards": len(status.awaited),
    }
