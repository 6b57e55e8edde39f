"""
Measure a run that changes nothing, for the examples of samples/webapp and samples/database.

Each round starts a process for each peer, in alternating order. `benchmarks.simulated.meter` defines the CPU time.
Both peers run the baseline's samples, because the current ones may need newer features. opkit also runs the current
ones, which may do more.
"""

import importlib.util
import sys
from pathlib import Path

from benchmarks.measures import Goal, Row
from benchmarks.options import Options
from benchmarks.process import ROOT, result_of


async def measure(options: Options) -> Row:
    runs = options.size(100, 500, options.changes)
    row = Row("samples", f"the mean of {runs:,} runs that change nothing")
    commands = options.revisions((sys.executable, "-m", "benchmarks.simulated.sample"))
    samples = ["webapp"]
    if importlib.util.find_spec("kubernetes"):
        samples.append("database")
    else:
        row.notes.append("without samples/database: it needs the package kubernetes")
    cases: list[tuple[str, str, Path]] = []
    for sample in samples:
        cases.append(("opkit", sample, ROOT / "samples" / sample))
        if (baseline := options.baseline) is not None:
            cases += [(peer, f"baseline's {sample}", baseline.folder / "samples" / sample) for peer in commands]
            row.goals += (Goal(f"baseline's {sample}, cpu", 1.0, baseline.name),)
    for _ in range(options.size(2, 5, options.rounds)):
        for peer, title, folder in cases:
            costs = await result_of(*commands[peer], str(folder), str(runs))
            row.add(peer, f"{title}, cpu", "ms", costs["cpu"] * 1000)
            row.add(peer, f"{title}, requests", "", costs["requests"])
        cases.reverse()
    return row
