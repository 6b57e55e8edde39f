"""Run opkit with one label selector for each object. All selectors share one of their two requirements."""

import opkit
from benchmarks.peers.observing import observe

WIDGETS = ("example.com", "v1", "widgets")


@opkit.references("secrets", of=WIDGETS)
def secrets(name: str) -> opkit.Select:
    return opkit.select({"app": "shop", "widget": name})


@opkit.reconcile(*WIDGETS)
async def reconcile(name: str, secondary: opkit.Secondary) -> None:
    secondary("secrets")
    observe(name)
