"""Store all objects by kind under one resourceVersion counter, and notify subscribers of each change."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable

from opkit._apiserver import errors
from opkit._apiserver.storage.collection import Collection
from opkit._apiserver.storage.records import Record, StoredChange
from opkit._core.api.body import Raw

# etcd's default request size limit.
_MOST_BYTES = 1536 * 1024

FIRST_VERSION = 500
"""The initial version. Lower ones are expired, so that clients that invent a version fail immediately."""

Key = tuple[str, str]
"""The key of a collection: API group and plural."""


@dataclasses.dataclass(frozen=True, slots=True)
class Commit:
    """Describe a committed change. For a deletion, `body` is `None` and `record` is the final state."""

    key: Key
    record: Record
    body: Raw | None
    is_new: bool = False


Subscriber = Callable[[Commit], None]


class Storage:
    """Store all collections. Each keeps `history_limit` changes, and each watcher buffers `buffer_limit` events."""

    def __init__(self, history_limit: int, buffer_limit: int) -> None:
        self.version = FIRST_VERSION
        self._limits = (history_limit, buffer_limit)
        self._collections: dict[Key, Collection] = {}
        self._subscribers: list[Subscriber] = []

    def subscribe(self, subscriber: Subscriber) -> None:
        """
        Register a callback for each change. Subscribers are called in order, after the watchers.

        A subscriber may write. Its changes reach all subscribers before the original change reaches the next one.
        """
        self._subscribers.append(subscriber)

    def __getitem__(self, key: Key) -> Collection:
        return self._collections[key]

    def open(self, key: Key) -> None:
        """Create a collection if it does not exist."""
        if key not in self._collections:
            # Its history starts now, so a watch from an earlier version must relist.
            self._collections[key] = Collection(self.version, *self._limits)

    def drop(self, key: Key) -> None:
        """Delete a collection and end its watches."""
        self._collections.pop(key).close_watchers()

    def commit(self, key: Key, body: Raw, previous: Record | None) -> Record:
        """Store a body under a new version and notify watchers. `previous` is the record that it replaces."""
        # Encode before incrementing, so that a rejected write uses up no version.
        record = Record.of(body, self.version + 1)
        if len(record.data) > _MOST_BYTES:
            raise errors.too_large_to_store()
        self.version += 1
        is_new = previous is None
        self._collections[key].put(StoredChange("ADDED" if is_new else "MODIFIED", record, previous))
        self._notify(Commit(key, record, body, is_new))
        return record

    def remove(self, key: Key, record: Record) -> Record:
        """Remove an object and return its final state."""
        # A deletion gets its own version, from which watches resume.
        self.version += 1
        last = record.at(self.version)
        self._collections[key].put(StoredChange("DELETED", last, record))
        self._notify(Commit(key, record, None))
        return last

    def put_back(self, key: Key, record: Record) -> None:
        """Restore an object at its old version, without notifying subscribers."""
        # The old version breaks the order of the history, so the caller must compact afterwards.
        self._collections[key].put(StoredChange("ADDED", record, None))

    def _notify(self, commit: Commit) -> None:
        for subscriber in self._subscribers:
            subscriber(commit)

    def compact(self) -> None:
        """Discard all history, so that older watches and continue tokens get 410."""
        for collection in self._collections.values():
            collection.compact(self.version)

    def statistics(self) -> dict[str, int]:
        """Return the numbers of objects and watchers, and the current version."""
        return {
            "objects": sum(len(collection) for collection in self._collections.values()),
            "watchers": sum(collection.watchers for collection in self._collections.values()),
            "version": self.version,
        }
