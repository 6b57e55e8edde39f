"""
List the benchmarks. Each is an `async def measure(options) -> Row`.

Modules are imported on demand, because some need optional libraries.
"""

import importlib
from collections.abc import Awaitable, Callable

from benchmarks.measures import Row
from benchmarks.options import Options

Measurement = Callable[[Options], Awaitable[Row]]


def _of(module: str, function: str = "measure") -> Measurement:
    async def measure(options: Options) -> Row:
        found: Measurement = getattr(importlib.import_module(f"benchmarks.rows.{module}"), function)
        return await found(options)

    return measure


ROWS = {
    "start": _of("start"),
    "first": _of("first"),
    "work": _of("work"),
    "hosted": _of("hosted"),
    "steady": _of("steady"),
    "steady-scale": _of("steady_scale"),
    "calls": _of("calls"),
    "variants": _of("variants"),
    "samples": _of("samples"),
    "growth": _of("growth"),
    "live-refused": _of("live", "measure_refused"),
    "live-reconciled": _of("live", "measure_reconciled"),
    "latency": _of("latency"),
    "webhooks": _of("webhooks"),
    "queue": _of("queue"),
    "shared": _of("shared"),
    "idle": _of("idle"),
    "sync": _of("sync"),
    "linear": _of("linear"),
    "memory": _of("memory"),
    "ownership": _of("ownership"),
    "references": _of("secondaries", "measure_references"),
    "selectors": _of("secondaries", "measure_selectors"),
    "unrelated": _of("secondaries", "measure_memory"),
    "runtime": _of("runtime"),
    "typed": _of("typed"),
    "page": _of("page"),
    "processes": _of("processes"),
    "faults": _of("faults"),
    "schema": _of("schema"),
}
