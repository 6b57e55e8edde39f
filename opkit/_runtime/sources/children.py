"""
Relate owners to their children, also to the detached ones (rule 13.14).

A child is *detached* if `cluster.sync` would treat it as the owner's, although nothing on it has the owner's UID. It
was restored, cloned, orphaned, released, or retained for a former owner.
"""

from opkit._core.api.body import Raw, identity, is_deleting, metadata
from opkit._core.api.children import annotation_of
from opkit._core.api.marks import KEEP_ANNOTATION
from opkit._core.api.resource import TrackedResource
from opkit._runtime.cache.store import Change, ChangeType, Store
from opkit._runtime.children.decisions import is_own, is_released
from opkit._runtime.children.marks import RETAINED, Relation, is_cross_namespace, owner_in_origin, read_marks
from opkit._runtime.sources.relations import Concerned, PrimaryIndex
from opkit._runtime.sources.secondary import Key, Lookup, name_of, owners


class Children(PrimaryIndex):
    """Index the objects of an owned resource by the UIDs of their owners, and detached ones by their owner's name."""

    def __init__(
        self,
        resource: TrackedResource,
        store: Store,
        owner: TrackedResource,
        operator: str,
        *,
        crosses_namespaces: bool,
        is_triggered_by_released: bool,
    ) -> None:
        super().__init__(resource, store, owners(owner, cross_namespace=crosses_namespaces))
        self._is_triggered_by_released = is_triggered_by_released
        self._owner = owner
        self._operator = operator
        self._crosses_namespaces = crosses_namespaces

    def update(self, change: Change) -> Concerned:
        concerned = super().update(change)
        if change.type is ChangeType.DELETED:  # a read by name may have returned it to any of these
            owner = owner_in_origin(change.body, self._owner.current)
            return [(seen_as, {*keys, owner} if owner else keys) for seen_as, keys in concerned]
        if self._is_triggered_by_released or annotation_of(change.body, KEEP_ANNOTATION) in (None, RETAINED):
            return concerned
        return [(seen_as, [key for key in keys if isinstance(key, str)]) for seen_as, keys in concerned]

    def lookup_keys(self, raw: Raw) -> tuple[Key, ...]:
        return tuple(dict.fromkeys([*self.related(raw), name_of(raw)]))

    def keys_of(self, primary: Raw, lookup: Lookup | None = None) -> tuple[Key, ...]:
        return (identity(primary),)

    def count(self, uid: str) -> int:
        """Return the number of an owner's cached children."""
        return len(self._uids.get(uid, ()))

    def detached_keys(self, owner: Raw, lookup: Lookup | None) -> list[Key]:
        """Return the keys under which an owner's detached children are found, among other objects."""
        return [name_of(owner)] if lookup is None else [name_of(owner), self._place_of(lookup, owner)]

    def cached_candidates(self, owner: Raw, lookup: Lookup | None) -> list[Raw]:
        """Return the cached objects that may be detached children of an owner."""
        named = self._uids.get(name_of(owner), ())
        if lookup is None:
            attached = self._uids.get(identity(owner), ())
            return self._among([uid for uid in named if uid not in attached], None)
        namespace, name = self._place_of(lookup, owner)
        return [*self._among(named, lookup), *filter(None, [self.store.find(name, namespace)])]

    def _place_of(self, lookup: Lookup, owner: Raw) -> tuple[str | None, str]:
        """Return where to look for a child whose `opkit/origin` is missing, or names another namespace."""
        if not self.resource.current.namespaced:
            return None, lookup.name
        return lookup.namespace or metadata(owner).get("namespace"), lookup.name

    def is_detached(self, raw: Raw, owner: Raw, *, with_released: bool) -> bool:
        """Return whether an object is a detached child of an owner."""
        is_outside = is_cross_namespace(owner, raw)
        if (is_outside and not self._crosses_namespaces) or identity(owner) in self.related(raw):
            return False
        marks = read_marks(raw, self._operator, owner, recognizes_clones=True)
        if is_deleting(raw) or (marks.controller is Relation.PREDECESSOR and marks.synced_for is Relation.NONE):
            return False  # it goes with a former owner, and would keep the handler from creating its own
        return is_own(marks, is_cross_namespace=is_outside) and (with_released or not is_released(marks))
