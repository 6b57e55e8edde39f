"""
End a conflict that a handler's list meets in every call (rule 7.40).

Another call usually resolves a conflict, and lets the handler decide on the new list. It can't if another client writes
more often than a call lasts, or if the handler itself writes the list with a client that opkit does not see.
"""

from __future__ import annotations

import dataclasses
import logging
from collections.abc import Collection, Mapping

from opkit._core.api.body import Raw, identity
from opkit._core.api.patch_fields import Path, dotted, value_at
from opkit._core.bounded_dict import BoundedDict
from opkit._core.config.defaults import DefaultsInEffect
from opkit._core.reconcile.report import Subject
from opkit._runtime.writer.list_edits import Items, ListEdits, Value, as_items, common, difference, values_of

logger = logging.getLogger("opkit.objects")

# Numbers of consecutive calls with a conflict.
_EXPLAIN_AT = 3
_RESOLVE_AT = 5
_ABANDON_AT = 10

# Below this probability that another client would write only during the calls, the calls count as the cause.
_COINCIDENCE = 0.01

# Shorter calls count as this many seconds, so that a burst of writes is no evidence.
_SHORTEST_CALL = 0.2

# A pause of this many times the call gives that evidence sooner than the backoff would.
_PAUSE_FACTOR = 4

_VERSION = ("metadata", "resourceVersion")

# Deleted objects are forgotten, but a shared queue's worker sees no deletions.
_MAX_OBJECTS = 10_000

OWN_CLIENT_REMEDY = "write it with `cluster` or an injected client instead"
OTHER_CLIENT_REMEDY = "build it from a `cluster.get` at the end of the handler, or use the `conditions` argument"


@dataclasses.dataclass(frozen=True, slots=True)
class _Change:
    """Describe what the changes of a list during several calls have in common."""

    size: int
    """The number of added or changed items."""
    values: frozenset[Value]

    def covers(self, edits: ListEdits) -> bool:
        """Return whether the other edit of a list is such a change, and touches only what the handler replaces."""
        added = edits.added
        is_similar = 0 < len(added) <= self.size and self.values <= values_of(added)
        return is_similar and not common(edits.removed, edits.wanted)


@dataclasses.dataclass(frozen=True, slots=True)
class _Streak:
    """Summarize the conflicts of one list in consecutive calls of a handler."""

    calls: int
    ended: float
    stored: Items
    """The list after the last call."""
    added: Items
    """The items that the other writer has added or changed during the last call."""
    coincidence: float = 1.0
    """The probability that a writer which is independent of the handler would have missed the pauses between calls."""
    discarded: _Change | None = None
    """The changes that the handler has received in the following call, and has then replaced."""
    has_changed_in_pause: bool = False

    def extended(self, edits: ListEdits, received: Items, started: float, ended: float) -> _Streak:
        """Return the streak after one more call with a conflict."""
        streak = dataclasses.replace(self, calls=self.calls + 1, ended=ended, stored=edits.current, added=edits.added)
        if difference(received, self.stored) or difference(self.stored, received):
            return dataclasses.replace(streak, coincidence=1.0, discarded=None, has_changed_in_pause=True)
        duration = max(ended - started, _SHORTEST_CALL)
        pause = max(started - self.ended, 0.0)
        discarded = None
        if self._is_discarded(edits):
            values = values_of(self.added) & (self.discarded.values if self.discarded else values_of(edits.added))
            discarded = _Change(len(self.added), values)
        coincidence = self.coincidence * duration / (duration + pause)
        return dataclasses.replace(streak, coincidence=coincidence, discarded=discarded)

    def _is_discarded(self, edits: ListEdits) -> bool:
        """Return whether the handler's list has neither the items from the last call, nor what varies in them."""
        varying = values_of(self.added) - values_of(edits.added)
        return bool(self.added) and not common(self.added, edits.wanted) and varying.isdisjoint(values_of(edits.wanted))

    def own_change(self, edits: ListEdits) -> _Change | None:
        """Return the change that the handler's calls cause and its patch is meant to replace, if that is evident."""
        if self.calls < _RESOLVE_AT or self.coincidence > _COINCIDENCE:
            return None
        return self.discarded if self.discarded is not None and self.discarded.covers(edits) else None

    def allows_combining(self, edits: ListEdits) -> bool:
        """Return whether the handler's edit may be applied to a list that the handler has not seen."""
        if self.calls < _RESOLVE_AT:
            return False
        return not _both_extend(edits) or (self.coincidence <= _COINCIDENCE and self.discarded is None)

    def awaits_evidence(self, edits: ListEdits, may_overwrite: bool) -> bool:
        """Return whether the list has stayed the same between calls, and only longer pauses are missing."""
        if self.calls < _EXPLAIN_AT or self.has_changed_in_pause or self.coincidence <= _COINCIDENCE:
            return False
        return _both_extend(edits) if self.discarded is None else may_overwrite and self.discarded.covers(edits)


