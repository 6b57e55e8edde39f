"""
Decide which objects of a resource this operator handles: by selector, by shard, and by who attached their finalizers.

See rules 3.5 and 8.11 in docs/specification.md.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING

from opkit._core.api.body import Raw, finalizers, identity, is_deleting
from opkit._core.api.resource import TrackedResource
from opkit._core.api.selector import FieldSelector
from opkit._registry.plan.parts import Finalizer
from opkit._runtime.cache.predicates import FilterEvaluator
from opkit._runtime.cache.store import Store
from opkit._runtime.cache.view import View
from opkit._runtime.resource.foreign_finalizers import attached_by
from opkit._runtime.writer.writer import ObjectGone, Writer

if TYPE_CHECKING:
    from opkit._leaderelection.shard_ownership import ShardOwnership


class KeptObjects:
    """Track the objects that match no selector, but keep their finalizers because `finalizers.on_leave` is "keep"."""

    def __init__(self, names: Collection[str]) -> None:
        """Create the tracker. `names` are the finalizers that objects keep, and so empty with any other policy."""
        self._names = frozenset(names)
        self.attached: dict[str, bool] = {}
        """By UID: whether this operator installation attached the object's finalizers, if that is known."""

    def needs_finalizing(self, raw: Raw) -> bool:
        """Return whether an object has kept a finalizer that this operator installation may have attached."""
        return not self._names.isdisjoint(finalizers(raw)) and self.attached.get(identity(raw), True)


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class ControllerSelector:
    """Apply one controller's label selector, field selector and `when=` condition."""

    store: Store
    view: View
    fields: FieldSelector | None
    filters: FilterEvaluator
    field_manager: str
    finalizer_manager: str
    """The field manager that attaches finalizers. Its name depends on the selectors."""

    def selects(self, raw: Raw) -> bool:
        """Return whether an object matches the label and field selectors."""
        return (self.fields is None or self.fields.matches(raw)) and self.view.selects(raw)

    def wants(self, raw: Raw) -> bool:
        """Return whether an object matches the selectors, or is being deleted and has kept its finalizers."""
        return (self.fields is None or self.fields.matches(raw)) and self.view.matches(raw)

    def reconciles(self, raw: Raw) -> bool:
        """Return whether an object matches the selectors and the `when=` condition."""
        return self.selects(raw) and self.filters.admits(raw).accepted

    def paused_by(self, raw: Raw) -> str | None:
        """Return the name of the `when=` condition that pauses an object, if any. A deletion can't be paused."""
        return None if self.filters.when is None or is_deleting(raw) else self.filters.admits(raw).by or None


class Selection:
    """Combine the selectors of all controllers of one resource with this replica's shards."""

    def __init__(
        self,
        resource: TrackedResource,
        selectors: Sequence[ControllerSelector],
        *,
        declared: Sequence[Finalizer],
        auto_attach: bool,
        kept: KeptObjects,
        shards: ShardOwnership | None,
        writer: Writer,
    ) -> None:
        self.selectors = selectors
        self.kept = kept
        self.is_sharded = shards is not None
        self.namespaces: Collection[str | None] = (None,)
        """The namespaces in which the resource is watched. `None` stands for the whole cluster."""
        self._resource = resource
        self._declared = declared
        self._auto_attach = auto_attach
        self._shards = shards
        self._writer = writer

    def is_selected(self, raw: Raw) -> bool:
        """Return whether the selectors of any controller match an object."""
        return any(selector.selects(raw) for selector in self.selectors)

    def is_wanted(self, raw: Raw) -> bool:
        """Return whether any controller handles an object, which need not be cached."""
        return any(selector.wants(raw) for selector in self.selectors)

    def is_ours(self, raw: Raw) -> bool:
        """Return whether an object is in this replica's shards. This is always true without sharding."""
        return self._shards is None or self._shards.has(self._resource.current.kind_name, raw)

    def would_attach(self, finalizer: Finalizer, raw: Raw) -> bool:
        """Return whether a reconcile by any controller would attach a finalizer to an object."""
        return self._auto_attach and any(
            selector.reconciles(raw) and selector.filters.wants(finalizer, raw) for selector in self.selectors
        )

    def attached(self, raw: Raw) -> list[str]:
        """Return the finalizers that this operator installation attached to an object, according to `managedFields`."""
        managers, present = [selector.finalizer_manager for selector in self.selectors], finalizers(raw)
        names = [finalizer.name for finalizer in self._declared if finalizer.name in present]
        return attached_by(managers, names, raw, self._resource.current)

    async def may_finalize(self, raw: Raw, store: Store) -> bool:
        """
        Return whether an object from `store` is selected, or else has finalizers that this installation attached.

        Raises `ApiError` if the object can't be read.
        """
        uid = identity(raw)
        if self.is_selected(raw) or self.kept.attached.get(uid):
            return True
        try:
            # The cache has no managedFields.
            is_attached = bool(self.attached(await self._writer.fresh(self._resource.current, raw)))
        except ObjectGone:
            return False
        if uid in store:
            self.kept.attached[uid] = is_attached
        return is_attached
