"""
Read the objects of one secondary resource for a handler's `secondary()`.

The result is the cache plus the responses to this process's writes. If that could miss a write, the API server is
queried before the handler is called: after a write with an unknown outcome, and after a takeover from another replica.
See rules 13.8 and 13.9 in the specification.
"""

import asyncio
import contextlib
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Set
from typing import cast

from opkit._core.api.body import Raw, identity, metadata, name_of, reference
from opkit._core.api.protocol import ClusterApi, Mark, WatchScope
from opkit._core.api.resource import Resource
from opkit._core.api.watch import WatchOptions, cached_metadata
from opkit._core.config.settings import WatchSettings
from opkit._logging import get_logger
from opkit._registry.plan.parts import Handler
from opkit._runtime.cache.informer import Informer
from opkit._runtime.cache.progress import Scope, version_number
from opkit._runtime.observers.observer import Write
from opkit._runtime.scheduling.sync_waits import AwaitedLists, WatchKey
from opkit._runtime.sources.dependents import Dependents
from opkit._runtime.sources.overlay import Overlay, is_removed
from opkit._runtime.sources.relations import Children, PrimaryIndex
from opkit._runtime.sources.secondary import Lookup
from opkit._runtime.writer.concurrency import map_concurrently
from opkit._runtime.writer.writer import Writer
from opkit.errors import ApiError, Forbidden, NotSynced, is_not_leading
lazy from opkit._runtime.sources.referenced import Referenced
lazy from opkit._runtime.sources.resolved_references import NO_REFERENCES, ResolvedReferences

logger = get_logger("opkit.secondary")

# The number of possibly stale objects that are remembered by name. A handler without `secondary` never refreshes them.
_MAX_STALE = 100

_Query = tuple[str | None, str | None]
"""The namespace and name of the secondary objects to list from the API server. `None` for either is a wildcard."""


