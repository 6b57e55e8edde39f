"""Decide from the cache whether an apply would change a child (rules 7.25 to 7.27)."""

import dataclasses
from collections.abc import Callable, Mapping, Sequence

from opkit._core.api.body import Raw
from opkit._core.api.marks import PARTS
from opkit._core.api.resource import Resource
from opkit._runtime.apply.no_op_applies import Comparison, Fields, OwnedCache, fields_of
from opkit._runtime.cache.applied_fields import PackedEntries
from opkit._runtime.children.inherited import needed_opt_out
from opkit._runtime.children.manifests import add_owner
from opkit._runtime.children.ownership import Ownership, has_same_marks
from opkit._runtime.children.shapes import Shape, common_marks, is_plain, split_fields
from opkit._runtime.children.state import ChildrenState

_Cached = tuple[OwnedCache, Raw, PackedEntries | None]


@dataclasses.dataclass(eq=False, slots=True)
class Comparer:
    """Compare the applies of one handler call with the cached children of its object."""

    state: ChildrenState
    manager: str
    owner_uid: str | None
    caches_of: Callable[[Resource], Sequence[OwnedCache]]
    seen: Mapping[tuple[str, str | None, str], float]
    is_enabled: bool

    def compare(
        self, resource: Resource, manager: str, ownership: Ownership | None, manifest: Raw, is_marked: bool = True
    ) -> Comparison | None:
        """
        Compare a manifest with its child. Return `None` if the cache can't decide, or the ownership may change.

        Without `is_marked`, only the result's manifest has its owner and marks, which the child's shape provides.
        """
        meta = manifest["metadata"]
        if "resourceVersion" in meta or (cached := self.find("apply", resource, meta)) is None:
            return None
        cache, child, packed = cached
        if packed is None:
            return None
        model = cache.model(resource)
        if ownership is not None and not is_marked:
            if not is_plain(meta) or (common := common_marks(child, ownership)) is None:
                return None
            key = (ownership.options, common, packed.compressed)
            try:
                shape: Shape | None = model.shapes[key]
            except KeyError:
                shape = self._shape_of(resource, cached, ownership)
                model.shapes.put(key, shape, packed.size + len(repr(common)))
            if shape is None or (
                "ownerReferences" not in child["metadata"] and needed_opt_out(manifest, ownership.owner)
            ):
                return None
            fields = shape.fields
            sent = shape.marked(manifest, child)
        elif (settled := self._settled_fields(resource, manager, ownership, manifest, cached)) is not None:
            fields = model.fields(*settled)
            sent = manifest
        else:
            return None
        is_no_op = model.is_no_op(manifest, child, fields, packed.compressed)
        return Comparison(resource, sent, manager, cache, child, is_no_op, not is_no_op and model.needs_schema)

    def is_current(self, comparison: Comparison) -> bool:
        """Return whether a comparison still holds after the handler call has waited."""
        cached = self.find("apply", comparison.resource, comparison.child["metadata"])
        return cached is not None and cached[1] == comparison.child  # the cache may have deserialized it again

    def may_skip(self, verb: str, resource: Resource) -> bool:
        """Return whether the cache may save a request."""
        return self.is_enabled and not self.state.switches.must_send(verb, resource)

    def find(self, verb: str, resource: Resource, meta: Raw) -> _Cached | None:
        """Return a child, with its cache and its managed fields, if these may save a request of its owner."""
        name = meta["name"]
        namespace = meta.get("namespace")
        seen = self.seen.get((resource.kind_name, namespace, name), 0) if self.seen else 0
        for cache in self.caches_of(resource):
            if (found := cache.trusted_child(resource, name, namespace, seen)) is not None:
                return (cache, *found) if self.may_skip(verb, resource) else None
        return None

    def _entries_of(self, cached: _Cached) -> list[Raw]:
        """Return a child's `managedFields`, or none unless its changes reconcile the handled object."""
        cache, child, packed = cached
        return packed.unpack() if packed is not None and self.owner_uid in cache.owners(child) else []

    def _settled_fields(
        self, resource: Resource, manager: str, ownership: Ownership | None, manifest: Raw, cached: _Cached
    ) -> Fields | None:
        """Return a child's managed fields, unless an apply would change who owns the child or those fields."""
        if ownership is not None and not ownership.is_settled(manifest, cached[1], self.state.author.operator):
            return None
        entries = self._entries_of(cached)
        may_migrate = len(entries) > 1 and manager == self.manager
        if may_migrate and self.state.applies.migration.has_former_manager(manifest, self.owner_uid, entries):
            return None
        return fields_of(entries, manager, resource)

    def _shape_of(self, resource: Resource, cached: _Cached, ownership: Ownership) -> Shape | None:
        """Return a child's shape, or `None` if what opkit adds to a manifest could change the child."""
        cache, child, _ = cached
        if self.state.applies.migration.may_have_former_manager(self._entries_of(cached)):
            return None  # that depends on the handler's fields
        names = {key: child["metadata"][key] for key in ("name", "namespace") if key in child["metadata"]}
        empty = {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": names}
        if not ownership.options.is_cross_namespace:
            add_owner(empty, ownership.owner, ownership.reference)
        manifest = ownership.prepared(empty, child)
        if ownership.options.group is not None and not has_same_marks(manifest, child):
            return None
        meta = manifest["metadata"]
        fields = self._settled_fields(resource, self.manager, ownership, manifest, cached)
        if fields is None or meta.get("ownerReferences") != child["metadata"].get("ownerReferences"):
            return None
        model = cache.model(resource)
        added_fields, handler_fields = split_fields(fields.own)
        if ownership.reference["uid"] in repr(handler_fields):
            return None  # the key of a shape has a placeholder for it
        if not model.is_no_op(manifest, child, model.fields(added_fields, fields.others)):
            return None
        marks: list[tuple[str, tuple[str, ...]]] = [(part, tuple(meta[part])) for part in PARTS if part in meta]
        return Shape(marks, model.fields(handler_fields, fields.others))
