"""
List the secondary objects from the API server for each reconcile from a shared queue.

The previous run may have been in another process, whose writes no cache here is known to have (rule 13.9).
"""

from collections.abc import Callable, Iterable

from opkit._core.api.body import Raw, identity, is_deleting, metadata, name_of
from opkit._core.api.marks import GROUP_LABEL, OWNER_LABEL
from opkit._core.api.protocol import ClusterApi
from opkit._core.api.watch import WatchOptions
from opkit._core.bounded_dict import BoundedDict
from opkit._core.config.settings import WatchSettings
from opkit._runtime.cache.informer import Informer
from opkit._runtime.cache.progress import Scope, WatchProgress
from opkit._runtime.cache.store import Store
from opkit._runtime.observers.observer import Write
from opkit._runtime.scheduling.sync_waits import WatchKey
from opkit._runtime.sources.dependents import Dependents
from opkit._runtime.sources.overlay import Overlay
from opkit._runtime.sources.reader import SecondaryReader, both_selectors
from opkit._runtime.sources.relations import Children
from opkit._runtime.sources.resolved_references import ResolvedSelector
from opkit._runtime.sources.secondary import Lookup, Name
from opkit._runtime.writer.concurrency import map_concurrently
from opkit._runtime.writer.writer import Writer

# A list of this many children is cheap, and does not depend on the watch.
_FEW_CHILDREN = 10

_MAX_OWNERS = 10_000


class LiveReader(SecondaryReader):
    """Give each reconcile its own list of secondary objects, plus the responses to its writes."""

    is_cached = False

    def __init__(
        self,
        dependents: Dependents,
        watch: Informer,
        wake: Callable[[WatchKey], None],
        cluster: ClusterApi,
        writer: Writer,
        settings: WatchSettings,
    ) -> None:
        super().__init__(dependents, watch, wake, cluster, writer, settings)
        self._snapshots: dict[str, Overlay] = {}
        """By primary UID: the secondary objects that were listed for the active reconcile."""
        self._listed_for: dict[str, list[str | None]] = {}
        """By primary UID: the namespaces that were listed for the active reconcile."""
        self._denied_for: dict[str, set[Scope]] = {}
        """By primary UID: the namespaces whose lists were forbidden in the active reconcile."""
        self._shown: BoundedDict[str, set[Name]] = BoundedDict(_MAX_OWNERS)
        """By primary UID: the children that an apply has found, and that the lists may lack."""

    def needs_refresh(self, primary: Raw) -> bool:
        return True

    async def refresh(self, primary: Raw) -> None:
        uid, namespaces = identity(primary), self._namespaces(primary)
        snapshot = self._snapshots[uid] = Overlay(Store(), WatchProgress())
        self._changes += 1
        self._listed_for[uid] = namespaces
        denied = self._denied_for.setdefault(uid, set())
        names = self._references(primary).names

        async def list_in(namespace: Scope, labels: str | None = None) -> None:
            with self._skip_if_forbidden(primary, namespace, denied):
                await self._list((namespace, None), snapshot, primary, labels)

        if self._dependents.crosses_namespaces and (own := metadata(primary).get("namespace")) and namespaces:
            if self.resource.namespaced:
                await self._list((own, None), snapshot, primary)
            # The label avoids listing every object of the kind in the whole cluster.
            await map_concurrently(lambda namespace: list_in(namespace, f"{OWNER_LABEL}={uid}"), namespaces)
        elif self._referenced is None:
            await map_concurrently(list_in, namespaces)
        for name in names:
            if name[0] in namespaces:
                await self._list(name, snapshot)
        for name in sorted(self._shown.get(uid, ()), key=str):
            if not snapshot.uids(*name):
                await self._list(name, snapshot, primary)
        for selector in self._references(primary).selectors:
            await self._list_matches(primary, selector)

    async def _list_matches(self, primary: Raw, selector: ResolvedSelector) -> None:
        uid = identity(primary)
        labels = both_selectors(self.options.label_selector, str(selector.query.selector))

        def take(raw: Raw) -> None:
            if selector.matches(raw):
                self._put(self._snapshots[uid], raw)

        async def list_in(namespace: Scope) -> None:
            with self._skip_if_forbidden(primary, namespace, self._denied_for[uid]):
                await self._stream((namespace, None), self.options._replace(label_selector=labels), take)

        namespaces = [selector.query.namespace] if None in self._listed_for[uid] else self._listed_for[uid]
        await map_concurrently(list_in, list(filter(selector.includes, namespaces)))

    def release(self, uid: str) -> None:
        super().release(uid)
        self._snapshots.pop(uid, None)
        self._listed_for.pop(uid, None)
        self._denied_for.pop(uid, None)
        self.forget(uid)

    async def children(self, primary: Raw, labels: str, *, is_refreshed: bool, is_reconcile: bool) -> list[Raw]:
        if is_refreshed and identity(primary) not in self._unknown:
            return self.read(primary)
        options = WatchOptions(both_selectors(self.options.label_selector, labels), self.options.field_selector, True)
        denied = self._denied_for.setdefault(identity(primary), set())

        async def list_in(namespace: Scope) -> list[Raw]:
            found: list[Raw] = []
            with self._skip_if_forbidden(primary, namespace, denied):
                await self._stream((namespace, None), options, lambda raw: found.extend(self._belonging(raw, primary)))
            return found

        return [raw for found in await map_concurrently(list_in, self._namespaces(primary)) for raw in found]

    def on_write(self, write: Write, response: Raw | None, primary: str | None) -> None:
        # A write with an unknown outcome matters only to its own reconcile, because the next one lists again.
        if response is not None or primary is not None:
            super().on_write(write, response, primary)

    def show(self, raw: Raw, primary: Raw) -> None:
        super().show(raw, primary)
        self._shown[identity(primary)] = {*self._shown.get(identity(primary), ()), name_of(raw)}

    def _read_known(
        self, primary: Raw, required: list[str | None] | None = None, lookup: Lookup | None = None
    ) -> list[Raw]:
        if (snapshot := self._snapshots.get(identity(primary))) is not None:
            return self._merge(snapshot, [], primary, lookup)
        return super()._read_known(primary, required, lookup)

    def _candidates(self, children: Children, owner: Raw, lookup: Lookup | None) -> list[Raw]:
        if (snapshot := self._snapshots.get(identity(owner))) is not None:
            return snapshot.merge([], children.detached_keys(owner, lookup), lookup)
        return super()._candidates(children, owner, lookup)

    def _denied_lists(self, primary: Raw) -> set[Scope]:
        return self._denied_for.get(identity(primary), set())

    def _scopes(self, namespace: str | None) -> frozenset[Scope]:
        scopes = self._progress.scopes
        if not scopes or None in scopes:
            return scopes
        # Workers also reconcile objects from outside their configured namespaces.
        return scopes | self._unwatched | ({namespace} if namespace else set())

    def _is_tracked(self, write: Write, response: Raw | None, primary: str | None) -> bool:
        is_listed = self._progress.scope_of(write.namespace) in self._listed_for.get(primary or "", ())
        return is_listed or super()._is_tracked(write, response, primary)

    def _overlays(self) -> Iterable[Overlay]:
        return self._snapshots.values()

    def _may_have(self, namespace: str | None, name: str | None) -> bool:
        return True


