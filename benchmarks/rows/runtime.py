"""Measure the runtime's CPU for each object and while idle, on an in-memory cluster without HTTP."""

import asyncio
import time
from collections.abc import Callable
from typing import Any

import opkit
from benchmarks.measures import Row
from benchmarks.memory_cluster import MemoryCluster, operating
from benchmarks.options import Options
from opkit._cli import collect_rarely
from opkit._endpoints.metrics.samples import read
from opkit.settings import Settings

# Seconds of idle time to measure.
_IDLE = 8.0


async def measure(options: Options) -> Row:
    collect_rarely()
    largest = options.size(10_000, 100_000, options.objects)
    row = Row("runtime", f"opkit's own cost of an object, up to {largest:,} of them")
    for size in (largest // 100, largest // 10, largest):
        cost, idle, scrape = await _costs(size)
        row.add("opkit", f"CPU of an object, {size:,} objects", "us", cost * 1e6)
        row.add("opkit", f"loop held by a scrape, {size:,} objects", "ms", scrape * 1e3)
        row.add("opkit", f"idle, {size:,} objects", "% of a core", idle * 100)
    return row


async def _costs(count: int) -> tuple[float, float, float]:
    """
    Return the CPU seconds for each object, the idle share of a core, and the seconds that a scrape blocks the loop.
    """
    registry, cluster, runs = opkit.Registry(), MemoryCluster("widgets"), 0
    done = asyncio.Event()

    @opkit.reconcile("example.com", "v1", "widgets", registry=registry)
    async def nothing() -> None:
        nonlocal runs
        runs += 1
        if runs == count:
            done.set()

    async with operating(registry, cluster, Settings()) as operator:
        for number in range(count):
            cluster.add("widgets", f"w{number}")
        begin = time.process_time()
        await done.wait()
        used = time.process_time() - begin
        begin = time.process_time()
        await asyncio.sleep(_IDLE)
        idle = (time.process_time() - begin) / _IDLE
        return used / count, idle, min(_time_of(read, operator) for _ in range(5))


def _time_of(function: Callable[..., Any], *arguments: Any) -> float:
    begin = time.perf_counter()
    function(*arguments)
    return time.perf_counter() - begin
