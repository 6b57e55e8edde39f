"""
Store all objects by kind under one resourceVersion counter, and notify subscribers of each change.

The node ports of Services are indexed, so that a write need not read the other Services.
"""

import dataclasses
from collections import Counter
from collections.abc import Callable
from typing import Any

from opkit._apiserver import errors
from opkit._apiserver.storage.collection import Collection
from opkit._apiserver.storage.records import Record, StoredChange
from opkit._core.api.body import Raw

# etcd's default request size limit.
_MAX_BYTES = 1536 * 1024

FIRST_VERSION = 500
"""The initial resourceVersion. Lower ones count as expired, so that a client that invents one fails immediately."""

Key = tuple[str, str]
"""The (API group, plural) under which the objects of one kind are stored."""


SERVICES = ("", "services")
"""The (API group, plural) under which Services are stored."""


@dataclasses.dataclass(frozen=True, slots=True)
class Commit:
    """Describe a stored create, update or delete. For a deletion, `body` is `None` and `record` is the final state."""

    key: Key
    record: Record
    body: Raw | None
    is_new: bool = False


Subscriber = Callable[[Commit], None]


class Storage:
    """Store all kinds. Each keeps `history_limit` changes, and each watch buffers `buffer_limit` events."""

    def __init__(self, history_limit: int, buffer_limit: int) -> None:
        self.version = FIRST_VERSION
        self.node_ports = _NodePortIndex()
        self._limits = (history_limit, buffer_limit)
        self._collections: dict[Key, Collection] = {}
        self._subscribers: list[Subscriber] = []

    def subscribe(self, subscriber: Subscriber) -> None:
        """
        Register a callback for each stored change. Callbacks run in registration order, after watches are notified.

        A callback may itself write. All callbacks then see that write before the next callback sees the original
        change.
        """
        self._subscribers.append(subscriber)

    def __getitem__(self, key: Key) -> Collection:
        return self._collections[key]

    def open(self, key: Key) -> None:
        """Create the empty storage for a kind, unless it exists."""
        if key not in self._collections:
            # Its history starts now, so a watch from an earlier version must relist.
            self._collections[key] = Collection(self.version, *self._limits)

    def end_watches(self, key: Key) -> None:
        self._collections[key].close_watchers()

    def drop(self, key: Key) -> None:
        """Delete all stored objects of a kind, and end its watches."""
        self._collections.pop(key).close_watchers()

    def commit(self, key: Key, body: Raw, previous: Record | None, stored_as: str = "") -> Record:
        """Store an object under a new resourceVersion in place of the revision `previous`, and notify watchers."""
        # Encode before incrementing, so that a rejected write uses up no version.
        record = Record.of(body, self.version + 1, stored_as)
        if len(record.data) > _MAX_BYTES:
            raise errors.too_large_to_store()
        self.version += 1
        is_new = previous is None
        self._put(key, StoredChange("ADDED" if is_new else "MODIFIED", record, previous))
        self._notify(Commit(key, record, body, is_new))
        return record

    def put(self, key: Key, body: Raw, stored_as: str) -> Record:
        """Store an object under a new resourceVersion and notify watchers, but not the simulated controllers."""
        self.version += 1
        record = Record.of(body, self.version, stored_as)
        previous = self._collections[key].get(record.namespace, record.name)
        self._put(key, StoredChange("ADDED" if previous is None else "MODIFIED", record, previous))
        return record

    def remove(self, key: Key, record: Record) -> Record:
        """Remove an object and return its final state."""
        # A deletion gets its own version, from which watches resume.
        self.version += 1
        last = record.at(self.version)
        self._put(key, StoredChange("DELETED", last, record))
        self._notify(Commit(key, record, None))
        return last

    def restore(self, key: Key, record: Record) -> None:
        """Store an object from a state file under its saved resourceVersion, without running the controllers."""
        # The old version breaks the order of the history, so the caller must compact afterwards.
        self._put(key, StoredChange("ADDED", record, None))

    def _put(self, key: Key, change: StoredChange) -> None:
        if key == SERVICES:
            self.node_ports.track(change)
        self._collections[key].put(change)

    def _notify(self, commit: Commit) -> None:
        for subscriber in self._subscribers:
            subscriber(commit)

    def compact(self) -> None:
        """Discard all change history, so that watches and continue tokens from older resourceVersions get 410."""
        for collection in self._collections.values():
            collection.compact(self.version)

    def statistics(self) -> dict[str, int]:
        """Return the numbers of stored objects and open watches, and the current resourceVersion."""
        return {
            "objects": sum(len(collection) for collection in self._collections.values()),
            "watchers": sum(collection.watchers for collection in self._collections.values()),
            "version": self.version,
        }


class _NodePortIndex:
    """Track which node ports are taken. An old state file may have several Services with the same port."""

    def __init__(self) -> None:
        self._users: Counter[int] = Counter()

    def __contains__(self, number: object) -> bool:
        return number in self._users

    def track(self, change: StoredChange) -> None:
        """Update the index for a change to a Service."""
        if change.previous is not None:
            for number in node_ports_of(change.previous.body()):
                self._users[number] -= 1
                if not self._users[number]:
                    del self._users[number]
        if change.type != "DELETED":
            self._users.update(node_ports_of(change.record.body()))


def node_ports_of(service: Raw) -> set[int]:
    """Return a Service's node ports, including that of its health check. An old state file may have invalid bodies."""
    ports = _field(service.get("spec"), "ports")
    numbers = [_field(port, "nodePort") for port in ports] if isinstance(ports, list) else []
    numbers.append(_field(service.get("spec"), "healthCheckNodePort"))
    return {number for number in numbers if isinstance(number, int)}


def _field(parent: Any, name: str) -> Any:
    return parent.get(name) if isinstance(parent, dict) else None
