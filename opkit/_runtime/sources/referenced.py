"""
Relate primary objects to the objects that a references function names or selects.

A namespace selector is a second reference of the same primary object, to the Namespaces that it matches.
"""

import dataclasses
from collections.abc import Callable, Collection, Iterator
from typing import NamedTuple

from opkit._core.api.body import Raw, identity, name_of
from opkit._core.api.resource import TrackedResource
from opkit._runtime.cache.store import Change, ChangeType, Store
from opkit._runtime.sources.any_references import KindIndex
from opkit._runtime.sources.label_index import Labeled, LabelQuery
from opkit._runtime.sources.references import ChainedIndex, ReferenceIndex, names_among, selectors_among
from opkit._runtime.sources.relations import Concerned, Relation
from opkit._runtime.sources.resolved_references import ResolvedReferences, ResolvedSelector
from opkit._runtime.sources.secondary import Key, Lookup, Name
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


@dataclasses.dataclass(slots=True)
class _Held:
    """Keep the references of a primary object during a handler call."""

    revision: Callable[[], object]
    resolved: ResolvedReferences | None = None
    inputs: object = None
    """The body and the revision from which the references were resolved."""


class Referenced(Relation):
    """Relate the objects of one secondary resource to the primary objects that refer to them."""

    def __init__(
        self,
        resource: TrackedResource,
        store: Store,
        index: ReferenceIndex | ChainedIndex | KindIndex,
        namespaces: NamespaceSource | None = None,
    ) -> None:
        super().__init__(resource, store, self._referrers)
        self._index = index
        self._labels = index.labels
        self._namespaces = namespaces
        self._held: dict[str, _Held] = {}

    def hold(self, primary: Raw, revision: Callable[[], object]) -> None:
        """Keep a primary object's references until `release`, and resolve them again only if `revision` changes."""
        self._held[identity(primary)] = _Held(revision)

    def release(self, uid: str) -> None:
        """Undo `hold`."""
        self._held.pop(uid, None)

    def references(self, primary: Raw) -> ResolvedReferences:
        held = self._held.get(identity(primary))
        if held is None:
            return self._resolve(primary)
        inputs = (primary, held.revision())
        if held.resolved is None or held.inputs != inputs:
            held.resolved = self._resolve(primary)
            held.inputs = inputs
        return held.resolved

    def _resolve(self, primary: Raw) -> ResolvedReferences:
        targets = self._index.targets(primary)
        selectors = [
            ResolvedSelector(target.objects, self._selected_namespaces(primary, target))
            for target in selectors_among(targets)
        ]
        is_invalid = not isinstance(self._index, ChainedIndex) and not self._index.is_readable(primary)
        are_namespaced = self.resource.current.namespaced
        return ResolvedReferences(names_among(targets), selectors, is_invalid=is_invalid, are_namespaced=are_namespaced)

    def _selected_namespaces(self, primary: Raw, target: SelectorTarget) -> frozenset[str] | None:
        if target.namespaces is None or self._namespaces is None:
            return None
        try:
            candidates = self._namespaces.read(primary)
        except NotSynced, PermanentError:
            return frozenset()  # `check` raises it
        return frozenset(name_of(raw)[1] for raw in candidates if target.namespaces.matches(Labeled.of(raw)))

    def check(self, primary: Raw) -> None:
        """Raise an exception if it is unknown which secondary objects belong to a primary object."""
        if not (resolved := self.references(primary)).is_checked:
            self._index.check(primary)
            if self._namespaces is not None:
                self._namespaces.read(primary)
            resolved.is_checked = True

    def check_allowed(self, primary: Raw, namespace: str | None, name: str | None) -> None:
        """Raise `PermanentError` if a read asks for the target of a refused reference."""
        if isinstance(self._index, KindIndex):
            self._index.check_allowed(primary, namespace, name)

    def lookup_keys(self, raw: Raw) -> tuple[Key, ...]:
        # Not the referrers, which can change while the secondary object stays the same.
        return name_of(raw), _ANY

    def keys_of(self, primary: Raw, lookup: Lookup | None = None) -> tuple[Key, ...]:
        resolved = self.references(primary)
        return (_ANY,) if resolved.selectors else resolved.names_for(lookup)

    def cached(self, primary: Raw, lookup: Lookup | None = None) -> list[Raw]:
        resolved = self.references(primary)
        uids = [self.store.names().get(name, "") for name in resolved.names_for(lookup)]
        for selector in resolved.selectors:
            uids += self._candidates(selector, lookup)
        return [raw for uid in dict.fromkeys(uids) if (raw := self.store.get(uid)) is not None]

    def _candidates(self, selector: ResolvedSelector, lookup: Lookup | None) -> list[str]:
        """Return the UIDs of a selector's matches or, for a lookup, of the objects that `narrow` has to check."""
        if lookup is None:
            return self._labels.uids(selector.query, selector.namespaces)
        limits = (self._namespaces_with(lookup), self._labels.namespaces(selector.query), selector.namespaces)
        namespaces = min((limit for limit in limits if limit is not None), key=len)
        return [self.store.names().get((namespace, lookup.name), "") for namespace in namespaces]

    def forget(self, uid: str) -> None:
        self._labels.update(uid, None)

    def _referrers(self, raw: Raw) -> Iterator[Key]:
        for target in self._targets_for(raw):
            yield from self._index.referrers(target)

    def _targets_for(self, raw: Raw) -> Iterator[Target]:
        """Yield the targets that would refer to an object."""
        namespace, name = name_of(raw)
        yield namespace, name
        if queries := self._labels.queries_of(raw):
            by_namespace = self._namespaces.queries_of(namespace) if self._namespaces and namespace else []
            yield from (SelectorTarget(query, namespaces) for query in queries for namespaces in (None, *by_namespace))

    def update(self, change: Change) -> Concerned:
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

    def has_same_primaries(self, raw: Raw, cached: Raw) -> bool:
        return set(self._targets_for(raw)) == set(self._targets_for(cached))

    def primaries_of_cached(self, name: Name) -> Collection[Key]:
        cached = self.store.find(name[1], name[0], own_writes=False)
        return () if cached is None else self.related(cached)


class SelectedNamespaces(Referenced):
    """Find the primary objects for which a Namespace starts or stops matching a namespace selector."""

    def queries_of(self, name: str) -> list[LabelQuery]:
        """Return the namespace selectors that match the cached Namespace with a name."""
        cached = self.store.find(name)
        return [] if cached is None else self._labels.queries_of(cached)

    def update(self, change: Change) -> Concerned:
        if change.type is not ChangeType.UPDATED or change.old is None:
            return super().update(change)
        self._labels.update(change.uid, change.body)
        # By selector, because one of a primary object's other selectors may match both before and after.
        before = dict.fromkeys(self._targets_for(change.old))
        after = dict.fromkeys(self._targets_for(change.body))
        changed = [target for target in before | after if (target in before) != (target in after)]
        return [(change, dict.fromkeys(key for target in changed for key in self._index.referrers(target)))]