def _both_extend(edits: ListEdits) -> bool:
    """Return whether both edits add items. These may depend on each other, as free ports do."""
    return min(len(edits.current), len(edits.wanted)) > len(edits.known)


class RepeatedConflicts:
    """Remember the list conflicts of one controller's handlers from call to call."""

    def __init__(self, defaults: DefaultsInEffect) -> None:
        self.defaults = defaults
        self.streaks: BoundedDict[str, dict[str, dict[Path, _Streak]]] = BoundedDict(_MAX_OBJECTS)
        """The streaks by UID, handler and path."""
        self.own_changes: dict[tuple[str, Path], _Change] = {}
        """The changes that a handler is known to make with its own client, by handler and path."""
        self.warned: set[tuple[str, Path]] = set()

    def forget(self, uid: str) -> None:
        """Forget the conflicts of a deleted object."""
        self.streaks.pop(uid, None)


class CallConflicts:
    """Resolve the list conflicts of one handler call, if the earlier calls show that another one would not."""

    def __init__(self, record: RepeatedConflicts, subject: Subject, handler: str, started: float, ended: float) -> None:
        self._record = record
        self._subject = subject
        self._handler = handler
        self._started = started
        self._ended = ended
        self._streaks: dict[Path, _Streak] = {}
        self.pause: float | None = None
        """The seconds to wait before the next call, if a long pause would show who changes a list."""
        # A call without a conflict ends every streak.
        uid = identity(subject.body)
        by_handler = record.streaks.get(uid, {})
        self._earlier: Mapping[Path, _Streak] = by_handler.pop(handler, {})
        if not by_handler:
            record.forget(uid)

    def resolve(self, path: Path, edits: ListEdits, received: Items) -> Items | None:
        """Record a conflict, and return the list to store, or `None` if the handler must be called again."""
        if (earlier := self._earlier.get(path)) is None:
            streak = _Streak(1, self._ended, edits.current, edits.added)
        else:
            streak = earlier.extended(edits, received, self._started, self._ended)
        result = self._overwritten(path, edits, streak)
        if result is None and streak.allows_combining(edits) and (result := edits.combined()) is not None:
            self._warn_once(
                path,
                "so opkit applies the handler's edit to the stored list. If the handler writes the list with its own "
                f"client, {OWN_CLIENT_REMEDY}. Otherwise, {OTHER_CLIENT_REMEDY}.",
            )
        if result is None and streak.awaits_evidence(edits, self._record.defaults.values.overwrites_own_client):
            pause = _PAUSE_FACTOR * (self._ended - self._started)
            self.pause = pause if pause > 1 else None
        self._save(path, streak if result is None else dataclasses.replace(streak, stored=result))
        return result

    def _save(self, path: Path, streak: _Streak) -> None:
        self._streaks[path] = streak
        self._record.streaks.setdefault(identity(self._subject.body), {})[self._handler] = self._streaks

    def _overwritten(self, path: Path, edits: ListEdits, streak: _Streak) -> Items | None:
        """Return the handler's list if it replaces only what the handler has written with its own client."""
        if not self._record.defaults.values.overwrites_own_client:
            return None
        key = (self._handler, path)
        learned = self._record.own_changes.get(key)
        if learned is not None and learned.covers(edits):
            return edits.wanted
        if (change := streak.own_change(edits)) is None:
            return None
        # Only constant values can identify the change in a single call, for any object.
        if values := change.values & (learned or change).values:
            self._record.own_changes[key] = _Change(change.size, values)
        self._warn_once(
            path,
            "but not between calls. opkit concludes that the handler writes the list with its own client, and lets "
            f"`patch` overwrite that write. To keep the check for other clients' changes, {OWN_CLIENT_REMEDY}.",
        )
        return edits.wanted

    def _warn_once(self, path: Path, consequence: str) -> None:
        if (self._handler, path) not in self._record.warned:
            self._record.warned.add((self._handler, path))
            logger.warning(
                "%s changes during every call of %s, %s",
                dotted(path),
                self._handler,
                consequence,
                extra=self._subject.log_fields(),
            )

    def note_written(self, body: Raw) -> None:
        """Record the object after opkit has set its own conditions, which is no change during the pause."""
        for path, streak in self._streaks.items():
            self._streaks[path] = dataclasses.replace(streak, stored=as_items(value_at(body, path)) or [])

    def is_repeated(self, path: Path) -> bool:
        """Return whether a list's conflict has lasted so long that its error should name the remedy."""
        return path in self._streaks and self._streaks[path].calls >= _EXPLAIN_AT

    def abandons(self, paths: Collection[Path]) -> bool:
        """Count a finalizer's conflict, and return whether it has lasted too long. No path means a resource version."""
        for path in paths or [_VERSION]:
            if path not in self._streaks:  # `resolve` counts only lists
                calls = self._earlier[path].calls if path in self._earlier else 0
                self._save(path, _Streak(calls + 1, self._ended, (), ()))
        return any(streak.calls >= _ABANDON_AT for streak in self._streaks.values())
