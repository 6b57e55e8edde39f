"""
Storage: all objects by kind, under one counter of versions, as etcd keeps them. Start reading here.

Takes bodies that are complete; gives records, and tells each change to whoever subscribes. Never judges a body, and
never looks into one: by what rules an object comes here, and what follows from it, is for others to know.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable

from opkit._apiserver import errors
from opkit._apiserver.storage.collection import Collection
from opkit._apiserver.storage.records import Change, Record
from opkit._core.api.body import Raw

# The limit of etcd, if nobody sets another one.
_MOST_BYTES = 1536 * 1024

FIRST_VERSION = 500
"""Versions below are too old on any server, however new: clients find out at once if they make them up."""

Key = tuple[str, str]
"""Which collection: the group and the plural of its kind."""


@dataclasses.dataclass(frozen=True, slots=True)
class Commit:
    """A change that is done. `record` is the new state, or with no body the last one of an object that is gone."""

    key: Key
    record: Record
    body: Raw | None
    is_new: bool = False


Subscriber = Callable[[Commit], None]


class Storage:
    """
    All collections.

    `history_limit` changes of each can be watched again, `buffer_limit` events wait for each reader.
    """

    def __init__(self, history_limit: int, buffer_limit: int) -> None:
        self.version = FIRST_VERSION
        self._limits = (history_limit, buffer_limit)
        self._collections: dict[Key, Collection] = {}
        self._subscribers: list[Subscriber] = []

    def subscribe(self, subscriber: Subscriber) -> None:
        """
        Be told of each change, in the order of subscription, after the watchers.

        A subscriber may write: the changes that it makes are told to all before this one is told to the next.
        """
        self._subscribers.append(subscriber)

    def __getitem__(self, key: Key) -> Collection:
        return self._collections[key]

    def open(self, key: Key) -> None:
        """Have a collection for this key; one that is there stays as it is."""
        if key not in self._collections:
            # What happened before has no place in its history: who watches from there has to list.
            self._collections[key] = Collection(self.version, *self._limits)

    def drop(self, key: Key) -> None:
        """Forget a collection with all that is in it; its watches end."""
        self._collections.pop(key).close_watchers()

    def commit(self, key: Key, body: Raw, previous: Record | None) -> Record:
        """Assign a version, store, remember and tell: one step. `previous` is the state that this one replaces."""
        # This may still refuse the body, and a refused write must not use up a version.
        record = Record.of(body, self.version + 1)
        if len(record.data) > _MOST_BYTES:
            raise errors.too_large_to_store()
        self.version += 1
        is_new = previous is None
        self._collections[key].put(Change("ADDED" if is_new else "MODIFIED", record, previous))
        self._tell(Commit(key, record, body, is_new))
        return record

    def remove(self, key: Key, record: Record) -> Record:
        """Take an object away; gives the last word on it."""
        # A deletion has a version of its own, which the last state is shown with: watches go on from there.
        self.version += 1
        last = record.at(self.version)
        self._collections[key].put(Change("DELETED", last, record))
        self._tell(Commit(key, record, None))
        return last

    def put_back(self, key: Key, record: Record) -> None:
        """Have an object again as it was, at its old version. Nobody is told: nothing has happened."""
        # Its old version breaks the order of the history, so whoever restores a state compacts it afterwards.
        self._collections[key].put(Change("ADDED", record, None))

    def _tell(self, commit: Commit) -> None:
        for subscriber in self._subscribers:
            subscriber(commit)

    def compact(self) -> None:
        """Forget all history: what was seen before can't be watched from, and continuation tokens end (410)."""
        for collection in self._collections.values():
            collection.compact(self.version)

    def statistics(self) -> dict[str, int]:
        """How many objects and watchers there are, and the version."""
        return {
            "objects": sum(len(collection) for collection in self._collections.values()),
            "watchers": sum(collection.watchers for collection in self._collections.values()),
            "version": self.version,
        }
