"""
Keep the matches of label selectors current, so that neither an event nor a read scans the cache.

Objects and queries are both indexed by feature: a namespace, a label's key, or its key and value. An object is compared
only with the queries under its features, and a new query only with the objects under its rarest requirement.
"""

import dataclasses
from collections.abc import Collection, Iterable, Iterator, KeysView, Mapping
from typing import NamedTuple

from opkit._core.api.body import Raw, metadata
from opkit._core.api.selector import LabelSelector
from opkit._runtime.cache.store import Store
from opkit._runtime.sources.relations import add_member, remove_member


class _Feature(NamedTuple):
    """Name a property of objects. Every object has the feature without fields."""

    namespace: str | None = None
    key: str | None = None
    value: str | None = None


class Labeled(NamedTuple):
    namespace: str | None
    labels: Mapping[str, str]

    @classmethod
    def of(cls, raw: Raw) -> Labeled:
        meta = metadata(raw)
        return cls(meta.get("namespace"), meta.get("labels") or {})


class LabelQuery(NamedTuple):
    """Select objects by their labels, in one namespace or, with `None`, in all."""

    selector: LabelSelector
    namespace: str | None = None

    def matches(self, labeled: Labeled) -> bool:
        return self.namespace in (None, labeled.namespace) and self.selector.matches(labeled.labels)


@dataclasses.dataclass(eq=False, slots=True)
class _Matches:
    query: LabelQuery
    features: list[_Feature]
    """The features under which the query is indexed."""
    uids: dict[str | None, dict[str, None]]
    """The UIDs of the matches, by namespace."""
    users: int = 0


class LabelIndex:
    """Index the objects of one cache by the queries that they match. It stays empty until the first query."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._is_loaded = False
        self._objects: dict[str, Labeled] = {}
        self._objects_with: dict[_Feature, dict[str, None]] = {}
        self._queries: dict[LabelQuery, _Matches] = {}
        self._queries_with: dict[_Feature, dict[_Matches, None]] = {}

    def add_query(self, query: LabelQuery) -> None:
        """Keep the matches of a query current, until `remove_query` has been called as often."""
        if query not in self._queries:
            matches = _Matches(query, _rarest_requirement(query, self._queries_with), self._search(query))
            self._queries[query] = matches
            add_member(self._queries_with, matches.features, matches)
        self._queries[query].users += 1

    def remove_query(self, query: LabelQuery) -> None:
        """Undo one call of `add_query`."""
        matches = self._queries[query]
        matches.users -= 1
        if not matches.users:
            del self._queries[query]
            remove_member(self._queries_with, matches.features, matches)

    def update(self, uid: str, raw: Raw | None) -> None:
        """Index a new body of an object, or remove the object if that is `None`."""
        if not self._is_loaded:
            return
        before = self._objects.get(uid)
        after = None if raw is None else Labeled.of(raw)
        if before == after:
            return
        if before is not None:
            del self._objects[uid]
            remove_member(self._objects_with, _features(before), uid)
            for matches in self._matching(before):
                remove_member(matches.uids, [before.namespace], uid)
        if after is not None:
            self._objects[uid] = after
            add_member(self._objects_with, _features(after), uid)
            for matches in self._matching(after):
                add_member(matches.uids, [after.namespace], uid)

    def queries_of(self, raw: Raw) -> list[LabelQuery]:
        return [matches.query for matches in self._matching(Labeled.of(raw))] if self._queries else []

    def uids(self, query: LabelQuery, namespaces: Iterable[str] | None) -> list[str]:
        """Return the UIDs of a query's matches in some namespaces or, with `None`, in all."""
        # A handler may have an older or newer body than the cache, with another selector.
        found = self._queries[query].uids if query in self._queries else self._search(query)
        return [uid for namespace in (found if namespaces is None else namespaces) for uid in found.get(namespace, ())]

    def namespaces(self, query: LabelQuery) -> KeysView[str | None] | None:
        """Return the namespaces in which a query has matches, or `None` if it has not been added."""
        return self._queries[query].uids.keys() if query in self._queries else None

    def _matching(self, labeled: Labeled) -> Iterator[_Matches]:
        for feature in _features(labeled):
            yield from (matches for matches in self._queries_with.get(feature, ()) if matches.query.matches(labeled))

    def _search(self, query: LabelQuery) -> dict[str | None, dict[str, None]]:
        self._load()
        found: dict[str | None, dict[str, None]] = {}
        for feature in _rarest_requirement(query, self._objects_with):
            for uid in self._objects_with.get(feature, ()):
                if query.matches(self._objects[uid]):
                    add_member(found, [self._objects[uid].namespace], uid)
        return found

    def _load(self) -> None:
        if not self._is_loaded:
            self._is_loaded = True
            for (namespace, name), uid in self._store.names().items():
                self.update(uid, self._store.find(name, namespace, own_writes=False))


def _features(labeled: Labeled) -> Iterator[_Feature]:
    yield _Feature()
    if labeled.namespace:
        yield _Feature(labeled.namespace)
    for key, value in labeled.labels.items():
        yield _Feature(key=key)
        yield _Feature(key=key, value=str(value))


def _rarest_requirement(query: LabelQuery, index: Mapping[_Feature, Collection[object]]) -> list[_Feature]:
    """Return features of which each match has exactly one, choosing those with the fewest members in an index."""
    choices: list[list[_Feature]] = []
    for requirement in query.selector.requirements:
        if requirement.op == "in":
            choices.append([_Feature(key=requirement.key, value=value) for value in requirement.values])
        elif not requirement.matches({}):
            choices.append([_Feature(key=requirement.key)])
    choices.append([_Feature(query.namespace)])
    return min(choices, key=lambda features: sum(len(index.get(feature, ())) for feature in features))
