"""
Trigger and read the objects that a references function names or selects.

A namespace selector is a second reference of the same primary object, to the Namespaces that it matches.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Any, NamedTuple

from opkit._core.api.body import Raw
from opkit._runtime.cache.store import Change, ChangeType
from opkit._runtime.sources.label_index import Labeled, LabelQuery
from opkit._runtime.sources.references import ChainedIndex, ReferenceIndex, names_among, selectors_among
from opkit._runtime.sources.secondary import Dependents, Key, Name, ResolvedSelector, name_of
from opkit._runtime.sources.targets import SelectorTarget, Target
from opkit.errors import NotSynced, PermanentError

# The key of every object. Selectors come and go while a write's response is stored, so they are applied when reading.
_ANY: Key = "*"


class NamespaceSource(NamedTuple):
    """Provide the Namespaces for the namespace selectors of one references function."""

    read: Callable[[Raw], list[Raw]]
    """A function that returns the Namespaces that a primary object selects, or raises `NotSynced`."""
    queries_of: Callable[[str], list[LabelQuery]]
    """A function that returns the namespace selectors that match the cached Namespace with a name."""


class Referenced(Dependents):
    """Relate the objects of one secondary resource to the primary objects that refer to them."""

    def __init__(
        self, index: ReferenceIndex | ChainedIndex, namespaces: NamespaceSource | None = None, **options: Any
    ) -> None:
        super().__init__(relate=self._referrers, **options)
        self._references = index
        self._labels = index.labels
        self._namespaces = namespaces

    def names(self, primary: Raw) -> tuple[Name, ...]:
        return names_among(self._references.targets(primary))

    def is_invalid_referrer(self, primary: Raw) -> bool:
        return isinstance(self._references, ReferenceIndex) and not self._references.is_readable(primary)

    def selectors(self, primary: Raw) -> list[ResolvedSelector]:
        return [
            ResolvedSelector(target.objects, self._selected_namespaces(primary, target))
            for target in selectors_among(self._references.targets(primary))
        ]

    def _selected_namespaces(self, primary: Raw, target: SelectorTarget) -> frozenset[str] | None:
        if target.namespaces is None or self._namespaces is None:
            return None
        try:
            candidates = self._namespaces.read(primary)
        except (NotSynced, PermanentError):
            return frozenset()  # `check` raises it
        return frozenset(name_of(raw)[1] for raw in candidates if target.namespaces.matches(Labeled.of(raw)))

    def check(self, primary: Raw) -> None:
        self._references.check(primary)
        if self._namespaces is not None:
            self._namespaces.read(primary)

    def lookup_keys(self, raw: Raw) -> tuple[Key, ...]:
        # Not the referrers, which can change while the secondary object stays the same.
        return name_of(raw), _ANY

    def keys_of(self, primary: Raw) -> tuple[Key, ...]:
        targets = self._references.targets(primary)
        return (_ANY,) if selectors_among(targets) else names_among(targets)

    def narrow(self, found: list[Raw], primary: Raw) -> list[Raw]:
        if not (selectors := self.selectors(primary)):
            return found
        names = set(self.names(primary))
        return [raw for raw in found if name_of(raw) in names or any(selector.matches(raw) for selector in selectors)]

    def cached(self, primary: Raw) -> list[Raw]:
        uids = [self._store.names().get(name, "") for name in self.names(primary)]
        for selector in self.selectors(primary):
            uids += self._labels.uids(selector.query, selector.namespaces)
        return [raw for uid in dict.fromkeys(uids) if (raw := self._store.get(uid)) is not None]

    def forget(self, uid: str) -> None:
        super().forget(uid)
        self._labels.update(uid, None)

    def _referrers(self, raw: Raw) -> Iterator[Key]:
        for target in self._targets_for(raw):
            yield from self._references.referrers(target)

    def _targets_for(self, raw: Raw) -> Iterator[Target]:
        """Yield the targets that would refer to an object."""
        namespace, name = name_of(raw)
        yield namespace, name
        if queries := self._labels.queries_of(raw):
            by_namespace = self._namespaces.queries_of(namespace) if self._namespaces and namespace else []
            yield from (SelectorTarget(query, namespaces) for query in queries for namespaces in (None, *by_namespace))

    def _index(self, change: Change) -> Iterable[tuple[Change, Collection[Key]]]:
        self._labels.update(change.uid, None if change.type is ChangeType.DELETED else change.body)
        after = dict.fromkeys(self.related(change.body))
        if change.old is None or Labeled.of(change.old) == Labeled.of(change.body):
            return [(change, after)]
        before = dict.fromkeys(self.related(change.old))
        if change.type is ChangeType.DELETED:
            return [(change, before | after)]
        # As in a watch with a selector, so that an update filter can't hide a change in the set of matches.
        added = Change(ChangeType.ADDED, change.uid, change.body, written_by=change.written_by)
        left = Change(ChangeType.DELETED, change.uid, change.old, change.old, written_by=change.written_by, left=True)
        return [
            (added, [key for key in after if key not in before]),
            (change, [key for key in after if key in before]),
            (left, [key for key in before if key not in after]),
        ]

    def _indexed(self, name: Name) -> Collection[Key]:
        cached = self._store.find(name[1], name[0], own_writes=False)
        return () if cached is None else self.related(cached)


class SelectedNamespaces(Referenced):
    """Trigger the primary objects for which a Namespace starts or stops matching a namespace selector."""

    def queries_of(self, name: str) -> list[LabelQuery]:
        """Return the namespace selectors that match the cached Namespace with a name."""
        cached = self._store.find(name)
        return [] if cached is None else self._labels.queries_of(cached)

    def _index(self, change: Change) -> Iterable[tuple[Change, Collection[Key]]]:
        if change.type is not ChangeType.UPDATED or change.old is None:
            return super()._index(change)
        self._labels.update(change.uid, change.body)
        # By selector, because one of a primary object's other selectors may match both before and after.
        before = dict.fromkeys(self._targets_for(change.old))
        after = dict.fromkeys(self._targets_for(change.body))
        changed = [target for target in before | after if (target in before) != (target in after)]
        return [(change, dict.fromkeys(key for target in changed for key in self._references.referrers(target)))]
