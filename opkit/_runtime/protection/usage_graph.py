"""Decide which deletions wait for each other, from protected references and ownership (rule 13.26)."""

import collections
import dataclasses
import itertools
import re
from collections.abc import Callable, Iterable
from typing import NamedTuple

from opkit._core.api.body import Raw, finalizers, identity, reference
from opkit._core.api.children import CHILDREN_FINALIZER
from opkit._core.api.owner_references import deleting_owner, is_deleted_by_finalizer
from opkit._core.api.resource import Resource
from opkit._core.bounded_dict import BoundedDict

_IN_USE = re.compile(r"[a-z0-9-]+\.in-use\.[^/]+/.+")

# The number of results and of changed referrers that are kept. Beyond that, a search starts from the beginning.
_REMEMBERED = 1_000


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Node:
    """Pair an object with its resource."""

    resource: Resource
    raw: Raw
    has_unknown_references: bool = False

    @property
    def uid(self) -> str:
        return identity(self.raw)

    def describe_use(self, used: str = "it") -> str:
        """Return why this object holds another one."""
        if self.has_unknown_references:
            return f"the references of {self} can't be read, and may include {used}"
        return f"{self} refers to {used}"

    def __str__(self) -> str:
        return f"{self.resource.kind} {reference(self.raw)}"


def is_in_use_finalizer(name: str) -> bool:
    """Return whether a finalizer is one that any operator adds for `protect=True`."""
    return _IN_USE.fullmatch(name) is not None


def in_use_finalizers(raw: Raw) -> list[str]:
    """Return the in-use finalizers that an object has from any operator."""
    return [name for name in finalizers(raw) if is_in_use_finalizer(name)]


def waiting_lineage(node: Node, ancestor: Node, find: Callable[[str], Node | None]) -> list[Node]:
    """
    Return an object and its owners below an ancestor, if its deletion starts only after the ancestor's finalizers.

    Otherwise, return an empty list. `find` returns the object with a UID.
    """
    lineage = [node]
    while (uid := deleting_owner(lineage[-1].raw)) != ancestor.uid:
        if uid is None or any(member.uid == uid for member in lineage) or (owner := find(uid)) is None:
            return []
        lineage.append(owner)
    present = finalizers(ancestor.raw)
    if not is_deleted_by_finalizer(lineage[-1].raw):
        waits = "foregroundDeletion" not in present
    else:
        waits = any(name.startswith(CHILDREN_FINALIZER) for name in present)
    return lineage if waits and "orphan" not in present else []


def find_path(start: Node, users_of: Callable[[Node], Iterable[Node]], is_end: Callable[[Node], bool]) -> list[Node]:
    """Return a shortest chain of references from an object that `is_end` accepts to `start`, or an empty list."""
    paths = [[start]]
    seen = {start.uid}
    for path in paths:
        for user in users_of(path[0]):
            if is_end(user):
                return [user, *path]
            if user.uid not in seen:
                seen.add(user.uid)
                paths.append([user, *path])
    return []


class _Result(NamedTuple):
    path: list[Node]
    finalizers: list[str]
    """The object's finalizers, which decide whether its descendants wait for it."""
    visited: int
    changes: int
    """The number of changes that had been noted when the result was last confirmed."""


class Cycles:
    """
    Find the cycle of protected references that keeps a terminating object forever.

    Only a new reference or owner can close one, so later searches start from the referrers that have changed.
    """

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
