"""
Measure `check_schema` on `samples/webapp`, against the same number of plain injector tests.

Each measurement runs this module in a new process.
"""

import asyncio
import json
import resource
import subprocess
import sys
import time
import warnings
from pathlib import Path
from typing import Any

import yaml

from benchmarks.measures import Goal, Row
from benchmarks.options import Options
from benchmarks.process import environment

_GOALS = (Goal("CPU", 10), Goal("memory growth per variant", 10))

_ROOT = Path(__file__).parents[2]
_SAMPLE = _ROOT / "samples/webapp"
_PEER = "a plain test for each variant"


async def measure(options: Options) -> Row:
    row = Row("schema", "check_schema on samples/webapp", _GOALS)
    few = options.size(10, 40, None)
    many = options.size(20, 200, None)
    for _ in range(options.size(1, 3, options.rounds)):
        sample = await asyncio.to_thread(_in_new_process, 0)
        row.add("opkit", "CPU", "s", sample["cpu"])
        row.add(_PEER, "CPU", "s", sample["peer_cpu"])
        small = await asyncio.to_thread(_in_new_process, few)
        large = await asyncio.to_thread(_in_new_process, many)
        row.add("opkit", "memory", "MB", large["memory"] / 1e6)
        row.add("opkit", "memory growth per variant", "kB", (large["memory"] - small["memory"]) / 1e3 / (many - few))
    row.notes.append(f"The sample has {sample['variants']:g} variants. Memory is the peak, for {few} and {many}.")
    return row


def _in_new_process(limit: int) -> dict[str, float]:
    command = [sys.executable, "-m", __name__, str(limit)]
    done = subprocess.run(command, check=True, cwd=_ROOT, env=environment(), stdout=subprocess.PIPE)
    figures: dict[str, float] = json.loads(done.stdout)
    return figures


def _check(limit: int) -> dict[str, float]:
    """Check the sample as it is, or with a limit, that many variants of a CRD with more images to choose from."""
    from opkit.testing import FakeEventInjector

    example = yaml.safe_load((_SAMPLE / "manifests/webapp.yaml").read_text())
    crd = yaml.safe_load((_SAMPLE / "manifests/crd.yaml").read_text())
    with FakeEventInjector(_SAMPLE / "handlers.py") as op, warnings.catch_warnings(action="ignore"):
        if limit:
            spec: Any = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
            images = [example["spec"]["image"], *(f"nginx:{number}" for number in range(200))]
            spec["properties"]["image"]["enum"] = images
            op.apply(crd)
        started = time.process_time()
        report = op.check_schema(example, limit=limit or 200)
        cpu = time.process_time() - started
    memory = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024
    variants = int(report.partition(" variants")[0].split()[-1])

    started = time.process_time()
    for _ in range(0 if limit else variants):
        with FakeEventInjector(_SAMPLE / "handlers.py") as op:
            web = op.add(example)
            op.drain()
            op.make_ready(("deployments", web.name))
            op.delete(web)
            op.settle()
    return {"cpu": cpu, "peer_cpu": time.process_time() - started, "memory": memory, "variants": variants}


if __name__ == "__main__":
    json.dump(_check(int(sys.argv[1])), sys.stdout)
