"""Decide from a list of the referring objects which of them hold a protected object (rules 13.25 and 13.33)."""

import dataclasses
import itertools
from collections.abc import Iterator

from opkit._core.api.body import Raw, finalizers, identity, is_deleting, metadata, name_of
from opkit._core.api.resource import Resource
from opkit._runtime.cache.progress import Scope
from opkit._runtime.protection.in_use_marks import usable_from
from opkit._runtime.protection.usage_graph import Node
from opkit._runtime.sources.references import ReferenceIndex
from opkit._runtime.sources.secondary import Name
from opkit.errors import ApiError


@dataclasses.dataclass(slots=True)
class ListedUsage:
    """Hold the result of listing the referrers in one scope."""

    scope: Scope
    error: ApiError | None = None
    is_role_gone: bool = False
    """Whether the error is a 403 that has lasted."""
    _users: dict[Name, list[Node]] = dataclasses.field(default_factory=dict)
    _unreadable: dict[str | None, list[Node]] = dataclasses.field(default_factory=dict)
    """The objects with unknown references, by their namespace."""

    def add(self, resource: Resource, raw: Raw, index: ReferenceIndex) -> None:
        """Record what one references function returns for a listed object."""
        if waits_only_for_dependents(raw):
            return
        for name in index.names(raw):
            self._users.setdefault(name, []).append(Node(resource, raw))
        if not index.is_known(raw) and _may_have_references(raw):
            self._unreadable.setdefault(name_of(raw)[0], []).append(Node(resource, raw, has_unknown_references=True))

    def users_of(self, raw: Raw, *, has_finalizer: bool) -> Iterator[Node]:
        """Yield the objects that refer to an object and, if it has the scope's finalizer, those that may do so."""
        possible = self._possible_users(raw) if has_finalizer else ()
        users = itertools.chain(self._users.get(name_of(raw), ()), possible)
        return (user for user in users if user.uid != identity(raw))

    def holders_of(self, raw: Raw) -> list[Node]:
        """Return the referrers of a protected object, or else one possible referrer, because all may be unreadable."""
        known = list(self.users_of(raw, has_finalizer=False))
        return known or list(itertools.islice(self.users_of(raw, has_finalizer=True), 1))

    def _possible_users(self, raw: Raw) -> Iterator[Node]:
        # The finalizer of a single namespace shows by itself that the object has had a referrer there.
        namespaces = usable_from(raw) if self.scope is None else None
        for namespace in namespaces or self._unreadable:
            yield from self._unreadable.get(namespace, ())


def waits_only_for_dependents(raw: Raw) -> bool:
    """Return whether only its dependents keep a terminating object, so that it must not hold one of them in turn."""
    return is_deleting(raw) and list(finalizers(raw)) == ["foregroundDeletion"]


def _may_have_references(raw: Raw) -> bool:
    """Return whether an unreadable object has a cleanup that could need something, or has had another spec."""
    return bool(finalizers(raw)) or metadata(raw).get("generation", 1) > 1
