"""Run opkit with one referenced Secret for each object. `BENCHMARK_WATCH` has the watch's options as JSON."""

import json
import os

import opkit
from benchmarks.peers.observing import observe

WIDGETS = ("example.com", "v1", "widgets")


@opkit.references(opkit.watch("secrets", **json.loads(os.environ.get("BENCHMARK_WATCH", "{}"))), of=WIDGETS)
def secret(name: str) -> str:
    return name


@opkit.reconcile(*WIDGETS)
async def reconcile(name: str, secondary: opkit.Secondary) -> None:
    secondary("secrets", name)
    observe(name)
