"""
The keeper: takes one Lease, keeps it, and knows when it is lost.

What a holder owns is the record that it has written last, found unchanged. Neither its name in the Lease nor a flag
that somebody forgot to take back proves anything:

    standby     the record is somebody else's. It is taken when that one has let go, or was silent for as long as the
                record itself says, by our clock
    leading     our record was sent less than `deadline` ago, and nobody has changed it
    suspect     it was sent earlier. Renewing it now proves that nobody else has led, since each renewal holds only for
                the version that it follows; finding another record proves the contrary

Guarantees: a renewal counts from the moment of its sending, so whatever a network or a server does to it, the holder
stops before the others may begin; a Lease that vanishes is not free, since its holder may live. Assumes that clocks
run at rates that differ by less than `duration / deadline`.

The claim: what this process has written into a Lease, and for how long it may work on the strength of it.

Takes what was sent, and what was found in its place; never decides what to send. A write counts from the moment of its
sending, and only once it was seen to be carried out: its answer may be lost, or come late.
"""

from __future__ import annotations

import dataclasses
import datetime
import math
import random
from collections.abc import Callable, Collection, Mapping, Sequence

from opkit._core.api.body import Raw, metadata
from opkit._leaderelection.elector import NEVER, Request, Standing, Times
from opkit._leaderelection.lease_metadata import noted
from opkit._leaderelection.observed_lease import ObservedLease
from opkit._leaderelection.record import PLACE, LeaseRecord, empty_lease, stamp, version_of
from opkit._leaderelection.state import ElectionState
from opkit.errors import ApiError

# Own writes without an answer that are kept in mind. One that turns up later than that counts as somebody else's.
_UNANSWERED = 32


class Claim:
    """Of one process on one Lease."""

    def __init__(self, times: Times) -> None:
        self.record: LeaseRecord | None = None
        """Our last write, as long as nothing else was found in its place. `None`: the Lease is not ours."""
        self.valid_until = NEVER
        """Until then we may work."""
        self.lease_end = NEVER
        """From then on another one may."""
        self.vouched_until = NEVER
        """Until when a Lease that has vanished may be created anew: nobody else does so before."""
        self.turn = 0
        self._times = times
        self._unanswered: dict[LeaseRecord, float] = {}
        """Writes that may have been carried out, and when they were sent: none that follows an old version."""

    def send(self, record: LeaseRecord, now: float) -> None:
        self._unanswered[record] = now
        while len(self._unanswered) > _UNANSWERED:
            del self._unanswered[next(iter(self._unanswered))]

    def sent(self, record: LeaseRecord) -> float | None:
        """When we have written this; `None` if it was somebody else."""
        return self._unanswered.get(record)

    def stamps(self) -> set[str | None]:
        """The times of day that are taken: no two writes may look the same."""
        return {record.renewed for record in self._unanswered}

    def confirm(self, record: LeaseRecord) -> None:
        """This write of ours was carried out: those before it can't be any more."""
        sent = self._unanswered[record]
        self._unanswered = {other: when for other, when in self._unanswered.items() if when > sent}
        if self.record is None:
            self.turn += 1
        self.record, self.vouched_until = record, NEVER
        self.valid_until = max(self.valid_until, sent + self._times.deadline)
        self.lease_end = max(self.lease_end, sent + self._times.duration)

    def doubt(self) -> None:
        """The Lease has vanished, and others may think that it is free. Until it is there again, nothing is certain."""
        if self.vouched_until == NEVER:
            self.vouched_until, self.valid_until = self.valid_until, NEVER

    def forget(self) -> None:
        """Something else was found: what we have sent can't be carried out any more, or does not count."""
        self._unanswered.clear()

    def lose(self) -> None:
        """Somebody else may work."""
        self.record, self.valid_until, self.vouched_until = None, NEVER, NEVER
        self.forget()


# Refusals in a row after which it is tried again at once. More would be a race that nobody wins.
_RACES = 3

# Seconds by which a process may come late to the creation of a Lease, which no version guards.
_LATE = 1.0

# Requests to give the Lease back, and the seconds for each. Without them the next holder has to wait for its end.
_RELEASES, _RELEASE_TIMEOUT = 3, 1.0

Notes = Callable[[], Mapping[str, str | None]]
"""Annotations that are written with each renewal; `None` removes one."""


