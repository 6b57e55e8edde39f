"""
End a conflict that a handler's list meets in every call (rule 7.40).

Another call usually resolves a conflict, and lets the handler decide on the new list. It can't if another client writes
more often than a call lasts, or if the handler itself writes the list with a client that opkit does not see.
"""

from collections.abc import Collection, Mapping
from typing import Any, NamedTuple

from opkit._core.api.body import Raw, identity, is_deleting
from opkit._core.api.patch_fields import Path, dotted, value_at
from opkit._core.bounded_dict import BoundedDict
from opkit._core.reconcile.report import Subject
from opkit._logging import get_logger
from opkit._runtime.patching.list_edits import Items, ListEdits, as_items, values_of

logger = get_logger("opkit.objects")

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

REMEDY = (
    "if the handler writes that list with its own client, use `cluster` or an injected client instead; otherwise, use "
    "the loop of `cluster.get` and a patch with the resource version from opkit's manual: "
    "docs/guides/handlers.md#sharing-an-object"
)

_COMBINED = f"so opkit combines both edits, which keeps no rule across items. To avoid that: {REMEDY}"


class _Streak(NamedTuple):
    """Summarize the conflicts of one list in consecutive calls of a handler."""

    calls: int
    ended: float
    stored: Items
    """The list after the last call."""
    added: Items
    """The items that the other writer has added or changed during the last call."""
    coincidence: float = 1.0
    """The probability that a writer which is independent of the handler would have missed the pauses between calls."""
    is_discarded: bool = False
    """Whether the handler has received the other writer's items from the call before, and has replaced them."""
    quiet_calls: int = 1
    """The number of the last calls between which the list has not changed."""
    has_followed: bool = False
    """Whether one of the calls has seemed to build its list from a later one than it received."""

    @property
    def is_caused(self) -> bool:
        """Return whether the calls evidently cause the other edit."""
        return self.coincidence <= _COINCIDENCE


class Resolution(NamedTuple):
    """Say how one call's conflict of a list ends."""

    edits: ListEdits
    streak: _Streak
    items: list[Any] | None = None
    """The list to store, or `None` if the handler must be called again."""
    warning: str = ""
    pause: float = 0
    """The seconds to wait before the next call, if a long pause would show who changes the list."""

    @property
    def is_repeated(self) -> bool:
        """Return whether the conflict has lasted so long that its error should name the remedy."""
        return self.streak.calls >= _EXPLAIN_AT


class History(NamedTuple):
    """Hold the conflicts of the calls before one handler call, and the times of this one."""

    streaks: Mapping[Path, _Streak]
    started: float
    ended: float

    def extended(self, path: Path, edits: ListEdits, received: Items) -> _Streak:
        """Return the streak of a list that has a conflict in this call."""
        earlier = self.streaks.get(path)
        streak = _Streak(earlier.calls + 1 if earlier else 1, self.ended, edits.current, edits.added)
        if earlier is None or received != earlier.stored:
            return streak
        duration = max(self.ended - self.started, _SHORTEST_CALL)
        coincidence = earlier.coincidence * duration / (duration + max(self.started - earlier.ended, 0.0))
        streak = streak._replace(coincidence=coincidence, quiet_calls=earlier.quiet_calls + 1)
        # The other writer added {"id": 1, "at": "10:00"} in the last call, and {"id": 1, "at": "10:01"} in this one.
        # A handler whose list still has "10:00" has edited the first item, and not discarded it.
        varying = values_of(earlier.added) - values_of(edits.added)
        if not earlier.added or set(earlier.added) & set(edits.wanted) or varying & values_of(edits.wanted):
            return streak
        return streak._replace(is_discarded=True)

    def resolve(self, path: Path, edits: ListEdits, received: Items) -> Resolution:
        """Decide whether the earlier calls show that another one would not end a conflict, and what to store then."""
        streak, wanted = self.extended(path, edits, received), [item.value for item in edits.wanted]
        likely, has_followed = edits.on_likely_source(), path in self.streaks and self.streaks[path].has_followed
        streak = streak._replace(has_followed=has_followed or likely is not None)
        if likely is not None and has_followed:  # the second time is no chance
            edits = likely
            if edits.known == edits.current:
                return Resolution(edits, streak, wanted)
        # Two new items may depend on each other, as free ports do.
        both_extend = min(len(edits.current), len(edits.wanted)) > len(edits.known)
        may_combine = not both_extend or (streak.is_caused and not streak.is_discarded)
        if may_combine and streak.calls >= _RESOLVE_AT and (items := edits.combined()) is not None:
            return Resolution(edits, streak, items, _COMBINED)
        needs_cause = both_extend and not streak.is_discarded
        awaits_cause = needs_cause and not streak.is_caused and streak.quiet_calls == streak.calls >= _EXPLAIN_AT
        pause = _PAUSE_FACTOR * (self.ended - self.started)
        return Resolution(edits, streak, pause=pause if awaits_cause and pause > 1 else 0)


class RepeatedConflicts:
    """Remember the list conflicts of one controller's handlers from call to call."""

    def __init__(self) -> None:
        self._streaks: BoundedDict[str, dict[str, dict[Path, _Streak]]] = BoundedDict(_MAX_OBJECTS)
        """The streaks by UID, handler and path."""
        self._warned: set[tuple[str, Path]] = set()

    def take(self, subject: Subject, handler: str, started: float, ended: float) -> History:
        """Return the history of a call, and forget it: a call without a conflict ends every streak."""
        by_handler = self._streaks.get(uid := identity(subject.body), {})
        streaks = by_handler.pop(handler, {})
        if not by_handler:
            self.forget(uid)
        return History(streaks, started, ended)

    def record(self, subject: Subject, handler: str, resolutions: Mapping[Path, Resolution]) -> None:
        """Remember the conflicts of a call, and warn once of each list that opkit stores despite a conflict."""
        for path, (_, streak, items, warning, _) in resolutions.items():
            self._of(subject, handler)[path] = streak if items is None else streak._replace(stored=as_items(items))
            if warning and (handler, path) not in self._warned:
                self._warned.add((handler, path))
                details = (dotted(path), handler, warning)
                logger.warning("%s changes during every call of %s, %s", *details, extra=subject.log_fields())

    def note_written(self, body: Raw) -> None:
        """Record the object after opkit has set its own conditions, which is no change during the pause."""
        for streaks in self._streaks.get(identity(body), {}).values():
            for path, streak in streaks.items():
                streaks[path] = streak._replace(stored=as_items(value_at(body, path)))

    def abandons(self, subject: Subject, handler: str, history: History, paths: Collection[Path], current: Raw) -> bool:
        """Count a finalizer's conflict, and return whether it has lasted too long. No path means a resource version."""
        streaks, paths = self._of(subject, handler), paths or [_VERSION]
        for path in set(paths) - streaks.keys():  # `resolve` counts only lists
            received, stored = (as_items(value_at(body, path)) for body in (subject.body, current))
            streaks[path] = history.extended(path, ListEdits(received, stored, ()), received)
        if is_deleting(current):
            return any(streak.calls >= _ABANDON_AT for streak in streaks.values())
        # The object stays, so its write can wait for another client to pause.
        return all(streaks[path].quiet_calls >= _ABANDON_AT and streaks[path].is_caused for path in paths)

    def forget(self, uid: str) -> None:
        """Forget the conflicts of a deleted object."""
        self._streaks.pop(uid, None)

    def _of(self, subject: Subject, handler: str) -> dict[Path, _Streak]:
        return self._streaks.setdefault(identity(subject.body), {}).setdefault(handler, {})
