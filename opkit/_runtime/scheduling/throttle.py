"""
Delay a controller's handler calls after one has raised `opkit.Throttled`.

Each throttle key has a `Pacer`. A waiting object gets a due time from it and returns to its work queue, whichever kind
of queue that is.
"""

import collections
import dataclasses
import logging
import math
from collections.abc import Callable, Hashable

from opkit._core.api.body import Body, Raw, identity, reference
from opkit._logging import get_logger
from opkit._runtime.recorder.failure_events import is_event
from opkit._runtime.recorder.recorder import EventRecorder, event_action_of
from opkit._runtime.scheduling.pacing import Pacer
from opkit.errors import describe

logger = get_logger("opkit.objects")

# The minimum seconds between two log lines about a controller's throttling, or about its failing key function.
_LOG_INTERVAL = 60.0

# The seconds from which a wait is reported.
_LONG_WAIT = 600.0

# One pause can delay thousands of objects, so a controller posts at most this many Events in this many seconds.
_MAX_EVENTS = 20
_EVENT_PERIOD = 600.0

# The seconds after which an overdue object is forgotten. It was deleted, or another process has reconciled it.
_EXPIRY = 300.0


@dataclasses.dataclass(slots=True)
class _Wait:
    """Describe the time from an object's first delay until one of its calls is not refused."""

    key: Hashable
    since: float
    due: float
    is_reported: bool = False


class Throttle:
    """Decide when each handler call of one controller may start, in this process."""

    def __init__(
        self,
        controller: str,
        key: Callable[[Body], Hashable] | None,
        now: Callable[[], float],
        events: EventRecorder | None,
        body_of: Callable[[str], Raw | None],
    ) -> None:
        """Create the throttle. With `events`, an object that waits for long gets an Event."""
        self._controller = controller
        self._key = key
        self._now = now
        self._events = events
        self._body_of = body_of
        self._posted_at: collections.deque[float] = collections.deque(maxlen=_MAX_EVENTS)
        self._pacers: dict[Hashable, Pacer] = {}
        self._waits: dict[str, _Wait] = {}
        self._expired_at = -math.inf
        self.waiting: set[str] = set()
        """The UIDs of the objects whose handler call is delayed."""
        self._logged: dict[str, float] = {}

    def wait(self, raw: Raw) -> float:
        """Return the seconds until a handler may be called for an object. After zero, the caller must call it."""
        if not self._pacers:
            return 0.0
        self._expire()
        key = self._key_of(raw)
        if (pacer := self._pacers.get(key)) is None:
            self.forget(identity(raw))
            return 0.0
        return self._record(identity(raw), key, pacer.admit(identity(raw), self._now()))

    def pause(self, raw: Raw) -> float:
        """Return the remaining seconds of a delay that has begun since `wait` admitted an object's call."""
        if not self._pacers or (pacer := self._pacers.get(key := self._key_of(raw))) is None:
            return 0.0
        return self._record(identity(raw), key, pacer.pause(self._now()))

    def note_refused(self, raw: Raw, delay: float, started: float) -> float:
        """Delay the calls with an object's key after `Throttled`, and return the seconds that the object waits."""
        key = self._key_of(raw)
        which = "The controller's calls" if self._key is None else "The calls with this object's throttle_key"
        level = logging.INFO if self._should_log("throttled") else logging.DEBUG
        logger.log(level, "%s pause for %g s, as an external service asks, and then resume gradually.", which, delay)
        pacer = self._pacers.setdefault(key, Pacer())
        return self._record(identity(raw), key, pacer.note_refused(identity(raw), delay, started, self._now()))

    def note_accepted(self, raw: Raw, started: float) -> None:
        """End an object's wait, because its handler has finished without raising `Throttled`."""
        if self._waits and (wait := self._waits.pop(identity(raw), None)) is not None:
            self._pacers[wait.key].note_accepted(identity(raw), started, self._now())

    def forget(self, uid: str) -> None:
        """End an object's wait without a call."""
        self.waiting.discard(uid)
        if (wait := self._waits.pop(uid, None)) is not None:
            self._pacers[wait.key].remove(uid)

    def longest_wait(self) -> float:
        """Return the seconds for which the longest-waiting object has waited."""
        return next((self._now() - wait.since for uid, wait in self._waits.items() if uid in self.waiting), 0.0)

    def _record(self, uid: str, key: Hashable, seconds: float) -> float:
        """Record that an object waits for this many more seconds, and return them."""
        now = self._now()
        if uid in self._waits and self._waits[uid].key != key:
            self.forget(uid)
        wait = self._waits.setdefault(uid, _Wait(key, since=now, due=now))
        wait.due = now + seconds
        if not seconds:
            self.waiting.discard(uid)
            return 0.0
        self.waiting.add(uid)
        if self._events is not None and not wait.is_reported and wait.due >= wait.since + _LONG_WAIT:
            wait.is_reported = self._post_event(self._events, uid)
        return seconds

    def _post_event(self, events: EventRecorder, uid: str) -> bool:
        """Post an Event about an object's long wait, and return whether that was possible."""
        raw = self._body_of(uid)
        is_at_limit = len(self._posted_at) == _MAX_EVENTS and self._now() < self._posted_at[0] + _EVENT_PERIOD
        if raw is None or is_event(raw) or is_at_limit:
            return False
        self._posted_at.append(self._now())
        message = (
            f"{self._controller} is throttled: an external service refuses requests because of a rate limit or a "
            "quota. This object waits, and is retried automatically."
        )
        events.post(raw, "Throttled", message, "Warning", action=event_action_of(self._controller), is_ours=True)
        return True

    def _expire(self) -> None:
        """Drop overdue objects and idle pacers, unless that was done recently."""
        now = self._now()
        if now < self._expired_at + _EXPIRY:
            return
        self._expired_at = now
        for uid in [uid for uid, wait in self._waits.items() if now > wait.due + _EXPIRY]:
            self.forget(uid)
        used = {wait.key for wait in self._waits.values()}
        self._pacers = {key: pacer for key, pacer in self._pacers.items() if key in used or not pacer.is_idle(now)}

    def _key_of(self, raw: Raw) -> Hashable:
        if self._key is None:
            return None
        try:
            hash(key := self._key(Body.of(raw)))
        except Exception as error:
            if self._should_log("key"):
                what = (self._controller, reference(raw), describe(error))
                logger.error("The throttle_key of %s failed for %s, which gets the key None: %s", *what, exc_info=error)
            return None
        return key

    def _should_log(self, subject: str) -> bool:
        now = self._now()
        if is_due := now - self._logged.get(subject, -_LOG_INTERVAL) >= _LOG_INTERVAL:
            self._logged[subject] = now
        return is_due
