"""
Post Kubernetes Events for handlers and for opkit itself.

One background task sends them, so posting never blocks or fails a reconcile. Identical events form a series: one Event
object that is created at once and whose count is updated at most once a minute. Aggregation and rate limits are those
of client-go. The Events of one object keep their order, even across retries, and don't delay other objects. Like all
API writes, they require leadership, so a standby posts nothing.
"""

import asyncio
import collections
import contextvars
import dataclasses
import datetime
import hashlib
import heapq
import itertools
import math
import os
import platform
import random
import re
from collections.abc import Callable, Mapping
from typing import Any

from opkit._core.api.body import Raw, identity, metadata
from opkit._core.api.names import DOMAIN
from opkit._core.api.resource import Resource, checked_name
from opkit._core.bounded_dict import BoundedDict
from opkit._core.config.operator_name import reporting_component
from opkit._core.timing.backoff import TokenBucket
from opkit._core.timing.clock import Clock
from opkit._logging import get_logger
from opkit._redaction.text import redact
from opkit._runtime.writer.writer import Writer
from opkit.errors import AlreadyExists, ApiError, Forbidden, NotFound, is_not_leading

_TYPES = ("Normal", "Warning")
_LONGEST_WORD = 128  # the API server's limits, in bytes
_LONGEST_MESSAGE = 1024

_NAME = re.compile(DOMAIN)


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class EventOccurrence:
    """Describe one occurrence of a Kubernetes Event. Identical occurrences share one Event object with a count."""

    about: Raw
    """The reference to the object that the Event is about."""
    uid: str
    type: str
    reason: str
    action: str
    message: str
    related: Raw | None = None
    is_ours: bool = False
    """Whether opkit itself, and not a handler, posts this Event."""
    on_loss: Callable[[], None] | None = None
    """Called if a rate limit, an outage or lost leadership drops the Event, so that it can be posted again."""
    is_state: bool = False
    """Whether the message describes a current state, and so replaces the previous one with the same reason."""

    @property
    def identity(self) -> tuple[str, ...]:
        """Return the key that identical occurrences share, by which they are counted in one Event object."""
        related = identity({"kind": self.related["kind"], "metadata": self.related}) if self.related else ""
        return (self.uid, self.type, self.reason, self.action, "" if self.is_state else self.message, related)

    @property
    def namespace(self) -> str:
        """Return the Event's namespace, which is `default` for a cluster-scoped object."""
        return self.about.get("namespace") or "default"


def event(
    about: Mapping[str, Any],
    reason: str,
    message: str,
    type: str = "Normal",
    *,
    action: str,
    related: Mapping[str, Any] | None = None,
    is_ours: bool = False,
    on_loss: Callable[[], None] | None = None,
) -> EventOccurrence:
    """Build an Event, truncating long strings. Raise `ValueError` for anything else that a server would reject."""
    if type not in _TYPES:
        raise ValueError(f"the type of an event must be Normal or Warning, not {type!r}")
    reason, action = _required("a reason", reason), _required("an action", action)
    return EventOccurrence(
        reference_to(about),
        identity(dict(about)),
        type,
        reason,
        action,
        cut(redact(str(message))),
        reference_to(related) if related is not None else None,
        is_ours,
        on_loss,
    )


def reference_to(body: Mapping[str, Any]) -> Raw:
    """Return the object reference for an Event. Raises `ValueError` if the body has no kind or name."""
    meta = metadata(dict(body)) if isinstance(body, Mapping) else {}
    if not meta.get("name") or not body.get("kind"):
        raise ValueError("an event must be about an object, whose body has a kind and a name")
    found = {
        "apiVersion": body.get("apiVersion"),
        "kind": body["kind"],
        "name": meta["name"],
        "namespace": meta.get("namespace"),
        "uid": meta.get("uid"),
    }
    # Omit empty fields, which other clients send as empty strings.
    return {key: str(value) for key, value in found.items() if value}


def name_of(about: Raw, fields: tuple[str, ...]) -> str:
    """Return the object's name plus a hash of `fields`, so that an Event's name is stable across restarts."""
    digest = hashlib.sha256("\0".join(fields).encode("utf-8", "replace")).hexdigest()
    name = str(about["name"])[:200].rstrip("-.")
    if not _NAME.fullmatch(name):  # names of Roles, for example, can be invalid for an Event
        name = "-".join(re.findall("[a-z0-9]+", name.lower())) or "event"
    return f"{name}.{digest[:16]}"


def event_action_of(name: str) -> str:
    return cut("-".join(name.split()), _LONGEST_WORD) or "Reconcile"


