"""
Series of events: which events are one Event object, and which are too many to be told at all.

Takes events and the time; gives the series that each belongs to. The limits are those of Kubernetes' own components.
Pure: it never writes, and never looks at a clock.
"""

from __future__ import annotations

import collections
import dataclasses
import datetime
from collections.abc import Hashable
from typing import Generic, TypeVar

from opkit._core.slotted import slotted
from opkit._runtime.recorder.event import Event, cut, name_of

# So many messages of one object and reason are told one by one within so many seconds.
_MESSAGES, _WITHIN = 10, 600.0

# So many series of one object and type may begin at once, and one more each time so many seconds have passed.
_BURST, _REFILL = 25, 300.0

# What is remembered of each kind: events of long ago are no reason for the memory to grow.
_REMEMBERED = 4096

_COMBINED = "(combined from similar events): "

K = TypeVar("K", bound=Hashable)
V = TypeVar("V")


@slotted(eq=False)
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


@slotted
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
