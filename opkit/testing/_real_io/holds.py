"""
Decide for how long the virtual clock stands still.

A handler call that waits for real work stops the clock until that work ends, or fails the test. Other waits may depend
on the clock, or never end. They stop it for a grace period, and a line that has used up its period gets no second one.
"""

import collections
import dataclasses
from collections.abc import Iterator, Mapping, Sequence

from opkit.testing._real_io.futures import Kind, Wait

# Real seconds for I/O that no handler call awaits, which may be a request or an idle subscription.
_BACKGROUND = 0.5

# Real seconds for an event or a queue, which a socket's callback, a sleeping task or the test may complete.
_UNKNOWN = 1.0

# Real seconds for a wait that may depend on real work in progress.
LIKELY = 5.0

# Real seconds for a sleep that may poll such work, and the number of sleeps in one call that get them.
_POLL = 0.1
_POLLS = 100

# How many timeouts all the waits of one call may last together, at one virtual time.
_TIMEOUTS_PER_CALL = 10


@dataclasses.dataclass(frozen=True, slots=True)
class Hold:
    key: object
    """What identifies the reason while it lasts."""
    seconds: float
    line: str | None = None
    """The place to report when the time is up, or `None` if the clock then just continues."""
    is_renewed: bool = False
    """Whether any real event starts the period again, until the timeout."""
    hint: str = ""
    """What a failing test reports if the clock has continued."""


def _grace(wait: Wait, seconds: float, *, is_renewed: bool, remedy: str = "await it or its task in a handler") -> Hold:
    hint = (
        f"virtual time continued after {wait.origin.line or wait.origin.module} had waited for {seconds:g} s of real "
        f"time; if that is real work, its timeouts expire early, so {remedy}"
    )
    return Hold((wait.origin, seconds), seconds, is_renewed=is_renewed, hint=hint)


class Holds:
    """Measure how long each reason has stopped the clock."""

    def __init__(self, timeout: float, library_wait: float = 0) -> None:
        """Create the record. A library's event or queue gets at least `library_wait` seconds."""
        self._timeout = timeout
        self._library_wait = library_wait
        self._waited = 0.0
        self._last_event = 0.0
        self._since: dict[object, float] = {}
        self._expired: set[object] = set()
        self._polls: dict[int, set[int]] = collections.defaultdict(set)

    def for_waits(
        self, calls: Mapping[int, Sequence[Wait]], background: Sequence[Wait], newest_work: int
    ) -> Iterator[Hold]:
        """Yield the holds of these waits. The numbers of the calls and of `newest_work` show which began first."""
        unawaited = [wait for wait in background if wait.kind is Kind.REAL]
        for wait in unawaited:
            yield _grace(wait, _BACKGROUND, is_renewed=False)
        newest_work = max([newest_work, *(wait.number for wait in unawaited)])
        for call, waits in calls.items():
            for wait in waits:
                yield from self._for_wait(wait, call, has_work=newest_work > call)

    def _for_wait(self, wait: Wait, call: int, *, has_work: bool) -> Iterator[Hold]:
        """Yield the holds of a call's wait. `has_work` says whether real work has begun during the call."""
        if wait.kind is Kind.REAL:
            line = wait.origin.line or wait.origin.module
            if call not in self._expired:
                yield Hold(wait.future, self._timeout, line)
                yield Hold(call, self._timeout * _TIMEOUTS_PER_CALL, line)
        elif wait.kind is Kind.UNKNOWN:
            yield self._for_event(wait, LIKELY if has_work else _UNKNOWN)
        elif wait.kind is Kind.LOCK and has_work:
            yield _grace(wait, LIKELY, is_renewed=True)
        elif wait.kind is Kind.SLEEP and has_work and len(self._polls[call]) < _POLLS:
            self._polls[call].add(wait.number)
            yield Hold((call, wait.number), _POLL)

    def _for_event(self, wait: Wait, seconds: float) -> Hold:
        if not wait.origin.is_library:
            return _grace(wait, seconds, is_renewed=True)
        remedy = "allow more time with real_timeout= or the ini option opkit_real_timeout"
        return _grace(wait, max(seconds, self._library_wait), is_renewed=True, remedy=remedy)

    def add_time(self, seconds: float, *, has_event: bool) -> None:
        """Count real time for which the loop has waited."""
        self._waited += seconds
        if has_event:
            self._last_event = self._waited

    def silence(self) -> float:
        """Return the real seconds for which the loop has waited since the last real event."""
        return self._waited - self._last_event

    def start(self, holds: Sequence[Hold]) -> list[Hold]:
        """Start the periods of new holds, and return all that have not expired before."""
        current = [hold for hold in holds if hold.key not in self._expired]
        for hold in current:
            self._since.setdefault(hold.key, self._waited)
        return current

    def is_over(self, hold: Hold) -> bool:
        since = self._since[hold.key]
        if hold.is_renewed:
            since = max(since, min(self._last_event, since + self._timeout))
        return self._waited - since >= hold.seconds

    def has_slept(self, wait: Wait, seconds: float) -> bool:
        """Return whether a background task's sleep is over in real time. For user code, that is a last resort."""
        since = self._since.setdefault(wait.future, self._waited)
        is_of_library = wait.origin.is_library and not wait.origin.module.startswith("anyio.")
        return self._waited - since >= seconds and (is_of_library or self.silence() > LIKELY)

    def expire(self, holds: Sequence[Hold]) -> None:
        """Never wait for these holds again, and reset the periods of all others."""
        self._expired.update(hold.key for hold in holds)
        self._since.clear()
        self._last_event = self._waited
