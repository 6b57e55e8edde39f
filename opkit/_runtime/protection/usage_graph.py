"""Decide which deletions wait for each other, from protected references and ownership (rule 13.26)."""

import dataclasses
import re
from collections.abc import Callable, Iterable

from opkit._core.api.body import Raw, finalizers, identity, reference
from opkit._core.api.children import CHILDREN_FINALIZER
from opkit._core.api.owner_references import deleting_owner, is_deleted_by_finalizer
from opkit._core.api.resource import Resource

_IN_USE = re.compile(r"[a-z0-9-]+\.in-use\.[^/]+/.+")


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