def cut(text: str, longest: int = _LONGEST_MESSAGE) -> str:
    """Truncate a string to `longest` bytes of UTF-8, without splitting a character."""
    return text.encode("utf-8", "replace")[:longest].decode("utf-8", "ignore")


def _required(what: str, value: object) -> str:
    """Truncate an Event's `reason` or `action` to the API server's length limit. Raises `ValueError` if it is empty."""
    if not value:
        raise ValueError(f"an event needs {what}, by convention one word in CamelCase")
    # `str()` would turn a member of a string enum into its name.
    return cut(value if isinstance(value, str) else str(value), _LONGEST_WORD)


# Combine the events of one object and reason beyond this many distinct messages within this many seconds.
_MESSAGES, _WITHIN = 10, 600.0

# The token bucket for new series per object and type: its size, and the seconds per token.
_BURST, _REFILL = 25, 300.0

# The size limit of each lookup table.
_REMEMBERED = 4096

_COMBINED = "(combined from similar events): "


@dataclasses.dataclass(eq=False, slots=True)
class Series:
    """Count the repeats of one Kubernetes Event about one object, which are stored as a single Event object."""

    event: EventOccurrence
    """The latest occurrence of the repeated Event."""
    name: str
    """The name of the Event object."""
    first: datetime.datetime
    last: datetime.datetime
    count: int = 1
    written: int = 0
    """The Event's `count` as last written to the API server, or 0 before the Event is created."""
    written_at: float = 0.0
    """The time when the Event was last written to the API server, in monotonic seconds."""
    failed_writes: int = 0
    """The number of consecutive failed attempts to write the Event to the API server."""
    is_combined: bool = False
    """Whether this Event aggregates similar ones with different messages, as client-go does for noisy objects."""
    key: tuple[str, ...] = ()


class SeriesIndex:
    """Deduplicate Kubernetes Events: count repeats in one `Series`, aggregate similar ones, and rate-limit new ones."""

    def __init__(self, source: str = "") -> None:
        """`source` is the operator's name, which keeps the names of its Events apart from other operators'."""
        self._source = source
        # Unwritten series are never evicted. The other tables are bounded.
        self._unwritten: dict[tuple[str, ...], Series] = {}
        self._written: BoundedDict[tuple[str, ...], Series] = BoundedDict(_REMEMBERED)
        self._messages: BoundedDict[tuple[str, str, str], dict[str, float]] = BoundedDict(_REMEMBERED)
        self._buckets: BoundedDict[tuple[str, str], TokenBucket] = BoundedDict(_REMEMBERED)

    def enter(self, event: EventOccurrence, now: float, wall: datetime.datetime) -> Series | None:
        """
        Count an occurrence of an Event, and return the `Series` of its repeats, which is new if its count is 1.

        Return `None` if a new Event would exceed the object's rate limit.
        """
        key, is_combined = event.identity, False
        if not (event.is_state or self._is_posted_separately(event, now)):
            event = dataclasses.replace(event, message=cut(_COMBINED + event.message))
            key, is_combined = (*event.identity[:4], _COMBINED, event.identity[5]), True
        series = self._unwritten.get(key) or self._written.pop(key, None)
        if series is None:
            if not self._take_token(event, now):
                return None
            name = name_of(event.about, (self._source, *key))
            series = Series(event, name, wall, wall, is_combined=is_combined, key=key)
        else:
            series.event, series.last, series.count = event, wall, series.count + 1
        self._unwritten[key] = series
        return series

    def settle(self, series: Series) -> None:
        """Record that the API server has an Event's count, so that its `Series` may be evicted."""
        if self._unwritten.pop(series.key, None) is not None:
            self._written[series.key] = series

    def forget(self, series: Series) -> None:
        """Forget an Event's repeats, so that its next occurrence is posted as a new Event."""
        self._unwritten.pop(series.key, None)
        self._written.pop(series.key, None)

    def _is_posted_separately(self, event: EventOccurrence, now: float) -> bool:
        """Return whether an Event's object has lately had few distinct messages for its reason."""
        group = (event.uid, event.type, event.reason)
        fields = self._messages.renew(group, {})
        if event.message not in fields:
            for message in [message for message, at in fields.items() if now - at >= _WITHIN]:
                del fields[message]
            if len(fields) >= _MESSAGES:
                return False
        fields[event.message] = now
        return True

    def _take_token(self, event: EventOccurrence, now: float) -> bool:
        """Take a rate limit token for the event's object and type, and return whether one was available."""
        key = (event.uid, event.type)
        bucket = self._buckets.renew(key, TokenBucket(_BURST, _REFILL))
        return bucket.try_take(now)


