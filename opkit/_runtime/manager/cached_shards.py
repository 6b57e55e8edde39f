"""
Portions: what a replica keeps of each resource, where it does not keep what the others have.

Takes the slots that the replica is to have; lets go of the objects of all others without a word, lists those that are
new, and says in which slots everything is known, with what belongs to it. Only there runs may begin.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable
from typing import Any

from opkit._core.api.protocol import WatchScope
from opkit._leaderelection.shard_ownership import Slots
from opkit._runtime.cache.reflector import Reflector
from opkit._runtime.cache.shard_filter import ShardFilter
from opkit._runtime.cache.sharded_reflector import ShardedReflector
from opkit._runtime.controller.served_resource import ServedResource


class CachedShards:
    """Those of all resources."""

    def __init__(self, slots: Slots) -> None:
        self._slots = slots
        slots.known = {}
        self._portions: dict[ServedResource, ShardFilter] = {}
        self._wanted: dict[str, frozenset[int]] = {}
        """The slots of each kind whose objects are kept."""
        self._busy: frozenset[int] = frozenset()
        self.streams: Callable[[], Iterable[Reflector]] = tuple
        """Gives the streams that there are at this moment."""
        self.on_news: Callable[[], None] = lambda: None
        """Called when more is known than before."""

    def stream(self, served: ServedResource, scope: WatchScope, **options: Any) -> ShardedReflector:
        """A stream for a resource."""
        if served not in self._portions:
            shards = self._slots.shards
            portion = self._portions[served] = ShardFilter(shards.slots, self._slots.slot, by_uid=shards.by == "uid")
            self._define(served, portion)
        selector = (scope.label_selector, scope.field_selector)
        return ShardedReflector(
            scope,
            portion=self._portions[served],
            store=served.stores[selector],
            let_go=functools.partial(served.let_leave, selector),
            **options,
        )

    def _define(self, served: ServedResource, portion: ShardFilter) -> None:
        """Find out who needs what of a resource."""
        owners = served.owners()
        shards, own = self._slots.shards, {served.resource.kind_name} if served.controllers else set()
        # Whom an object concerns can be told by a UID in its owner reference, and by nothing else that stays.
        portion.is_whole = None in owners or (bool(owners) and shards.by != "uid")
        portion.has_primaries, portion.has_owners = bool(own), bool(owners)
        portion.kinds = frozenset() if portion.is_whole else frozenset(own.union(filter(None, owners)))
        wanted = self._wanted
        portion.wanted = (
            frozenset(range(shards.slots))
            if portion.is_whole
            else frozenset().union(*(wanted.get(kind, ()) for kind in portion.kinds))
        )

    def adjust(self, busy: frozenset[int] | None = None) -> None:
        """
        The slots have changed, or who needs what. In the slots `busy` something still runs, though they are others'.

        Their objects stay until then: a handler that looks for its children must not be told that it has none.
        """
        self._busy = self._busy if busy is None else busy
        before, nothing = self._wanted, frozenset[int]()
        self._wanted = {
            kind: given | (self._busy & before.get(kind, nothing)) for kind, given in self._slots.given.items()
        }
        for served, portion in self._portions.items():
            had = portion.wanted
            self._define(served, portion)
            if not had <= portion.wanted:
                self._clear(served, portion)
        for stream in self._streams():
            stream.adjust()
        self.progress()

    def _clear(self, served: ServedResource, portion: ShardFilter) -> None:
        """Let go of what is others' by now."""
        for selector, store in served.stores.items():
            served.let_leave(selector, [uid for uid in store if not portion.keeps(store.get(uid) or {})])

    def progress(self) -> None:
        """Something may be known that was not before: a stream has listed everything, or has failed."""
        if self._learn():
            self.on_news()

    def _learn(self) -> bool:
        """Find out in which slots everything is known; whether there are other ones than before."""
        before, streams = self._slots.known or {}, list(self._streams())
        known = {}
        for kind, wanted in self._wanted.items():
            listed = [stream.known for stream in streams if kind in stream.portion.kinds]
            # What was known once stays so: a resource that comes to be served later holds up nothing.
            known[kind] = wanted & (before.get(kind, frozenset()) | wanted.intersection(*listed))
        self._slots.known = known
        return known != before

    def _streams(self) -> Iterable[ShardedReflector]:
        return (stream for stream in self.streams() if isinstance(stream, ShardedReflector))
