"""
The event recorder: Kubernetes Events about handled objects, in the author's words and in opkit's own.

Takes what is to be told; posts it from one background task, so that nobody ever waits for it. Equal events are one
Event, created at once and then brought up to date once a minute at most. Writes through the writer, as everybody does,
so that nothing is posted while another process leads. Never a reason for a run to fail.

An event: something that people should read of an object, within the limits that the API server has for it.

Takes what is to be told; gives it as a value that can be compared, or raises `ValueError`. Never posts anything.

Series of events: which events are one Event object, and which are too many to be told at all.

Takes events and the time; gives the series that each belongs to. The limits are those of Kubernetes' own components.
Pure: it never writes, and never looks at a clock.

The backlog of Events: which series are to be written, and when.

Takes series and the time; gives the next one that is due. Those of one object keep their order, also when one of them
has to be tried again; objects don't wait for each other. Pure: it never writes, and never looks at a clock.
"""

from __future__ import annotations

import asyncio
import collections
import contextvars
import dataclasses
import datetime
import hashlib
import heapq
import itertools
import logging
import math
import os
import platform
import random
import re
from collections.abc import Callable, Hashable, Mapping
from typing import Any, Generic, TypeVar

from opkit._core.api.body import Raw, identity, metadata
from opkit._core.api.resource import Resource
from opkit._core.config.operator_name import reporting_component
from opkit._core.timing.clock import Clock
from opkit._runtime.writer.writer import Writer
from opkit.errors import AlreadyExists, ApiError, Forbidden, NotFound, is_not_leading

_TYPES = ("Normal", "Warning")
_LONGEST_WORD = 128  # the server's own limits, in bytes
_LONGEST_MESSAGE = 1024

_WORD = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_NAME = re.compile(rf"{_WORD}(\.{_WORD})*")


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Event:
    """What is told of an object. Two that say the same are counted as one."""

    about: Raw
    """The reference to the object."""
    uid: str
    type: str
    reason: str
    action: str
    message: str
    related: Raw | None = None
    is_ours: bool = False
    """Whether opkit tells it on its own account, and not a handler."""
    on_loss: Callable[[], None] | None = None
    """Called if it was not told and may be later: too many waited, no server answered, or another process led."""

    @property
    def identity(self) -> tuple[str, ...]:
        """What is the same in all events that are counted together."""
        related = identity({"kind": self.related["kind"], "metadata": self.related}) if self.related else ""
        return (self.uid, self.type, self.reason, self.action, self.message, related)

    @property
    def namespace(self) -> str:
        """Where it is kept: for objects without a namespace in `default`, as everywhere in Kubernetes."""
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
) -> Event:
    """Build an Event, truncating long strings. Raise `ValueError` for anything else that a server would reject."""
    if type not in _TYPES:
        raise ValueError(f"the type of an event must be Normal or Warning, not {type!r}")
    reason, action = _required("a reason", reason), _required("an action", action)
    return Event(
        reference_to(about),
        identity(dict(about)),
        type,
        reason,
        action,
        cut(str(message)),
        reference_to(related) if related is not None else None,
        is_ours,
        on_loss,
    )


def reference_to(body: Mapping[str, Any]) -> Raw:
    """The reference to an object, as Events have it. Raises `ValueError` for what is no object."""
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
    # Clients in other languages have empty texts where there is nothing.
    return {key: str(value) for key, value in found.items() if value}


def name_of(about: Raw, told: tuple[str, ...]) -> str:
    """The name of the Event object: the same one for the same event, after a restart too."""
    digest = hashlib.sha256("\0".join(told).encode("utf-8", "replace")).hexdigest()
    name = str(about["name"])[:200].rstrip("-.")
    if not _NAME.fullmatch(name):  # Roles and their like may be called what no Event may
        name = "-".join(re.findall("[a-z0-9]+", name.lower())) or "event"
    return f"{name}.{digest[:16]}"


def as_word(name: str) -> str:
    """A name of the author's choice as the action of an event."""
    return cut("-".join(name.split()), _LONGEST_WORD) or "Reconcile"


def cut(text: str, longest: int = _LONGEST_MESSAGE) -> str:
    """The beginning of a text that has room in so many bytes, in whole characters."""
    return text.encode("utf-8", "replace")[:longest].decode("utf-8", "ignore")


def _required(what: str, value: object) -> str:
    """Return a reason or an action within the server's length limit."""
    if not value:
        raise ValueError(f"an event needs {what}, by convention one word in CamelCase")
    # `str()` would turn a member of a string enum into its name.
    return cut(value if isinstance(value, str) else str(value), _LONGEST_WORD)


# So many messages of one object and reason are told one by one within so many seconds.
_MESSAGES, _WITHIN = 10, 600.0

