"""Measure the in-memory work queue by itself, with up to a million requests."""

import asyncio
import gc
import random
import time
import tracemalloc
from collections.abc import Callable

from benchmarks.measures import Goal, Row
from benchmarks.options import Options
from opkit._cli import collect_rarely
from opkit._core.reconcile.triggers import Trigger
from opkit._workqueue.queue import InMemoryQueue
from opkit._workqueue.requests import Request

_GOALS = (
    Goal("add", 200_000, at_least=True),
    Goal("merge", 200_000, at_least=True),
    Goal("take", 200_000, at_least=True),
    Goal("memory of a request", 400),
)
_MODIFIED = frozenset({Trigger.MODIFIED})


async def measure(options: Options) -> Row:
    count = options.size(200_000, 1_000_000, options.objects)
    row = Row("queue", f"{count:,} waiting requests", _GOALS)
    keys = [f"{number:08x}-0000-4000-8000-{number:012x}" for number in range(count)]
    collect_rarely()
    dice = random.Random(1)
    for _ in range(options.size(2, 5, options.rounds)):
        await asyncio.to_thread(_measure_rates, row, keys, list(map(float, range(count))), "")
        # The worst case: random due times defeat the CPU cache.
        await asyncio.to_thread(_measure_rates, row, keys, [dice.random() for _ in keys], ", due in disorder")
    row.add("opkit", "memory of a request", "bytes", _memory(keys))
    return row


def _measure_rates(row: Row, keys: list[str], dues: list[float], order: str) -> None:
    queue = InMemoryQueue()
    gc.collect()

    def add() -> None:
        for key, due in zip(keys, dues, strict=True):
            queue.add(Request(key, due, _MODIFIED))

    def merge() -> None:
        for key, due in zip(keys, dues, strict=True):
            queue.add(Request(key, due + 1.0, _MODIFIED))

    def take() -> None:
        while queue.take(len(keys)) is not None:
            pass

    for step in (add, merge, take):
        row.add("opkit", f"{step.__name__}{order}", "/s", len(keys) / _seconds(step))


def _seconds(step: Callable[[], None]) -> float:
    started = time.process_time()
    step()
    return time.process_time() - started


def _memory(keys: list[str]) -> float:
    """Return the bytes of each queued request, without its key, which the cache owns."""
    gc.collect()
    tracemalloc.start()
    try:
        queue = InMemoryQueue()
        for number, key in enumerate(keys):
            queue.add(Request(key, float(number), _MODIFIED))
        return tracemalloc.get_traced_memory()[0] / len(keys)
    finally:
        tracemalloc.stop()
