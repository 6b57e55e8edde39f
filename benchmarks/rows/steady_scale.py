"""
Check that the cost of restarting opkit grows no faster than the number of converged objects.

The operator and the restart are those of `steady`. The sizes are one object, a tenth of the objects, and all of them.
"Per object" divides the whole cost by the objects, so the fixed cost of a process can hide growth. "Marginal" compares
the cost of one more object above the middle size with that below it. Both use the medians of the rounds.

A baseline creates the children, as before an upgrade, and both revisions restart on them in alternating order.
The benchmark fails if a restart writes a child.
"""

import time
from collections.abc import Sequence
from pathlib import Path

from benchmarks.converging import NEEDS_SERVER, check, converge, operating, settled
from benchmarks.measures import Goal, Row
from benchmarks.operators import Command, made
from benchmarks.options import Options
from benchmarks.process import PeerFailed
from benchmarks.server import Server, serving
from benchmarks.usage import requests_in
from opkit.testing._servers.kube import assets_from_environment

_GOALS = (Goal("wall per object, growth", 1.25), Goal("memory per object, growth", 1.25))

# Each quantity's unit, and the unit of a thousandth of it.
_UNITS = {"wall": ("s", "ms"), "cpu": ("s", "ms"), "memory": ("MB", "KB")}


async def measure(options: Options) -> Row:
    largest = max(3, options.size(1_000, 20_000, options.objects))
    sizes = (1, max(2, largest // 10), largest)
    row = Row("steady-scale", f"a restart with {sizes[1]:,} and {largest:,} converged objects", _GOALS)
    if assets_from_environment() is None:
        row.notes.append(NEEDS_SERVER)
        return row
    command = await made("opkit", Path(), "steady")
    commands = options.revisions(command)
    peers = list(commands)
    creator = peers[-1]  # a baseline would remove the marks that only a later revision writes
    setup = 0.0
    async with serving() as root:
        server = await root.apart()
        for size in sizes:
            began = time.monotonic()
            await converge(creator, commands[creator], server, size)
            setup += time.monotonic() - began
            for _ in range(options.size(2, 3, options.rounds)):
                for peer in peers:
                    figures = await _restart(peer, commands[peer], server, options.profile_of(row.name, peer))
                    for quantity, (unit, _) in _UNITS.items():
                        row.add(peer, f"{quantity} at {size:,}", unit, figures[quantity])
                peers.reverse()
            await check("opkit", server)
    medians = {(measure.peer, measure.quantity): measure.spread.median for measure in row.measures}
    for quantity in _UNITS:
        add_growth(row, quantity, sizes, [medians["opkit", f"{quantity} at {size:,}"] for size in sizes])
    if options.baseline is not None:
        for quantity in (f"memory at {size:,}" for size in sizes):
            added = medians["opkit", quantity] - medians[options.baseline.name, quantity]
            row.add("opkit", f"{quantity}, above the baseline", "MB", added)
    row.notes.append(f"set-up took {setup:.0f} s")
    return row


async def _restart(peer: str, command: Command, server: Server, profile: Path | None) -> dict[str, float]:
    """Return the costs of a restart. Raises `PeerFailed` if it writes a child."""
    _, writes_before = requests_in(await server.metrics())
    async with operating(peer, command, server, profile=profile) as process:
        wall = max(await settled(process, server.count)) - process.started
        figures = {"wall": wall, "cpu": process.cpu(), "memory": process.memory()}
    _, writes = requests_in(await server.metrics())
    if writes > writes_before:
        raise PeerFailed(f"{peer} wrote {writes - writes_before} converged children, so restarts can't be compared")
    return figures


def add_growth(row: Row, quantity: str, sizes: Sequence[int], costs: Sequence[float]) -> None:
    """Add the average and the marginal cost of an object at the last two of three sizes, and the growth of each."""
    average = [costs[index] / sizes[index] for index in (1, 2)]
    marginal = [(costs[index] - costs[index - 1]) / (sizes[index] - sizes[index - 1]) for index in (1, 2)]
    for name, (before, after) in ((f"{quantity} per object", average), (f"marginal {quantity}", marginal)):
        for size, cost in zip(sizes[1:], (before, after), strict=True):
            row.add("opkit", f"{name} at {size:,}", _UNITS[quantity][1], cost * 1000)
        if before > 0:  # at small sizes, noise can exceed the marginal cost
            row.add("opkit", f"{name}, growth", "", after / before)
