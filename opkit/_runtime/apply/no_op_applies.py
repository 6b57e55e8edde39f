"""
Decide from the cache whether a handler's apply can be skipped.

The cache may lag. A skip is safe only if the event that the cache lacks will reconcile the same object again, so the
child must be in a working `owns=` watch and name that object as an owner. See rules 7.25 to 7.27 in
docs/specification.md.

Those conditions are checked for every apply. The decision on the ownership and the comparison of the fields are
repeated only if their inputs have changed.
"""

from __future__ import annotations

import asyncio
import dataclasses
import hashlib
import logging
from collections.abc import Callable, Collection, Sequence
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from opkit._core.api.body import Raw, identity, is_deleting, metadata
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

_VOLATILE = ("resourceVersion", "managedFields")

# Bytes. One digest is kept for each child.
_DIGEST_SIZE = 15

# By default, a Decimal is encoded like its string. The hook encodes a `SecretText`, and rejects all but strings.
_ENCODER = msgspec.msgpack.Encoder(decimal_format="number", enc_hook=str.__str__)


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
class CachedApply:
    """Compare one apply with the cached child."""

    resource: Resource
    manifest: Raw
    manager: str
    owner: str
    """The UID of the object being reconciled."""
    handled: str | None
    """The same UID, unless the handler chose its own field manager."""
    caches: Sequence[OwnedCache]
    may_skip: bool
    seen: float
    """The newest resource version of the child that the run has read; infinite if the run found it deleted."""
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
            found = cache.store.applied_child(meta["name"], meta.get("namespace"))
            if found is not None and (fields := self._fields(found[1].unpack())) is not None:
                return fields.own
        return None

    def holds_for(self, response: Raw) -> bool:
        """Return whether the apply would also change nothing in the child as a later write has returned it."""
        fields = self._fields(relevant_entries(metadata(response).get("managedFields")))
        return fields is not None and any(
            cache.model(self.resource).is_no_op(self.manifest, response, *fields) for cache in self.caches
        )

    def _compare(self) -> tuple[Raw | None, OwnedCache | None]:
        """Return the cached child if it is unchanged, or else its cache if the kind's schema could still show that."""
        may_skip = self.may_skip and "resourceVersion" not in self.manifest["metadata"]  # the server checks that
        for cache in self.caches:
            if (found := self._trusted_child(cache)) is None:
                continue
            child, packed = found
            model, compared, uid = cache.model(self.resource), _fields_named_in(self.manifest, child), identity(child)
            digest = self._digest(model, compared, packed) if may_skip else None
            if digest is not None and cache.store.no_ops.get(uid) == digest:
                return child, None
            entries = packed.unpack()
            fields = self._fields(entries)
            self.entries = entries if fields is not None else None
            if fields is None or self.changes_ownership(self.manifest, child, entries):
                continue
            if not may_skip or not model.is_no_op(self.manifest, compared, *fields):
                return None, cache if may_skip and model.needs_schema else None
            if digest is not None:
                cache.store.no_ops[uid] = digest
            return child, None
        return None, None

    def _trusted_child(self, cache: OwnedCache) -> tuple[Raw, PackedEntries] | None:
        """Return the cached child and its managed fields, if any later change of it will reconcile its owner."""
        meta = self.manifest["metadata"]
        if not cache.progress.is_watching(namespace := meta.get("namespace")):
            return None
        if (found := cache.store.applied_child(meta["name"], namespace)) is None:
            return None
        child = found[0]
        is_current = child.get("apiVersion") == self.resource.api_version and (
            not self.seen or self.seen <= (version_number(child) or 0)
        )
        return found if is_current and not is_deleting(child) and self.owner in cache.owners(child) else None

    def _digest(self, model: KindModel, compared: Raw, packed: PackedEntries) -> bytes | None:
        """Return a digest of all inputs of a comparison, or `None` if one has a value that can't be encoded."""
        inputs = (model.number, self.manager, self.handled, self.manifest, compared, packed.compressed, packed.owner)
        try:
            # Unlike `==`, MessagePack tells 1 from True. Unlike JSON, it tells NaN from null.
            return hashlib.sha256(_ENCODER.encode(inputs)).digest()[:_DIGEST_SIZE]
        except (TypeError, ValueError, OverflowError, RecursionError):
            return None

    def _fields(self, entries: list[Raw]) -> _Fields | None:
        """Split `managedFields` into those of this apply's manager and the others. Return `None` if it has none."""
        wanted = {"manager": self.manager, "operation": "Apply", "apiVersion": self.resource.api_version}
        for entry in entries:
            if wanted.items() <= entry.items() and "subresource" not in entry:
                return _Fields(
                    field_sets.tree_of(entry), [field_sets.tree_of(other) for other in entries if other is not entry]
                )
        return None


def _fields_named_in(manifest: Raw, child: Raw) -> Raw:
    """Return the parts of a child that a comparison reads. That usually excludes its status and resource version."""
    found = {key: child[key] for key in manifest if key in child}
    meta = found["metadata"] = dict(child["metadata"])
    for key in _VOLATILE:
        if key not in manifest["metadata"]:
            meta.pop(key, None)
    return found


def kind_model(resource: Resource, schema: Raw | None = None) -> KindModel:
    """Return the merge rules and defaults of a kind."""
    # Imported lazily, so that loading `_kubemodel` does not delay startup.
    from opkit._runtime.apply.apply_comparison import KindModel

    return KindModel(resource, schema)