# The maximum number of queued series, which bounds memory during an outage.
_WAITING = 1000


@dataclasses.dataclass(eq=False, slots=True)
class _ObjectQueue:
    """Queue the Kubernetes Events about one object that are not yet written to the API server, oldest first."""

    uid: str | None = None
    """The UID of the involved object; `None` for an update of a count, which needs no ordering."""
    waiting: collections.deque[Series] = dataclasses.field(default_factory=collections.deque)
    is_queued: bool = False


class SeriesQueue:
    """
    Queue Kubernetes Events for writing to the API server, in order for each object.

    The consumer calls `take`, and then `finish` or `put_back` for the same Event.
    """

    def __init__(self) -> None:
        self._queues: dict[str, _ObjectQueue] = {}
        # The queues with several series. Tracked separately, because a mass failure creates many queues with only one.
        self._crowded: dict[_ObjectQueue, None] = {}
        self._size = 0
        self._taken: _ObjectQueue | None = None  # its series is being written, so its other series wait
        self._queue: list[tuple[float, int, _ObjectQueue]] = []
        self._order = itertools.count()

    @property
    def due(self) -> float | None:
        """Return the monotonic time when the next Event is due to be written, or `None` if the queue is empty."""
        while self._queue and not self._queue[0][2].waiting:  # its series were dropped
            heapq.heappop(self._queue)
        return self._queue[0][0] if self._queue else None

    def add(self, series: Series, now: float) -> Series | None:
        """
        Queue a new Event for writing. If the queue is full, drop another Event and return it.

        The object with the most queued Events loses its oldest, so that a noisy object can't crowd out others.
        """
        queue = self._queue_of(series)
        queue.waiting.append(series)
        self._note(queue, now)
        return self._drop() if self._size > _WAITING else None

    def add_count(self, series: Series, due: float) -> None:
        """Schedule an update of an existing Event's `count` for the time `due`."""
        self._queue_up(_ObjectQueue(waiting=collections.deque([series])), due)

    def take(self, now: float = math.inf) -> Series | None:
        """Remove and return the next Event that is due to be written by `now`, if any."""
        due = self.due
        if due is None or due > now:
            return None
        queue = heapq.heappop(self._queue)[2]
        queue.is_queued, self._taken = False, queue
        self._size -= queue.uid is not None
        return queue.waiting.popleft()

    def hurry(self, now: float) -> None:
        """Make all scheduled updates of Event counts due now."""
        self._queue = [(min(due, now) if queue.uid is None else due, order, queue) for due, order, queue in self._queue]
        heapq.heapify(self._queue)

    def finish(self, series: Series, now: float) -> None:
        """Mark the Event that `take` returned as done, so that the next Event about the same object can be written."""
        self._taken = None
        queue = self._queues.get(series.event.uid)
        if queue is None:
            return
        if queue.waiting:
            self._queue_up(queue, now)
        else:
            del self._queues[series.event.uid]

    def put_back(self, series: Series, due: float) -> None:
        """Requeue the Event that `take` returned for a retry, ahead of the other Events about the same object."""
        self._taken = None
        queue = self._queue_of(series)
        queue.waiting.appendleft(series)
        self._note(queue, due)

    def _queue_of(self, series: Series) -> _ObjectQueue:
        return self._queues.setdefault(series.event.uid, _ObjectQueue(series.event.uid))

    def _note(self, queue: _ObjectQueue, due: float) -> None:
        """Update the queue's size and schedule after an Event was added to one object's list."""
        self._size += 1
        if len(queue.waiting) > 1:
            self._crowded[queue] = None
        self._queue_up(queue, due)

    def _queue_up(self, queue: _ObjectQueue, due: float) -> None:
        if not queue.is_queued and queue is not self._taken:
            queue.is_queued = True
            heapq.heappush(self._queue, (due, next(self._order), queue))

    def _drop(self) -> Series:
        self._crowded = {queue: None for queue in self._crowded if len(queue.waiting) > 1}
        if self._crowded:
            fullest = max(self._crowded, key=lambda queue: len(queue.waiting))
        else:
            fullest = next(queue for queue in self._queues.values() if queue.waiting)
        dropped = fullest.waiting.popleft()
        self._size -= 1
        if not fullest.waiting and fullest is not self._taken:
            del self._queues[dropped.event.uid]
        return dropped


logger = get_logger("opkit.events")

_EVENTS = Resource(group="", version="v1", plural="events", kind="Event", namespaced=True)

