"""Run opkit with a handler that uses 2 ms of CPU and writes nothing."""

import time
from typing import Any

import opkit
from benchmarks.peers.observing import observe

_WORK = 0.002


@opkit.reconcile("example.com", "v1", "widgets")
async def reconcile(name: Any) -> None:
    end = time.thread_time() + _WORK
    while time.thread_time() < end:
        pass
    observe(name)
