"""
Inject API request failures and watch failures, for tests.

The simulated and embedded servers consult a `FaultPlan` before each request and register their watches with it. The
plan only selects faults; the server applies them.

    plan.fail("patch", "webapps", "status").times(2, status=500)
    plan.fail("create", "deployments").reply_lost()
    plan.watch("webapps").disconnect()
"""

import dataclasses
from collections.abc import Callable, Iterator

from opkit._core.api.body import Raw, clone
from opkit._core.api.protocol import WatchEvent
from opkit.errors import ApiError

# Tests may use either the name of a `cluster` method or the API verb.
_SAME_VERB = {"apply": "patch", "replace": "update", "patch_status": "patch"}
_REASONS = {
    400: "BadRequest",
    401: "Unauthorized",
    403: "Forbidden",
    404: "NotFound",
    409: "Conflict",
    410: "Expired",
    422: "Invalid",
    429: "TooManyRequests",
    500: "InternalError",
    503: "ServiceUnavailable",
    504: "Timeout",
}
ANY = "*"


@dataclasses.dataclass(frozen=True, slots=True)
class Fault:
    """Describe the failure to inject into one API request: a delay, followed by an error or a lost response."""

    delay: float = 0.0
    error: ApiError | None = None
    reply_lost: bool = False


NO_FAULT = Fault()


@dataclasses.dataclass(slots=True)
class _Rule:
    verb: str
    resource: str
    subresource: str | None
    fault: Fault
    left: int

    def matches(self, verb: str, resource: str, subresource: str | None) -> bool:
        return (
            self.left > 0
            and self.verb in (ANY, verb, _SAME_VERB.get(verb))
            and self.resource in (ANY, resource)
            and (self.subresource == ANY or (self.subresource or None) == (subresource or None))
        )


class RequestFailure:
    """Schedule faults for the requests that match one verb and resource. Calls can be chained."""

    def __init__(self, rules: list[_Rule], verb: str, resource: str, subresource: str | None) -> None:
        self._rules = rules
        self._what = (_SAME_VERB.get(verb, verb), resource, subresource)

    def once(
        self, status: int = 500, reason: str = "", message: str = "", retry_after: float | None = None
    ) -> RequestFailure:
        """Reject the next matching request."""
        return self.times(1, status, reason, message, retry_after)

    def times(
        self, n: int, status: int = 500, reason: str = "", message: str = "", retry_after: float | None = None
    ) -> RequestFailure:
        """Reject the next `n` matching requests without processing them."""
        return self._add(Fault(error=error(status, reason, message, retry_after)), n)

    def unreachable(self, n: int = 1) -> RequestFailure:
        """Drop the next `n` matching requests, so that they are not processed and get no response."""
        return self._add(Fault(error=error(0)), n)

    def reply_lost(self, n: int = 1) -> RequestFailure:
        """Process the next `n` matching requests, but drop their responses."""
        return self._add(Fault(reply_lost=True), n)

    def delay(self, seconds: float, n: int = 1) -> RequestFailure:
        """Delay the next `n` matching requests by this many seconds."""
        return self._add(Fault(delay=seconds), n)

    def _add(self, fault: Fault, n: int) -> RequestFailure:
        self._rules.append(_Rule(*self._what, fault, n))
        return self


class WatchFaults:
    """Track the faults injected into one open watch. The callbacks are called synchronously."""

    def __init__(self, resource: str, end: Callable[[ApiError], None], wake: Callable[[], None] = lambda: None) -> None:
        self.resource = resource
        self.is_silent = False
        self.is_held = False
        """Whether a test has paused this watch, so that its events are buffered until `release` is called."""
        self.injected: list[WatchEvent] = []
        """The fake watch events that a test has injected and that are waiting to be sent."""
        self.end = end
        """
        A callback that ends the watch with an error. Status 0 drops the connection; others are sent as an ERROR event.
        """
        self.wake = wake
        """A callback that wakes the watch's task, so that it checks `is_silent`, `is_held` and `injected` again."""


