"""
Compare other ways to write opkit's `steady` operator with the plain one.

    typed   pydantic models for the spec and the status
    def     a synchronous handler
    any     `owns="*"`

Each ratio is a variant's cost of the status or spec changes of `steady`, divided by the plain operator's in the same
round. The calls are counted once, in another process, because counting takes CPU.
"""

import tempfile
from collections.abc import Mapping
from pathlib import Path

from benchmarks.converging import NEEDS_SERVER, changed, check, converge, operating, settled
from benchmarks.counts import Counting
from benchmarks.measures import Goal, Row
from benchmarks.operators import Command, python_command
from benchmarks.options import Options
from benchmarks.server import Server, serving
from opkit.testing._servers.kube import assets_from_environment

_PLAIN = "plain"
_OPERATORS = {_PLAIN: "steady", "typed": "steady_typed", "def": "steady_def", "any": "steady_any"}
_SITUATIONS = ("status", "spec")

_GOALS = tuple(
    Goal(f"{variant}, {situation}, {quantity} ratio", 1.15)
    for quantity in ("calls", "cpu")
    for situation in _SITUATIONS
    for variant in _OPERATORS
    if variant != _PLAIN
)

Costs = Mapping[tuple[str, str], Mapping[str, float]]
"""The cost for each object, by peer and variant, and then by situation."""


async def measure(options: Options) -> Row:
    objects = options.size(200, 1_000, options.objects)
    row = Row("variants", f"other ways to write the steady operator, with {objects:,} objects", _GOALS)
    if assets_from_environment() is None:
        row.notes.append(NEEDS_SERVER)
        return row
    commands = {
        (peer, variant): command
        for variant, operator in _OPERATORS.items()
        for peer, command in options.revisions(python_command("opkit", operator)).items()
    }
    with tempfile.TemporaryDirectory(prefix="opkit-benchmarks-") as folder:
        async with serving() as root:
            servers = {key: await root.apart() for key in commands}
            counts = {}
            for key, server in servers.items():
                await converge(" ".join(key), commands[key], server, objects)
                found = await Counting(Path(folder)).steady(" ".join(key), commands[key], server)
                counts[key] = {situation: calls.total() / objects for situation, calls in found.items()}
            _add(row, "calls", "", counts)
            order = list(commands)
            for _ in range(options.size(2, 3, options.rounds)):
                _add(row, "cpu", "us", {key: await _cpu(" ".join(key), commands[key], servers[key]) for key in order})
                order.append(order.pop(0))
    return row


async def _cpu(peer: str, command: Command, server: Server) -> dict[str, float]:
    """Return the microseconds of CPU for each change, by situation."""
    costs = {}
    async with operating(peer, command, server) as process:
        await settled(process, server.count)
        for situation, write in server.situations.items():
            before = process.cpu()
            await changed(process, server, write)
            costs[situation] = (process.cpu() - before) / server.count * 1e6
    await check(peer, server)
    return costs


def _add(row: Row, quantity: str, unit: str, costs: Costs) -> None:
    """Add the costs of the plain operator, and the ratios of the variants."""
    for situation in _SITUATIONS:
        for (peer, variant), cost in costs.items():
            plain = costs[peer, _PLAIN][situation]
            if variant == _PLAIN:
                row.add(peer, f"{variant}, {situation}, {quantity}", unit, plain)
            else:
                row.add(peer, f"{variant}, {situation}, {quantity} ratio", "", cost[situation] / plain)