class SecondaryReader:
    """Read the objects of one secondary resource for the `secondary()` function of one controller's handlers."""

    is_cached = True
    """Whether a watch keeps the objects current, and triggers a reconcile for each one that arrives."""

    def __init__(
        self,
        dependents: Dependents,
        watch: Informer,
        wake: Callable[[WatchKey], None],
        cluster: ClusterApi,
        writer: Writer,
        settings: WatchSettings,
    ) -> None:
        self.kind_key = dependents.relation.resource.current.kind_key
        self.options = watch.options
        self.is_owned = dependents.owner is not None
        self.source: Handler | None = None
        """The mapper or references function that relates the objects, if any."""
        self.via: SecondaryReader | None = None
        """In a chain of references, the reader of the objects that refer to this one's."""
        self.namespace_reader: SecondaryReader | None = None
        """The reader of the Namespaces that this one's namespace selectors match."""
        self._dependents = dependents
        self._relation = dependents.relation
        self._children = self._relation if isinstance(self._relation, Children) else None
        """The relation, if the primary objects own their secondary objects."""
        self._referenced = None if isinstance(self._relation, PrimaryIndex) else cast("Referenced", self._relation)
        """The relation, if the primary objects name their secondary objects."""
        self._progress = watch.progress
        self._cluster = cluster
        self._writer = writer
        self._settings = settings
        self._wake = wake
        self._overlay = Overlay(watch.store, watch.progress)
        self._unknown: dict[str, set[_Query]] = {}
        """By primary UID: what to list again, because the outcome of a handler's write is unknown."""
        self._stale: set[_Query] = set()
        """What may be stale in the cache, and must be listed before it is read."""
        self._denied: set[Scope] = set()
        """The namespaces whose last list by `refresh` was forbidden. An open watch outlives its permission."""
        self._unwatched: set[Scope] = set()
        """The unwatched namespaces in which this process has written secondary objects."""
        self._refreshing = asyncio.Lock()
        self._stale_lists = 0
        """The number of queries that were taken from `_stale`, and are being listed."""
        self._changes = 0
        """The number of writes, lists and notices from the watch, each of which may change the result of `read`."""

    @property
    def resource(self) -> Resource:
        return self._relation.resource.current

    def hold(self, primary: Raw) -> None:
        """Let the reads of one handler call share a primary object's resolved references, until `release`."""
        if self._referenced is not None:
            self._referenced.hold(primary, self._revision_of_inputs)

    def _references(self, primary: Raw) -> ResolvedReferences:
        return NO_REFERENCES if self._referenced is None else self._referenced.references(primary)

    def _revision_of_inputs(self) -> object:
        """Return a value that changes whenever the readers that this one depends on may read something else."""
        return self.via and self.via._revision(), self.namespace_reader and self.namespace_reader._revision()

    def _revision(self) -> object:
        watch = (self._progress.scopes, len(self._progress.synced), len(self._progress.denied), len(self._denied))
        return self._changes, self._dependents.changes, len(self._unknown), watch, self._revision_of_inputs()

    def read(
        self, primary: Raw, namespace: str | None = None, name: str | None = None, *, with_detached: bool = False
    ) -> list[Raw]:
        """Return a primary object's secondary objects, at least those with a namespace and name. Raises `NotSynced`."""
        uid, kind = identity(primary), self.resource.kind_name
        if self._referenced is not None:
            self._referenced.check(primary)
        if uid in self._unknown:
            raise NotSynced(
                f"a write to {kind} failed with an unknown outcome; they are listed again before the next reconcile"
            )
        is_narrowed = namespace is not None and self._spans_namespaces(primary)
        denied = self._denied_namespaces(primary)
        lookup = None
        if name is not None and (is_narrowed or not denied):
            lookup = Lookup(name, namespace if self.resource.namespaced else None)
        found = self._read_known(primary, [namespace] if is_narrowed else None, lookup)
        if with_detached and self._children is not None:
            for raw in self._candidates(self._children, primary, lookup):
                if self._children.is_detached(raw, primary, with_released=name is not None):
                    found.append(raw)
        if denied:
            # The last known objects of a forbidden namespace may be outdated, but must not look deleted.
            needed = {namespace} if is_narrowed else {metadata(raw).get("namespace") for raw in found}
            if needed & denied:
                raise self._forbidden_error(needed & denied)
        return found

    def _candidates(self, children: Children, owner: Raw, lookup: Lookup | None) -> list[Raw]:
        """Return the known objects that may be detached children of an owner."""
        found = children.cached_candidates(owner, lookup)
        if self._overlay.is_empty():
            return found
        return self._overlay.merge(found, children.detached_keys(owner, lookup), lookup)

    def check_allowed(self, primary: Raw, namespace: str | None, name: str | None) -> None:
        """Raise `PermanentError` if a read asks for the target of a refused reference."""
        if self._referenced is not None:
            self._referenced.check_allowed(primary, namespace, name)

    def check_watched(self, primary: Raw, namespace: str | None, name: str | None) -> None:
        """Raise `NotSynced` if a read asks for a referenced object that may exist in an unwatched namespace."""
        if self._referenced is None or None in (scopes := self._scopes(metadata(primary).get("namespace"))):
            return
        for needed in sorted(self._references(primary).namespaces_for(name) - scopes, key=str):
            if needed is not None and namespace in (None, needed) and not self._progress.is_missing(needed):
                raise NotSynced(
                    f"{self.resource.kind_name} in namespace {needed} can't be read, because the operator does not "
                    "watch it; add it with --watch-namespace, or refer to another namespace"
                )

    def referenced(self, primary: Raw) -> tuple[tuple[str | None, str], ...]:
        """Return the names that a references function gives. Raises `NotSynced` or `PermanentError`."""
        if self._referenced is not None:
            self._referenced.check(primary)
        return self._references(primary).names

    def namespaces_of(self, primary: Raw, name: str) -> Collection[str | None]:
        """Return the namespaces in which a references function has last given a name."""
        return self._references(primary).namespaces_of(name)

    def is_invalid_referrer(self, primary: Raw) -> bool:
        """Return whether a primary object's own references function fails for it, or can't be called."""
        return self._references(primary).is_invalid

    def omission(self, primary: Raw) -> NotSynced | None:
        """Return an error if `read` leaves out forbidden namespaces that might have secondary objects."""
        denied = self._denied_namespaces(primary)
        return self._forbidden_error(denied) if denied and not self._dependents.is_local() else None

    def _denied_namespaces(self, primary: Raw, among: Iterable[Scope] | None = None) -> set[Scope]:
        """Return the forbidden namespaces that a primary object does not wait for, optionally only `among` some."""
        denied = self._denied_lists(primary)
        if not denied or not self._spans_namespaces(primary) or denied >= self._progress.scopes:
            return set()
        own = metadata(primary).get("namespace")
        if among is not None:
            denied = denied.intersection(among)
        if self._referenced is not None:
            selected = self._selected(primary, denied & self._scopes(own))
            denied = selected.difference(self._references(primary).named_namespaces)
        return denied - {own}

    def _denied_lists(self, primary: Raw) -> set[Scope]:
        if self._denied and self._progress.denied:
            return self._denied | self._progress.denied
        return self._denied or self._progress.denied

    def _spans_namespaces(self, primary: Raw) -> bool:
        """Return whether a primary object's secondary objects can be in any watched namespace."""
        if not self.resource.namespaced:
            return False
        if self.is_owned:
            return self._dependents.crosses_namespaces or not metadata(primary).get("namespace")
        selectors = self._references(primary).selectors
        return self._referenced is None or any(not selector.query.namespace for selector in selectors)

    @contextlib.contextmanager
    def _skip_if_forbidden(self, primary: Raw, namespace: Scope, denied: set[Scope]) -> Iterator[None]:
        """Record in `denied` whether a list is forbidden, and suppress the error if the primary object can go on."""
        try:
            yield
        except Forbidden as error:
            if namespace is None or is_not_leading(error):
                raise
            denied.add(namespace)
            if not self._denied_namespaces(primary, [namespace]):
                raise
        else:
            denied.discard(namespace)

    def _read_known(
        self, primary: Raw, required: list[str | None] | None = None, lookup: Lookup | None = None
    ) -> list[Raw]:
        """Return the known secondary objects, if the `required` namespaces, by default all of them, are synced."""
        if self._progress.unsynced and (unsynced := self._unsynced(primary, required)):
            raise self._unsynced_error(primary, unsynced, is_narrowed=required is not None)
        return self._merge(self._overlay, self._relation.cached(primary, lookup), primary, lookup)

    def _unsynced(self, primary: Raw, required: list[str | None] | None) -> set[Scope]:
        """Return the watches whose lists a primary object must wait for."""
        scopes = self._progress.scopes
        unsynced = self._progress.unsynced
        if required is None:
            required = self._namespaces(primary, unsynced)
        unsynced = unsynced.intersection(map(self._progress.scope_of, required) if None in scopes else required)
        return unsynced and unsynced - self._denied_namespaces(primary, unsynced)

    def _unsynced_error(self, primary: Raw, unsynced: set[Scope], *, is_narrowed: bool) -> NotSynced:
        where = "" if None in unsynced else f" in namespace {min(unsynced, key=str)}"
        error = NotSynced(
            f"{self.resource.kind_name}{where} have not been listed, or the last list failed; if this persists, check "
            "the log for the watch error, that the operator has the RBAC permissions list and watch, and that the API "
            "version is served"
        )
        progress = self._progress
        if self._denied or progress.denied >= progress.scopes:
            return error  # any list can change which namespaces are skipped
        if denied := unsynced & progress.denied:
            error._awaited = AwaitedLists(progress, frozenset(denied), skips_denied=False)
        elif is_narrowed or self._referenced is not None or not self._spans_namespaces(primary):
            error._awaited = AwaitedLists(progress, frozenset(unsynced), skips_denied=True)
        else:
            error._awaited = AwaitedLists(progress, progress.scopes, skips_denied=True)
        return error

    def _forbidden_error(self, namespaces: set[Scope]) -> NotSynced:
        """Return the error for secondary objects in namespaces that the operator may not list."""
        error = NotSynced(
            f"the operator may not list {self.resource.kind_name} in {', '.join(sorted(map(str, namespaces)))}, where "
            "some may belong to this object; restore its Role there, remove the namespace from --watch-namespace, or "
            "pass another namespace= to secondary()"
        )
        error._awaited = AwaitedLists(self._progress, frozenset(namespaces), skips_denied=False)
        return error

    def _merge(self, overlay: Overlay, found: list[Raw], primary: Raw, lookup: Lookup | None) -> list[Raw]:
        if not overlay.is_empty():
            found = overlay.merge(found, self._relation.keys_of(primary, lookup), lookup)
        return found if self._referenced is None else self._referenced.references(primary).narrow(found)

    async def children(self, primary: Raw, labels: str, *, is_refreshed: bool, is_reconcile: bool) -> list[Raw]:
        """
        Return at least the metadata of a primary object's children that match a label selector, and possibly others.

        A child that the cache lacks triggers another reconcile when it arrives. Raises `NotSynced` or `ApiError`.
        """
        # A namespace that can't be listed must not keep the children in the others from being pruned.
        return self._read_known(primary, [] if self._dependents.crosses_namespaces else None)

    def may_lack_objects(self) -> bool:
        """Return whether the cache may lack objects, such as those that this process has just written."""
        return not self.is_cached or bool(self._progress.unsynced) or not self._overlay.is_empty()

    def has_only(self, owner: str, uids: Set[str]) -> bool:
        """Return whether `children` would certainly return none but these for the owner with this UID."""
        if not self.is_cached or self._progress.unsynced or self._children is None:
            return False
        return self._children.has_only(owner, uids) and self._overlay.has_only(owner, uids)

    def _belonging(self, raw: Raw, primary: Raw) -> Iterable[Raw]:
        namespace, name = name_of(raw)
        keys = self._relation.keys_of(primary, Lookup(name, namespace))
        if set(keys).isdisjoint(self._relation.lookup_keys(raw)):
            return ()
        return self._references(primary).narrow([raw])

    def _may_be_read(self, raw: Raw, primary: Raw) -> bool:
        if self._belonging(raw, primary):
            return True
        return self._children is not None and self._children.is_detached(raw, primary, with_released=True)

    def includes(self, raw: Raw, primary: Raw) -> bool:
        """Return whether an object is watched as one of a primary object's secondary objects."""
        return self.options.selects(raw) and bool(self._belonging(raw, primary))

    def is_related(self, raw: Raw) -> bool:
        """Return whether an object of the secondary resource has a primary object."""
        return bool(self._relation.related(raw))

    def needs_refresh(self, primary: Raw) -> bool:
        """Return whether a primary object's secondary objects must be listed before they are read."""
        return bool(self._stale or self._stale_lists or (self._unknown and identity(primary) in self._unknown))

    async def refresh(self, primary: Raw) -> None:
        """List from the API server any secondary objects of `primary` that the cache may lack. Raises `ApiError`."""
        uid, namespaces = identity(primary), self._namespaces(primary)
        async with self._refreshing:
            stale = [query for query in self._stale if None in (query[0], *namespaces) or query[0] in namespaces]
            await map_concurrently(lambda query: self._list_stale(query, primary), sorted(stale, key=str))
        for query in sorted(self._unknown.get(uid, ()), key=str):
            await self._list(query, self._overlay)
        self._unknown.pop(uid, None)

    async def _list_stale(self, query: _Query, primary: Raw) -> None:
        if query[0] in self._progress.denied and self._denied_namespaces(primary, [query[0]]):
            return  # its watch retries the list
        with self._skip_if_forbidden(primary, query[0], self._denied):
            self._stale.discard(query)  # first, because it may become stale again during the request
            self._stale_lists += 1
            try:
                await self._list(query, self._overlay)
            except BaseException:
                self._stale.add(query)
                raise
            finally:
                self._stale_lists -= 1

    def release(self, uid: str) -> None:
        """Drop what was kept for one handler call."""
        if self._referenced is not None:
            self._referenced.release(uid)

    def forget(self, uid: str) -> None:
        """Forget the writes with an unknown outcome that a primary object's handler has sent."""
        self._unknown.pop(uid, None)

    def invalidate(self) -> None:
        """Require a list before the next read, because the watch may lack another replica's writes."""
        self._stale.update((scope, None) for scope in self._progress.synced)

    def _namespaces(self, primary: Raw, candidates: Collection[Scope] | None = None) -> list[str | None]:
        """Return the namespaces that can contain a primary object's secondary objects, at least among `candidates`."""
        namespace, scopes = metadata(primary).get("namespace"), self._progress.scopes
        if (
            scopes
            and namespace
            and self.is_owned
            and self.resource.namespaced
            and not self._dependents.crosses_namespaces
        ):
            return [namespace]
        scopes = self._scopes(namespace)
        candidates = scopes if candidates is None else candidates
        if self._referenced is None or not scopes:
            return sorted(candidates, key=str)
        wanted = set(self._references(primary).named_namespaces)
        if None not in scopes:
            wanted &= scopes
        return sorted(wanted | self._selected(primary, candidates), key=str)

    def _selected(self, primary: Raw, candidates: Collection[Scope]) -> set[Scope]:
        """Return the candidates that a primary object's cross-namespace selectors include."""
        selectors = [selector for selector in self._references(primary).selectors if selector.query.namespace is None]
        return {scope for selector in selectors for scope in filter(selector.includes, candidates)}

    def _scopes(self, namespace: str | None) -> frozenset[Scope]:
        """Return the namespaces in which to look for the secondary objects of a primary object in `namespace`."""
        return self._progress.scopes

    async def _list(
        self, query: _Query, overlay: Overlay, primary: Raw | None = None, labels: str | None = None
    ) -> None:
        """
        List secondary objects from the API server into `overlay`, the store of responses that are newer than the cache.

        With `primary`, keep only the objects that belong to it. `labels` is a further label selector.
        """
        missing = set() if labels else overlay.uids(*query)
        options = self.options._replace(label_selector=both_selectors(self.options.label_selector, labels))

        def take(raw: Raw) -> None:
            missing.discard(identity(raw))
            if primary is None or self._may_be_read(raw, primary):
                self._put(overlay, raw)

        version = await self._stream(query, options, take)
        self._changes += 1
        for uid in missing:
            overlay.delete(uid, version)

    async def _stream(self, query: _Query, options: WatchOptions, take: Callable[[Raw], None]) -> int | None:
        """List secondary objects from the API server, pass each to `take`, and return the list's resource version."""
        namespace, name = query
        by_name = "metadata.name=" + re.sub(r"[\\,=]", r"\\\g<0>", name) if name else None
        fields = both_selectors(options.field_selector, by_name)
        scope = WatchScope(
            self.resource, namespace, options.label_selector, fields, metadata_only=options.metadata_only
        )

        async def stream() -> int | None:
            # Unlike `list`, this never has all objects in memory at once.
            async with contextlib.aclosing(self._cluster.watch(scope)) as batches:
                async for batch in batches:
                    if batch is Mark.END_LIST:
                        bookmark = await anext(batches, ())  # follows at once, before any watch request
                        return version_number(bookmark[-1][1]) if bookmark and not isinstance(bookmark, Mark) else None
                    for _, raw in () if isinstance(batch, Mark) else batch:
                        take(raw)
            raise ApiError(f"the list of {scope} ended early", status=502)

        return await self._writer.cancellable(stream)

    def on_write(self, write: Write, response: Raw | None, primary: str | None) -> None:
        """
        Record a write to a secondary object, so that `secondary()` reflects it before the watch does.

        `response` is `None` if the outcome is unknown. `primary` is the UID of the object whose handler sent the write,
        if any.
        """
        self._changes += 1
        if not self._is_tracked(write, response, primary):
            return
        if response is None:
            queries = self._stale if primary is None else self._unknown.setdefault(primary, set())
            queries.add((write.namespace, write.name or None))
            if len(self._stale) > _MAX_STALE + len(self._progress.scopes):
                self._stale = {(self._progress.scope_of(namespace), None) for namespace, _ in self._stale}
            return
        for overlay in self._overlays():
            if not is_removed(write.verb, response):
                self._put(overlay, response, is_selected=self.options.selects(response))
                continue
            uid = metadata(response).get("uid") or (response.get("details") or {}).get("uid")
            for one in [uid] if uid else overlay.uids(write.namespace, write.name):
                overlay.delete(one)

    def show(self, raw: Raw, primary: Raw) -> None:
        """Record a child that an apply has found on the API server, so that the next run can read it."""
        for overlay in self._overlays():
            self._put(overlay, raw, is_selected=self.options.selects(raw))

    def _is_tracked(self, write: Write, response: Raw | None, primary: str | None) -> bool:
        """Return whether a write affects `secondary()`. Warn about an object that no watch covers."""
        scope = self._progress.scope_of(write.namespace)
        if scope in self._progress.scopes:
            return True
        if response is None or not self._progress.scopes:
            return False
        if write.verb == "delete" or not self._relation.related(response):
            return self._may_have(write.namespace, metadata(response).get("name", write.name))
        if scope not in self._unwatched:
            self._unwatched.add(scope)
            logger.warning(
                "%s %s is in a namespace that is not watched, so secondary() can miss its changes, and won't find it "
                "after a restart. Add the namespace with --watch-namespace, or read it with cluster.get().",
                self.resource.kind,
                reference(response),
            )
        return True

    def _overlays(self) -> Iterable[Overlay]:
        """Return the stores of responses that a write must update."""
        return (self._overlay,)

    def _may_have(self, namespace: str | None, name: str | None) -> bool:
        """Return whether a response for the object with this name may be stored."""
        return bool(self._overlay.uids(namespace, name))

    def _put(self, overlay: Overlay, raw: Raw, *, is_selected: bool = True) -> None:
        if not metadata(raw).get("name") or not overlay.is_ahead(raw):
            return
        self._changes += 1
        self._progress.ahead[self] = None
        # A copy, because the writer still needs the response's managedFields.
        kept = cached_metadata(raw) if self.options.metadata_only else {**raw, "metadata": dict(raw["metadata"])}
        if not self._settings.keep_managed_fields:
            kept["metadata"].pop("managedFields", None)
        if is_selected:
            overlay.put(kept, self._relation.lookup_keys(kept))
        elif overlay.uids(*name_of(raw)):
            overlay.put(kept, ())  # hides the cached object, which has left the selector

    def on_synced(self, scope: Scope) -> None:
        """Reconcile the primary objects whose handlers got `NotSynced`."""
        self._changes += 1
        self._wake((self._progress, scope))

    def on_advanced(self, scope: Scope) -> None:
        """Drop the stored write responses that the watch has caught up with."""
        self._changes += 1
        if not self._overlay.prune(scope):
            del self._progress.ahead[self]

    def on_reset(self, scope: Scope) -> None:
        """Drop the responses of a scope, because its watch has stopped or etcd was restored."""
        self._changes += 1
        self._overlay.clear(scope)
        if scope not in self._progress.scopes:
            self._denied.discard(scope)
            for queries in (self._stale, *self._unknown.values()):
                queries -= {query for query in queries if scope in (None, query[0])}
            self._wake((self._progress, scope))


def both_selectors(one: str | None, other: str | None) -> str | None:
    return ",".join(filter(None, (one, other))) or None
