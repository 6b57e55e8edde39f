"""
Burials: what is done for the members of a ring that do it no more themselves.

One that was silent for as long as its Lease promised gets it emptied. That is more than to leave it alone: should it
live after all, its next renewal is refused, and it knows that it has lost everything. Old empty Leases are deleted.
"""

from __future__ import annotations

import datetime
import math
import random
from collections.abc import Iterator

from opkit._leaderelection import lease_metadata
from opkit._leaderelection.elector import NEVER, Request, Times
from opkit._leaderelection.record import Record, empty_lease, stamp
from opkit._leaderelection.roster import Roster
from opkit._leaderelection.scribe import RANK

# Seconds after which the empty Lease of a member that has left is deleted. No request of its process can be under way
# any more then.
_TOMBSTONE = 3600.0


class Burials:
    """Done by one member for all others."""

    def __init__(self, member: str, namespace: str, roster: Roster, times: Times, random: random.Random) -> None:
        self.due = math.inf
        """When to look again. Renewals only put off what is to be done, so it is never too late."""
        self._member = member
        self._namespace = namespace
        self._roster = roster
        self._times = times
        self._random = random
        self._next: dict[str, float] = {}
        """When a Lease may be tried again."""

    def plan(self) -> None:
        """Find out when somebody may be due, now that members have come or gone."""
        self.due = min((at for _, at in self._dues()), default=math.inf)

    def _dues(self) -> Iterator[tuple[str, float]]:
        turn = RANK * self._roster.rank(self._member)
        known = self._roster.map.members if self._roster.map is not None else {}
        for name, seen in self._roster.members.items():
            if name == self._member:
                continue
            if seen.record.holder or (seen.body is None and name in known):
                yield name, max(seen.free_at + turn, self._next.get(name, NEVER))
            elif seen.body is not None:
                yield name, max(seen.free_at + _TOMBSTONE + turn, self._next.get(name, NEVER))

    def hold(self, now: float, wall: datetime.datetime) -> list[Request]:
        """Requests for all that are due."""
        found = [name for name, at in self._dues() if at <= now]
        for name in found:
            self._next[name] = math.inf
        self.plan()
        return [self._bury(name, wall) for name in found]

    def answered(self, name: str, now: float) -> None:
        """A request for this Lease has ended. What has become of it is shown by the watch."""
        self._next[name] = now + self._times.next_try(self._random)
        self.plan()

    def _bury(self, name: str, wall: datetime.datetime) -> Request:
        seen = self._roster.members[name]
        if seen.body is not None and not seen.record.holder:
            return Request("delete", name, timeout=self._times.timeout)
        # A Lease that has vanished is created, so that whoever has held it finds another one in its place.
        empty = Record("", stamp(wall), stamp(wall), seen.record.transitions, duration=1.0)
        body = lease_metadata.noted(
            seen.body or empty_lease(name, self._namespace), {}, lease_metadata.labels(self._roster.name)
        )
        return Request("update" if seen.body else "create", name, empty.put_into(body), self._times.timeout)
