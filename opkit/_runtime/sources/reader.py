"""
Read the objects of one secondary resource for a handler's `secondary()`.

The result is the cache plus the responses to this process's writes. If that could miss a write, the API server is
queried before the handler is called: after a write with an unknown outcome, after a takeover from another replica, and
for every reconcile from a shared queue. See rules 13.8 and 13.9 in docs/reference/guarantees.md.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import re
from collections.abc import Callable

from opkit._core.api.body import Raw, identity, metadata, reference
from opkit._core.api.protocol import Mark, WatchScope
from opkit._core.api.resource import Resource
from opkit._runtime.cache.progress import Scope, WatchProgress
from opkit._runtime.cache.store import Store
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.observers.observer import Write
from opkit._runtime.sources.overlay import Overlay, is_removed
from opkit._runtime.sources.secondary import Dependents, keys_of
from opkit.errors import ApiError, NotSynced

logger = logging.getLogger("opkit.secondary")

_Query = tuple[str | None, str | None]
"""The namespace and name of the secondary objects to list from the API server. `None` for either is a wildcard."""


class SecondaryReader:
    """Read the objects of one secondary resource for the `secondary()` function of one controller's handlers."""

    def __init__(
        self, dependents: Dependents, store: Store, progress: WatchProgress, runtime: Runtime, wake: Callable[[], None]
    ) -> None:
        self._dependents = dependents
        self._progress = progress
        self._runtime = runtime
        self._wake = wake
        self._is_shared = runtime.queue_client is not None
        self._overlay = Overlay(store, progress)
        self._snapshots: dict[str, Overlay] = {}
        """
        With a shared queue: the secondary objects listed from the API server for each active reconcile, by primary UID.
        """
        self._listed_for: dict[str, list[str | None]] = {}
        """
        With a shared queue: the namespaces whose secondary objects were listed for each active reconcile, by primary
        UID.
        """
        self._unknown: dict[str, set[_Query]] = {}
        """
        By primary UID: the secondary objects to list again, because a handler's write to them may or may not have
        succeeded.
        """
        self._stale: set[_Query] = set()
        """
        The namespaces and names of secondary objects that may be stale in the cache, and must be listed before they are
        read.
        """
        self._unwatched: set[Scope] = set()
        """The unwatched namespaces in which this process has written secondary objects."""
        self._refreshing = asyncio.Lock()

    @property
    def resource(self) -> Resource:
        """Return the secondary resource."""
        return self._dependents.resource

    def read(self, primary: Raw) -> list[Raw]:
        """Return the secondary objects that belong to a primary object. Raises `NotSynced`."""
        uid, kind = identity(primary), self.resource.kind_name
        if uid in self._unknown:
            raise NotSynced(
                f"a write to {kind} failed with an unknown outcome; they are listed again before the next reconcile"
            )
        if (snapshot := self._snapshots.get(uid)) is not None:
            return snapshot.merge((), keys_of(primary))
        for namespace in self._namespaces(primary):
            scope = self._progress.scope_of(namespace)
            if scope in self._progress.scopes and scope not in self._progress.synced:
                where = f" in namespace {scope}" if scope is not None else ""
                raise NotSynced(
                    f"{kind}{where} have not been listed, or the last list failed; if this persists, check the log for "
                    "the watch error and that the operator has the RBAC permissions list and watch"
                )
        return self._overlay.merge(self._dependents.of(primary), keys_of(primary))

    def needs_refresh(self, primary: Raw) -> bool:
        """
        Return whether a primary object's secondary objects must be listed from the API server before its handler reads
        them.
        """
        return self._is_shared or bool(self._stale) or self._refreshing.locked() or identity(primary) in self._unknown

    async def refresh(self, primary: Raw) -> None:
        """List from the API server any secondary objects of `primary` that the cache may lack. Raises `ApiError`."""
        uid, namespaces = identity(primary), self._namespaces(primary)
        if self._is_shared:
            snapshot = self._snapshots[uid] = Overlay(Store(), WatchProgress())
            self._listed_for[uid] = namespaces
            for namespace in namespaces:
                await self._list((namespace, None), snapshot, primary)
            return
        async with self._refreshing:
            for query in sorted(self._stale, key=str):
                if None in (query[0], *namespaces) or query[0] in namespaces:
                    self._stale.discard(query)  # first, because it may become stale again during the request
                    try:
                        await self._list(query, self._overlay)
                    except BaseException:
                        self._stale.add(query)
                        raise
        for query in sorted(self._unknown.get(uid, ()), key=str):
            await self._list(query, self._overlay)
        self._unknown.pop(uid, None)

    def release(self, uid: str) -> None:
        """Drop the secondary objects that were listed from the API server for one reconcile, after it has ended."""
        if self._is_shared:
            self._snapshots.pop(uid, None)
            self._listed_for.pop(uid, None)
            self.forget(uid)

    def forget(self, uid: str) -> None:
        """Forget the writes with an unknown outcome that a primary object's handler has sent."""
        self._unknown.pop(uid, None)

    def invalidate(self) -> None:
        """
        Require a list from the API server before secondary objects are next read, as the watch may lack another
        replica's writes.
        """
        self._stale.update((scope, None) for scope in self._progress.synced)

    def _namespaces(self, primary: Raw) -> list[str | None]:
        """Return the namespaces that can contain the secondary objects of a primary object."""
        namespace, scopes = metadata(primary).get("namespace"), self._progress.scopes
        if scopes and namespace and self._dependents.owner is not None and self.resource.namespaced:
            return [namespace]
        if self._is_shared and scopes and None not in scopes:
            # Shared-queue workers also reconcile objects from outside their configured namespaces.
            scopes |= self._unwatched | ({namespace} if namespace else set())
        return sorted(scopes, key=str)

    async def _list(self, query: _Query, overlay: Overlay, primary: Raw | None = None) -> None:
        """
        List secondary objects from the API server into `overlay`, the store of responses that are newer than the cache.

        With `primary`, keep only the objects that belong to it.
        """
        namespace, name = query
        selector = "metadata.name=" + re.sub(r"[\\,=]", r"\\\g<0>", name) if name else None
        scope = WatchScope(self.resource, namespace, field_selector=selector)
        missing = overlay.uids(namespace, name)

        async def stream() -> None:
            # Unlike `list`, this never has all objects in memory at once.
            async with contextlib.aclosing(self._runtime.cluster.watch(scope)) as batches:
                async for batch in batches:
                    if batch is Mark.END_LIST:
                        return
                    for _, raw in () if isinstance(batch, Mark) else batch:
                        missing.discard(identity(raw))
                        if primary is None or not set(keys_of(primary)).isdisjoint(self._dependents.related(raw)):
                            self._put(overlay, raw)
            raise ApiError(f"the list of {scope} ended early", status=502)

        await self._runtime.writer.bounded(stream)
        for uid in missing:
            overlay.delete(uid)

    def on_write(self, write: Write, response: Raw | None, primary: str | None) -> None:
        """
        Record a write to a secondary object, so that `secondary()` reflects it before the watch does.

        `response` is `None` if the outcome is unknown. `primary` is the UID of the object whose handler sent the write,
        if any.
        """
        if not self._is_tracked(write, response, primary):
            return
        if response is None:
            queries = self._stale if primary is None else self._unknown.setdefault(primary, set())
            if primary is not None or not self._is_shared:
                queries.add((write.namespace, write.name or None))
            return
        for overlay in self._snapshots.values() if self._is_shared else (self._overlay,):
            if not is_removed(write.verb, response):
                self._put(overlay, response)
                continue
            uid = metadata(response).get("uid") or (response.get("details") or {}).get("uid")
            for one in [uid] if uid else overlay.uids(write.namespace, write.name):
                overlay.delete(one)

    def _is_tracked(self, write: Write, response: Raw | None, primary: str | None) -> bool:
        """
        Return whether a write affects what `secondary()` returns. Warn about secondary objects that no watch covers.
        """
        scope = self._progress.scope_of(write.namespace)
        if scope in self._progress.scopes or scope in self._listed_for.get(primary or "", ()):
            return True
        if response is None or not self._progress.scopes:
            return False
        if write.verb == "delete" or not self._dependents.related(response):
            return self._is_shared or bool(
                self._overlay.uids(write.namespace, metadata(response).get("name", write.name))
            )
        if scope not in self._unwatched:
            self._unwatched.add(scope)
            logger.warning(
                "%s %s is in a namespace that is not watched, so secondary() can miss its changes, and won't find it "
                "after a restart. Add the namespace with -n, or read it with cluster.get().",
                self.resource.kind,
                reference(response),
            )
        return True

    def _put(self, overlay: Overlay, raw: Raw) -> None:
        if metadata(raw).get("name") and overlay.is_ahead(raw):
            if not self._runtime.settings.watch.keep_managed_fields:
                raw["metadata"].pop("managedFields", None)
            overlay.put(raw, self._dependents.related(raw))

    def on_synced(self) -> None:
        """
        Reconcile the primary objects whose handlers got `NotSynced`, now that the secondary resource's cache is synced.
        """
        self._wake()

    def on_advanced(self, scope: Scope) -> None:
        """Drop the stored write responses that the watch has caught up with."""
        self._overlay.prune(scope)

    def on_reset(self, scope: Scope) -> None:
        """
        Drop the stored write responses of a namespace, because its watch has stopped or etcd was restored from a
        backup.
        """
        self._overlay.clear(scope)
        if scope not in self._progress.scopes:
            for queries in (self._stale, *self._unknown.values()):
                queries -= {query for query in queries if scope in (None, query[0])}
