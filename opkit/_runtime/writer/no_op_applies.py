"""
Decide from the cache whether a handler's apply can be skipped.

The cache may lag. A skip is safe only if the event that the cache lacks will reconcile the same object again, so the
child must be in a working `owns=` watch and name that object as an owner. See rules 7.25 to 7.27 in
docs/reference/guarantees.md.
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
from opkit._runtime.cache.applied_fields import relevant_entries
from opkit._runtime.cache.progress import WatchProgress, version_number
from opkit._runtime.cache.store import Store
from opkit.errors import ApiError

if TYPE_CHECKING:
    from opkit._runtime.writer.apply_comparison import KindModel

logger = logging.getLogger("opkit.objects")

# Seconds until a schema is requested again, because a CRD's defaults can change.
_SCHEMA_LIFETIME = 300.0


class _Fields(NamedTuple):
    """Pair the FieldsV1 tree of an apply's field manager with those of the object's other managers."""

    own: Raw
    others: list[Raw]


class OwnedCache:
    """Give access to the cache of one watch in a controller's `owns=`, and to the model of its kind."""

    def __init__(
        self, store: Store, progress: WatchProgress, owners: Callable[[Raw], Collection[object]], cluster: ClusterApi
    ) -> None:
        """Create the view. `owners` returns the UIDs of the primary objects that a change of a child reconciles."""
        self.store = store
        self.progress = progress
        self.owners = owners
        self._cluster = cluster
        self._models: dict[Resource, KindModel] = {}
        self._expires: float | None = None
        self._fetching = asyncio.Lock()
        store.keeps_applied_fields = True

    def model(self, resource: Resource) -> KindModel:
        """Return the merge rules and defaults of the kind, as far as they are known."""
        if self._expires is not None and self._expires < asyncio.get_running_loop().time():
            self._models, self._expires = {}, None
        # Resources are equal even if their CRD has gained or lost the status subresource.
        if (model := self._models.get(resource)) is None or model.resource.subresources != resource.subresources:
            model = self._models[resource] = _model(resource)
        return model

    async def fetch_model(self, resource: Resource) -> None:
        """Request the OpenAPI schema of the kind, unless it is known or was requested recently."""
        async with self._fetching:
            if not self.model(resource).needs_schema or self._expires is not None:
                return
            self._expires = asyncio.get_running_loop().time() + _SCHEMA_LIFETIME
            try:
                if (schema := await self._cluster.schema(resource)) is not None:
                    self._models[resource] = _model(resource, schema)
            except ApiError as error:
                logger.debug("Can't read the OpenAPI schema of %s, so fewer applies are skipped: %s", resource, error)


@dataclasses.dataclass(eq=False, slots=True)
class CachedApply:
    """Compare one apply with the cached child."""

    resource: Resource
    manifest: Raw
    manager: str
    owner: str
    """The UID of the object being reconciled."""
    caches: Sequence[OwnedCache]
    may_skip: bool
    seen: float
    """The newest resource version of the child that the run has read; infinite if the run found it deleted."""
    entries: list[Raw] | None = None
    """The child's `managedFields`, if `unchanged_child` has found them cached with an apply of this manager."""

    async def unchanged_child(self, has_former_manager: Callable[[list[Raw]], bool]) -> Raw | None:
        """Return the cached child if the apply would change nothing, and `None` if it must be sent."""
        if (found := self._find(has_former_manager)) is None:
            return None
        cache, child, fields = found
        if not self.may_skip or "resourceVersion" in metadata(self.manifest):  # the server checks preconditions
            return None
        if self._is_no_op(cache, child, fields):
            return child
        if not cache.model(self.resource).needs_schema:
            return None
        await cache.fetch_model(self.resource)
        found = self._find(has_former_manager)  # the cache may have changed in the meantime
        return found[1] if found is not None and self._is_no_op(*found) else None

    def holds_for(self, response: Raw) -> bool:
        """Return whether the apply would also change nothing in the child as a later write has returned it."""
        fields = self._fields(relevant_entries(metadata(response).get("managedFields")))
        return fields is not None and any(self._is_no_op(cache, response, fields) for cache in self.caches)

    def _find(self, has_former_manager: Callable[[list[Raw]], bool]) -> tuple[OwnedCache, Raw, _Fields] | None:
        """Return the cache, the body and the managed fields of the child, if they can be trusted."""
        meta = metadata(self.manifest)
        for cache in self.caches:
            if not cache.progress.is_watching(meta.get("namespace")):
                continue
            if (found := cache.store.applied_child(meta["name"], meta.get("namespace"))) is None:
                continue
            child, entries = found
            is_current = child.get("apiVersion") == self.resource.api_version and (
                not self.seen or self.seen <= (version_number(child) or 0)
            )
            if is_current and not is_deleting(child) and self.owner in cache.owners(child):
                fields = self._fields(entries)
                self.entries = entries if fields is not None else None
                if fields is not None and not (fields.others and has_former_manager(entries)):
                    return cache, child, fields
        return None

    def _fields(self, entries: list[Raw]) -> _Fields | None:
        """Split `managedFields` into those of this apply's manager and the others. Return `None` if it has none."""
        wanted = {"manager": self.manager, "operation": "Apply", "apiVersion": self.resource.api_version}
        for entry in entries:
            if wanted.items() <= entry.items() and "subresource" not in entry:
                return _Fields(entry["fieldsV1"], [other["fieldsV1"] for other in entries if other is not entry])
        return None

    def _is_no_op(self, cache: OwnedCache, child: Raw, fields: _Fields) -> bool:
        return cache.model(self.resource).is_no_op(self.manifest, child, *fields)


def _model(resource: Resource, schema: Raw | None = None) -> KindModel:
    # Imported lazily, so that loading `_kubemodel` does not delay startup.
    from opkit._runtime.writer.apply_comparison import KindModel

    return KindModel(resource, schema)
