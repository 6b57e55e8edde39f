"""Measure how long a status API request blocks the event loop, with many objects."""

import asyncio
import logging
import time
from typing import Any

import aiohttp

import opkit
from benchmarks.measures import Goal, Row
from benchmarks.memory_cluster import MemoryCluster, operating
from benchmarks.options import Options
from opkit._cli import collect_rarely
from opkit._endpoints.dashboard.routes import route_group
from opkit._endpoints.server.address import LOOPBACK, Address
from opkit._endpoints.server.listeners import group_by_address, opened
from opkit._endpoints.server.routes import HttpEndpoint
from opkit._endpoints.status.authentication import Authenticator
from opkit._endpoints.status.state import OperatorStatus
from opkit.settings import Settings

_SLOWEST = "the slowest request"

# The requests that cover all objects, and those that the web UI sends most often.
_PATHS = (
    "overview",
    "failures",
    "objects",
    "objects?limit=1000",
    "objects?state=scheduled&limit=1000",
    "objects?q=no-such",
    "objects?limit=100&total=1",
    "objects?q=w1&limit=100&total=1",
    "objects?state=terminating",
    "objects/widgets/-/no-such",
)


async def measure(options: Options) -> Row:
    collect_rarely()
    count = options.size(50_000, 100_000, options.objects)
    goals = [Goal("overview", 5.0), Goal(_SLOWEST, 20.0)]
    row = Row("page", f"CPU of the longest event loop iteration during a request, with {count:,} objects", goals)
    async with operating(_registry(), cluster := MemoryCluster("widgets"), _settings()) as operator:
        for number in range(count):
            cluster.add("widgets", f"w{number}")
        endpoint = HttpEndpoint("--ui", Address(LOOPBACK, 0), route_group(OperatorStatus(operator), Authenticator()))
        async with (
            opened(group_by_address([endpoint])) as (address,),
            aiohttp.ClientSession(f"http://{address}/api/v1/") as session,
        ):
            await _settled(session, count)
            for _ in range(options.size(5, 9, options.rounds)):
                turns = {path: await _longest_turn(session, path) for path in _PATHS}
                for path, seconds in turns.items():
                    row.add("opkit", path, "ms", seconds * 1000)
                row.add("opkit", _SLOWEST, "ms", max(turns.values()) * 1000)
    return row


def _registry() -> opkit.Registry:
    registry = opkit.Registry()

    async def reconcile(name: str) -> None:
        if name.endswith(("1", "3")):
            raise ValueError(f"{name} has no price")

    opkit.reconcile("example.com", "v1", "widgets", registry=registry)(reconcile)
    return registry


def _settings() -> Settings:
    """Disable retries, logs and Events for failures, so that only the requests are measured."""
    logging.getLogger("opkit.objects").setLevel(logging.CRITICAL)
    settings = Settings(retry=opkit.Retry(initial=3600, maximum=3600))
    settings.events.failures = False
    return settings


async def _settled(session: aiohttp.ClientSession, count: int) -> None:
    """Wait until every object has been reconciled."""
    while True:
        (one,) = (await _get_json(session, "overview"))["controllers"]
        if (one["objects"], one["scheduled"]) == (count, count):
            return
        await asyncio.sleep(1)


async def _get_json(session: aiohttp.ClientSession, path: str) -> Any:
    async with session.get(path) as answer:
        return await answer.json()


async def _longest_turn(session: aiohttp.ClientSession, path: str) -> float:
    """Return the CPU seconds of the longest event loop iteration during a request."""
    await asyncio.sleep(0.6)  # responses are cached for half a second
    longest = 0.0

    async def watch() -> None:
        nonlocal longest
        while True:
            # CPU time, because other processes may preempt this one.
            begin = time.thread_time()
            await asyncio.sleep(0)
            longest = max(longest, time.thread_time() - begin)

    watching = asyncio.create_task(watch())
    async with session.get(path) as answer:
        await answer.read()
    watching.cancel()
    return longest
