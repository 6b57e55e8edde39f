"""
Acquire and renew one Lease, and detect its loss.

A record is the holder and timestamps in the Lease's spec. The only proof of ownership is finding the record that we
last wrote unchanged. Our name in the Lease is not enough.

    standby     The record is another holder's. We acquire the Lease when it is released, or when it has not
                changed for its own duration, measured on our clock.
    leading     Our record was sent less than `deadline` ago, and is unchanged.
    suspect     Our record is older. A successful renewal proves that there was no other leader, because each
                write is conditional on the resource version. Finding another record means that we have lost.

A write counts only once it is confirmed, and then from the time it was sent. So despite any delay in the network or the
server, the holder stops before another may start. A deleted Lease is not free, because its holder may be alive. The
clock rates of replicas must differ by less than `duration / deadline`.

A replica that is not ready acquires the Lease later than a ready one would. If it becomes the holder, it says so in an
annotation, and stops renewing once a ready standby has asked for the Lease in another.
"""

import dataclasses
import datetime
import math
import random
from collections.abc import Callable, Collection, Mapping, Sequence

from opkit._core.api.body import Raw, metadata
from opkit._core.api.marks import HOLDER_ANNOTATION, SUCCESSOR_ANNOTATION, UNREADY_ANNOTATION
from opkit._core.bounded_dict import BoundedDict
from opkit._leaderelection.elector import NEVER, ElectionStatus, ElectionTimings, LeaseRequest
from opkit._leaderelection.lease_metadata import (
    LeaseRecord,
    annotation_of,
    empty_lease,
    stamp,
    version_of,
    with_metadata,
)
from opkit._leaderelection.observed_lease import ObservedLease
from opkit._leaderelection.state import ElectionState
from opkit.errors import ApiError

# Unconfirmed writes to remember. An older one that appears later counts as another holder's.
_MAX_UNCONFIRMED = 32


class LeaseOwnership:
    """Track this process's writes to one Lease, and until when they make it the leader."""

    def __init__(self, times: ElectionTimings) -> None:
        self.record: LeaseRecord | None = None
        """The Lease spec that this process last wrote successfully, or `None` if it does not hold the Lease."""
        self.valid_until = NEVER
        """The monotonic time until which this process may reconcile and write without another Lease renewal."""
        self.lease_end = NEVER
        """The monotonic time at which our Lease expires, so that another replica may become the leader."""
        self.recreate_until = NEVER
        """The time until which we may recreate our Lease if it was deleted. No other replica creates it earlier."""
        self.epoch = 0
        self._times = times
        self._unconfirmed: BoundedDict[LeaseRecord, float] = BoundedDict(_MAX_UNCONFIRMED)
        """The Lease writes without a response, which may still take effect, with their send times."""

    def send(self, record: LeaseRecord, now: float) -> None:
        self._unconfirmed[record] = now

    def sent(self, record: LeaseRecord) -> float | None:
        """Return when this process sent a Lease write, or `None` if `record` is not one of its unconfirmed writes."""
        return self._unconfirmed.get(record)

    def stamps(self) -> set[str | None]:
        """Return the `renewTime` values of our unconfirmed Lease writes, which a new write must not reuse."""
        return {record.renewed for record in self._unconfirmed}

    def confirm(self, record: LeaseRecord) -> None:
        """Record that our write took effect. Older unconfirmed writes would now conflict, and are dropped."""
        sent = self._unconfirmed[record]
        for settled in [other for other, when in self._unconfirmed.items() if when <= sent]:
            del self._unconfirmed[settled]
        if self.record is None:
            self.epoch += 1
        self.record, self.recreate_until = record, NEVER
        self.valid_until = max(self.valid_until, sent + self._times.deadline)
        self.lease_end = max(self.lease_end, sent + self._times.duration)

    def suspend(self) -> None:
        """Suspend leadership until we have recreated our deleted Lease, because other replicas may consider it free."""
        if self.recreate_until == NEVER:
            self.recreate_until, self.valid_until = self.valid_until, NEVER

    def forget(self) -> None:
        """Drop our unconfirmed Lease writes, because another holder's write has superseded them."""
        self._unconfirmed.clear()

    def lose(self) -> None:
        self.record, self.valid_until, self.recreate_until = None, NEVER, NEVER
        self.forget()


