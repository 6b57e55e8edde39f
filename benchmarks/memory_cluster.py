"""Provide a read-only, in-memory cluster without latency."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, AsyncIterator
from typing import Any

import opkit
from benchmarks.server import widget
from opkit._core.api.protocol import Batch, Mark, Topology, WatchScope
from opkit._core.api.resource import Resource
from opkit.settings import Settings


class MemoryCluster:
    """Implement the part of the cluster protocol that a read-only operator uses."""

    def __init__(self, *plurals: str) -> None:
        self._resources = frozenset(
            Resource("example.com", "v1", plural, kind=plural.title(), verbs=frozenset({"list", "watch"}))
            for plural in plurals
        )
        self._events: dict[str, asyncio.Queue[Batch]] = {plural: asyncio.Queue() for plural in plurals}
        self._watching: set[str] = set()
        self._all_watched = asyncio.Event()
        self._count = 0

    def add(self, plural: str, name: str, spec: dict[str, Any] | None = None) -> dict[str, Any]:
        """Send the watch event for a new object, and return its body."""
        self._count += 1
        body = widget(name)
        if spec is not None:
            body["spec"] = spec
        body["metadata"] |= {
            "namespace": "default",
            "uid": f"{plural}-{name}",
            "resourceVersion": str(self._count),
            "generation": 1,
        }
        self._events[plural].put_nowait([("ADDED", body)])
        return body

    async def watched(self) -> None:
        """Wait until all resources are watched."""
        await self._all_watched.wait()

    async def watch(
        self,
        scope: WatchScope,
        *,
        since: str | None = None,
        cached: bool = False,
        inactivity_timeout: float | None = None,
    ) -> AsyncGenerator[Batch]:
        yield Mark.BEGIN_LIST
        yield Mark.END_LIST
        yield [("BOOKMARK", {"metadata": {"resourceVersion": "0"}})]
        self._watching.add(scope.resource.plural)
        if len(self._watching) == len(self._resources):
            self._all_watched.set()
        while True:
            yield await self._events[scope.resource.plural].get()

    async def topology(self, *_: Any) -> AsyncGenerator[Topology]:
        yield Topology(self._resources, frozenset({None}))
        await asyncio.Event().wait()


@contextlib.asynccontextmanager
async def operating(
    registry: opkit.Registry, cluster: MemoryCluster, settings: Settings
) -> AsyncIterator[opkit.Operator]:
    """Run an operator for the duration of the block, which starts once it watches all resources."""
    operator = opkit.Operator(registry=registry, cluster=cluster, settings=settings)
    task = asyncio.create_task(operator.run())
    try:
        await cluster.watched()
        yield operator
    finally:
        operator.stop()
        await task
