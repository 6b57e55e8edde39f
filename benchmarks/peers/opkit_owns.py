"""Run opkit with a watch of the Secrets that its objects own."""

import opkit
from benchmarks.peers.observing import observe


@opkit.reconcile("example.com", "v1", "widgets", owns=["secrets"])
async def reconcile(name: str, secondary: opkit.Secondary) -> None:
    secondary("secrets")
    observe(name)
