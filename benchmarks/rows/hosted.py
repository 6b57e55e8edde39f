"""
Measure one unchanged kopf operator under `opkit run` and under `kopf run`.

Start-up lasts until a first object has been created, updated and deleted. Then the same happens to all the others, and
each gets five timer calls. Both commands use the same interpreter, event loop and log level, and a new namespace in
each round. They take turns going first.
"""

import asyncio
import contextlib
import sys
from pathlib import Path

from benchmarks.measures import Goal, Row
from benchmarks.options import Options
from benchmarks.process import running
from benchmarks.rows.work import finished
from benchmarks.server import Server

_GOALS = (Goal("cpu with start-up", 1.15, "kopf"), Goal("cpu without start-up", 1.15, "kopf"))

_OPERATOR = Path(__file__).parents[1] / "peers" / "kopf_hosted.py"

# opkit never uses kopf's peering.
_OPTIONS = {"opkit": (), "kopf": ("--standalone",)}


async def measure(options: Options) -> Row:
    objects = options.size(200, 1_000, options.objects)
    row = Row("hosted", f"{objects:,} objects, created, updated and deleted under kopf handlers", _GOALS)
    peers = options.chosen("kopf")
    for peer in peers:
        await _warm_up(options, peer)
    for number in range(options.size(2, 4, options.rounds)):
        for peer in reversed(peers) if number % 2 else peers:
            await _measure_one(options, row, peer, objects)
    return row


def _command(peer: str, server: Server) -> tuple[str, ...]:
    return (sys.executable, "-m", peer, "run", "-q", *_OPTIONS[peer], str(_OPERATOR), "-n", server.namespace)


async def _warm_up(options: Options, peer: str) -> None:
    """Let a command compile the modules that it imports lazily, so that the first round is like the others."""
    server = await options.target.apart()
    await server.create("first")
    async with running(peer, server.kubeconfig, "", command=_command(peer, server)) as process:
        await process.until(finished(server.watch(), 1, generation=1))


async def _measure_one(options: Options, row: Row, peer: str, objects: int) -> None:
    server = await options.target.apart()
    command, profile = _command(peer, server), options.profile_of(row.name, peer)
    async with running(peer, server.kubeconfig, "", profile=profile, command=command) as process:
        await process.until(_life_cycle(server, ["first"]))
        start = await process.at_rest()
        await process.until(_life_cycle(server, [f"w{number}" for number in range(objects)]))
        total = await process.at_rest()
        row.add(peer, "cpu with start-up", "s", total)
        row.add(peer, "cpu without start-up", "s", total - start)
        row.add(peer, "memory", "MB", process.memory())


async def _life_cycle(server: Server, names: list[str]) -> None:
    """Create, update and delete objects, and wait for the operator after each step."""
    numbers = range(len(names))
    await server.change(numbers, lambda number: server.create(names[number]))
    waiting = set(names)
    async with contextlib.aclosing(server.watch()) as bodies:
        while waiting:
            body = await anext(bodies)
            if body.get("status", {}).keys() >= {"observedGeneration", "ticks"}:
                waiting.discard(body["metadata"]["name"])
    await server.change(numbers, lambda number: server.touch(names[number]))
    await finished(server.watch(), len(names), generation=2)
    await server.change(numbers, lambda number: server.delete("widgets", names[number]))
    while await server.objects("widgets"):  # noqa: ASYNC110  (`watch` does not report deletions as such)
        await asyncio.sleep(0.5)