# Minimum seconds between two count updates of one Event.
_PAUSE = 60.0
_STATE_PAUSE = 1.0

# The delay in seconds (with 25% jitter) and the number of retries after a transient error.
_RETRY, _TRIES = 10.0, 12

_LONGEST_MANAGER = 128
_LONGEST_INSTANCE = 128


class EventRecorder:
    """
    Post Kubernetes Events on behalf of the operator.

    `outcomes` counts the results: `created` or `updated` on the server, `merged` into an identical Event, `dropped` by
    a limit or on a standby, or `failed`.
    """

    def __init__(
        self,
        writer: Writer,
        clock: Clock,
        source: str,
        *,
        random: random.Random | None = None,
        outcomes: collections.Counter[str] | None = None,
    ) -> None:
        self.outcomes: collections.Counter[str] = collections.Counter() if outcomes is None else outcomes
        self._writer = writer
        self._own_writer = writer.unobserved()
        self._clock = clock
        self._source = source
        self._component = reporting_component(source)
        self._manager = cut(source, _LONGEST_MANAGER)
        self._instance = cut(os.environ.get("POD_NAME") or platform.node() or source, _LONGEST_INSTANCE)
        self._random = random or _RANDOM
        self._index = SeriesIndex(source)
        self._pending = SeriesQueue()
        # Use a neutral context, so that the task neither keeps the first posting handler call alive nor logs under its
        # name.
        self._context = contextvars.copy_context()
        self._task: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._is_flushing = False
        self._was_forbidden = False

    def post(
        self,
        raw: Mapping[str, Any],
        reason: str,
        message: str,
        type: str = "Normal",
        *,
        action: str | None = None,
        is_ours: bool = False,
        on_loss: Callable[[], None] | None = None,
    ) -> None:
        """Build an Event and queue it. Raises `ValueError` if it is invalid."""
        self.take(event(raw, reason, message, type, action=action or reason, is_ours=is_ours, on_loss=on_loss))

    def take(self, event: EventOccurrence, sender: Writer | None = None) -> None:
        """Queue an Event, or count it as a repeat. `sender` is the writer of the handler call that has built it."""
        now = self._clock.now()
        has_expired = sender is not None and sender.has_expired
        series = None if has_expired else self._index.enter(event, now, self._clock.wall())
        if series is None:
            self.outcomes["dropped"] += 1
            _lose(event)
        elif series.count == 1:
            if (dropped := self._pending.add(series, now)) is not None:
                self._give_up(dropped, "dropped")
                _lose(dropped.event)
            self._wake()
        else:
            self.outcomes["merged"] += 1
            # With a higher count, a write is already scheduled or in progress, and will pick this one up.
            if series.count == series.written + 1:
                self._pending.add_count(series, max(now, series.written_at + _pause_of(series)))
                self._wake()

    def hurry(self) -> None:
        """Write all pending updates of Event counts now, so that tests need not wait a minute."""
        self._pending.hurry(self._clock.now())
        self._wake()

    def _wake(self) -> None:
        """Start the task that writes Events if one is due, or else set a timer for the next one."""
        due = self._pending.due
        if due is None or (self._task is not None and not self._task.done()):
            return
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if due > self._clock.now() and not self._is_flushing:
            self._timer = self._clock.call_at(due, self._wake)
            return
        loop = asyncio.get_running_loop()
        self._task = loop.create_task(self._write_all(), name="event recorder", context=self._context)

    async def _write_all(self) -> None:
        while (series := self._pending.take(math.inf if self._is_flushing else self._clock.now())) is not None:
            await self._write(series)
        self._task = None
        self._wake()

    async def _write(self, series: Series) -> None:
        now = self._clock.now()
        try:
            await self._bring_up_to_date(series)
        except ApiError as error:
            if _is_transient(error) and series.failed_writes < _TRIES and not self._is_flushing:
                series.failed_writes += 1
                self._pending.put_back(series, now + _RETRY * (0.75 + 0.5 * self._random.random()))
                return
            self._log_failure(series, error)
            self._give_up(series, "dropped" if _is_pointless(error) else "failed")
            if (_is_transient(error) or is_not_leading(error)) and (series.event.is_state or not series.written):
                _lose(series.event)
        else:
            series.failed_writes, series.written_at = 0, now
            if series.count > series.written:
                self._pending.add_count(series, now + _pause_of(series))
            else:
                self._index.settle(series)
        self._pending.finish(series, now)

    async def _bring_up_to_date(self, series: Series) -> None:
        try:
            checked_name(series.event.namespace, "namespace")  # `about=` may be any dict
        except ValueError as error:
            raise ApiError.of(400, "BadRequest", str(error)) from None
        if series.written:
            try:
                await self._count(series)
                return
            except NotFound:
                series.written = 0  # Events expire, by default an hour after their last change
        count, body = series.count, self._body(series)
        try:
            await self._writer_of(series).create(_EVENTS, body, series.event.namespace, manager=self._manager)
        except AlreadyExists:
            await self._adopt(series, body)
        else:
            series.written = count
            self.outcomes["created"] += 1

    async def _adopt(self, series: Series, body: Raw) -> None:
        """Continue the count of an Event that was created before a restart."""
        # The response to this patch contains the existing count.
        known = await self._patch(series, {"lastTimestamp": body["lastTimestamp"]})
        # Don't add it if this is our own create, whose response was lost.
        if not series.failed_writes or any(
            known.get(key) != body[key] for key in ("firstTimestamp", "reportingInstance")
        ):
            series.count += known.get("count") or 0
        await self._count(series)

    async def _count(self, series: Series) -> None:
        count = series.count
        change: Raw = {"count": count, "lastTimestamp": _seconds(series.last), **self._series(series)}
        if series.is_combined or series.event.is_state:
            change["message"] = series.event.message
        await self._patch(series, change)
        series.written = count
        self.outcomes["updated"] += 1

    async def _patch(self, series: Series, patch: Raw) -> Raw:
        return await self._writer_of(series).patch(
            _EVENTS, series.name, series.event.namespace, patch, manager=self._manager
        )

    def _writer_of(self, series: Series) -> Writer:
        return self._own_writer if series.event.is_ours else self._writer

    def _give_up(self, series: Series, outcome: str) -> None:
        self.outcomes[outcome] += 1
        self._index.forget(series)

    def _log_failure(self, series: Series, error: ApiError) -> None:
        if isinstance(error, Forbidden) and not _is_pointless(error) and not self._was_forbidden:
            self._was_forbidden = True
            logger.warning(
                "Failed to post Events; grant the RBAC permissions create and patch on events (core group). %s", error
            )
            return
        what, whom = series.event.reason, series.event.about["name"]
        logger.debug("The event %s about %s could not be posted: %s", what, whom, error)

    def _body(self, series: Series) -> Raw:
        """Return the Event body, with the fields for readers of both core/v1 and events.k8s.io/v1."""
        fields = series.event
        body = {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"name": series.name, "namespace": fields.namespace},
            "involvedObject": fields.about,
            "reason": fields.reason,
            "message": fields.message,
            "type": fields.type,
            "action": fields.action,
            "firstTimestamp": _seconds(series.first),
            "lastTimestamp": _seconds(series.last),
            "count": series.count,
            "source": {"component": self._source},
            "reportingComponent": self._component,
            "reportingInstance": self._instance,
        }
        if fields.related is not None:
            body["related"] = fields.related
        if "namespace" in fields.about:  # older servers reject eventTime for cluster-scoped objects
            body["eventTime"] = _microseconds(series.first)
        return {**body, **self._series(series)}

    def _series(self, series: Series) -> Raw:
        if series.count < 2 or "namespace" not in series.event.about:
            return {}
        return {"series": {"count": series.count, "lastObservedTime": _microseconds(series.last)}}

    async def flush(self, within: float) -> None:
        """Write all queued Events within `within` seconds, and abandon the rest."""
        self._is_flushing = True
        try:
            self._wake()
            if self._task is not None:
                task = self._task
                await asyncio.wait({task}, timeout=within)
                task.cancel()
                await asyncio.wait({task})
        finally:
            self._is_flushing = False


_RANDOM = random.Random()


def _pause_of(series: Series) -> float:
    return _STATE_PAUSE if series.event.is_state else _PAUSE


def _lose(event: EventOccurrence) -> None:
    if event.on_loss is not None:
        event.on_loss()


def _is_transient(error: ApiError) -> bool:
    """Return whether an API error is transient, so that posting the Event is worth retrying."""
    return error.status in (0, 409, 429) or error.status >= 500


def _is_pointless(error: ApiError) -> bool:
    """Return whether an error shows that the namespace is going away, or that leadership is lost."""
    causes = error.details.get("causes") or ()
    return (
        isinstance(error, NotFound)
        or is_not_leading(error)
        or any(isinstance(cause, Mapping) and cause.get("reason") == "NamespaceTerminating" for cause in causes)
    )


def _seconds(time: datetime.datetime) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ")


def _microseconds(time: datetime.datetime) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%S.%fZ")
