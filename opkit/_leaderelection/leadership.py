"""
Leadership: what people and programs may know of an operator's part among its replicas.
"""

from __future__ import annotations

import dataclasses
import math
from typing import TYPE_CHECKING, Any

from opkit._core.config.settings import LeaderElectionMode
from opkit._leaderelection.state import ElectionState

if TYPE_CHECKING:
    from opkit._leaderelection.elector import Standing


@dataclasses.dataclass(unsafe_hash=True, slots=True)
class Leadership:
    """A snapshot of this replica's part."""

    mode: LeaderElectionMode
    state: ElectionState = ElectionState.STANDBY
    """`leading`, `standby`, `suspect` (the Lease can't be renewed, and nothing is done) or `stopped`."""
    identity: str | None = None
    """The name of this replica in the Lease."""
    holder: str | None = None
    """The name of the replica that leads, as far as is known."""
    term: int | None = None
    """A number that is greater than that of every replica that has led before."""
    valid_for: float | None = None
    """Seconds for which it may go on working without renewing the Lease."""
    since: float | None = None
    """Seconds since the state was another one."""
    members: tuple[str, ...] = ()
    """The names of all replicas that share the objects, where several do."""
    epoch: int | None = None
    """How often the objects were divided anew."""
    divided: int | None = None
    """Into how many parts the objects are divided."""
    slots: int | None = None
    """How many parts of the objects this replica has."""
    taking: int | None = None
    """How many more it will have, as soon as nothing runs in them elsewhere."""
    problem: str | None = None
    """Why this replica can't take part in the election, such as a missing Lease namespace."""

    @classmethod
    def of(cls, mode: LeaderElectionMode, standing: Standing | None, now: float, since: float) -> Leadership:
        """The part that follows from a standing, at this moment of its clock."""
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
            term=standing.term if state in (ElectionState.LEADING, ElectionState.SUSPECT) else None,
            valid_for=left if state is ElectionState.LEADING and left < math.inf else None,
            since=now - since,
            problem=standing.problem,
            **_ring(standing),
        )


def _ring(standing: Standing) -> dict[str, Any]:
    """What there is to say where several replicas share the objects."""
    map, shares = standing.ring, standing.shares
    if map is None or shares is None:
        return {}
    held: frozenset[int] = frozenset().union(*shares.values())
    return {
        "members": tuple(one.process for one in map.members.values()),
        "epoch": map.epoch,
        "divided": map.layout.slots,
        "slots": len(held),
        "taking": len(standing.awaited),
    }
