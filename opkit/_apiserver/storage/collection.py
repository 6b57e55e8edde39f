"""Store the objects of one kind, with their recent history and watchers."""

import bisect
from collections.abc import Callable, Iterator

from opkit._apiserver import errors
from opkit._apiserver.storage.records import Record, StoredChange
from opkit._apiserver.storage.watchers import BufferedEvent, Selection, Watcher


class Collection:
    """
    Store the objects of one kind, sorted by namespace and name, with their recent changes.

    `floor` is the oldest resourceVersion from which a watch can start. The change history is trimmed to `history_limit`
    changes when it exceeds twice that.
    """

    def __init__(self, floor: int, history_limit: int, buffer_limit: int) -> None:
        self.floor = floor
        self._history_limit = history_limit
        self._buffer_limit = buffer_limit
        self._records: dict[str, Record] = {}
        self._keys: list[str] = []
        self._history: list[StoredChange] = []
        self._watchers: dict[Watcher, None] = {}

    def __len__(self) -> int:
        return len(self._records)

    @property
    def watchers(self) -> int:
        return len(self._watchers)

    def get(self, namespace: str, name: str) -> Record | None:
        return self._records.get(f"{namespace}/{name}" if namespace else name)

    def put(self, change: StoredChange) -> None:
        """Store or delete an object, add the change to the history, and notify the watchers."""
        record = change.record
        key = record.key
        if change.type == "DELETED":
            del self._records[key]
            del self._keys[bisect.bisect_left(self._keys, key)]
        else:
            if key not in self._records:
                bisect.insort(self._keys, key)
            self._records[key] = record
        self._history.append(change)
        # Trim only at twice the limit, because trimming copies the remaining history.
        if len(self._history) > self._history_limit * 2:
            self._trim_history(self._history_limit)
        # A copy, since a watcher with a full buffer removes itself.
        for watcher in tuple(self._watchers):
            watcher.offer(change)

    def compact(self, version: int) -> None:
        """Discard the change history, so that watches from before this resourceVersion get 410."""
        self._history.clear()
        self.floor = version

    def _trim_history(self, keep: int) -> None:
        self.floor = self._history[-keep - 1].version
        del self._history[:-keep]

    def since(self, version: int) -> list[StoredChange]:
        """Return the changes after this resourceVersion. Raises 410 if some of them were already discarded."""
        if version < self.floor:
            raise errors.expired(version, self.floor)
        return self._history[bisect.bisect_right(self._history, version, key=lambda change: change.version) :]

    def at(self, version: int, namespace: str | None = None, start: str = "") -> Iterator[Record]:
        """
        Return the objects as of this resourceVersion, sorted by `namespace/name` and starting after `start`.

        Raises 410 immediately if that resourceVersion has been compacted.
        """
        changes = self.since(version)
        if not changes:
            return self._in_order(self._records, self._keys, namespace, start)
        # Undo the changes, newest first.
        records = dict(self._records)
        for change in reversed(changes):
            if change.previous is None:
                del records[change.record.key]
            else:
                records[change.record.key] = change.previous
        return self._in_order(records, sorted(records), namespace, start)

    def all(self, namespace: str | None = None) -> Iterator[Record]:
        """Iterate over the objects by namespace and name. Do not modify the collection meanwhile."""
        return self._in_order(self._records, self._keys, namespace, "")

    @staticmethod
    def _in_order(records: dict[str, Record], keys: list[str], namespace: str | None, start: str) -> Iterator[Record]:
        begin, end = 0, len(keys)
        if namespace is not None:
            # "0" is the character after "/"
            begin, end = bisect.bisect_left(keys, f"{namespace}/"), bisect.bisect_left(keys, f"{namespace}0")
        if start:
            begin = max(begin, bisect.bisect_right(keys, start))
        return (records[key] for key in keys[begin:end])

    def watch(self, selection: Selection, since: int | None, notify: Callable[[], None]) -> Watcher:
        """
        Register a watcher, preloaded with the changes after `since` or else with all current objects.

        Raises 410 if `since` is too old.
        """
        initial: list[BufferedEvent] = []
        if since is None:
            initial += [("ADDED", record) for record in self.all(selection.namespace) if selection.selects(record)]
        else:
            initial += [seen for change in self.since(since) if (seen := selection.event_for(change)) is not None]
        watcher = Watcher(selection, notify, self._forget, self._buffer_limit)
        watcher.preload(initial)
        self._watchers[watcher] = None
        return watcher

    def _forget(self, watcher: Watcher) -> None:
        self._watchers.pop(watcher, None)

    def close_watchers(self) -> None:
        for watcher in tuple(self._watchers):
            watcher.close()