# So many series of one object and type may begin at once, and one more each time so many seconds have passed.
_BURST, _REFILL = 25, 300.0

# What is remembered of each kind: events of long ago are no reason for the memory to grow.
_REMEMBERED = 4096

_COMBINED = "(combined from similar events): "

K = TypeVar("K", bound=Hashable)
V = TypeVar("V")


@dataclasses.dataclass(eq=False, slots=True)
class Series:
    """Equal events of one object, which are one Event object with a count."""

    event: Event
    """The latest of them."""
    name: str
    """That of the Event object."""
    first: datetime.datetime
    last: datetime.datetime
    count: int = 1
    written: int = 0
    """The count that the server has; 0 before it has any."""
    written_at: float = 0.0
    """When that was sent, in monotonic seconds."""
    refusals: int = 0
    """Tries in a row that have failed."""
    is_combined: bool = False
    """Whether the messages differ."""
    key: tuple[str, ...] = ()


@dataclasses.dataclass(slots=True)
class _Bucket:
    tokens: float
    since: float


class SeriesBook:
    """The series that are going on."""

    def __init__(self, source: str = "") -> None:
        """`source` is the operator that tells them: others may say the same of the same object."""
        self._source = source
        # What the server does not know yet is never forgotten; the rest, as long as there is room.
        self._unwritten: dict[tuple[str, ...], Series] = {}
        self._written: _Recent[tuple[str, ...], Series] = _Recent()
        self._messages: _Recent[tuple[str, str, str], dict[str, float]] = _Recent()
        self._buckets: _Recent[tuple[str, str], _Bucket] = _Recent()

    def enter(self, event: Event, now: float, wall: datetime.datetime) -> Series | None:
        """
        Count an event; the series that it belongs to, which is new if its count is 1.

        `None` if it would begin one more series of an object that has begun too many.
        """
        key, is_combined = event.identity, False
        if not self._is_one_of_few(event, now):
            event = dataclasses.replace(event, message=cut(_COMBINED + event.message))
            key, is_combined = (*event.identity[:4], _COMBINED, event.identity[5]), True
        series = self._unwritten.get(key) or self._written.pop(key, None)
        if series is None:
            if not self._has_room(event, now):
                return None
            name = name_of(event.about, (self._source, *key))
            series = Series(event, name, wall, wall, is_combined=is_combined, key=key)
        else:
            series.event, series.last, series.count = event, wall, series.count + 1
        self._unwritten[key] = series
        return series

    def settle(self, series: Series) -> None:
        """The server knows all of a series: it may be forgotten from now on."""
        if self._unwritten.pop(series.key, None) is not None:
            self._written.note(series.key, series)

    def forget(self, series: Series) -> None:
        """The next event of this kind begins a new series."""
        self._unwritten.pop(series.key, None)
        self._written.pop(series.key, None)

    def _is_one_of_few(self, event: Event, now: float) -> bool:
        """Whether an event is told by itself, or with others that differ from it in nothing but their text."""
        group = (event.uid, event.type, event.reason)
        told = self._messages.pop(group, None) or {}
        self._messages.note(group, told)
        if event.message not in told:
            for message in [message for message, at in told.items() if now - at >= _WITHIN]:
                del told[message]
            if len(told) >= _MESSAGES:
                return False
        told[event.message] = now
        return True

    def _has_room(self, event: Event, now: float) -> bool:
        """Take one token of those that fill up again with time."""
        key = (event.uid, event.type)
        bucket = self._buckets.pop(key, None) or _Bucket(_BURST, now)
        self._buckets.note(key, bucket)
        bucket.tokens, bucket.since = min(_BURST, bucket.tokens + (now - bucket.since) / _REFILL), now
        if bucket.tokens < 1:
            return False
        bucket.tokens -= 1
        return True


class _Recent(collections.OrderedDict[K, V], Generic[K, V]):
    """A dict that forgets what was noted longest ago."""

    def note(self, key: K, value: V) -> None:
        self[key] = value
        if len(self) > _REMEMBERED:
            self.popitem(last=False)


# An outage must not fill the memory with old news.
_WAITING = 1000


@dataclasses.dataclass(eq=False, slots=True)
class _Lane:
    """What waits of one object, the oldest first."""

    uid: str | None = None
    """The object; `None` for a count by itself, which need not keep any order."""
    waiting: collections.deque[Series] = dataclasses.field(default_factory=collections.deque)
    is_queued: bool = False


