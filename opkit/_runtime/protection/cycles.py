"""
Find the cycle that keeps a terminating object forever (rule 13.26).

Only a new reference or owner can close a cycle. So after one search through all of an object's referrers, later
searches start from the referrers that have changed.
"""

import collections
import itertools
from collections.abc import Callable, Iterable
from typing import NamedTuple

from opkit._core.api.body import finalizers
from opkit._core.bounded_dict import BoundedDict
from opkit._runtime.protection.usage_graph import Node, find_path, in_use_finalizers, waiting_lineage

# The number of results and of changed referrers that are kept. Beyond that, a search starts from the beginning.
_REMEMBERED = 1_000


class _Result(NamedTuple):
    """Hold the outcome of a search from one object."""

    path: list[Node]
    finalizers: list[str]
    """The object's finalizers, which decide whether its descendants wait for it."""
    visited: int
    changes: int
    """The number of changes that had been noted when the result was last confirmed."""


class Cycles:
    """Search the protected references of all kinds for cycles."""

    def __init__(self, users_of: Callable[[Node], Iterable[Node]], find: Callable[[str], Node | None]) -> None:
        self._users_of = users_of
        self._find = find
        self._results: BoundedDict[str, _Result] = BoundedDict(_REMEMBERED)
        self._changed = collections.deque[str](maxlen=_REMEMBERED)
        self._changes = 0

    def note_change(self, uid: str) -> None:
        """Record that a cached referrer may have a new reference or owner."""
        self._changed.appendleft(uid)
        self._changes += 1

    def invalidate(self) -> None:
        """Forget all results, because objects other than cached referrers may have changed."""
        self._results.clear()

    def describe(self, target: Node) -> str | None:
        """Return the cycle that keeps a terminating object forever, with the remedy, if one is known."""
        result = self._results.pop(target.uid, None)
        if result is None or not self._is_current(result, target):
            result = self._search(target)
        self._results[target.uid] = result._replace(changes=self._changes)
        if not (path := result.path):
            return None
        references = " -> ".join(map(str, path))
        if path[0].uid == target.uid:
            return f"its references form a cycle: {references}. Remove one of these references."
        return (
            f"it owns {path[0]}, which forms a cycle with the references {references}. "
            f"Delete {path[0]}, and use --cascade=foreground for such owners."
        )

    def _search(self, target: Node) -> _Result:
        visited: set[str] = set()

        def users_of(node: Node) -> Iterable[Node]:
            for user in self._users_of(node):
                visited.add(user.uid)
                yield user

        path = find_path(target, users_of, lambda user: user.uid == target.uid)
        path = path or find_path(target, users_of, lambda user: self._waits_for(user, target))
        return _Result(path, finalizers(target.raw), len(visited), self._changes)

    def _is_current(self, result: _Result, target: Node) -> bool:
        """Return whether a result still holds, if that is cheaper to find out than a new search."""
        changes = self._changes - result.changes
        if changes >= min(result.visited, _REMEMBERED) or result.finalizers != finalizers(target.raw):
            return False
        if result.path:
            is_unchanged = all((now := self._find(node.uid)) and now.raw == node.raw for node in result.path)
            return is_unchanged and self._waits_for(result.path[0], target)
        changed = filter(None, map(self._find, set(itertools.islice(self._changed, changes))))
        return not any(
            self._waits_for(node, target) or find_path(node, self._users_of, lambda user: self._waits_for(user, target))
            for node in changed
        )

    def _waits_for(self, node: Node, target: Node) -> bool:
        """Return whether an object is the target, or a descendant that nothing deletes before the target is gone."""
        if node.uid == target.uid:
            return True
        if not waiting_lineage(node, target, self._find):
            return False
        return in_use_finalizers(target.raw) == finalizers(target.raw)  # another one may yet delete the children
