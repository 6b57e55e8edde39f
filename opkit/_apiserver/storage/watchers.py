"""
Filter and buffer the events of a watch.

The store offers each change to every watcher synchronously. A slow reader never blocks a write: its watch is closed,
and it must relist.
"""

import dataclasses
import re
from collections.abc import Callable

from opkit._apiserver import errors
from opkit._apiserver.storage.records import Record, StoredChange
from opkit._apiserver.storage.shards import ShardSelector
from opkit._core.api.selector import FieldSelector, LabelSelector

BOOKMARK_INTERVAL = 60.0
"""Seconds between two bookmarks of a watch."""

_SELECTOR_LIMIT = 64 * 1024

BufferedEvent = tuple[str, Record]
"""A watch event: its type and the object's record."""


@dataclasses.dataclass(frozen=True, slots=True)
class Selection:
    namespace: str | None = None
    labels: LabelSelector = dataclasses.field(default_factory=LabelSelector)
    fields: FieldSelector = dataclasses.field(default_factory=FieldSelector)
    shards: ShardSelector | None = None
    kind: str = ""
    """The objects' kind, which records omit. It decides what some absent fields equal."""

    @classmethod
    def parse(cls, namespace: str | None, labels: str | None, fields: str | None) -> Selection:
        """Parse the selectors of a request. Raises 400."""
        if max(len(labels or ""), len(fields or "")) > _SELECTOR_LIMIT:
            raise errors.bad_request(f"a selector of more than {_SELECTOR_LIMIT} characters is not supported")
        try:
            return cls(namespace, _parse_labels(labels or ""), FieldSelector.parse(fields, strips=False))
        except ValueError as error:
            raise errors.bad_request(str(error)) from None

    @property
    def has_selectors(self) -> bool:
        return bool(self.labels or self.fields or self.shards)

    def selects(self, record: Record) -> bool:
        if self.namespace is not None and record.namespace != self.namespace:
            return False
        if self.labels and not self.labels.matches(record.labels):
            return False
        if self.shards is not None and not self.shards.selects(record):
            return False
        return not self.fields or self._matches_fields(record)

    def event_for(self, change: StoredChange) -> BufferedEvent | None:
        """
        Return the watch event that a change causes under these selectors, if any.

        An object that starts to match is ADDED, and one that stops matching is DELETED.
        """
        record = change.record
        if not self.has_selectors:
            is_here = self.namespace is None or record.namespace == self.namespace
            return (change.type, record) if is_here else None
        selected = self.selects(record)
        if change.type != "MODIFIED" or change.previous is None:
            return (change.type, record) if selected else None
        was_selected = self.selects(change.previous)
        if selected:
            return ("MODIFIED" if was_selected else "ADDED", record)
        return ("DELETED", change.previous_at_new_version) if was_selected else None

    def _matches_fields(self, record: Record) -> bool:
        # The most common field selectors, which need no decoding.
        if all(path in ("metadata.name", "metadata.namespace") for path, _, _ in self.fields.terms):
            return self.fields.matches({"metadata": {"name": record.name, "namespace": record.namespace}})
        return self.fields.matches(record.body() | {"kind": self.kind})


class Watcher:
    """
    Buffer the events of one watch.

    `notify` is called synchronously when the buffer becomes non-empty or the watch closes. A watch closes if its kind
    is removed or its buffer overflows; pending events can still be drained.
    """

    __slots__ = ("_close", "_limit", "_notify", "_pending", "is_closed", "selection")

    def __init__(
        self, selection: Selection, notify: Callable[[], None], close: Callable[[Watcher], None], limit: int
    ) -> None:
        self.selection = selection
        self.is_closed = False
        self._notify = notify
        self._close = close
        self._limit = limit
        self._pending: list[BufferedEvent] = []

    def offer(self, change: StoredChange) -> None:
        """Buffer the watch event for a change, if the object matches the watch's selectors."""
        seen = self.selection.event_for(change)
        if seen is None or self.is_closed:
            return
        if len(self._pending) >= self._limit:
            self.close()
            return
        self._pending.append(seen)
        if len(self._pending) == 1:
            self._notify()

    def preload(self, seen: list[BufferedEvent]) -> None:
        """Buffer a watch's initial events, ignoring the buffer limit and without calling `notify`."""
        self._pending.extend(seen)

    def drain(self) -> list[BufferedEvent]:
        """Remove and return all pending events, in order."""
        pending, self._pending = self._pending, []
        return pending

    def close(self) -> None:
        """Close the watch. Calling it again is safe."""
        if not self.is_closed:
            self.is_closed = True
            self._close(self)
            self._notify()


def _parse_labels(text: str) -> LabelSelector:
    """Parse a label selector, with the limits that only the API server has. Raises `ValueError`."""
    selector = LabelSelector.parse(text)
    if space := re.search(r"[^\S \t\r\n]", text):
        raise ValueError(f"unable to parse the label selector: {space[0]!a} is not a plain space")
    if any(term.op in "<>" and int(term.values[0]) >= 2**63 for term in selector.requirements):
        raise ValueError("unable to parse the label selector: '<' and '>' need an integer of at most 64 bits")
    return selector
