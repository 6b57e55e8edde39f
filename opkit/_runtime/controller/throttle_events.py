"""Post Warning Events for objects that an external service's rate limit delays for long."""

import collections
from collections.abc import Callable

from opkit._core.api.body import Raw
from opkit._runtime.recorder.failure_events import is_event
from opkit._runtime.recorder.recorder import EventRecorder, event_action_of

# One pause can delay thousands of objects, so a controller posts at most this many Events in this many seconds.
_MAX_EVENTS = 20
_PERIOD = 600.0


class ThrottleEvents:
    """Post the `Throttled` Events of one controller, at a limited rate."""

    def __init__(
        self, controller: str, events: EventRecorder, body_of: Callable[[str], Raw | None], now: Callable[[], float]
    ) -> None:
        self._controller = controller
        self._events = events
        self._body_of = body_of
        self._now = now
        self._posted_at: collections.deque[float] = collections.deque(maxlen=_MAX_EVENTS)

    def post(self, uid: str) -> bool:
        """Post an Event about an object, and return whether that was possible."""
        raw = self._body_of(uid)
        if raw is None or is_event(raw) or self._is_at_limit():
            return False
        self._posted_at.append(self._now())
        message = (
            f"{self._controller} is throttled: an external service refuses requests because of a rate limit or a "
            "quota. This object waits, and is retried automatically."
        )
        self._events.post(raw, "Throttled", message, "Warning", action=event_action_of(self._controller), is_ours=True)
        return True

    def _is_at_limit(self) -> bool:
        return len(self._posted_at) == _MAX_EVENTS and self._now() < self._posted_at[0] + _PERIOD
