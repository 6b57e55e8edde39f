"""
The partial stream: one watch of which a replica keeps only a portion.

Passes on what the portion keeps, and what happens to objects that are known already. It is listed anew when there is
more to keep than before. The old connection is closed first: two at once would show an object in two states, and nobody
could tell which is the newer one. So nothing is lost, and what happens meanwhile to objects that stay comes with the
list.
"""

from __future__ import annotations

import asyncio
import dataclasses
import logging
from collections.abc import Callable, Sequence
from typing import Any

from opkit._core.api.body import identity
from opkit._core.api.protocol import Batch, Mark, WatchEvent, WatchScope
from opkit._runtime.cache.reflector import Reflector
from opkit._runtime.cache.shard_filter import ShardFilter
from opkit._runtime.cache.store import Store
from opkit.errors import ApiError

logger = logging.getLogger("opkit.stream")

_NOTHING: frozenset[int] = frozenset()

# Who wants nothing yet lists one object at most. That it may list at all is known by that.
_NOBODY = "metadata.name=nobody"


class ShardedReflector(Reflector):
    """A stream of a portion, which somebody else changes; `adjust` has to be called then."""

    def __init__(
        self,
        scope: WatchScope,
        *,
        portion: ShardFilter,
        store: Store,
        sink: Callable[[Batch], None],
        let_go: Callable[[Sequence[str]], None],
        **options: Any,
    ) -> None:
        """`let_go` takes objects (UIDs) that `sink` was told of for the last time: they are not to be kept."""
        super().__init__(scope, sink=self._sift, **options)
        self.portion = portion
        self._store = store
        self._pass = sink
        self._let_go = let_go
        self._shown: frozenset[int] | None = None
        """The slots whose objects have all been listed; `None` before the first list."""
        self._asked = _NOTHING
        """Those that will have been when the list under way is complete."""
        self._missed = _NOTHING
        """Those that could not be listed: nobody waits for them any more."""
        self._is_listing = False
        self._interruption: asyncio.Timeout | None = None
        self._is_refused = False
        """The server does not understand what part of the objects it is asked for."""
        self._sent: str | None = None

    @property
    def known(self) -> frozenset[int]:
        """The slots for which there is nothing more to wait for."""
        return (self._shown or _NOTHING) | self._missed

    @property
    def is_synced(self) -> bool:
        return super().is_synced and self._shown is not None and self._missed <= self._shown

    def adjust(self) -> None:
        """The portion has changed: list anew if there is more in it, as soon as no list is under way."""
        wanted = self.portion.wanted
        # What goes and comes back has to be listed again.
        self._asked &= wanted
        self._missed &= wanted
        if self._shown is not None:
            self._shown &= wanted
        if not (self._is_listing or self._is_complete) and self._interruption is not None:
            self._interruption.reschedule(asyncio.get_running_loop().time())
            self._interruption = None

    @property
    def _is_complete(self) -> bool:
        return self._shown is not None and self.portion.wanted <= self._shown

    async def _connect(self) -> bool:
        while True:
            if not self._is_complete:
                self._version = None
            interruption = asyncio.timeout(None)
            try:
                async with interruption:
                    self._interruption = interruption
                    return await super()._connect()
            except TimeoutError:
                if not interruption.expired():
                    raise
            finally:
                self._interruption, self._is_listing = None, False

    def _next_scope(self) -> WatchScope:
        portion, fields = self.portion, self.scope.field_selector
        if self._version is None:
            self._asked, self._is_listing = portion.wanted, True
        self._sent = None if self._is_refused else portion.selector
        if not portion.wanted:
            fields = f"{fields},{_NOBODY}" if fields else _NOBODY
        return dataclasses.replace(self.scope, field_selector=fields, shards=self._sent)

    # What comes.

    def _take(self, batch: Batch) -> bool:
        if batch is Mark.END_LIST:
            self._shown, self._missed, self._is_listing = self._asked, _NOTHING, False
        elif self._just_listed and self._sent is not None and not isinstance(batch, Mark) and batch:
            self._see_echo("shardInfo" in batch[-1][1]["metadata"])
        shown = super()._take(batch)
        if not self._shown:
            self._nothing_seen = True  # there is nothing yet that an older list could take back
        if batch is Mark.END_LIST:
            self.adjust()
        return shown

    def _sift(self, batch: Batch) -> None:
        """Pass on what is kept, and what is known."""
        if isinstance(batch, Mark) or self.portion.is_whole:
            self._pass(batch)
            return
        kept: list[WatchEvent] = []
        last: list[str] = []
        for event in batch:
            type_, raw = event
            if type_ != "BOOKMARK" and not self.portion.keeps(raw):
                if (uid := identity(raw)) not in self._store:
                    continue
                last.append(uid)
            kept.append(event)
        if kept:
            self._pass(kept)
        if last:
            self._let_go(last)

    def _see_echo(self, is_there: bool) -> None:
        """The server tells what part it sends, or does not know of any."""
        before, self._shards = self._shards, "server" if is_there else "client"
        if before != self._shards:
            does = "sends this replica's part only" if is_there else "sends all, and opkit drops what others have"
            logger.info("%s: the API server %s.", self.scope, does)

    async def _fail(self, error: ApiError, lasted: float) -> None:
        if self._sent is not None and error.status in (400, 500) and "shard" in error.message.lower():
            logger.warning("The API server can't send a part of %s, and is asked for all: %s", self.scope, error)
            self._is_refused, self._shards = True, "client"
        if self._pacing.failures and error.status != 410:  # not after the first one, which may be chance
            self._missed = self.portion.wanted
        await super()._fail(error, lasted)
