"""
Measure operators whose objects have converged, each with a ConfigMap, a Service and a Deployment.

    restart   the operator starts, and nothing has changed
    status    the status of each Deployment changes
    spec      each spec changes in a field that affects only the ConfigMap
    late      an object is created during startup, while each run also sleeps

Each of the first three lasts from process start or the first change until every object has had a run and the operator
is idle. Wall time ends with the last run, including duplicates. Server CPU is that of kube-apiserver and etcd, and
includes the benchmark's own changes; requests do not. `late` counts the runs that start between the response to the
create request and the new object's run, once for each peer. Memory is the peak since the process started, so that
of `spec` covers all three situations.

The benchmark starts its own server. Each peer has a namespace, and all converge before the first round, so that every
measurement sees the same number of objects. The order of the peers rotates.
"""

import contextlib
import dataclasses
import tempfile
import time
from pathlib import Path

from benchmarks.converging import NEEDS_SERVER, PARALLEL, changed, check, converge, is_observed, operating, settled
from benchmarks.measures import Goal, Row
from benchmarks.operators import CREATE_OR_UPDATE, Command, commands_of
from benchmarks.options import Options
from benchmarks.peers.children import RESOURCES
from benchmarks.process import Process, cpu_of
from benchmarks.server import Server, serving
from benchmarks.usage import requests_in
from opkit.testing._servers.kube import assets_from_environment

_FULL = 2_000

# Long enough that few runs start while the new object's watch event is on its way.
_DELAY_MS = 50

_LATE = "late"


def _goals(objects: int) -> tuple[Goal, ...]:
    return (
        Goal("restart, child writes", 0),
        Goal("status, child writes", 0),
        Goal("spec, child writes", objects),
        Goal("late, runs ahead", 2 * PARALLEL),
        Goal("restart, wall", 0.3, "controller-runtime"),
        Goal("restart, total cpu", 0.3, "controller-runtime"),
        Goal("restart, operator cpu", 1.1, CREATE_OR_UPDATE),
        Goal("status, operator cpu", 0.9, CREATE_OR_UPDATE),
        Goal("spec, operator cpu", 1.0, CREATE_OR_UPDATE),
        Goal("restart, memory", 1.0, CREATE_OR_UPDATE),
        Goal("spec, memory", 1.0, CREATE_OR_UPDATE),
    )


async def measure(options: Options) -> Row:
    objects = options.size(200, _FULL, options.objects)
    row = Row("steady", f"{objects:,} converged objects, each with three children", _goals(objects))
    if assets_from_environment() is None:
        row.notes.append(NEEDS_SERVER)
        return row
    if objects < _FULL:
        row.notes.append(f"the goals for wall time, CPU and memory apply to {_FULL:,} objects (--full)")
    with tempfile.TemporaryDirectory(prefix="opkit-benchmarks-") as folder:
        commands = await commands_of(options.chosen("controller-runtime", CREATE_OR_UPDATE, "JOSDK"), Path(folder), row)
        commands |= options.revisions(commands["opkit"])
        async with serving() as root:
            began = time.monotonic()
            servers = {peer: await root.apart() for peer in commands}
            for peer, server in servers.items():
                await converge(peer, commands[peer], server, objects)
            row.notes.append(f"set-up took {time.monotonic() - began:.0f} s")
            peers = list(commands)
            for peer in peers:
                await _measure_late(row, peer, commands[peer], servers[peer])
            for _ in range(options.size(2, 3, options.rounds)):
                for peer in peers:
                    await _measure_steady(options, row, peer, commands[peer], servers[peer])
                peers.append(peers.pop(0))
    return row


@dataclasses.dataclass(frozen=True)
class _Start:
    """Hold the counters at the start of a situation."""

    requests: int
    writes: int
    server_cpu: float
    operator_cpu: float
    time: float


async def _requests(server: Server) -> tuple[int, int]:
    """Return the number of requests without the benchmark's own, and the number of writes to children."""
    requests, writes = requests_in(await server.metrics())
    return requests - server.sent, writes


def _server_cpu(server: Server) -> float:
    return sum(map(cpu_of, server.pids))


async def _start(server: Server, process: Process | None = None) -> _Start:
    requests, writes = await _requests(server)  # first, because serving the metrics takes CPU
    return _Start(requests, writes, _server_cpu(server), process.cpu() if process else 0.0, time.monotonic())


async def _measure_steady(options: Options, row: Row, peer: str, command: Command, server: Server) -> None:
    """Measure the first three situations of a round, with one process."""
    start = await _start(server)
    async with operating(peer, command, server, profile=options.profile_of(row.name, peer)) as process:
        runs = await settled(process, server.count)
        await _record(row, "restart", process, server, dataclasses.replace(start, time=process.started), runs)
        for situation, write in server.situations.items():
            start = await _start(server, process)
            await _record(row, situation, process, server, start, await changed(process, server, write))
    await check(peer, server)


async def _record(row: Row, situation: str, process: Process, server: Server, start: _Start, runs: list[float]) -> None:
    """Add the figures of a situation that has just ended. `runs` are the times of its runs."""
    operator_cpu, server_cpu = process.cpu() - start.operator_cpu, _server_cpu(server) - start.server_cpu
    requests, writes = await _requests(server)
    for quantity, unit, value in (
        ("runs", "", len(runs)),
        ("requests", "", requests - start.requests),
        ("child writes", "", writes - start.writes),
        ("wall", "s", max(runs) - start.time),
        ("operator cpu", "s", operator_cpu),
        ("server cpu", "s", server_cpu),
        ("total cpu", "s", operator_cpu + server_cpu),
        ("memory", "MB", process.memory()),
    ):
        row.add(process.name, f"{situation}, {quantity}", unit, value)


async def _measure_late(row: Row, peer: str, command: Command, server: Server) -> None:
    """Create an object once the first run has begun, count the runs ahead of it, and remove it again."""
    async with operating(peer, command, server, delay_ms=_DELAY_MS) as process:
        await process.report()
        await server.create(_LATE)
        created = time.monotonic()
        ahead = 0
        while (report := await process.report())[0] != _LATE:
            ahead += float(report[1]) > created
        row.add(peer, "late, runs ahead", "", ahead)
        await process.until(_observed(server, _LATE))
    await check(peer, server)
    for resource in ("widgets", *RESOURCES):  # the server has no garbage collector
        await server.delete(resource, _LATE)


async def _observed(server: Server, name: str) -> None:
    """Wait until an object's status has its generation."""
    async with contextlib.aclosing(server.watch()) as bodies:
        async for body in bodies:
            if body["metadata"]["name"] == name and is_observed(body):
                return