# Consecutive conflicts that are retried immediately. More could cause a livelock.
_RACES = 3

# The maximum delay in seconds for creating a Lease, which no resource version protects.
_LATE = 1.0

# Attempts to release the Lease, and the timeout of each. If all fail, the next holder waits for the expiry.
_RELEASES, _RELEASE_TIMEOUT = 3, 1.0

AnnotationSource = Callable[[], Mapping[str, str | None]]
"""A function that returns the annotations to write with each renewal. The value `None` removes one."""


class LeaseLock:
    """Acquire, renew and release one Lease for this process, as a state machine without I/O."""

    def __init__(
        self,
        name: str,
        namespace: str,
        identity: str,
        *,
        times: ElectionTimings,
        random: random.Random,
        container_id: str | None = None,
        labels: Mapping[str, str] | None = None,
        annotations_source: AnnotationSource = dict,
        is_ready: Callable[[], bool] = lambda: True,
    ) -> None:
        """
        Create the lock.

        `container_id` is this pod's UID and container name. A Lease holder with the same value is a dead predecessor of
        this process, so its Lease can be taken at once. `is_ready` returns whether this process could do all its work.
        """
        self.name = name
        self.identity = identity
        self.may_take = True
        """Whether to acquire the Lease when it is free."""
        self._namespace = namespace
        self._times = times
        self._random = random
        self._container_id = container_id
        self._labels = labels or {}
        self._annotations_source = annotations_source
        self._check_ready = is_ready
        self._is_ready = is_ready()
        self._seen = ObservedLease(times, random, container_id)
        self._ownership = LeaseOwnership(times)
        self._fencing_token: int | None = None
        self._sending: tuple[LeaseRequest, float, int | None] | None = None
        """The Lease request in flight, its send time, and the Lease's last known resourceVersion at that time."""
        self._next_request_at = NEVER
        """The earliest monotonic time at which to send the next request for the Lease."""
        self._must_read = self._must_renew = False
        self._conflicts = 0
        self._is_releasing = self._is_over = False
        self._releases = _RELEASES

    def listed(self, bodies: Sequence[Raw], now: float) -> None:
        found = next((body for body in bodies if metadata(body).get("name") == self.name), None)
        self._seen.mark_observable(now)
        if found is not None and not self._seen.is_older(found):
            self._see(found, now)
        elif found is None and self._seen.body is None:
            if self._ownership.record is None:
                self._seen.restart_absence_wait(now)  # it may have existed between two watches
        else:
            self.request_read(now)  # the list is stale, or the server was rolled back; a read decides

    def on_watch_event(self, type: str, body: Raw, now: float) -> None:
        if metadata(body).get("name") == self.name and not self._seen.is_older(body):
            self._see(None if type == "DELETED" else body, now, version_of(body))

    def on_watch_error(self, now: float) -> None:
        self._seen.mark_unobservable()

    def on_response(self, request: LeaseRequest, response: Raw | ApiError, now: float) -> None:
        if self._sending is None or self._sending[0] is not request:
            return  # we had stopped waiting for it
        _, sent, known = self._sending
        self._sending = None
        self._next_request_at = now if self._is_releasing else sent + self._times.retry_delay(self._random)
        if isinstance(response, ApiError):
            self._fail(request, response, now)
            return
        self._seen.mark_observable(now)
        if request.verb == "get":
            self._must_read, self._next_request_at = False, NEVER
        else:
            self._conflicts = 0
        if self._must_renew:
            self._next_request_at = NEVER
        # A response that is older than what we knew at send time means a rollback of the server, so believe it.
        was_set_back = known is not None and (version_of(response) or known) < known
        if was_set_back or not self._seen.is_older(response):
            self._see(response, now)

    def _fail(self, request: LeaseRequest, error: ApiError, now: float) -> None:
        if error.status == 0 or error.status >= 500:
            self._seen.mark_unobservable()
            return
        self._seen.mark_observable(now)
        if error.status == 409:
            # Another client changed it, or an earlier write of ours took effect. Read it to find out.
            self._conflicts += 1
            self._must_read = True
            if request.verb == "create" and self._ownership.record is None:
                self._seen.restart_absence_wait(now)  # it exists, but may be deleted again before we read it
            if self._conflicts <= _RACES:
                self._next_request_at = NEVER
        elif error.status == 404 and request.verb != "create":
            self._must_read = False
            self._see(None, now, self._seen.version)

    def _see(self, body: Raw | None, now: float, version: int | None = None) -> None:
        before, was_absent = self._seen.record, self._seen.body is None
        self._seen.see(body, now, version)
        record, own = self._seen.record, self._ownership.record
        if (sent := self._ownership.sent(record)) is not None:
            if own is None and was_absent and now - sent > _LATE:
                # The create was too slow, so wait for its expiry as if it were another holder's.
                self._ownership.forget()
                self._seen.restart_absence_wait(now)
            else:
                self._confirm(record, body)
        elif own is None:
            if record != before:
                self._ownership.forget()
        elif body is None:
            self._ownership.suspend()
            self._next_request_at = NEVER
        elif record != own:
            self._ownership.lose()
            self._next_request_at = NEVER

    def _confirm(self, record: LeaseRecord, body: Raw | None) -> None:
        if self._ownership.record is None:
            self.identity, self._fencing_token = record.holder, version_of(body or {})
        self._ownership.confirm(record)
        if self._is_releasing:
            self._ownership.valid_until = NEVER

    def due(self) -> float:
        if self._is_over:
            return math.inf
        if self._sending is not None:
            # A release has no time to wait for a lost renewal.
            return self._sending[1] + _RELEASE_TIMEOUT if self._is_releasing else math.inf
        if self._must_read or self._is_releasing or self._should_ask_for_lease():
            return self._next_request_at
        if self._successor():
            # Renew after all if the successor does not take over.
            return max(self._next_request_at, self._ownership.lease_end + self._times.longest_renewal)
        if self._ownership.record is not None:
            return self._next_request_at
        return max(self._next_request_at, self._acquire_at()) if self.may_take else math.inf

    def _acquire_at(self) -> float:
        """Return when this standby acquires the Lease: if it is not ready, only after a ready one has had time to."""
        return self._seen.free_at + (0.0 if self._is_ready else self._times.longest_renewal)

    def _should_ask_for_lease(self) -> bool:
        """Return whether this is a ready standby, and no other one has asked the unready holder for the Lease."""
        body = self._seen.body
        is_candidate = self._is_ready and self.may_take and self._ownership.record is None
        has_unready_holder = annotation_of(body, UNREADY_ANNOTATION) == self._seen.record.holder
        return is_candidate and has_unready_holder and annotation_of(body, SUCCESSOR_ANNOTATION) is None

    def _successor(self) -> str:
        """Return the identity of the standby to which this unready holder leaves the Lease, or an empty string."""
        if self._is_ready or self._ownership.record is None:
            return ""
        return annotation_of(self._seen.body, SUCCESSOR_ANNOTATION) or ""

    def _update_readiness(self, now: float) -> None:
        is_ready = self._check_ready()
        if is_ready and not self._is_ready and self._ownership.record is None:
            # The acquisition is due earlier now, which must not look as if the process had been suspended.
            self._next_request_at = max(self._next_request_at, min(now, self._acquire_at()))
        self._is_ready = is_ready

    def tick(self, now: float, wall: datetime.datetime) -> Sequence[LeaseRequest]:
        self._update_readiness(now)
        due = self.due()
        if now < due:
            return ()
        self._sending = None
        is_ours, is_absent = self._ownership.record is not None, self._seen.body is None
        if self._is_releasing and (not is_ours or is_absent or not self._releases):
            self._is_over = True
            return ()
        if is_ours and is_absent and now >= self._ownership.recreate_until:
            self._ownership.lose()  # others may acquire it before we can recreate it
            self._next_request_at = NEVER
            return ()
        if self._must_read:
            return self._send(LeaseRequest("get", self.name, timeout=self._times.timeout), now)
        if self._should_ask_for_lease() and now < self._seen.free_at:
            body = with_metadata(self._seen.body or {}, {SUCCESSOR_ANNOTATION: self.identity}, {})
            return self._send(LeaseRequest("update", self.name, body, self._times.timeout), now)
        if not is_ours and is_absent and now - due > _LATE:
            self._seen.restart_absence_wait(now)  # the process was suspended, and may have missed events
            return ()
        return self._write(self._release_record(wall) if self._is_releasing else self._renewal_record(wall, now), now)

    def request_read(self, now: float) -> None:
        """Schedule a GET request for the Lease, which the next call of `tick` returns."""
        self._must_read, self._next_request_at = True, min(self._next_request_at, now)

    def trust_absence(self, now: float) -> None:
        """Allow a missing Lease to be created at once, without waiting a lease duration, because it had no holder."""
        if self._ownership.record is None and self._seen.body is None:
            self._seen.trust_absence(now)

    def renew_soon(self) -> None:
        """Renew the Lease as soon as possible, to publish changed annotations."""
        self._must_renew, self._next_request_at = True, NEVER

    def _renewal_record(self, wall: datetime.datetime, now: float) -> LeaseRecord:
        """Return the holder record to write to the Lease: ours with a new `renewTime`, or a new one to acquire it."""
        before = self._ownership.record or LeaseRecord(
            self.identity, acquired=stamp(wall), transitions=self._seen.record.transitions + 1
        )
        record = dataclasses.replace(before, renewed=self._stamp(wall), duration=self._times.duration)
        self._ownership.send(record, now)
        return record

    def _release_record(self, wall: datetime.datetime) -> LeaseRecord:
        """Return a Lease record without a holder, which releases the Lease."""
        return LeaseRecord("", self._stamp(wall), self._stamp(wall), self._seen.record.transitions, duration=1.0)

    def _stamp(self, wall: datetime.datetime) -> str:
        """Return a `renewTime` for a Lease write, advanced by microseconds if needed to make the write unique."""
        taken = self._ownership.stamps() | {self._seen.record.renewed}
        while stamp(wall) in taken:
            wall += datetime.timedelta(microseconds=1)
        return stamp(wall)

    def _write(self, record: LeaseRecord, now: float) -> Sequence[LeaseRequest]:
        self._must_renew = False
        known = self._seen.body or empty_lease(self.name, self._namespace)
        annotations = {
            HOLDER_ANNOTATION: self._container_id,
            UNREADY_ANNOTATION: None if self._is_ready else record.holder or None,
            SUCCESSOR_ANNOTATION: None,
            **self._annotations_source(),
        }
        body = record.put_into(with_metadata(known, annotations, self._labels))
        return self._send(
            LeaseRequest("update" if self._seen.body else "create", self.name, body, self._times.timeout), now
        )

    def _send(self, request: LeaseRequest, now: float) -> Sequence[LeaseRequest]:
        if self._is_releasing:
            self._releases -= 1
            request = dataclasses.replace(request, timeout=_RELEASE_TIMEOUT)
        self._sending = (request, now, self._seen.version)
        return (request,)

    def serve(self, resources: Collection[str], now: float) -> None:
        """Ignore which resources are synced, because a single leader reconciles all of them."""

    def acknowledge_map(self, map: str | None, draining: Collection[int], now: float) -> None:
        """Ignore the acknowledgement of a shard map, because a single leader has no shards."""

    def leave(self) -> None:
        self.may_take = False

    def release(self) -> None:
        self.may_take, self._is_releasing = False, True
        # Stop all writes before another replica can see that the Lease is free.
        self._ownership.valid_until = self._ownership.recreate_until = self._next_request_at = NEVER

    def state(self, now: float) -> ElectionState:
        if self._is_over:
            return ElectionState.STOPPED
        if self._ownership.record is None:
            return ElectionState.STANDBY
        return ElectionState.LEADING if now < self._ownership.valid_until else ElectionState.SUSPECT

    def status(self, now: float) -> ElectionStatus:
        ownership = self._ownership
        seen = self._seen
        holder = "a group of sharded replicas" if seen.is_shared else seen.record.holder
        return ElectionStatus(
            self.state(now),
            ownership.valid_until,
            ownership.lease_end,
            ownership.epoch,
            self._fencing_token,
            self.identity,
            holder,
            successor=self._successor(),
        )
