"""Resume the watches of CRDs and namespaces from their last resource version, instead of listing again."""

import asyncio
import contextlib
import random
from collections.abc import AsyncGenerator
from typing import Protocol

from opkit._core.api.protocol import Batch, EventType, Mark, WatchScope
from opkit._core.timing.backoff import TOO_SHORT, Backoff
from opkit.errors import TooManyRequests, Unreachable

_INACTIVITY_TIMEOUT = 90.0


class Watchable(Protocol):
    """Provide a `watch` method that lists and then watches objects, and raises `ApiError` on failure."""

    def watch(
        self, scope: WatchScope, *, since: str | None = None, inactivity_timeout: float | None = None
    ) -> AsyncGenerator[Batch]: ...


async def resumable_watch(cluster: Watchable, scope: WatchScope) -> AsyncGenerator[Batch]:
    """
    List objects and then watch them, reconnecting from the last resourceVersion after each disconnect or 429.

    The generator ends, or raises `ApiError`, when the watch can't be resumed and the caller must list again.
    """
    now = asyncio.get_running_loop().time
    version: str | None = None
    backoff = Backoff(1.0, random.random)
    while True:
        started, has_responded = now(), False
        try:
            async with contextlib.aclosing(
                cluster.watch(scope, since=version, inactivity_timeout=_INACTIVITY_TIMEOUT)
            ) as watch:
                async for batch in watch:
                    has_responded = True
                    if not isinstance(batch, Mark) and batch and batch[-1][0] != EventType.LISTED:
                        raw = batch[-1][1]
                        meta = raw.get("metadata") if isinstance(raw, dict) else None
                        version = meta.get("resourceVersion") if isinstance(meta, dict) else None
                    yield batch
        except TooManyRequests as error:
            if version is None:
                raise
            await asyncio.sleep(backoff.failed(now() - started, at_least=error.retry_after))
            continue
        except Unreachable:
            # Load balancers close idle connections, which does not mean that the API server is down.
            if not has_responded or version is None or now() - started < TOO_SHORT:
                raise
        # Some servers end a watch at once, without an error, if its version is too old.
        if version is None or now() - started < TOO_SHORT:
            return
