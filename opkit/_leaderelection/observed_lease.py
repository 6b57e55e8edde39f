"""
Track the observed state of one Lease, and compute when it can be acquired.

Expiry is measured on our own clock, from the time when we saw the Lease change, so clock skew does not matter.
"""

import math
import random

from opkit._core.api.body import Raw
from opkit._core.api.marks import SHARD_MAP_ANNOTATION
from opkit._leaderelection.elector import ElectionTimings
from opkit._leaderelection.lease_metadata import LeaseRecord, annotation_of, holder_container_of, version_of

# Jitter in seconds, so that replicas don't all try to acquire a Lease at once.
_SPREAD = 0.5


class ObservedLease:
    """Track the last observed state of one Lease, and the time when it expires."""

    def __init__(self, times: ElectionTimings, random: random.Random, container_id: str | None = None) -> None:
        """
        Start tracking a Lease.

        `container_id` is our pod UID and container name. A holder with the same value is this container's previous
        process, which has exited.
        """
        self.body: Raw | None = None
        """The last observed Lease, or `None` if it does not exist."""
        self.record = LeaseRecord()
        self.version: int | None = None
        self.is_seen = False
        self.free_at = math.inf
        """The time from which a replica other than the holder may acquire the Lease."""
        self.is_shared = False
        """Whether the Lease holds a shard map. A single leader never acquires such a Lease."""
        self._times = times
        self._random = random
        self._container_id = container_id
        self._is_observable = True
        self._has_existed = False
        """Whether the Lease was ever seen to exist."""
        self._is_expiry_postponed = False
        """Whether an API server outage has postponed the expiry since the holder's last renewal."""

    def is_older(self, body: Raw) -> bool:
        """Compare a Lease with the last one observed. Responses and events can arrive out of order."""
        version = version_of(body)
        return version is not None and self.version is not None and version < self.version

    def see(self, body: Raw | None, now: float, version: int | None = None) -> None:
        """Record the current Lease, or with `None` that it does not exist at `version`."""
        is_new, before = not self.is_seen, (self.record, self.body is None, self.is_shared)
        record, self.is_shared = LeaseRecord.of(body), annotation_of(body, SHARD_MAP_ANNOTATION) is not None
        is_first = body is not None and not self._has_existed
        self._has_existed = self._has_existed or body is not None
        self.body, self.record, self.is_seen = body, record, True
        self.version = version_of(body) if body is not None else version
        if is_new or before != (record, body is None, self.is_shared):
            self.free_at, self._is_expiry_postponed = self._expiry(record, now, is_first), False

    def _expiry(self, record: LeaseRecord, now: float, is_first: bool) -> float:
        if self.body is None:
            return self._creation_time(now)
        if self.is_shared:
            return math.inf
        if not record.holder:
            return now
        if is_first and self._container_id is not None and holder_container_of(self.body) == self._container_id:
            return now  # a container restarts only after its previous process has exited
        return now + (record.duration or self._times.duration) + _SPREAD * self._random.random()

    def _creation_time(self, now: float) -> float:
        """
        Return when a missing Lease may be created: after a full lease duration, as its last holder may still be
        working.

        A create has no resourceVersion precondition, so the Lease must be observed without gaps until then.
        """
        return now + self._times.duration + _SPREAD * self._random.random()

    def restart_absence_wait(self, now: float) -> None:
        """Restart the wait before a missing Lease may be created, because it may have had a holder until now."""
        self.is_seen, self.free_at = True, self._creation_time(now)

    def trust_absence(self, now: float) -> None:
        """Allow a missing Lease to be created immediately, because it is known to have had no holder."""
        self.free_at = now

    def mark_unobservable(self) -> None:
        """Record that the Lease can't be observed. Its holder may still be renewing it."""
        self._is_observable = False

    def mark_observable(self, now: float) -> None:
        """
        Record that the API server responds again, and postpone the Lease's expiry so that its holder can renew it.

        Otherwise every outage would change the leader. The extension is granted only once, or a flapping connection
        would keep a dead leader in place.
        """
        if not self._is_observable and self.is_seen:
            if self.body is None:
                self.restart_absence_wait(now)
            elif (
                self.record.holder
                and not self._is_expiry_postponed
                and self.free_at < now + self._times.longest_renewal
            ):
                self.free_at, self._is_expiry_postponed = now + self._times.longest_renewal, True
        self._is_observable = True
