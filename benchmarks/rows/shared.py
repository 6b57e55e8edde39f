"""Compare no-op runs per second with the queue in memory, in PostgreSQL and in Redis."""

import asyncio
import contextlib
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import opkit
from benchmarks.measures import Goal, Row
from benchmarks.memory_cluster import MemoryCluster, operating
from benchmarks.options import Options
from opkit._cli import collect_rarely
from opkit.settings import Settings
from tests.e2e.shared_queue.postgres_server import postgres_server
from tests.e2e.shared_queue.redis_server import redis_server


class _ReadableCluster(MemoryCluster):
    """Keep the objects too, because a run from a shared queue first gets its object."""

    def __init__(self) -> None:
        super().__init__("widgets")
        self.bodies: dict[str, dict[str, Any]] = {}

    async def get(self, resource: object, name: str, namespace: str | None = None) -> dict[str, Any]:
        return self.bodies[name]


async def measure(options: Options) -> Row:
    collect_rarely()
    count = options.size(10_000, 50_000, options.objects)
    row = Row(
        "shared",
        f"from the events of {count:,} new objects to the end of their no-op runs",
        [Goal("PostgreSQL", 3000, at_least=True)],
    )
    with contextlib.ExitStack() as stack:
        postgres = stack.enter_context(postgres_server())
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        redis = stack.enter_context(redis_server(Path(folder)))
        queues: dict[str, Callable[[], Any]] = {
            "in memory": lambda: None,
            "PostgreSQL": lambda: opkit.shared_queue.postgres(postgres.url()),
            "Redis": lambda: opkit.shared_queue.redis(redis.url),
        }
        for turn in range(options.size(3, 5, options.rounds)):
            for name, make in queues.items():
                row.add("opkit", name, "runs/s", await throughput(make(), count, turn))
    return row


async def throughput(queue: Any, count: int, turn: int) -> float:
    """Return the runs per second for this many new objects."""
    registry, cluster, done, runs = opkit.Registry(), _ReadableCluster(), asyncio.Event(), 0

    @opkit.reconcile("example.com", "v1", "widgets", registry=registry)
    async def reconcile(name: str) -> None:
        nonlocal runs
        runs += 1
        if runs == count:
            done.set()

    settings = Settings()
    if queue is not None:
        settings.queue.strategy = queue
    async with operating(registry, cluster, settings):
        begin = time.perf_counter()
        for number in range(count):
            name = f"w{turn}-{number}"  # new names, because the queue still has the previous ones
            cluster.bodies[name] = cluster.add("widgets", name)
        await done.wait()
        return count / (time.perf_counter() - begin)
