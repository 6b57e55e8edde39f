"""Run opkit with a no-op async handler."""

from typing import Any

import opkit
from benchmarks.peers.observing import observe


@opkit.reconcile("example.com", "v1", "widgets")
async def reconcile(name: Any) -> None:
    observe(name)
