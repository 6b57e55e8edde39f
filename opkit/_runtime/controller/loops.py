"""
Warn of a reconcile loop: an object, or one of its children, is written again and again, although its spec is unchanged.

A warning never has a value, because the object may be a Secret.
"""

import collections
import dataclasses
from collections.abc import Callable, Container, Sequence

from opkit._core.api.body import Raw, identity, metadata, reference
from opkit._core.api.resource import TrackedResource
from opkit._core.bounded_dict import BoundedDict
from opkit._core.counters import ControllerCounters
from opkit._core.reconcile.report import Subject
from opkit._core.safe_text import escape_line
from opkit._logging import get_logger
from opkit._runtime.observers.child_writes import ChildWrite, changed_fields
from opkit._runtime.observers.observer import Observer

logger = get_logger("opkit.objects")

# This many writes make a loop, if they fall within a window of these seconds. It goes on until a pause of that length.
_LIMIT = 12
_CHILD_WINDOW = 300.0
_OWN_WINDOW = 60.0

# One mistake can put every object in a loop. These limit the log within an hour, and `opkit status`.
_MAX_LOGGED = 10
_MAX_LISTED = 100
_HOUR = 3600.0

# For all objects together, because each may give its children new names forever.
_MAX_COUNTS = 10_000

_MAX_FIELDS = 5
_MAX_FIELD_LENGTH = 160

_ADVICE = {
    "manifest": (
        "its manifest differs in every run, although the spec has not changed. Generate a random value or a "
        "timestamp only once: use opkit.create_only(), or read the stored value. This is harmless if the manifest "
        "follows other objects on purpose."
    ),
    "fight": (
        "another owner, a client or a patch keeps changing what the handler applies. Leave those fields out of the "
        "manifest, or stop the other writer."
    ),
    "deletion": (
        "it keeps being deleted, and created again. If it should run once, remove its ttlSecondsAfterFinished, or "
        "record in the status that it has run and stop listing it. This is harmless if it is replaced on purpose."
    ),
}


@dataclasses.dataclass(eq=False, slots=True)
class _WriteCount:
    """Count the writes of an object or a child that may belong to a reconcile loop."""

    generation: int | None
    """The generation of the reconciled object."""
    ends: float
    """When the count starts again."""
    writes: int = 0
    digest: int | None = None
    """A hash of the child's last manifest."""
    uid: str = ""
    """The child's UID after the last write."""


class Loops:
    """Count the repeated writes of one controller's objects and children, and report those that reach the limit."""

    def __init__(
        self,
        name: str,
        resource: TrackedResource,
        observer: Observer,
        cached: Container[str],
        stats: ControllerCounters,
        now: Callable[[], float],
    ) -> None:
        self._name = name
        self._resource = resource
        self._observer = observer
        self._cached = cached
        self._stats = stats
        self._now = now
        self._counts: BoundedDict[tuple[str, str], _WriteCount] = BoundedDict(_MAX_COUNTS)
        self._logged: collections.deque[float] = collections.deque(maxlen=_MAX_LOGGED)
        self._listed: BoundedDict[_WriteCount, tuple[str, dict[str, str]]] = BoundedDict(_MAX_LISTED)
        """The owner's UID and the row for `opkit status`, of each loop."""

    def note_update(self, body: Raw, old: Raw) -> None:
        """Count an update of an object that its own reconcile seems to have caused, and that triggers the next."""
        count = self._count_of(body, "", _OWN_WINDOW)
        count.writes += 1
        if count.writes > 1:
            self._stats.self_triggered += 1
        if count.writes >= _LIMIT:
            count.ends = self._now() + _OWN_WINDOW
            problem = (
                f"{self._name} seems to trigger itself: it keeps running after its own writes, although the spec "
                "has not changed."
            )
            self._report(body, count, "self", problem, changed_fields(old, body, body))

    def note_child_write(self, owner: Raw, write: ChildWrite) -> None:
        """Count a write of a child in a run that only secondary objects have triggered, if it has an effect."""
        child = f"{write.resource.kind} {escape_line(reference(write.response))}"
        try:
            digest, fields = write.digest(), write.changed_fields()
        except Exception:  # such as a body that is nested too deeply; the write has succeeded all the same
            return
        count = self._count_of(owner, child, _CHILD_WINDOW)
        if digest != count.digest:
            cause = "manifest"
        elif identity(write.response) != count.uid:
            cause = "deletion"
        elif fields:
            cause = "fight"
        else:
            return
        count.writes += 1
        count.digest = digest
        count.uid = identity(write.response)
        if count.writes >= _LIMIT:
            count.ends = self._now() + _CHILD_WINDOW
            self._stats.child_loop_writes[cause] += 1
            self._report(owner, count, cause, f"{self._name} is in a loop through {child}: {_ADVICE[cause]}", fields)

    def current(self) -> list[dict[str, str]]:
        now = self._now()
        return [row for count, (uid, row) in self._listed.items() if count.ends >= now and uid in self._cached]

    def _count_of(self, owner: Raw, child: str, window: float) -> _WriteCount:
        """Return the count of a child's writes, or with "" the owner's. A new generation restarts it."""
        key, generation = (identity(owner), child), metadata(owner).get("generation")
        count = self._counts.pop(key, None)  # so that the newest counts are the last to be dropped
        if count is None or count.generation != generation or count.ends < self._now():
            count = _WriteCount(generation, self._now() + window)
        self._counts[key] = count
        return count

    def _report(self, owner: Raw, count: _WriteCount, cause: str, problem: str, fields: Sequence[str]) -> None:
        message = f"{problem} Fields that keep changing: {_shown(fields)}." if fields else problem
        row = {"controller": self._name, "object": reference(owner), "cause": cause, "message": message}
        self._listed[count] = (identity(owner), row)
        if count.writes > _LIMIT:
            return
        self._observer.on_warning(identity(owner), message)
        if len(self._logged) < _MAX_LOGGED or self._now() - self._logged[0] >= _HOUR:
            self._logged.append(self._now())
            logger.warning(message, extra=Subject(owner, self._resource.current, self._name).log_fields())


def _shown(fields: Sequence[str]) -> str:
    shown = ", ".join(escape_line(field)[:_MAX_FIELD_LENGTH] for field in fields[:_MAX_FIELDS])
    return f"{shown} and {len(fields) - _MAX_FIELDS} more" if len(fields) > _MAX_FIELDS else shown
