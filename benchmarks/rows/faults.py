"""
Measure the fault search over a test that creates, updates and deletes a Database of `samples/database`.

pytest runs on one core, and loads this module as a plugin, which reads the memory after each run of the test.
"""

import asyncio
import gc
import itertools
import json
import os
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import Any

from benchmarks.measures import Goal, Row
from benchmarks.options import Options
from benchmarks.process import environment

_GOALS = (Goal("wall", 30), Goal("memory growth per run", 10))

_ROOT = Path(__file__).parents[2]
_TEST = "samples/database/test_handlers.py::test_it_is_created_updated_and_deleted"
_PEER = "the test alone"
_OUTPUT = "OPKIT_BENCHMARK_OUTPUT"

# Memory is read after every so many runs, because the garbage collection before it takes time.
_EVERY = 20

_runs = 0
_readings: list[tuple[int, int, int]] = []


async def measure(options: Options) -> Row:
    row = Row("faults", "the fault search over one test, with the start of pytest", _GOALS)
    await asyncio.to_thread(_pytest, "--without-search")  # compiles the bytecode
    for _ in range(options.size(1, 3, options.rounds)):
        seconds, readings = await asyncio.to_thread(_pytest)
        row.add("opkit", "wall", "s", seconds)
        # The first runs fill caches, and import modules.
        first, _, threads_before = readings[1]
        last, after, threads = readings[-1]
        # A leak shows in each interval. A new peak of uncollected garbage, which the allocator keeps, shows in one.
        growth = statistics.median(later[1] - earlier[1] for earlier, later in itertools.pairwise(readings[1:]))
        row.add("opkit", "memory", "MB", after / 1e6)
        row.add("opkit", "memory growth per run", "kB", growth / 1e3 / _EVERY)
        row.add("opkit", "threads left over", "", threads - threads_before)
        seconds, _ = await asyncio.to_thread(_pytest, "--without-search")
        row.add(_PEER, "wall", "s", seconds)
    row.notes.append(f"Memory growth is the median over intervals of {_EVERY} runs, from run {first} to run {last}.")
    return row


def _pytest(*arguments: str) -> tuple[float, list[list[int]]]:
    """Run the test, and return the wall time and the readings."""
    core = {min(os.sched_getaffinity(0))}
    with tempfile.TemporaryDirectory() as folder:
        output, started = Path(folder, "readings.json"), time.monotonic()
        subprocess.run(
            [sys.executable, "-m", "pytest", "-q", "-p", __name__, _TEST, *arguments],
            check=True,
            cwd=_ROOT,
            env={**environment(), _OUTPUT: str(output)},
            stdout=subprocess.DEVNULL,
            preexec_fn=lambda: os.sched_setaffinity(0, core),
        )
        return time.monotonic() - started, json.loads(output.read_text())


def pytest_addoption(parser: Any) -> None:
    parser.addoption("--without-search", action="store_true")


def pytest_itemcollected(item: Any) -> None:
    if item.config.getoption("--without-search"):
        item.own_markers.clear()


def pytest_fixture_post_finalizer(fixturedef: Any) -> None:
    global _runs
    if fixturedef.argname == "event_injector":
        _runs += 1
        if _runs % _EVERY == 0:
            gc.collect()
            resident = int(Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")
            _readings.append((_runs, resident, threading.active_count()))


def pytest_unconfigure() -> None:
    Path(os.environ[_OUTPUT]).write_text(json.dumps(_readings))
