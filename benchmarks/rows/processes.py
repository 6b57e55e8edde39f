"""
Compare the throughput of two processes with that of one, for CPU-bound handlers.

On a busy machine, only the CPU time for each object is meaningful, because more processes get a larger share of it.
"""

import sys
from pathlib import Path

from benchmarks.measures import Goal, Row
from benchmarks.options import Options
from benchmarks.process import running

_GOALS = (Goal("rate", 1.6, "one process", at_least=True),)

_RUN = (sys.executable, "-m", "opkit", "run", "-q", "-A", str(Path(__file__).parents[1] / "peers" / "opkit_busy.py"))

_COMMANDS = {
    "opkit": (*_RUN, "--processes", "2", "--lease", "busy", "--lease-namespace", "default"),
    "one process": _RUN,
}


async def measure(options: Options) -> Row:
    objects = options.size(4_000, 20_000, options.objects)
    rounds = options.size(2, 5, options.rounds)
    row = Row("processes", f"{objects:,} existing objects, 2 ms of CPU for each; opkit has two processes", _GOALS)
    await options.target.grow(objects)
    for _ in range(rounds):
        for peer in _COMMANDS:
            await _measure_one(options, row, peer, options.target.total)
    return row


async def _measure_one(options: Options, row: Row, peer: str, objects: int) -> None:
    """Measure from the first handler call to the last, which excludes startup."""
    async with running(peer, options.target.kubeconfig, "each", command=_COMMANDS[peer]) as process:
        moments: dict[str, float] = {}
        before = 0.0
        while len(moments) < objects:
            name, moment = await process.report()
            before = before or process.cpu()
            moments.setdefault(name, float(moment))
        row.add(peer, "cpu", "ms each", (process.cpu() - before) * 1000 / (objects - 1))
        row.add(peer, "rate", "/s", (objects - 1) / (max(moments.values()) - min(moments.values())))
