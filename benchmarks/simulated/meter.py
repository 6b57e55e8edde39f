"""
Separate an operator's costs from those of the simulated API server in the same process.

CPU is that of the event loop's callbacks and the handlers' threads. It excludes the API server, a shared queue's
database, HTTP, the decoding of most responses, and garbage collection, which would also visit the server's objects.
"""

import asyncio
import contextlib
import dataclasses
import gc
import time
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

from opkit._apiserver import topology
from opkit._apiserver.cluster import SimulatedCluster
from opkit._apiserver.storage.pages import ListPage
from opkit._sharedqueue.backends.memory import MemoryBackend
from opkit.testing._cluster.recorder import Recorder

# The methods of a shared queue that are one request to its database. In memory, none of them suspends.
_QUEUE_REQUESTS = ("put", "take", "extend", "done", "reclaim", "cancel", "waiting", "counts")


@dataclasses.dataclass
class Costs:
    """Hold what an operator has used."""

    requests: int = 0
    objects: int = 0
    """The objects in responses and watch events."""
    cpu: float = 0.0
    stall: float = 0.0
    """The most CPU seconds in one callback."""


class _Meter:
    """Wrap the callbacks of the event loop and the entry points of the servers."""

    def __init__(self) -> None:
        self.costs = Costs()
        self._server_cpu = 0.0

    def run_callback(self, run: Callable[..., None], handle: asyncio.Handle) -> None:
        self._server_cpu = 0.0
        began = time.process_time()
        run(handle)
        used = time.process_time() - began - self._server_cpu
        self.costs.cpu += used
        self.costs.stall = max(self.costs.stall, used)

    def request(self, execute: Callable[..., Any], *args: Any) -> Any:
        self.costs.requests += 1
        return self.receive(execute, *args)

    def receive(self, respond: Callable[..., Any], *args: Any) -> Any:
        with self._in_server():
            response = respond(*args)
        self.costs.objects += _objects_in(response)
        return response

    async def queue_request(self, execute: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        self.costs.requests += 1
        with self._in_server():
            return await execute(*args, **kwargs)

    @contextlib.contextmanager
    def _in_server(self) -> Iterator[None]:
        began = time.process_time()
        try:
            yield
        finally:
            self._server_cpu += time.process_time() - began


def _objects_in(response: object) -> int:
    match response:
        case (ListPage() as page, _):
            return len(page.records)
        case list():
            return len(response)
        case dict():
            return 1
    return 0


def _wrapping(owner: object, method: str, wrapper: Callable[..., Any]) -> contextlib.AbstractContextManager[Any]:
    original = getattr(owner, method)
    return mock.patch.object(owner, method, lambda *args, **kwargs: wrapper(original, *args, **kwargs))


@contextlib.contextmanager
def measuring() -> Iterator[Costs]:
    """Add up the costs of all simulated operators during the block."""
    meter = _Meter()
    with contextlib.ExitStack() as stack:
        stack.enter_context(_wrapping(asyncio.Handle, "_run", meter.run_callback))
        stack.enter_context(_wrapping(SimulatedCluster, "_execute", meter.request))
        stack.enter_context(_wrapping(SimulatedCluster, "_events", meter.receive))
        stack.enter_context(_wrapping(topology, "of", meter.receive))
        for method in _QUEUE_REQUESTS:
            stack.enter_context(_wrapping(MemoryBackend, method, meter.queue_request))
        gc.disable()
        stack.callback(gc.enable)
        yield meter.costs


def recording_only_calls() -> contextlib.AbstractContextManager[Any]:
    """Keep operators that start in the block from describing their writes for a test's timeline, which takes CPU."""
    return mock.patch.object(Recorder, "wants", lambda _, method: method in ("on_call", "on_bug"))