class LeaseLock:
    """One process and one Lease."""

    def __init__(
        self,
        name: str,
        namespace: str,
        identity: str,
        *,
        times: Times,
        random: random.Random,
        place: str | None = None,
        labels: Mapping[str, str] | None = None,
        notes: Notes = dict,
    ) -> None:
        """
        `place` is what no other pod and container can have: who finds it in the Lease has succeeded a dead process.
        """
        self.name = name
        self.identity = identity
        self.may_take = True
        """Whether the Lease is taken when it is free."""
        self._namespace = namespace
        self._times = times
        self._random = random
        self._place = place
        self._labels = labels or {}
        self._notes = notes
        self._seen = ObservedLease(times, random, place)
        self._claim = Claim(times)
        self._term: int | None = None
        self._sending: tuple[Request, float, int | None] | None = None
        """The request that is under way, when it was sent, and the version that was known then."""
        self._next = NEVER
        """When the next request may be sent."""
        self._must_look = self._must_tell = False
        self._refusals = 0
        self._is_releasing = self._is_over = False
        self._releases = _RELEASES

    # What happens.

    def listed(self, bodies: Sequence[Raw], now: float) -> None:
        found = next((body for body in bodies if metadata(body).get("name") == self.name), None)
        self._seen.regain_sight(now)
        if found is not None and not self._seen.is_older(found):
            self._see(found, now)
        elif found is None and self._seen.body is None:
            if self._claim.record is None:
                self._seen.miss(now)  # between two watches it may have been there
        else:
            self.look(now)  # the list is older than what is known, or somebody has set the server back: it has to tell

    def saw(self, type: str, body: Raw, now: float) -> None:
        if metadata(body).get("name") == self.name and not self._seen.is_older(body):
            self._see(None if type == "DELETED" else body, now, version_of(body))

    def lost_sight(self, now: float) -> None:
        self._seen.lose_sight()

    def answered(self, request: Request, answer: Raw | ApiError, now: float) -> None:
        if self._sending is None or self._sending[0] is not request:
            return  # there was no time left to wait for it
        _, sent, known = self._sending
        self._sending = None
        self._next = now if self._is_releasing else sent + self._times.next_try(self._random)
        if isinstance(answer, ApiError):
            self._fail(request, answer, now)
            return
        self._seen.regain_sight(now)
        if request.verb == "get":
            self._must_look, self._next = False, NEVER
        else:
            self._refusals = 0
        if self._must_tell:
            self._next = NEVER
        # A server never answers with less than was known when it was asked, unless it was set back: that is true then.
        was_set_back = known is not None and (version_of(answer) or known) < known
        if was_set_back or not self._seen.is_older(answer):
            self._see(answer, now)

    def _fail(self, request: Request, error: ApiError, now: float) -> None:
        if error.status == 0 or error.status >= 500:
            self._seen.lose_sight()
            return
        self._seen.regain_sight(now)
        if error.status == 409:
            # Somebody has changed it, or an earlier write of ours was carried out after all. That is to be seen.
            self._refusals += 1
            self._must_look = True
            if request.verb == "create" and self._claim.record is None:
                self._seen.miss(now)  # there is one, and it may have vanished again when we look
            if self._refusals <= _RACES:
                self._next = NEVER
        elif error.status == 404 and request.verb != "create":
            self._must_look = False
            self._see(None, now, self._seen.version)

    def _see(self, body: Raw | None, now: float, version: int | None = None) -> None:
        before, was_absent = self._seen.record, self._seen.body is None
        self._seen.see(body, now, version)
        record, own = self._seen.record, self._claim.record
        if (sent := self._claim.sent(record)) is not None:
            if own is None and was_absent and now - sent > _LATE:
                # Created too late: it is waited for, like somebody else's.
                self._claim.forget()
                self._seen.miss(now)
            else:
                self._confirm(record, body)
        elif own is None:
            if record != before:
                self._claim.forget()
        elif body is None:
            self._claim.doubt()
            self._next = NEVER
        elif record != own:
            self._claim.lose()
            self._next = NEVER

    def _confirm(self, record: LeaseRecord, body: Raw | None) -> None:
        if self._claim.record is None:
            self.identity, self._term = record.holder, version_of(body or {})
        self._claim.confirm(record)
        if self._is_releasing:
            self._claim.valid_until = NEVER

    # What follows.

    def due(self) -> float:
        if self._is_over:
            return math.inf
        if self._sending is not None:
            # Who gives the Lease back has no time to wait for a renewal that is lost.
            return self._sending[1] + _RELEASE_TIMEOUT if self._is_releasing else math.inf
        if self._must_look or self._claim.record is not None or self._is_releasing:
            return self._next
        return max(self._next, self._seen.free_at) if self.may_take else math.inf

    def tick(self, now: float, wall: datetime.datetime) -> Sequence[Request]:
        due = self.due()
        if now < due:
            return ()
        self._sending = None
        is_ours, is_absent = self._claim.record is not None, self._seen.body is None
        if self._is_releasing and (not is_ours or is_absent or not self._releases):
            self._is_over = True
            return ()
        if is_ours and is_absent and now >= self._claim.vouched_until:
            self._claim.lose()  # others may have waited for long enough before it is there again
            self._next = NEVER
            return ()
        if self._must_look:
            return self._send(Request("get", self.name, timeout=self._times.timeout), now)
        if not is_ours and is_absent and now - due > _LATE:
            self._seen.miss(now)  # the process was stopped, and what has happened meanwhile is still to be read
            return ()
        return self._write(self._freed(wall) if self._is_releasing else self._renewed(wall, now), now)

    def look(self, now: float) -> None:
        """Ask for the Lease with the next tick."""
        self._must_look, self._next = True, min(self._next, now)

    def trust_absence(self, now: float) -> None:
        """If there is no Lease, there was none before: it is created at once."""
        if self._claim.record is None and self._seen.body is None:
            self._seen.trust_absence(now)

    def tell(self) -> None:
        """Renew as soon as possible, since there is something to be told with it."""
        self._must_tell, self._next = True, NEVER

    def _renewed(self, wall: datetime.datetime, now: float) -> LeaseRecord:
        """Our record with a new time, or that of a new turn."""
        before = self._claim.record or LeaseRecord(
            self.identity, acquired=stamp(wall), transitions=self._seen.record.transitions + 1
        )
        record = dataclasses.replace(before, renewed=self._stamp(wall), duration=self._times.duration)
        self._claim.send(record, now)
        return record

    def _freed(self, wall: datetime.datetime) -> LeaseRecord:
        """That nobody has it."""
        return LeaseRecord("", self._stamp(wall), self._stamp(wall), self._seen.record.transitions, duration=1.0)

    def _stamp(self, wall: datetime.datetime) -> str:
        """The time of day, moved by as little as makes this write another one than all before it."""
        taken = self._claim.stamps() | {self._seen.record.renewed}
        while stamp(wall) in taken:
            wall += datetime.timedelta(microseconds=1)
        return stamp(wall)

    def _write(self, record: LeaseRecord, now: float) -> Sequence[Request]:
        self._must_tell = False
        known = self._seen.body or empty_lease(self.name, self._namespace)
        body = record.put_into(noted(known, {PLACE: self._place, **self._notes()}, self._labels))
        return self._send(Request("update" if self._seen.body else "create", self.name, body, self._times.timeout), now)

    def _send(self, request: Request, now: float) -> Sequence[Request]:
        if self._is_releasing:
            self._releases -= 1
            request = dataclasses.replace(request, timeout=_RELEASE_TIMEOUT)
        self._sending = (request, now, self._seen.version)
        return (request,)

    # What the operator says.

    def serve(self, resources: Collection[str], now: float) -> None:
        """There is nothing to share: the Lease is taken whether everything is listed or not."""

    def gave_up(self, map: str | None, keeps: Collection[int], now: float) -> None:
        """There are no slots."""

    def leave(self) -> None:
        self.may_take = False

    def release(self) -> None:
        self.may_take, self._is_releasing = False, True
        # Nothing of ours may still be sent once another one can read that it is free.
        self._claim.valid_until = self._claim.vouched_until = self._next = NEVER

    # Looking on.

    def state(self, now: float) -> ElectionState:
        if self._is_over:
            return ElectionState.STOPPED
        if self._claim.record is None:
            return ElectionState.STANDBY
        return ElectionState.LEADING if now < self._claim.valid_until else ElectionState.SUSPECT

    def standing(self, now: float) -> Standing:
        claim, seen = self._claim, self._seen
        holder = "a ring of replicas" if seen.is_shared else seen.record.holder
        return Standing(
            self.state(now), claim.valid_until, claim.lease_end, claim.turn, self._term, self.identity, holder
        )
