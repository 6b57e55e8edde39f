"""
Detect handlers that keep triggering themselves with their own writes.

The detector only warns, at most once per object and minute, and names the fields that keep changing.
`child_loops.py` follows the loops that pass through a child.
"""

import collections
import dataclasses
from collections.abc import Callable

from opkit._core.api.body import Raw
from opkit._core.api.patches import differing_paths

LIMIT = 10
"""
The number of updates per minute that a handler may cause to its own object before opkit warns of a reconcile loop.
"""

WINDOW = 60.0

# Updates to keep per object. A hot loop causes thousands per minute.
_KEPT = 100

# These change with every write, so they don't help to find the cause.
_NOISE = frozenset({"metadata.resourceVersion", "metadata.managedFields"})


@dataclasses.dataclass(slots=True)
class _RecentUpdates:
    """Record the times and changed paths of an object's updates in the last minute, within one generation."""

    seen: collections.deque[tuple[float, tuple[str, ...]]]
    warned: float | None = None


class LoopDetector:
    """Detect objects that are reconciled repeatedly without a change of their spec."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._first: dict[str, tuple[int | None, float]] = {}
        self._trails: dict[str, _RecentUpdates] = {}
        self.repeated = 0
        """
        The number of updates, during or right after a reconcile, that kept the generation and so suggest a reconcile
        loop.
        """

    def note(self, uid: str, new: Raw, old: Raw) -> list[str] | None:
        """
        Record an update of an object that arrived during or right after its reconcile, and so may be caused by the
        handler.

        Return the field paths that keep changing if a warning about a reconcile loop is due, and `None` otherwise.
        """
        now = self._now()
        generation = new["metadata"].get("generation")
        first = self._first.get(uid)
        if first is None or first[0] != generation:
            # The common case: a new generation, which is not a loop.
            self._first[uid] = (generation, now)
            self._trails.pop(uid, None)
            return None
        self.repeated += 1
        trail = self._trails.get(uid)
        if trail is None:
            trail = self._trails[uid] = _RecentUpdates(collections.deque([(first[1], ())], maxlen=_KEPT))
        trail.seen.append((now, tuple(path for path in differing_paths(old, new) if path not in _NOISE)))
        # Drop the updates that have left the window.
        while trail.seen[0][0] <= now - WINDOW:
            trail.seen.popleft()
        if len(trail.seen) <= LIMIT or (trail.warned is not None and now - trail.warned < WINDOW):
            return None
        trail.warned = now
        paths = collections.Counter(path for _, changed in trail.seen for path in changed)
        return [path for path, _ in paths.most_common(5)]

    def forget(self, uid: str) -> None:
        self._first.pop(uid, None)
        self._trails.pop(uid, None)
