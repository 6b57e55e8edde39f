"""Keep a ConfigMap, a Service, a Deployment and a status for each object, with opkit."""

import asyncio
import os
from typing import Any

import opkit
from benchmarks.peers.children import children_of
from benchmarks.peers.observing import observe

_DELAY = int(os.environ["BENCHMARK_DELAY_MS"]) / 1000

opkit.use_defaults("0.4")  # so that a baseline of 0.6.0 does the same work


@opkit.startup()
def configure(settings: opkit.Settings) -> None:
    settings.name = "opkit"
    settings.parallel.limit = int(os.environ["BENCHMARK_PARALLEL"])


@opkit.reconcile("example.com", "v1", "widgets", owns=["configmaps", "services", "deployments.apps"])
async def reconcile(name: Any, meta: Any, spec: Any, patch: opkit.Patch, cluster: opkit.Cluster) -> None:
    if _DELAY:
        observe(name)
        await asyncio.sleep(_DELAY)
    await cluster.sync(children_of(name, spec))
    patch.status["observedGeneration"] = meta["generation"]
    if not _DELAY:
        observe(name)
