"""Track the objects whose handlers got `NotSynced`, so that a list wakes only those that it helps."""

from typing import NamedTuple

from opkit._runtime.cache.progress import Scope, WatchProgress

WatchKey = tuple[WatchProgress, Scope]
"""The watch of one resource in one namespace."""


class AwaitedLists(NamedTuple):
    """Name the lists that a read needs. Objects with equal values share one wait."""

    progress: WatchProgress
    scopes: frozenset[Scope]
    skips_denied: bool

    def blocker(self) -> WatchKey | None:
        """Return a watch that has yet to list, if there is one."""
        missing = self.progress.unsynced & self.scopes
        if self.skips_denied:
            missing = missing - self.progress.denied
        # Watches start in this order, so the last one usually ends the wait.
        return (self.progress, max(missing, key=str)) if missing else None


class SyncWaits:
    """Index the waiting objects of one controller. A wait for `None` ends with any list or API discovery."""

    def __init__(self) -> None:
        self._uids: dict[AwaitedLists | None, dict[str, None]] = {}
        self._waits_of: dict[str, set[AwaitedLists | None]] = {}
        self._blocked_by: dict[WatchKey | None, dict[AwaitedLists | None, None]] = {}
        self._blockers: dict[AwaitedLists | None, WatchKey | None] = {}

    def add(self, uid: str, wait: AwaitedLists | None) -> None:
        """Make an object wait. The first of its waits to end wakes it."""
        if wait not in self._uids:
            self._block(wait, wait.blocker() if wait else None)
        self._uids.setdefault(wait, {})[uid] = None
        self._waits_of.setdefault(uid, set()).add(wait)

    def discard(self, uid: str) -> None:
        for wait in self._waits_of.pop(uid, ()):
            del self._uids[wait][uid]
            if not self._uids[wait]:
                del self._uids[wait]
                self._unblock(wait)

    def pop_ready(self, watch: WatchKey | None) -> list[str]:
        """Remove and return the objects that can run now that a watch has listed, was denied or has stopped."""
        ready: dict[str, None] = {}
        for wait in self._blocked_by.get(None, {}) | self._blocked_by.get(watch, {}):
            if wait and (blocker := wait.blocker()):
                self._unblock(wait)
                self._block(wait, blocker)
            else:
                ready |= self._uids[wait]
        for uid in ready:
            self.discard(uid)
        return list(ready)

    def _block(self, wait: AwaitedLists | None, blocker: WatchKey | None) -> None:
        self._blockers[wait] = blocker
        self._blocked_by.setdefault(blocker, {})[wait] = None

    def _unblock(self, wait: AwaitedLists | None) -> None:
        blocker = self._blockers.pop(wait)
        del self._blocked_by[blocker][wait]
        if not self._blocked_by[blocker]:
            del self._blocked_by[blocker]
