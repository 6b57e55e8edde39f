"""
Follow the references that `@opkit.references` functions declare, from primary objects to secondary objects by name.

A reverse index makes the cost of a secondary object's event independent of the number of primary objects.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable
from typing import Any

from opkit._core.api.body import Raw, identity, reference
from opkit._runtime.cache.store import Change, Store
from opkit._runtime.sources.secondary import Dependents, Key, Name, name_of
from opkit.errors import InvalidObject, NotSynced, PermanentError, describe

logger = logging.getLogger("opkit.secondary")


class ReferenceIndex:
    """Index the cached primary objects by the names of the objects that they refer to."""

    def __init__(self, function: str, names_in: Callable[[Raw], Iterable[Name]], primaries: Store) -> None:
        """Create the index. `names_in` calls the user's function, which is named `function`, for a primary object."""
        self._function = function
        self._names_in = names_in
        self._primaries = primaries
        self._names: dict[str, tuple[Name, ...]] = {}
        self._uids: dict[Name, dict[str, None]] = {}
        self._last: tuple[Raw, tuple[Name, ...], str | None] | None = None
        """The last body passed to the function, its names and any error. One reconcile needs them several times."""
        self._is_last_known = False

    def update(self, uid: str) -> None:
        """Index the newest cached body of a primary object, or remove the object if it is no longer cached."""
        raw = self._primaries.get(uid)
        before, after = self._names.get(uid, ()), self.names(raw) if raw is not None else ()
        if before == after:
            return
        for name in before:
            del self._uids[name][uid]
            if not self._uids[name]:
                del self._uids[name]
        for name in after:
            self._uids.setdefault(name, {})[uid] = None
        if after:
            self._names[uid] = after
        else:
            del self._names[uid]

    def names(self, primary: Raw) -> tuple[Name, ...]:
        """Return the names that a primary object refers to, or its last indexed names if the function fails."""
        return self._evaluate(primary)[0]

    def check(self, primary: Raw) -> None:
        """Raise `PermanentError` if the function fails for a primary object, so that its references are unknown."""
        if (error := self._evaluate(primary)[1]) is not None:
            raise PermanentError(f"the references function {self._function} failed: {error}")

    def is_known(self, primary: Raw) -> bool:
        """Return whether the function succeeds for a primary object, or has returned names for it earlier."""
        self._evaluate(primary)
        return self._is_last_known

    def _evaluate(self, primary: Raw) -> tuple[tuple[Name, ...], str | None]:
        if self._last is None or self._last[0] is not primary:
            names, problem = self._names.get(identity(primary), ()), None
            self._is_last_known = bool(names)
            try:
                names = tuple(dict.fromkeys(name for name in self._names_in(primary) if name[1]))
                self._is_last_known = True
            except InvalidObject:
                pass  # the object's reconcile reports this
            except Exception as error:
                problem = describe(error)
                logger.exception("The references function %s failed on %s.", self._function, reference(primary))
            self._last = (primary, names, problem)
        return self._last[1:]

    def referrers(self, name: Name) -> tuple[str, ...]:
        """Return the UIDs of the primary objects that refer to a name."""
        return tuple(self._uids.get(name, ()))

    def bodies(self, name: Name) -> list[Raw]:
        """Return the cached objects that refer to a name."""
        return [raw for uid in self._uids.get(name, ()) if (raw := self._primaries.get(uid)) is not None]


class ChainedIndex:
    """Relate primary objects to the names that their referenced objects refer to in turn."""

    def __init__(
        self, index: ReferenceIndex, read: Callable[[Raw], list[Raw]], related: Callable[[Raw], Iterable[Key]]
    ) -> None:
        """
        Create the index. `index` has the objects in the middle. `read` returns those of a primary object, and `related`
        the primary objects of one.
        """
        self._index = index
        self._read = read
        self._related = related

    def names(self, primary: Raw) -> tuple[Name, ...]:
        """Return the names at the end of a primary object's chain, as far as they are known."""
        try:
            return tuple(dict.fromkeys(name for raw in self._read(primary) for name in self._index.names(raw)))
        except (NotSynced, PermanentError):
            return ()  # `check` raises it

    def check(self, primary: Raw) -> None:
        """Raise `NotSynced` or `PermanentError` if a step of a primary object's chain is unknown."""
        for raw in self._read(primary):
            self._index.check(raw)

    def referrers(self, name: Name) -> tuple[Key, ...]:
        """Return the UIDs of the primary objects whose chain ends at a name."""
        return tuple(key for raw in self._index.bodies(name) for key in self._related(raw))


class Referenced(Dependents):
    """Relate the objects of one secondary resource to the primary objects that refer to them by name."""

    def __init__(self, index: ReferenceIndex | ChainedIndex, **options: Any) -> None:
        super().__init__(relate=lambda raw: index.referrers(name_of(raw)), **options)
        self._references = index

    def names(self, primary: Raw) -> tuple[Name, ...]:
        return self._references.names(primary)

    def check(self, primary: Raw) -> None:
        self._references.check(primary)

    def lookup_keys(self, raw: Raw) -> tuple[Key, ...]:
        # Not the referrers, which can change while the secondary object stays the same.
        return (name_of(raw),)

    def keys_of(self, primary: Raw) -> tuple[Key, ...]:
        return self.names(primary)

    def cached(self, keys: Iterable[Key]) -> list[Raw]:
        found = (self._store.find(key[1], key[0]) for key in keys)
        return [raw for raw in found if raw is not None]

    def _index(self, change: Change) -> Collection[Key]:
        return self.related(change.body)

    def _indexed(self, name: Name) -> Collection[Key]:
        return self._references.referrers(name) if name in self._store.names() else ()