class Backlog:
    """The series that wait to be written. One at a time is taken out, and then finished or put back."""

    def __init__(self) -> None:
        self._lanes: dict[str, _Lane] = {}
        # Those of them with more than one: where everything fails at once there are none, and many lanes.
        self._crowded: dict[_Lane, None] = {}
        self._size = 0
        self._taken: _Lane | None = None  # one of it is being written, which the others of its object have to wait for
        self._queue: list[tuple[float, int, _Lane]] = []
        self._order = itertools.count()

    @property
    def due(self) -> float | None:
        """When the next one is due."""
        while self._queue and not self._queue[0][2].waiting:  # what waited there was dropped
            heapq.heappop(self._queue)
        return self._queue[0][0] if self._queue else None

    def add(self, series: Series, now: float) -> Series | None:
        """
        Add a series that the server does not know yet; what is dropped for it, if too many wait.

        That is the oldest of the object that has most of them: an object that tells much must not silence the others.
        """
        lane = self._lane(series)
        lane.waiting.append(series)
        self._note(lane, now)
        return self._drop() if self._size > _WAITING else None

    def add_count(self, series: Series, due: float) -> None:
        """Add one whose count has to be brought up to date then."""
        self._queue_up(_Lane(waiting=collections.deque([series])), due)

    def take(self, now: float = math.inf) -> Series | None:
        """The next one, if any is due by then."""
        due = self.due
        if due is None or due > now:
            return None
        lane = heapq.heappop(self._queue)[2]
        lane.is_queued, self._taken = False, lane
        self._size -= lane.uid is not None
        return lane.waiting.popleft()

    def hurry(self, now: float) -> None:
        """All counts that wait for their time are due now."""
        self._queue = [(min(due, now) if lane.uid is None else due, order, lane) for due, order, lane in self._queue]
        heapq.heapify(self._queue)

    def finish(self, series: Series, now: float) -> None:
        """What was taken is over and done with: the next one of its object may follow."""
        self._taken = None
        lane = self._lanes.get(series.event.uid)
        if lane is None:
            return
        if lane.waiting:
            self._queue_up(lane, now)
        else:
            del self._lanes[series.event.uid]

    def put_back(self, series: Series, due: float) -> None:
        """What was taken has to be tried again then, before everything else of its object."""
        self._taken = None
        lane = self._lane(series)
        lane.waiting.appendleft(series)
        self._note(lane, due)

    def _lane(self, series: Series) -> _Lane:
        return self._lanes.setdefault(series.event.uid, _Lane(series.event.uid))

    def _note(self, lane: _Lane, due: float) -> None:
        """One more waits there."""
        self._size += 1
        if len(lane.waiting) > 1:
            self._crowded[lane] = None
        self._queue_up(lane, due)

    def _queue_up(self, lane: _Lane, due: float) -> None:
        if not lane.is_queued and lane is not self._taken:
            lane.is_queued = True
            heapq.heappush(self._queue, (due, next(self._order), lane))

    def _drop(self) -> Series:
        self._crowded = {lane: None for lane in self._crowded if len(lane.waiting) > 1}
        if self._crowded:
            fullest = max(self._crowded, key=lambda lane: len(lane.waiting))
        else:
            fullest = next(lane for lane in self._lanes.values() if lane.waiting)
        dropped = fullest.waiting.popleft()
        self._size -= 1
        if not fullest.waiting and fullest is not self._taken:
            del self._lanes[dropped.event.uid]
        return dropped


logger = logging.getLogger("opkit.events")

_EVENTS = Resource(group="", version="v1", plural="events", kind="Event", namespaced=True)

# Seconds between two counts that are written of one Event.
_PAUSE = 60.0

# Seconds until a server that had no time, or gave no answer, is asked again, +-25 %; and how often it is.
_RETRY, _TRIES = 10.0, 12

_LONGEST_MANAGER = 128
_LONGEST_INSTANCE = 128


