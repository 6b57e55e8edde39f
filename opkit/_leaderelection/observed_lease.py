"""
The witness: what is seen of one Lease, and when its holder may be succeeded.

Takes bodies as they arrive, by whatever way; says which of them are old news, and counts the silence of a holder by our
own clock, from the moment at which we saw it change. Never sends anything.
"""

from __future__ import annotations

import math
import random

from opkit._core.api.body import Raw
from opkit._leaderelection.elector import Times
from opkit._leaderelection.record import MAP, LeaseRecord, note_of, place_of, version_of

# Seconds over which those who may take a Lease at the same moment are spread.
_SPREAD = 0.5


class ObservedLease:
    """Looks at one Lease."""

    def __init__(self, times: Times, random: random.Random, place: str | None = None) -> None:
        """`place` is where we run: a holder that was there before us has ended."""
        self.body: Raw | None = None
        """The Lease as it was seen last; `None` if there is none."""
        self.record = LeaseRecord()
        self.version: int | None = None
        self.is_seen = False
        self.free_at = math.inf
        """When somebody else may take it."""
        self.is_shared = False
        """Whether the members of a ring work, each on its part of the objects. Nobody succeeds them alone."""
        self._times = times
        self._random = random
        self._place = place
        self._is_sighted = True
        self._has_met = False
        """Whether there ever was one."""
        self._is_spared = False
        """Whether the holder has got more time already, since it was seen last."""

    def is_older(self, body: Raw) -> bool:
        """Whether something later has been seen already: answers and the watch come by different ways."""
        version = version_of(body)
        return version is not None and self.version is not None and version < self.version

    def see(self, body: Raw | None, now: float, version: int | None = None) -> None:
        """Take it for what there is now; `None`: nothing, since this version."""
        is_new, before = not self.is_seen, (self.record, self.body is None, self.is_shared)
        record, self.is_shared = LeaseRecord.of(body), note_of(body, MAP) is not None
        is_first = body is not None and not self._has_met
        self._has_met = self._has_met or body is not None
        self.body, self.record, self.is_seen = body, record, True
        self.version = version_of(body) if body is not None else version
        if is_new or before != (record, body is None, self.is_shared):
            self.free_at, self._is_spared = self._end_of(record, now, is_first), False

    def _end_of(self, record: LeaseRecord, now: float, is_first: bool) -> float:
        if self.body is None:
            return self._end_of_unseen(now)
        if self.is_shared:
            return math.inf
        if not record.holder:
            return now
        if is_first and self._place is not None and place_of(self.body) == self._place:
            return now  # a container is started again when its last process has ended, and never before
        return now + (record.duration or self._times.duration) + _SPREAD * self._random.random()

    def _end_of_unseen(self, now: float) -> float:
        """
        A Lease that is not there is not free: somebody may have deleted it, while its holder works on.

        Creating one is guarded by no version either. So nothing may be missed in between.
        """
        return now + self._times.duration + _SPREAD * self._random.random()

    def miss(self, now: float) -> None:
        """There is none, and there may have been one until now."""
        self.is_seen, self.free_at = True, self._end_of_unseen(now)

    def trust_absence(self, now: float) -> None:
        """There is none, and there was none before."""
        self.free_at = now

    def lose_sight(self) -> None:
        """Nothing is heard any more: the holder may renew it all the same."""
        self._is_sighted = False

    def regain_sight(self, now: float) -> None:
        """
        The server answers again.

        If it was silent for all, the holder gets the time that its next try may take: else each outage would change the
        leader. But once only, or a connection that fails again and again would keep a dead one in its place.
        """
        if not self._is_sighted and self.is_seen:
            if self.body is None:
                self.miss(now)
            elif self.record.holder and not self._is_spared and self.free_at < now + self._times.longest_renewal:
                self.free_at, self._is_spared = now + self._times.longest_renewal, True
        self._is_sighted = True
