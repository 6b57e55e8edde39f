"""
Watch a resource, and cache only the objects in this replica's shards.

Events pass if the shard filter selects their object, or if the object is already cached. Gaining a shard causes a
relist. The old connection is closed first, because two connections could deliver two states of an object in an unknown
order. Changes in between arrive with the list.
"""

import dataclasses
from collections.abc import Callable, Sequence
from typing import Any

from opkit._core.api.body import identity
from opkit._core.api.protocol import Batch, Mark, WatchEvent, WatchScope
from opkit._logging import get_logger
from opkit._runtime.cache.reflector import Reflector
from opkit._runtime.cache.shard_filter import ShardFilter
from opkit._runtime.cache.store import Store
from opkit.errors import ApiError

logger = get_logger("opkit.watches")

_NOTHING: frozenset[int] = frozenset()

# A replica without shards lists at most one object, which still verifies its permission to list.
_MATCH_NOTHING = "metadata.name=nobody"


class ShardedReflector(Reflector):
    """List and watch the objects that a shard filter selects. Call `adjust` after changing the filter."""

    def __init__(
        self,
        scope: WatchScope,
        *,
        shard_filter: ShardFilter,
        store: Store,
        sink: Callable[[Batch], None],
        evict: Callable[[Sequence[str]], None],
        **options: Any,
    ) -> None:
        """Create the reflector. `evict` removes other shards' objects, after `sink` has got their last event."""
        super().__init__(scope, sink=self._filter_batch, **options)
        self.shard_filter = shard_filter
        self._store = store
        self._pass = sink
        self._evict = evict
        self._listed_shards: frozenset[int] | None = None
        """The shards that are completely listed; `None` before the first list."""
        self._requested_shards = _NOTHING
        """The shards whose objects the current list request asks for."""
        self._failed_shards = _NOTHING
        """The shards whose objects could not be listed. Reconciles no longer wait for their cache to sync."""
        self._is_connected = self._is_listing = False
        self._is_selector_rejected = False
        """Whether the API server has rejected `shardSelector`, so that all objects are requested."""
        self._sent: str | None = None

    @property
    def known(self) -> frozenset[int]:
        """Return the shards that reconciles need not wait for, because their list has ended or failed."""
        return (self._listed_shards or _NOTHING) | self._failed_shards

    @property
    def is_synced(self) -> bool:
        return super().is_synced and self._listed_shards is not None and self._failed_shards <= self._listed_shards

    def adjust(self) -> None:
        """Apply a change of the shard filter. If shards were added, relist as soon as any list in progress ends."""
        wanted = self.shard_filter.wanted
        # A shard that is lost and regained must be listed again.
        self._requested_shards &= wanted
        self._failed_shards &= wanted
        if self._listed_shards is not None:
            self._listed_shards &= wanted
        if self._is_connected and not (self._is_listing or self._is_complete):
            self.relist()

    @property
    def _is_complete(self) -> bool:
        return self._listed_shards is not None and self.shard_filter.wanted <= self._listed_shards

    async def _connect(self) -> bool:
        if not self._is_complete:
            self._version = None
        self._is_connected = True
        try:
            return await super()._connect()
        finally:
            self._is_connected = self._is_listing = False

    def _next_scope(self) -> WatchScope:
        shard_filter, fields = self.shard_filter, self.scope.field_selector
        if self._version is None:
            self._requested_shards, self._is_listing = shard_filter.wanted, True
        self._sent = None if self._is_selector_rejected else shard_filter.selector
        if not shard_filter.wanted:
            fields = f"{fields},{_MATCH_NOTHING}" if fields else _MATCH_NOTHING
        return dataclasses.replace(self.scope, field_selector=fields, shards=self._sent)

    def _forward_batch(self, batch: Batch) -> bool:
        if batch is Mark.END_LIST:
            self._listed_shards, self._failed_shards, self._is_listing = self._requested_shards, _NOTHING, False
        elif self._just_listed and self._sent is not None and not isinstance(batch, Mark) and batch:
            self._note_shard_info("shardInfo" in batch[-1][1]["metadata"])
        has_events = super()._forward_batch(batch)
        if batch is Mark.END_LIST:
            self.adjust()
        return has_events

    def _filter_batch(self, batch: Batch) -> None:
        """Forward the events of this replica's shards. Evict any other cached object after its event."""
        if isinstance(batch, Mark) or self.shard_filter.is_whole:
            self._pass(batch)
            return
        kept: list[WatchEvent] = []
        last: list[str] = []
        for event in batch:
            type_, raw = event
            if type_ != "BOOKMARK" and not self.shard_filter.should_cache(raw):
                if (uid := identity(raw)) not in self._store:
                    continue
                last.append(uid)
            kept.append(event)
        if kept:
            self._pass(kept)
        if last:
            self._evict(last)

    def _note_shard_info(self, is_applied: bool) -> None:
        """Record whether the API server applied the `shardSelector` parameter, and log when that changes."""
        before, self._shards = self._shards, "server" if is_applied else "client"
        if before != self._shards:
            message = (
                "the API server sends only this replica's shards"
                if is_applied
                else ("the API server sends all objects, and opkit filters them by shard")
            )
            logger.info("%s: %s.", self.scope, message)

    async def _fail(self, error: ApiError, lasted: float) -> None:
        if self._sent is not None and error.status in (400, 500) and "shard" in error.message.lower():
            logger.warning(
                "The API server rejected the shard selector for %s; requesting all objects instead: %s",
                self.scope,
                error,
            )
            self._is_selector_rejected, self._shards = True, "client"
        if self._backoff.failures and error.status != 410:  # a single failure may be transient
            self._failed_shards = self.shard_filter.wanted
        await super()._fail(error, lasted)