class EventRecorder:
    """
    Posts Events in the operator's name.

    `outcomes` counts what has become of them: an Event was `created` or `updated` on the server, an event was `merged`
    into one that exists, `dropped` because there were too many or another process leads, or it `failed`.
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
        self._book = SeriesBook(source)
        self._backlog = Backlog()
        # Whoever posts first must neither be kept alive by the task nor be named in its logs.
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
        """Post an Event about an object, some time soon. Raises `ValueError` for one that no server would take."""
        self.take(event(raw, reason, message, type, action=action or reason, is_ours=is_ours, on_loss=on_loss))

    def take(self, event: Event) -> None:
        """Post what is an event already, some time soon."""
        now = self._clock.now()
        series = self._book.enter(event, now, self._clock.wall())
        if series is None:
            self.outcomes["dropped"] += 1
            _lose(event)
        elif series.count == 1:
            if (dropped := self._backlog.add(series, now)) is not None:
                self._give_up(dropped, "dropped")
                _lose(dropped.event)
            self._wake()
        else:
            self.outcomes["merged"] += 1
            # Others have seen to it that it is written, or it is being written: then it is looked at again after that.
            if series.count == series.written + 1:
                self._backlog.add_count(series, max(now, series.written_at + _PAUSE))
                self._wake()

    def hurry(self) -> None:
        """Bring the counts up to date now: for tests, which must not wait a minute to look at them."""
        self._backlog.hurry(self._clock.now())
        self._wake()

    # In the background.

    def _wake(self) -> None:
        """See to it that what is due is written when it is."""
        due = self._backlog.due
        if due is None or (self._task is not None and not self._task.done()):
            return
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if due > self._clock.now() and not self._is_flushing:
            self._timer = self._clock.call_at(due, self._wake)
            return
        loop = asyncio.get_running_loop()
        self._task = loop.create_task(self._write_all(), name="poster of events", context=self._context)

    async def _write_all(self) -> None:
        while (series := self._backlog.take(math.inf if self._is_flushing else self._clock.now())) is not None:
            await self._write(series)
        self._task = None
        self._wake()

    async def _write(self, series: Series) -> None:
        now = self._clock.now()
        try:
            await self._bring_up_to_date(series)
        except ApiError as error:
            if _is_passing(error) and series.refusals < _TRIES and not self._is_flushing:
                series.refusals += 1
                self._backlog.put_back(series, now + _RETRY * (0.75 + 0.5 * self._random.random()))
                return
            self._tell_refusal(series, error)
            self._give_up(series, "dropped" if _is_pointless(error) else "failed")
            if (_is_passing(error) or is_not_leading(error)) and not series.written:
                _lose(series.event)
        else:
            series.refusals, series.written_at = 0, now
            if series.count > series.written:
                self._backlog.add_count(series, now + _PAUSE)
            else:
                self._book.settle(series)
        self._backlog.finish(series, now)

    async def _bring_up_to_date(self, series: Series) -> None:
        if series.written:
            try:
                await self._count(series)
                return
            except NotFound:
                series.written = 0  # Events expire, an hour after the last change by default
        count, body = series.count, self._body(series)
        try:
            await self._writer_of(series).create(_EVENTS, body, series.event.namespace, manager=self._manager)
        except AlreadyExists:
            await self._adopt(series, body)
        else:
            series.written = count
            self.outcomes["created"] += 1

    async def _adopt(self, series: Series, body: Raw) -> None:
        """Go on counting where this operator was before it was started again."""
        # The answer to the first patch tells how far that was.
        known = await self._patch(series, {"lastTimestamp": body["lastTimestamp"]})
        # Unless it is this very Event, whose creation was carried out and never answered.
        if not series.refusals or any(known.get(key) != body[key] for key in ("firstTimestamp", "reportingInstance")):
            series.count += known.get("count") or 0
        await self._count(series)

    async def _count(self, series: Series) -> None:
        count = series.count
        change: Raw = {"count": count, "lastTimestamp": _seconds(series.last), **self._series(series)}
        if series.is_combined:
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
        self._book.forget(series)

    def _tell_refusal(self, series: Series, error: ApiError) -> None:
        if isinstance(error, Forbidden) and not _is_pointless(error) and not self._was_forbidden:
            self._was_forbidden = True
            logger.warning("Events are not posted: grant create and patch on events (core group). %s", error)
            return
        what, whom = series.event.reason, series.event.about["name"]
        logger.debug("The event %s about %s could not be posted: %s", what, whom, error)

    # What is sent.

    def _body(self, series: Series) -> Raw:
        """
        The Event in both of its forms at once: readers of core/v1 and of events.k8s.io/v1 look at different fields.
        """
        told = series.event
        body = {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"name": series.name, "namespace": told.namespace},
            "involvedObject": told.about,
            "reason": told.reason,
            "message": told.message,
            "type": told.type,
            "action": told.action,
            "firstTimestamp": _seconds(series.first),
            "lastTimestamp": _seconds(series.last),
            "count": series.count,
            "source": {"component": self._source},
            "reportingComponent": self._component,
            "reportingInstance": self._instance,
        }
        if told.related is not None:
            body["related"] = told.related
        if "namespace" in told.about:  # older servers refuse the new form for other objects
            body["eventTime"] = _microseconds(series.first)
        return {**body, **self._series(series)}

    def _series(self, series: Series) -> Raw:
        if series.count < 2 or "namespace" not in series.event.about:
            return {}
        return {"series": {"count": series.count, "lastObservedTime": _microseconds(series.last)}}

    async def flush(self, within: float) -> None:
        """Write all that is known now, at most so many seconds long; then give up the rest."""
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


def _lose(event: Event) -> None:
    if event.on_loss is not None:
        event.on_loss()


def _is_passing(error: ApiError) -> bool:
    """Whether the server may well take the same request a little later."""
    return error.status in (0, 409, 429) or error.status >= 500


def _is_pointless(error: ApiError) -> bool:
    """Whether there is nobody to tell: the namespace is gone or going, or another process leads."""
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
