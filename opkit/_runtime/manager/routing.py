"""
Pass each write, and each change of a secondary object, to only those kinds of a wildcard that it concerns.

An API group can have any number of kinds, which all watch the same resources. The cost of one change must not grow
with that number.
"""

import dataclasses
import re
from collections.abc import Callable, Iterable, Sequence

from opkit._core.api.body import Raw, metadata
from opkit._core.api.marks import PROVENANCE_ANNOTATION, annotation_of
from opkit._runtime.cache.informer import DependentsListener
from opkit._runtime.cache.store import Change, ChangeType, Store, WrittenBy
from opkit._runtime.manager.served_resource import ServedResource
from opkit._runtime.observers.observer import Write
from opkit._runtime.sources.label_index import LabelIndex, LabelQuery
from opkit._runtime.sources.references import ReferenceIndex
from opkit._runtime.sources.relations import add_member, remove_member
from opkit._runtime.sources.targets import ObjectTarget, SelectorTarget, Target
from opkit._runtime.writer.writer import Writer

# This also matches the child's namespace, which is no kind.
_KIND_IN_ORIGIN = re.compile(r":([^:/]+)/")

type _Wanted = str | LabelQuery
"""The name or the selector by which a primary object refers to others."""


def owner_kinds(raw: Raw) -> list[str]:
    """Return at least the kinds whose child an object is, or was."""
    referenced = [str(owner.get("kind")) for owner in metadata(raw).get("ownerReferences") or ()]
    return referenced + _KIND_IN_ORIGIN.findall(annotation_of(raw, PROVENANCE_ANNOTATION) or "")


class WildcardRouter:
    """Look up the kinds of all wildcards, and pass the operator's writes on to them."""

    def __init__(self, writer: Writer) -> None:
        self._writer = writer
        self._all: Sequence[ServedResource] = ()
        self._by_kind: dict[str, list[ServedResource]] = {}
        self._by_controller: dict[str, ServedResource] = {}
        self._by_related: dict[tuple[str, str], list[ServedResource]] = {}
        """By group and plural: the kinds that refer to a resource, or have a mapper for it."""
        writer.listeners.append(self._on_write)
        writer.skip_listeners.append(self._on_skipped_applies)

    def index(self, resources: Sequence[ServedResource]) -> None:
        """Replace the kinds, after they or their links have changed."""
        self._all, self._by_kind, self._by_controller, self._by_related = resources, {}, {}, {}
        for served in resources:
            self._by_kind.setdefault(served.resource.kind, []).append(served)
            for controller in served.controllers:
                # The second name is for the writes of injected clients.
                for name in (controller.full_name, f"{controller.name}@{served.resource.kind_name}"):
                    self._by_controller[name] = served
                for key in controller.secondaries.related_kinds():
                    self._by_related.setdefault(key, []).append(served)

    def of_kinds(self, kinds: Iterable[str]) -> list[ServedResource]:
        return [served for kind in dict.fromkeys(kinds) for served in self._by_kind.get(kind, ())]

    def _on_write(self, write: Write, response: Raw | None, written_by: WrittenBy | None) -> None:
        author = self._by_controller.get(written_by[0]) if written_by is not None else None
        if author is not None:
            author.kind.note_write(write, response, written_by)
        for served in self._all if response is None else self._concerned_by(write, response, author):
            for secondaries in served.secondaries:
                if secondaries.is_used:
                    secondaries.on_write(write, response, written_by)

    def _concerned_by(self, write: Write, response: Raw, author: ServedResource | None) -> Iterable[ServedResource]:
        # The response may be a Status, or lack an owner that the write has removed.
        cached = self._writer.cached(write.resource, write.name, write.namespace) if write.name else ()
        kinds = [kind for raw in (response, *cached) for kind in owner_kinds(raw)]
        if author is not None:
            kinds.append(author.resource.kind)
        return dict.fromkeys([*self.of_kinds(kinds), *self._by_related.get(write.resource.kind_key, ())])

    def _on_skipped_applies(self, writes: Sequence[Write], written_by: WrittenBy) -> None:
        if (author := self._by_controller.get(written_by[0])) is not None:
            author.kind.note_skipped_applies(writes, written_by)


