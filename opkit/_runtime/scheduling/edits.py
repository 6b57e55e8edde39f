"""
Tell an edit of an object without a generation from a status update or a heartbeat.

An edit may correct what makes the object fail, so it interrupts the backoff.
"""

import collections
from collections.abc import Iterator
from typing import NamedTuple

from opkit._core.api.body import Raw, is_deleting, metadata
from opkit._runtime.cache.store import Change
from opkit._workqueue.requests import INTERRUPT_DELAY

# Changes of a field form a series if they are fewer seconds apart than this.
_SERIES_GAP = 5.0
# Annotations and Leases are the usual places for heartbeats, which commonly come every 10 s.
_HEARTBEAT_GAP = 15.0

# Seconds for which a series may still be a user's attempts.
_FREE_PERIOD = 30.0

_NOT_CONTENT = frozenset({"apiVersion", "kind", "metadata", "status"})

_Field = tuple[str, str]
"""A part of an object, such as `data` or `labels`, and a key in it."""


class _Series(NamedTuple):
    """Hold the times of the first and the last change in a series."""

    first: float
    last: float


class Edits:
    """Track the fields that other clients have changed recently."""

    def __init__(self) -> None:
        self._series: collections.OrderedDict[tuple[str, _Field], _Series] = collections.OrderedDict()

    def note(self, change: Change, now: float) -> float | None:
        """Record a change. If it is an edit, return the seconds after which it interrupts a backoff."""
        body = change.body
        if change.old is None or change.written_by is not None or is_deleting(body):
            return None
        while self._series and now - next(iter(self._series.values())).last >= _HEARTBEAT_GAP:
            self._series.popitem(last=False)
        durations = [self._extend_series(change, field, now) for field in _edited_fields(body, change.old)]
        return max(INTERRUPT_DELAY, min(durations) - _FREE_PERIOD) if durations else None

    def _extend_series(self, change: Change, field: _Field, now: float) -> float:
        """Record the change of a field, and return for how many seconds it has kept changing."""
        gap = _HEARTBEAT_GAP if field[0] == "annotations" or change.body.get("kind") == "Lease" else _SERIES_GAP
        series = self._series.pop((change.uid, field), None)
        first = series.first if series is not None and now - series.last < gap else now
        self._series[change.uid, field] = _Series(first, now)
        return now - first


def _edited_fields(new: Raw, old: Raw) -> Iterator[_Field]:
    for part in ("labels", "annotations"):
        yield from _changed_keys(part, metadata(new), metadata(old))
    for part in (new.keys() | old.keys()) - _NOT_CONTENT:
        yield from _changed_keys(part, new, old)


def _changed_keys(part: str, new: Raw, old: Raw) -> list[_Field]:
    after = new.get(part, {})
    before = old.get(part, {})
    if after == before:
        return []
    if isinstance(after, dict) and isinstance(before, dict):
        return [(part, key) for key in after.keys() | before.keys() if after.get(key) != before.get(key)]
    return [(part, "")]
