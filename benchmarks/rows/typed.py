"""Measure the extra CPU of models: a spec with ten fields in a handler's run, and a Pod of the `kubernetes` client."""

import asyncio
import time
from collections.abc import Callable, Coroutine
from typing import Any

from pydantic import BaseModel

import opkit
from benchmarks.measures import Goal, Row
from benchmarks.memory_cluster import MemoryCluster, operating
from benchmarks.options import Options
from benchmarks.rows import typed_reads
from opkit._cli import collect_rarely
from opkit.settings import Settings


class Port(BaseModel):
    name: str
    port: int = 80


class Spec(BaseModel):
    image: str
    replicas: int = 1
    paused: bool = False
    command: list[str] = []
    env: dict[str, str] = {}
    ratio: float = 1.0
    revisions: int = 10
    host: str = ""
    note: str | None = None
    ports: list[Port] = []


_SPEC = {
    "image": "nginx:stable",
    "replicas": 2,
    "paused": False,
    "command": ["serve", "--all"],
    "env": {"A": "1"},
    "ratio": 0.5,
    "revisions": 3,
    "host": "example.com",
    "note": "x",
    "ports": [{"name": "web", "port": 8080}],
}


async def measure(options: Options) -> Row:
    collect_rarely()
    count = options.size(5_000, 20_000, options.objects)
    row = Row("typed", f"models in place of dicts, {count:,} runs", [Goal("more for a run", 25.0)])
    for _ in range(options.size(5, 9, options.rounds)):
        # Back to back, so that a slow period affects both.
        plain, typed = await _cost(_plain, count), await _cost(_typed, count)
        row.add("a dict", "CPU of a run", "us", plain * 1e6)
        row.add("opkit", "CPU of a run", "us", typed * 1e6)
        row.add("opkit", "more for a run", "us", (typed - plain) * 1e6)
        typed_reads.add_round(row, max(count // 20, 1))
    return row


Handler = Callable[..., Coroutine[Any, Any, None]]


def _plain(ended: Callable[[], None]) -> Handler:
    async def reconcile(spec: dict[str, Any]) -> None:
        ended()

    return reconcile


def _typed(ended: Callable[[], None]) -> Handler:
    async def reconcile(spec: Spec) -> None:
        ended()

    return reconcile


async def _cost(make: Callable[[Callable[[], None]], Handler], count: int) -> float:
    """Return the CPU seconds for each object, from its event to the end of its run."""
    registry, cluster, done, runs = opkit.Registry(), MemoryCluster("widgets"), asyncio.Event(), 0

    def ended() -> None:
        nonlocal runs
        runs += 1
        if runs == count:
            done.set()

    opkit.reconcile("example.com", "v1", "widgets", registry=registry)(make(ended))
    async with operating(registry, cluster, Settings()):
        for number in range(count):
            cluster.add("widgets", f"w{number}", _SPEC)
        begin = time.process_time()
        await done.wait()
        return (time.process_time() - begin) / count
