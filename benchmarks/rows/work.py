"""
Measure operators that write a ConfigMap and a status for each object.

The first phase lasts from process start until all existing objects are finished. The second lasts from the first spec
change until all are finished again. An object is finished when its status, the second write, has its generation. The
benchmark watches for that itself, because most frameworks write the status after the handler returns. Each operator
reconciles ten objects at a time, has no client rate limit, and gets a new namespace in each round.
"""

import asyncio
import contextlib
import tempfile
import time
from collections.abc import AsyncGenerator
from pathlib import Path
from typing import Any

from benchmarks.measures import Goal, Row
from benchmarks.operators import IDLE, OPERATORS, Command, commands_of
from benchmarks.options import Options
from benchmarks.process import PeerFailed, running
from benchmarks.server import Server

_GOALS = (
    Goal("changes, cpu", 1.1, "controller-runtime"),
    Goal("changes, cpu", 0.35, "kopf"),
    Goal("start, wall", 1.15, "controller-runtime"),
    Goal("changes, wall", 1.15, "controller-runtime"),
    Goal("memory", 65),
)

_PARALLEL = 10

# Seconds: kopf ends its workers five seconds after their last event.
_KOPF_REST = 7


async def measure(options: Options) -> Row:
    objects = options.size(200, 1_000, options.objects)
    row = Row("work", f"{objects:,} objects, each with a ConfigMap and a status to write", _GOALS)
    with tempfile.TemporaryDirectory(prefix="opkit-benchmarks-") as folder:
        commands = await commands_of(options.chosen(*OPERATORS[1:]), Path(folder), row)
        revisions = options.revisions(commands["opkit"])
        for peer, command in revisions.items():
            # An unrecorded round compiles the libraries that are imported lazily.
            await _measure_one(options, Row(row.name, "warm-up"), peer, command, 1)
        commands |= revisions
        peers = list(commands)
        for _ in range(options.size(2, 3, options.rounds)):
            for peer in peers:
                await _measure_one(options, row, peer, commands[peer], objects)
            peers.append(peers.pop(0))
    return row


async def _measure_one(options: Options, row: Row, peer: str, command: Command, objects: int) -> None:
    server = await options.target.apart()
    await server.grow(objects)
    async with running(
        peer,
        server.kubeconfig,
        "",
        profile=options.profile_of(row.name, peer),
        command=(*command, server.namespace),
        variables={"BENCHMARK_PARALLEL": str(_PARALLEL)},
    ) as process:
        ended = await process.until(finished(server.watch(), objects, generation=1))
        row.add(peer, "start, wall", "s", ended - process.started)
        row.add(peer, "start, cpu", "s", process.cpu())
        await check_config_maps(peer, server)

        # Start watching first, so that the initial list is not part of the measurement.
        last = asyncio.create_task(finished(server.watch(), objects, generation=2))
        if peer == "kopf":
            await asyncio.sleep(_KOPF_REST)
        before, began = await process.at_rest(IDLE), time.monotonic()
        await server.change_each(server.respecify)
        ended = await process.until(last)
        row.add(peer, "changes, wall", "s", ended - began)
        row.add(peer, "changes, cpu", "s", process.cpu() - before)
        row.add(peer, "memory", "MB", process.memory())
        await check_config_maps(peer, server)


async def finished(bodies: AsyncGenerator[dict[str, Any]], objects: int, generation: int) -> float:
    """Wait until this many objects have a status for the generation, and return the time."""
    done = set()
    async with contextlib.aclosing(bodies):
        async for body in bodies:
            if body.get("status", {}).get("observedGeneration") == generation:
                done.add(body["metadata"]["name"])
                if len(done) == objects:
                    return time.monotonic()
    raise RuntimeError("the watch has ended")


async def check_config_maps(peer: str, server: Server) -> None:
    """Raise `PeerFailed` unless each object's ConfigMap matches its spec."""
    children = await server.objects("configmaps")
    wanted = {name: str(widget["spec"]["n"]) for name, widget in (await server.objects("widgets")).items()}
    wrong = [name for name, n in wanted.items() if children.get(name, {}).get("data", {}).get("n") != n]
    if wrong:
        raise PeerFailed(f"{peer} left {len(wrong)} objects without the right ConfigMap")
