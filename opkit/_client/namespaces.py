"""
Namespaces: those that an author's patterns mean, while they come and go.

Takes a server that can be watched, and a set to be kept; tells when the set has changed. Without the permission to
watch namespaces, those patterns are served that are just names.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable

from opkit._client.resumable_watch import Watchable, resumable_watch
from opkit._core.api import namespace_patterns
from opkit._core.api.body import metadata
from opkit._core.api.protocol import Mark, WatchScope
from opkit._core.api.resource import Resource
from opkit._core.timing.backoff import Pacing
from opkit.errors import ApiError

_NAMESPACES = Resource(group="", version="v1", plural="namespaces", kind="Namespace", namespaced=False)

# Seconds before a watch of definitions or namespaces that has failed is asked for again, at first.
PAUSE = 1.0


async def watch_namespaces(
    cluster: Watchable,
    patterns: frozenset[str],
    namespaces: set[str | None],
    changed: asyncio.Event,
    known: asyncio.Event,
    note: Callable[[str, str], None],
) -> None:
    """
    Keep the set of matching namespaces, until it is cancelled. `known` is set with the first answer.

    What is wrong is noted in one line. Raises `ApiError` for what keeps it from a first answer.
    """
    exact = namespace_patterns.exact(patterns)
    if exact == patterns:
        # Plain names need no permission on namespaces, and a watch in one that is not there yet is just empty.
        namespaces.update(exact)
        known.set()
        await asyncio.Event().wait()
    pacing = Pacing(PAUSE, random.random)
    clock = asyncio.get_running_loop().time
    while True:
        started = clock()
        try:
            await _follow(cluster, patterns, namespaces, changed, known)
            pause = pacing.ended(clock() - started)
        except ApiError as error:
            if error.status != 403 and not known.is_set():
                # No namespace is known yet, so there is nothing to keep serving: the caller reports it and tries again.
                raise
            if error.status == 403:
                note("namespaces", f"Namespaces can't be watched, so only {sorted(exact)} are served: {error}")
                known.set()
                if not exact <= namespaces or not namespaces:
                    namespaces.update(exact)
                    changed.set()
            elif pacing.failures == 1:
                note("namespaces", f"Namespaces can't be watched; the known ones are still served: {error}")
            pause = pacing.failed(clock() - started)
        await asyncio.sleep(pause)


async def _follow(
    cluster: Watchable,
    patterns: frozenset[str],
    namespaces: set[str | None],
    changed: asyncio.Event,
    known: asyncio.Event,
) -> None:
    listed: set[str] = set()
    async for batch in resumable_watch(cluster, WatchScope(_NAMESPACES)):
        if batch is Mark.BEGIN_LIST:
            listed = set()
        elif batch is Mark.END_LIST:
            if namespaces != listed or not known.is_set():
                namespaces.clear()
                namespaces.update(listed)
                known.set()
                changed.set()
        elif not isinstance(batch, Mark):
            for type_, raw in batch:
                name = str(metadata(raw).get("name") or "")
                is_meant = any(namespace_patterns.matches(name, pattern) for pattern in patterns)
                if type_ == "LISTED" and is_meant:
                    listed.add(name)
                elif type_ == "DELETED" and name in namespaces:
                    namespaces.discard(name)
                    changed.set()
                elif type_ in ("ADDED", "MODIFIED") and is_meant and name not in namespaces:
                    namespaces.add(name)
                    changed.set()
