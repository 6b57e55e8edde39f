"""Write a ConfigMap and a status for each object, with opkit."""

import os
from typing import Any

import opkit

opkit.use_defaults("0.4")  # so that a baseline of 0.6.0 does the same work


@opkit.startup()
def configure(settings: opkit.Settings) -> None:
    settings.name = "opkit"
    settings.parallel.limit = int(os.environ["BENCHMARK_PARALLEL"])


@opkit.reconcile("example.com", "v1", "widgets")
async def reconcile(widget: Any, spec: Any, patch: opkit.Patch, cluster: opkit.Cluster) -> None:
    await cluster.apply(
        {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": widget.name},
            "data": {"n": str(spec["n"]), "image": spec["image"]},
        },
        owner=widget,
    )
    patch.status["observedGeneration"] = widget.metadata["generation"]