class WatchingLiveReader(LiveReader):
    """
    Propose the children to prune from the cache, in a process that both watches and runs handlers.

    No selector matches the children of one owner, so a list for each run would be quadratic. If the cache lacks a
    worker's write, its event triggers another reconcile, which prunes the child.
    """

    async def children(self, primary: Raw, labels: str, *, is_refreshed: bool, is_reconcile: bool) -> list[Raw]:
        is_list_costly = labels == GROUP_LABEL and not is_refreshed and len(self._children or ()) > _FEW_CHILDREN
        if is_list_costly and is_reconcile and self._is_triggered_by_children(primary):
            await SecondaryReader.refresh(self, primary)  # lists only what may be stale, as after a failover
            return self._merge(self._overlay, self._relation.cached(primary), primary, None)
        return await super().children(primary, labels, is_refreshed=is_refreshed, is_reconcile=is_reconcile)

    def _is_triggered_by_children(self, primary: Raw) -> bool:
        """Return whether each change of a child that is not known here will trigger a reconcile of its owner."""
        if self._dependents.has_filters or is_deleting(primary) or identity(primary) in self._unknown:
            return False
        scopes = map(self._progress.scope_of, self._namespaces(primary))
        return all(scope in self._progress.synced and scope not in self._progress.denied for scope in scopes)

    def _overlays(self) -> Iterable[Overlay]:
        # The event of a reconcile's own write triggers nothing, so its response must outlast the run.
        return (*super()._overlays(), self._overlay) if self.is_owned else super()._overlays()