class WatchFailure:
    """Inject faults into the open watches of one resource. Each method returns the number of affected watches."""

    def __init__(self, streams: list[WatchFaults], expire: Callable[[], None]) -> None:
        self._streams = streams
        self._expire = expire

    def disconnect(self) -> int:
        """Drop the connections of the selected watches."""
        return self._end(error(0, message="the connection was cut"))

    def expire(self) -> int:
        """Discard the server's change history, and end the selected watches with 410 Gone."""
        self._expire()
        return self._end(error(410, message="too old resource version"))

    def error(self, status: int, message: str = "") -> int:
        """End the selected watches with an ERROR event that has this HTTP status."""
        return self._end(error(status, message=message))

    def silence(self) -> int:
        """Keep the selected watches open, but send nothing more on them, not even bookmarks."""
        for stream in self._streams:
            stream.is_silent = True
            stream.wake()
        return len(self._streams)

    def send(self, type: str, body: Raw) -> int:
        """Send a fake event on the selected watches. For `ERROR`, the body is a Status and the watches end."""
        for stream in self._streams:
            if type == "ERROR":
                stream.end(ApiError.of_body(body, http_status=500))
            else:
                stream.injected.append((type, clone(body)))
                stream.wake()
        return len(self._streams)

    def hold(self) -> int:
        """Pause the selected watches, buffering their events until `release` is called."""
        for stream in self._streams:
            stream.is_held = True
        return len(self._streams)

    def release(self) -> int:
        """Resume the watches that `hold` paused, and send their buffered events."""
        for stream in self._streams:
            stream.is_held = False
            stream.wake()
        return len(self._streams)

    def _end(self, error: ApiError) -> int:
        for stream in self._streams:
            stream.end(error)
        return len(self._streams)


class FaultPlan:
    """Store the faults to inject into upcoming requests, in the order in which they were scheduled."""

    def __init__(self) -> None:
        self._rules: list[_Rule] = []
        self._streams: dict[WatchFaults, None] = {}
        self.expire: Callable[[], None] = lambda: None
        """A callback, set by the server, that discards its change history so that old resourceVersions get 410 Gone."""

    def fail(self, verb: str, resource: str = ANY, subresource: str | None = None) -> RequestFailure:
        """
        Select the requests to inject faults into.

        `verb` is `get`, `list`, `watch`, `create`, `update` (or `replace`), `patch` (or `apply`), `delete` or
        `deletecollection`. `resource` is a plural. For each argument, `*` matches anything.
        """
        return RequestFailure(self._rules, verb, resource, subresource)

    def watch(self, resource: str = ANY) -> WatchFailure:
        """Select the open watches to inject faults into."""
        return WatchFailure(list(self.streams(resource)), self.expire)

    def affects(self, verb: str, resource: str) -> bool:
        """Return whether a fault is scheduled for such a request, or a watch of the resource is paused or muted."""
        if verb == "get":  # a delay of reads stands for latency, which a cache avoids
            is_scheduled = self.will_fail(verb, resource)
        else:
            is_scheduled = any(rule.matches(verb, resource, None) for rule in self._rules)
        return is_scheduled or any(stream.is_held or stream.is_silent for stream in self.streams(resource))

    def will_fail(self, verb: str, resource: str) -> bool:
        faults = (rule.fault for rule in self._rules if rule.matches(verb, resource, None))
        return any(fault.error is not None or fault.reply_lost for fault in faults)

    def take(self, verb: str, resource: str, subresource: str | None = None) -> Fault:
        """Return the injected fault for a request, and count it as used. A delay can be combined with another fault."""
        if not self._rules:
            return NO_FAULT
        taken = NO_FAULT
        for rule in self._rules:
            if rule.matches(verb, resource, subresource):
                rule.left -= 1
                taken = dataclasses.replace(rule.fault, delay=rule.fault.delay + taken.delay)
                if taken.error is not None or taken.reply_lost:
                    break
        self._rules[:] = [rule for rule in self._rules if rule.left > 0]
        return taken

    def clear(self) -> None:
        """Discard all pending request faults, and resume the watches that `silence` muted."""
        self._rules.clear()
        for stream in self._streams:
            stream.is_silent = False

    def streams(self, resource: str = ANY) -> Iterator[WatchFaults]:
        return (stream for stream in self._streams if resource in (ANY, stream.resource))

    def opened(self, stream: WatchFaults) -> None:
        self._streams[stream] = None

    def closed(self, stream: WatchFaults) -> None:
        self._streams.pop(stream, None)


def error(status: int, reason: str = "", message: str = "", retry_after: float | None = None) -> ApiError:
    """Return the `ApiError` for an HTTP status that a test injects, where 0 means no response."""
    if status == 0:
        return ApiError.of(0, message=message or "there was no response")
    reason = reason or _REASONS.get(status, "")
    return ApiError.of(status, reason, message or f"injected failure: {status} {reason}", retry_after=retry_after)
