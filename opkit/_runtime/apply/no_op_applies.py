"""
Provide the caches that can show that a handler's apply would change nothing, and the result of a comparison.

The cache may lag. A skip is safe only if the event that the cache lacks will reconcile the same object again, so the
child must be in a working `owns=` watch and name that object as an owner. See rules 7.25 to 7.27 in
the specification.
"""

import asyncio
from collections.abc import Callable, Collection, Sequence
from typing import NamedTuple

import msgspec

from opkit._core.api.body import Raw, metadata
from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._kubemodel import field_sets
from opkit._logging import get_logger
from opkit._runtime.apply.request import ApplyRequest
from opkit._runtime.cache.applied_fields import PackedEntries, relevant_entries
from opkit._runtime.cache.progress import WatchProgress, version_number
from opkit._runtime.cache.store import Store
from opkit.errors import ApiError
lazy from opkit._runtime.apply.apply_comparison import KindModel

logger = get_logger("opkit.objects")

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
        self._models: dict[str, KindModel] = {}
        """By API version."""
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
        return None if child["metadata"].get("deletionTimestamp") else found

    def model(self, resource: Resource) -> KindModel:
        """Return the merge rules and defaults of the kind, as far as they are known."""
        if self._expires is not None and self._expires < asyncio.get_running_loop().time():
            self._models, self._expires = {}, None
        # A CRD may gain or lose the status subresource.
        model = self._models.get(resource.api_version)
        if model is None or model.resource.subresources != resource.subresources:
            model = self._models[resource.api_version] = KindModel(resource)
        return model

    async def fetch_model(self, resource: Resource) -> bool:
        """Request the OpenAPI schema of the kind, unless it was requested recently. Return whether it is known."""
        async with self._fetching:
            if self.model(resource).needs_schema and self._expires is None:
                self._expires = asyncio.get_running_loop().time() + _SCHEMA_LIFETIME
                try:
                    if (schema := await self._cluster.schema(resource)) is not None:
                        self._models[resource.api_version] = KindModel(resource, schema)
                except ApiError as error:
                    logger.debug("Can't read the schema of %s, so fewer applies are skipped: %s", resource, error)
            return not self.model(resource).needs_schema


class Comparison(msgspec.Struct, eq=False):
    resource: Resource
    manifest: Raw
    manager: str
    cache: OwnedCache
    child: Raw
    is_no_op: bool = False
    lacks_schema: bool = False
    """Whether the kind's schema could explain the difference."""

    def holds_for(self, response: Raw) -> bool:
        """Return whether the apply would change nothing in the child as the API server has returned it."""
        fields = fields_of(relevant_entries(metadata(response).get("managedFields")), self.manager, self.resource)
        model = self.cache.model(self.resource)
        return fields is not None and model.is_no_op(self.manifest, response, model.fields(*fields))


class CachedApply(msgspec.Struct, eq=False):
    """Give the sender of one apply what the caches know about its child."""

    request: ApplyRequest
    caches: Sequence[OwnedCache]
    may_skip: bool
    compare: Callable[[Raw], Comparison | None]
    difference: Comparison | None
    """An earlier comparison that has found a change. Even if it is outdated, sending the apply is correct."""

    async def find_no_op(self, manifest: Raw) -> Comparison | None:
        """Return the comparison if a form of the manifest would change nothing, and `None` if it must be sent."""
        found = self.difference if self.difference and self.difference.manifest == manifest else self.compare(manifest)
        if found is not None and found.lacks_schema and await found.cache.fetch_model(found.resource):
            found = self.compare(manifest)
        return found if found is not None and found.is_no_op else None

    def entries(self) -> list[Raw] | None:
        """Return the child's `managedFields`, if a cache has their current state with an apply of this manager."""
        meta = self.request.body["metadata"]
        for cache in self.caches:
            _, packed = cache.store.current_child(meta["name"], meta.get("namespace")) or (None, None)
            if packed and fields_of(entries := packed.unpack(), self.request.manager, self.request.resource):
                return entries
        return None


def fields_of(entries: list[Raw], manager: str, resource: Resource) -> Fields | None:
    """Split `managedFields` into those that a manager has applied and the others. Return `None` if it has none."""
    wanted = {"manager": manager, "operation": "Apply", "apiVersion": resource.api_version}
    for entry in entries:
        if wanted.items() <= entry.items() and "subresource" not in entry:
            others = [field_sets.tree_of(other) for other in entries if other is not entry]
            return Fields(field_sets.tree_of(entry), others)
    return None
