"""Decide which objects of a resource this operator handles: by selector, shard, and who attached their finalizers."""

import dataclasses
from collections.abc import Collection, Sequence

from opkit._core.api.body import Raw, finalizers, identity, is_deleting, reference
from opkit._core.api.resource import TrackedResource
from opkit._core.api.selector import FieldSelector
from opkit._core.api.watch import has_only_metadata
from opkit._logging import get_logger
from opkit._registry.plan.parts import Finalizer
from opkit._runtime.cache.predicates import FilterEvaluator
from opkit._runtime.cache.store import Store
from opkit._runtime.cache.view import View
from opkit._runtime.resource.undeclared_finalizers import attached_by
from opkit._runtime.writer import finalizer_list
from opkit._runtime.writer.field_managers import is_selector_manager, managers_of_finalizer
from opkit._runtime.writer.writer import ObjectGone, Writer
from opkit.errors import ApiError
lazy from opkit._leaderelection.shard_ownership import ShardOwnership

logger = get_logger("opkit.finalizers")


def _selects_content(fields: FieldSelector) -> bool:
    """Return whether a field selector needs more than an object's name and namespace, which never change."""
    return any(path not in ("metadata.name", "metadata.namespace") for path, _, _ in fields.terms)


class KeptObjects:
    """Track the objects that match no selector, but keep their finalizers until their deletion."""

    def __init__(self, names: Collection[str]) -> None:
        """Create the tracker. `names` are the finalizers that objects keep, and so empty with any other policy."""
        self.names = frozenset(names)
        self.attached: dict[str, bool] = {}
        """By UID: whether this operator installation attached the object's finalizers, if that is known."""
        self.claimed: set[str] = set()
        """The UIDs of the selected objects whose finalizers this installation has attached or taken over."""

    def note_exit(self, uid: str) -> None:
        """Record that an object has left the selectors, after which another installation may take it over."""
        self.attached[uid] = True
        self.claimed.discard(uid)

    def forget(self, uid: str) -> None:
        self.attached.pop(uid, None)
        self.claimed.discard(uid)

    def is_needed(self, views: Sequence[View], raw: Raw) -> bool:
        """Return whether the controllers with these views need an object in their cache."""
        return any(view.selects(raw) for view in views) or not self.names.isdisjoint(finalizers(raw))

    def needs_finalizing(self, raw: Raw) -> bool:
        """Return whether an object has kept a finalizer that this operator installation may have attached."""
        return not self.names.isdisjoint(finalizers(raw)) and self.attached.get(identity(raw), True)


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class ControllerSelector:
    """Apply one controller's label selector, field selector and `when=` condition."""

    store: Store
    view: View
    fields: FieldSelector | None
    """The part of the field selector that the watch applies. The view applies the rest."""
    filters: FilterEvaluator
    field_manager: str
    finalizer_manager: str
    """The field manager that attaches finalizers. Its name depends on the selectors."""
    gets_partial_bodies: bool = False
    """Whether any controller of the resource caches only metadata."""

    def _completed(self, raw: Raw) -> Raw:
        """Return a body from another controller's metadata-only cache with the content that this one has cached."""
        if self.gets_partial_bodies and has_only_metadata(raw):
            return {**(self.store.get(identity(raw)) or {}), **raw}
        return raw

    def _matches_fields(self, raw: Raw) -> bool:
        if self.fields is None:
            return True
        if self.gets_partial_bodies and has_only_metadata(raw) and _selects_content(self.fields):
            return identity(raw) in self.store  # only the API server can tell
        return self.fields.matches(raw)

    def selects(self, raw: Raw) -> bool:
        """Return whether an object matches the label and field selectors."""
        return self._matches_fields(raw) and self.view.selects(self._completed(raw))

    def wants(self, raw: Raw) -> bool:
        """Return whether an object matches the selectors, or is being deleted and has kept its finalizers."""
        return self._matches_fields(raw) and self.view.matches(self._completed(raw))

    def reconciles(self, raw: Raw) -> bool:
        """Return whether an object matches the selectors and the `when=` condition."""
        return self.selects(raw) and self.filters.admits(self._completed(raw)).accepted

    def may_reconcile(self, raw: Raw) -> bool:
        """Return whether an object matches the selectors, and the `when=` condition is true or raises."""
        return self.selects(raw) and self._false_condition(raw) is None

    def _false_condition(self, raw: Raw) -> str | None:
        result = self.filters.admits(self._completed(raw))
        return None if result.accepted or result.error is not None else result.by

    def paused_by(self, raw: Raw) -> str | None:
        """Return the name of the `when=` condition that pauses an object, if any. A deletion can't be paused."""
        return None if self.filters.when is None or is_deleting(raw) else self._false_condition(raw)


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
        self._managers = {selector.finalizer_manager for selector in selectors}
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

    def may_attach(self, raw: Raw) -> bool:
        """Return whether a finalizer that is added to an object now would be removed again."""
        return bool(self.kept.names) or self.is_wanted(raw)

    def is_ours(self, raw: Raw) -> bool:
        """Return whether an object is in this replica's shards. This is always true without sharding."""
        return self._shards is None or self._shards.has(self._resource.current.kind_name, raw)

    def would_attach(self, finalizer: Finalizer, raw: Raw) -> bool:
        """Return whether a reconcile by any controller would attach a finalizer, or fail in its `when=`."""
        return self._auto_attach and any(
            selector.reconciles(raw) and selector.filters.may_require(finalizer, raw) for selector in self.selectors
        )

    def attached(self, raw: Raw) -> list[str]:
        """Return the finalizers that this operator installation attached to an object, according to `managedFields`."""
        return attached_by(self._managers, self._present(raw), raw, self._resource.current)

    def _present(self, raw: Raw) -> list[str]:
        return [finalizer.name for finalizer in self._declared if finalizer.name in finalizers(raw)]

    def _unclaimed(self, live: Raw) -> list[str]:
        """Return the declared finalizers on an object that none of this installation's field managers owns."""
        return [name for name in self._present(live) if self._managers.isdisjoint(managers_of_finalizer(live, name))]

    async def claim(self, raw: Raw, manager: str) -> None:
        """
        Record that a selected object's finalizers are this installation's.

        They may be from another one, or from a backup. And the server records no write to an object without
        `managedFields`, such as one that was created empty.
        """
        if identity(raw) in self.kept.claimed or is_deleting(raw) or not self._present(raw):
            return
        self.kept.claimed.add(identity(raw))
        try:
            await finalizer_list.take_over(
                self._writer,
                self._resource.current,
                await self._writer.get_or_list(self._resource.current, raw),  # the cache has no managedFields
                lambda live: self._unclaimed(live) if self.is_selected(live) else [],
                manager,
            )
        except ApiError as error:
            if error.status in (400, 403, 422):  # a role or an admission policy must not stop all reconciles
                logger.warning("Failed to take over the finalizers of %s: %s", reference(raw), error)
                return
            self.kept.claimed.discard(identity(raw))
            raise

    async def kept_finalizers(self, raw: Raw, store: Store) -> list[str]:
        """Return the finalizers to call for an unselected object from `store`. Raises `ApiError`."""
        uid = identity(raw)
        try:
            live = await self._writer.get_or_list(self._resource.current, raw)  # the cache has no managedFields
        except ObjectGone:
            return []
        names = [name for name in self._present(live) if not self._is_claimed_elsewhere(live, name)]
        if not (names and self.kept.attached.get(uid)) and not self.attached(live):
            names = []
        if uid in store:
            self.kept.attached[uid] = bool(names)
        return names

    def _is_claimed_elsewhere(self, live: Raw, name: str) -> bool:
        managers = managers_of_finalizer(live, name)
        return self._managers.isdisjoint(managers) and any(map(is_selector_manager, managers))
