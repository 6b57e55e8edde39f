"""
Decide from the cache whether a handler's apply can be skipped.

The cache may lag. A skip is safe only if the event that the cache lacks will reconcile the same object again, so the
child must be in a working `owns=` watch and name that object as an owner. See rules 7.25 to 7.27 in
the specification.
"""

from __future__ import annotations

import asyncio
import dataclasses
import logging
from collections.abc import Callable, Collection, Sequence
from typing import TYPE_CHECKING, NamedTuple

from opkit._core.api.body import Raw, is_deleting, metadata
from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._kubemodel import field_sets
from opkit._runtime.cache.applied_fields import PackedEntries, relevant_entries
from opkit._runtime.cache.progress import WatchProgress, version_number
from opkit._runtime.cache.store import Store
from opkit.errors import ApiError

if TYPE_CHECKING:
    from opkit._runtime.apply.apply_comparison import KindModel

logger = logging.getLogger("opkit.objects")

# Seconds until a schema is requested again, because a CRD's defaults can change.
_SCHEMA_LIFETIME = 300.0


class Fields(NamedTuple):
    """Pair the FieldsV1 tree of an apply's field manager with those of the object's other managers."""

    own: Raw
    others: list[Raw]


class OwnedCache:
    """Give access to the cache of one watch in a controller's `owns=`, and to the model of its kind."""

    def __init__(
        self,
        store: Store,
        progress: WatchProgress,
        owners: Callable[[Raw], Collection[object]],
        cluster: ClusterApi,
        *,
        has_selector: bool,
    ) -> None:
        """Create the view. `owners` returns the UIDs of the primary objects that a change of a child reconciles."""
        self.store = store
        self.has_selector = has_selector
        self._progress = progress
        self.owners = owners
        self._cluster = cluster
        self._models: dict[Resource, KindModel] = {}
        self._expires: float | None = None
        self._fetching = asyncio.Lock()
        store.keeps_applied_fields = True

    def trusted_child(
        self, resource: Resource, name: str, namespace: str | None, seen: float
    ) -> tuple[Raw, PackedEntries | None] | None:
        """
        Return a cached child and its managed fields, if any later change of it will reconcile its `owners`.

        `seen` is the newest resource version of the child that the run has read; infinite if it found it deleted.
        """
        if not self._progress.is_watching(namespace) or (found := self.store.current_child(name, namespace)) is None:
            return None
        child = found[0]
        if child.get("apiVersion") != resource.api_version or (seen and seen > (version_number(child) or 0)):
            return None
        return None if is_deleting(child) else found

    def model(self, resource: Resource) -> KindModel:
        """Return the merge rules and defaults of the kind, as far as they are known."""
        if self._expires is not None and self._expires < asyncio.get_running_loop().time():
            self._models, self._expires = {}, None
        # Resources are equal even if their CRD has gained or lost the status subresource.
        if (model := self._models.get(resource)) is None or model.resource.subresources != resource.subresources:
            model = self._models[resource] = kind_model(resource)
        return model

    async def fetch_model(self, resource: Resource) -> None:
        """Request the OpenAPI schema of the kind, unless it is known or was requested recently."""
        async with self._fetching:
            if not self.model(resource).needs_schema or self._expires is not None:
                return
            self._expires = asyncio.get_running_loop().time() + _SCHEMA_LIFETIME
            try:
                if (schema := await self._cluster.schema(resource)) is not None:
                    self._models[resource] = kind_model(resource, schema)
            except ApiError as error:
                logger.debug("Can't read the OpenAPI schema of %s, so fewer applies are skipped: %s", resource, error)


@dataclasses.dataclass(eq=False, slots=True)
class ComparedApply:
    """Describe an apply, and the caches with which it is compared."""

    resource: Resource
    manifest: Raw
    manager: str
    caches: Sequence[OwnedCache]

    def holds_for(self, response: Raw) -> bool:
        """Return whether the apply would also change nothing in the child as a later write has returned it."""
        fields = fields_of(relevant_entries(metadata(response).get("managedFields")), self.manager, self.resource)
        models = [cache.model(self.resource) for cache in self.caches]
        return fields is not None and any(
            model.is_no_op(self.manifest, response, model.fields(*fields)) for model in models
        )


@dataclasses.dataclass(eq=False, slots=True)
class CachedApply(ComparedApply):
    """Compare one apply with the cached child."""

    owner: str
    """The UID of the object being reconciled."""
    may_skip: bool
    seen: float
    changes_ownership: Callable[[Raw, Raw, list[Raw]], bool]
    """A pure function of the manifest, the child's marks and its `managedFields` that forbids skipping the apply."""
    entries: list[Raw] | None = None
    """The child's `managedFields`, if `unchanged_child` has found them cached with an apply of this manager."""

    async def unchanged_child(self) -> Raw | None:
        """Return the cached child if the apply would change nothing, and `None` if it must be sent."""
        child, incomplete = self._compare()
        if incomplete is not None:
            await incomplete.fetch_model(self.resource)
            child, _ = self._compare()  # the cache may have changed in the meantime
        return child

    def applied_fields(self) -> Raw | None:
        """Return the FieldsV1 tree of this manager's last apply, or `None` unless a cache has its current state."""
        meta = self.manifest["metadata"]
        for cache in self.caches:
            _, packed = cache.store.current_child(meta["name"], meta.get("namespace")) or (None, None)
            if packed is not None and (fields := fields_of(packed.unpack(), self.manager, self.resource)) is not None:
                return fields.own
        return None

    def _compare(self) -> tuple[Raw | None, OwnedCache | None]:
        """Return the cached child if it is unchanged, or else its cache if the kind's schema could still show that."""
        meta = self.manifest["metadata"]
        may_skip = self.may_skip and "resourceVersion" not in meta  # the server checks that
        for cache in self.caches:
            found = cache.trusted_child(self.resource, meta["name"], meta.get("namespace"), self.seen)
            if found is None or (packed := found[1]) is None or self.owner not in cache.owners(found[0]):
                continue
            child = found[0]
            entries = packed.unpack()
            fields = fields_of(entries, self.manager, self.resource)
            self.entries = entries if fields is not None else None
            if fields is None or self.changes_ownership(self.manifest, child, entries):
                continue
            model = cache.model(self.resource)
            if may_skip and model.is_no_op(self.manifest, child, model.fields(*fields), packed.compressed):
                return child, None
            return None, cache if may_skip and model.needs_schema else None
        return None, None


def fields_of(entries: list[Raw], manager: str, resource: Resource) -> Fields | None:
    """Split `managedFields` into those that a manager has applied and the others. Return `None` if it has none."""
    wanted = {"manager": manager, "operation": "Apply", "apiVersion": resource.api_version}
    for entry in entries:
        if wanted.items() <= entry.items() and "subresource" not in entry:
            others = [field_sets.tree_of(other) for other in entries if other is not entry]
            return Fields(field_sets.tree_of(entry), others)
    return None


def kind_model(resource: Resource, schema: Raw | None = None) -> KindModel:
    """Return the merge rules and defaults of a kind."""
    # Imported lazily, so that loading `_kubemodel` does not delay startup.
    from opkit._runtime.apply.apply_comparison import KindModel

    return KindModel(resource, schema)
