"""Do what `opkit_steady` does, with pydantic models for the spec and the status."""

import os
from typing import Any

from pydantic import BaseModel

import opkit
from benchmarks.peers.children import children_of
from benchmarks.peers.observing import observe


class Variable(BaseModel):
    name: str
    value: str


class WidgetSpec(BaseModel):
    n: int
    image: str
    replicas: int = 1
    env: list[Variable] = []
    text: str = ""


class WidgetStatus(BaseModel):
    observedGeneration: int | None = None


opkit.use_defaults("0.4")  # so that a baseline of 0.6.0 does the same work


@opkit.startup()
def configure(settings: opkit.Settings) -> None:
    settings.name = "opkit"
    settings.parallel.limit = int(os.environ["BENCHMARK_PARALLEL"])


@opkit.reconcile("example.com", "v1", "widgets", owns=["configmaps", "services", "deployments.apps"])
async def reconcile(name: Any, meta: Any, spec: WidgetSpec, patch: opkit.Patch, cluster: opkit.Cluster) -> None:
    await cluster.sync(children_of(name, spec.model_dump()))
    status = patch.edit_status(WidgetStatus)
    status.observedGeneration = meta["generation"]
    observe(name)
