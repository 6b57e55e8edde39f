"""
Limit a replica's caches to its own shards.

When the assignment changes, objects of lost shards are evicted without events, and new shards are listed. Reconciles
start in a shard only after its primary and secondary objects are listed.
"""

import functools
from collections.abc import Callable, Iterable
from typing import Any

from opkit._core.api.protocol import WatchScope
from opkit._core.api.watch import WatchOptions
from opkit._leaderelection.shard_ownership import ShardMapOwnership
from opkit._runtime.cache.reflector import Reflector
from opkit._runtime.cache.shard_filter import ShardFilter
from opkit._runtime.cache.sharded_reflector import ShardedReflector
from opkit._runtime.manager.served_resource import ServedResource
from opkit._runtime.manager.takeover import evict_reassigned
from opkit._runtime.manager.tally import Tally


class CachedShards:
    """Limit the caches of all resources to the shards that are assigned to this replica."""

    def __init__(self, ownership: ShardMapOwnership) -> None:
        self._ownership = ownership
        ownership.known = {}
        self._shard_filters: dict[ServedResource, ShardFilter] = {}
        self._wanted: dict[str, frozenset[int]] = {}
        """By primary kind: the shards whose objects this replica keeps in its cache."""
        self._busy: frozenset[int] = frozenset()
        self._known: Tally[tuple[ShardFilter, frozenset[int]]] = Tally()
        """Each watch's filter, and the shards that need not wait for that watch."""
        self.streams: Callable[[], Iterable[Reflector]] = tuple
        """A function that returns the operator's running watches."""
        self.on_synced_change: Callable[[], None] = lambda: None
        """The callback to call when the set of shards whose caches are synced has changed."""

    def stream(self, served: ServedResource, scope: WatchScope, **options: Any) -> ShardedReflector:
        """Create a watch (reflector) of a resource that caches only the objects in this replica's shards."""
        if served not in self._shard_filters:
            shards = self._ownership.shards
            shard_filter = self._shard_filters[served] = ShardFilter(
                shards.count, self._ownership.shard_of, by_uid=shards.by == "uid"
            )
            self._configure_filter(served, shard_filter)
        selector = WatchOptions.of(scope)
        stream = ShardedReflector(
            scope,
            shard_filter=self._shard_filters[served],
            store=served.stores[selector],
            evict=functools.partial(evict_reassigned, served, selector),
            **options,
        )
        self._record(stream)
        return stream

    def forget(self, stream: Reflector) -> None:
        """Stop waiting for the lists of a watch that has ended."""
        self._known.discard(stream)

    def _record(self, stream: ShardedReflector) -> None:
        self._known.put(stream, (stream.shard_filter, stream.known))

    def _configure_filter(self, served: ServedResource, shard_filter: ShardFilter) -> None:
        """Choose the shards to cache: a primary resource's own, and those of a secondary resource's owners."""
        dependents = [one for informer in served.caches.informers.values() for one in informer.dependents]
        # `None` stands for any relation but an owner reference.
        owners = {None if one.crosses_namespaces else one.owner for one in dependents}
        shards, own = self._ownership.shards, {served.resource.kind_name} if served.controllers else set()
        # Only the UID in an owner reference reliably maps a secondary object to a shard.
        shard_filter.is_whole = None in owners or (bool(owners) and shards.by != "uid")
        shard_filter.has_primaries, shard_filter.has_owners = bool(own), bool(owners)
        shard_filter.kinds = frozenset() if shard_filter.is_whole else frozenset(own.union(filter(None, owners)))
        wanted = self._wanted
        shard_filter.wanted = (
            frozenset(range(shards.count))
            if shard_filter.is_whole
            else frozenset().union(*(wanted.get(kind, ()) for kind in shard_filter.kinds))
        )

    def adjust(self, busy: frozenset[int] | None = None) -> None:
        """
        Update the caches after the assigned shards or the secondary resources have changed.

        `busy` are the shards that moved to another replica but still have active reconciles here. Their objects stay
        cached, so that a running handler still finds its children.
        """
        self._busy = self._busy if busy is None else busy
        before, nothing = self._wanted, frozenset[int]()
        self._wanted = {
            kind: given | (self._busy & before.get(kind, nothing)) for kind, given in self._ownership.given.items()
        }
        has_changed = False
        for served, shard_filter in self._shard_filters.items():
            had = shard_filter.wanted
            self._configure_filter(served, shard_filter)
            has_changed |= had != shard_filter.wanted
            if not had <= shard_filter.wanted:
                self._clear(served, shard_filter)
        for stream in self._streams() if has_changed else ():
            stream.adjust()
            self._record(stream)
        self._notify()

    def _clear(self, served: ServedResource, shard_filter: ShardFilter) -> None:
        """Evict the cached objects of shards that this replica no longer owns."""
        for selector, store in served.stores.items():
            evict_reassigned(
                served, selector, [uid for uid in store if not shard_filter.should_cache(store.get(uid) or {})]
            )

    def progress(self, stream: Reflector) -> None:
        """Update which shards have synced caches, after a watch's list has finished or failed."""
        assert isinstance(stream, ShardedReflector)
        self._record(stream)
        self._notify()

    def _notify(self) -> None:
        if self._recompute_synced():
            self.on_synced_change()

    def _recompute_synced(self) -> bool:
        """Recompute which shards have synced caches, and return whether that has changed."""
        before = self._ownership.known or {}
        known = {}
        for kind, wanted in self._wanted.items():
            listed = [shards for shard_filter, shards in self._known.states() if kind in shard_filter.kinds]
            # A synced shard stays synced, so that a CRD that is installed later does not block its reconciles.
            known[kind] = wanted & (before.get(kind, frozenset()) | wanted.intersection(*listed))
        self._ownership.known = known
        return known != before

    def _streams(self) -> Iterable[ShardedReflector]:
        return (stream for stream in self.streams() if isinstance(stream, ShardedReflector))