@dataclasses.dataclass(eq=False, slots=True)
class Route:
    """List the listeners that one link has in a cache, as an `Informer` does."""

    owner: ServedResource | None
    """The primary resource, if the cached objects are its children. Otherwise, its objects refer to them."""
    dependents: list[DependentsListener] = dataclasses.field(default_factory=list)
    trackers: list[Callable[[Change], None]] = dataclasses.field(default_factory=list)
    wanted: dict[str, set[_Wanted]] = dataclasses.field(default_factory=dict)
    """What each primary object refers to, by its UID."""


class CacheRouter:
    """Listen to one cache of secondary objects on behalf of all kinds of the wildcards."""

    # Only sharding reads these two, and a wildcard does not support it.
    owner = None
    crosses_namespaces = False

    def __init__(self, store: Store, kinds: WildcardRouter) -> None:
        self.routes: list[Route] = []
        self.labels = LabelIndex(store)
        """The label selectors of all routes' references."""
        self._kinds = kinds
        self._by_owner: dict[ServedResource | None, dict[Route, None]] = {}
        self._referrers: dict[_Wanted, dict[tuple[Route, str], None]] = {}
        self._last_kinds = {uid: found for uid in store if (found := owner_kinds(store.get(uid) or {}))}
        """By UID: the owner kinds in a child's last event, whose indexes must be updated if it leaves them."""

    def add(self, route: Route) -> None:
        self.routes.append(route)
        add_member(self._by_owner, [route.owner], route)

    def remove(self, route: Route) -> None:
        self.routes.remove(route)
        remove_member(self._by_owner, [route.owner], route)
        for uid, wanted in route.wanted.items():
            remove_member(self._referrers, wanted, (route, uid))

    def follow(self, route: Route, index: ReferenceIndex, uid: str) -> None:
        """Note what a primary object refers to, after the index has been updated."""
        remove_member(self._referrers, route.wanted.pop(uid, ()), (route, uid))
        if wanted := set(map(_wanted_by, index.indexed(uid))):
            route.wanted[uid] = wanted
            add_member(self._referrers, wanted, (route, uid))

    def _routes_of(self, kinds: Iterable[str], bodies: Sequence[Raw]) -> Iterable[Route]:
        """Return the routes of the owners of these kinds, and of the primary objects that refer to these bodies."""
        routes = [route for served in self._kinds.of_kinds(kinds) for route in self._by_owner.get(served, ())]
        for raw in bodies if self._referrers else ():
            for wanted in (metadata(raw)["name"], *self.labels.queries_of(raw)):
                routes += [route for route, _ in self._referrers.get(wanted, ())]
        return dict.fromkeys(routes)

    def on_change(self, change: Change) -> None:
        is_deleted = change.type is ChangeType.DELETED
        self.labels.update(change.uid, None if is_deleted else change.body)
        before, after = self._last_kinds.pop(change.uid, []), owner_kinds(change.body)
        if after and not is_deleted:
            self._last_kinds[change.uid] = after
        for route in self._routes_of(before + after, [change.body, change.old] if change.old else [change.body]):
            for dependents in route.dependents:
                dependents.on_change(change)
            for track in route.trackers:
                track(change)

    def forget(self, uid: str) -> None:
        self.labels.update(uid, None)
        for route in self._routes_of(self._last_kinds.pop(uid, ()), ()):
            for dependents in route.dependents:
                dependents.forget(uid)

    def track(self, name: tuple[str | None, str], raw: Raw, is_late: bool) -> None:
        for route in self._routes_of(owner_kinds(raw), [raw]):
            for dependents in route.dependents:
                dependents.track(name, raw, is_late)

    def end_list(self, namespace: str | None) -> None:
        for route in self.routes:
            for dependents in route.dependents:
                dependents.end_list(namespace)


def _wanted_by(target: Target) -> _Wanted:
    if isinstance(target, SelectorTarget):
        return target.objects
    return target.name if isinstance(target, ObjectTarget) else target[1]
