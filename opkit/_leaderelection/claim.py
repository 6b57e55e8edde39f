"""
The claim: what this process has written into a Lease, and for how long it may work on the strength of it.

Takes what was sent, and what was found in its place; never decides what to send. A write counts from the moment of its
sending, and only once it was seen to be carried out: its answer may be lost, or come late.
"""

from __future__ import annotations

from opkit._leaderelection.elector import NEVER, Times
from opkit._leaderelection.record import Record

# Own writes without an answer that are kept in mind. One that turns up later than that counts as somebody else's.
_UNANSWERED = 32


class Claim:
    """Of one process on one Lease."""

    def __init__(self, times: Times) -> None:
        self.record: Record | None = None
        """Our last write, as long as nothing else was found in its place. `None`: the Lease is not ours."""
        self.valid_until = NEVER
        """Until then we may work."""
        self.lease_end = NEVER
        """From then on another one may."""
        self.vouched_until = NEVER
        """Until when a Lease that has vanished may be created anew: nobody else does so before."""
        self.turn = 0
        self._times = times
        self._unanswered: dict[Record, float] = {}
        """Writes that may have been carried out, and when they were sent: none that follows an old version."""

    def send(self, record: Record, now: float) -> None:
        self._unanswered[record] = now
        while len(self._unanswered) > _UNANSWERED:
            del self._unanswered[next(iter(self._unanswered))]

    def sent(self, record: Record) -> float | None:
        """When we have written this; `None` if it was somebody else."""
        return self._unanswered.get(record)

    def stamps(self) -> set[str | None]:
        """The times of day that are taken: no two writes may look the same."""
        return {record.renewed for record in self._unanswered}

    def confirm(self, record: Record) -> None:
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
