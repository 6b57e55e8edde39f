"""Run an operator of the `steady` benchmarks until its objects have converged, and check the result."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from benchmarks.operators import IDLE, Command
from benchmarks.peers.children import RESOURCES, children_of
from benchmarks.process import PeerFailed, Process, running
from benchmarks.server import Server

PARALLEL = 10

NEEDS_SERVER = "not measured: set KUBEBUILDER_ASSETS to a folder with etcd and kube-apiserver"

# Enough concurrent runs to keep the server busy during set-up.
_SETUP_PARALLEL = 32


def operating(
    peer: str,
    command: Command,
    server: Server,
    *,
    parallel: int = PARALLEL,
    delay_ms: int = 0,
    profile: Path | None = None,
) -> contextlib.AbstractAsyncContextManager[Process]:
    """
    Run an operator in the server's namespace for the duration of the block.

    It reports the end of each run. With a delay, it reports the start instead, and then sleeps that long.
    """
    variables = {"BENCHMARK_PARALLEL": str(parallel), "BENCHMARK_DELAY_MS": str(delay_ms)}
    return running(
        peer, server.kubeconfig, "each", profile=profile, command=(*command, server.namespace), variables=variables
    )


async def converge(peer: str, command: Command, server: Server, objects: int) -> None:
    """Grow the namespace to this many objects, and let the operator write their children, so that it owns them."""
    await server.grow(objects)
    async with operating(peer, command, server, parallel=_SETUP_PARALLEL) as process:
        await settled(process, objects)


async def settled(process: Process, objects: int) -> list[float]:
    """Wait until this many objects have had a run and the operator is idle, and return the times of all runs."""
    names: set[str] = set()
    times: list[float] = []

    async def read() -> None:
        name, at = await process.report()
        names.add(name)
        times.append(float(at))

    async def read_duplicates() -> None:
        while True:
            await read()

    while len(names) < objects:
        await read()
    duplicates = asyncio.create_task(read_duplicates())
    try:
        await process.until(process.at_rest(IDLE))
    finally:
        duplicates.cancel()
    return times


async def changed(process: Process, server: Server, write: Callable[[int], Awaitable[None]]) -> list[float]:
    """Change each object once, wait until the operator has `settled`, and return the times of all runs."""
    _, times = await asyncio.gather(server.change_each(write), settled(process, server.count))
    return times


async def check(peer: str, server: Server) -> None:
    """Raise `PeerFailed` unless each object has a current status, and owns the children that its spec describes."""
    widgets = await server.objects("widgets")
    stored = [await server.objects(resource) for resource in RESOURCES]
    for name, widget in widgets.items():
        if not is_observed(widget):
            raise PeerFailed(f"{peer} left the status of {name} out of date")
        owned = {"metadata": {"ownerReferences": [{"uid": widget["metadata"]["uid"]}]}}
        for wanted, found in zip(children_of(name, widget["spec"]), stored, strict=True):
            # The items of a list have no type.
            child = {"apiVersion": wanted["apiVersion"], "kind": wanted["kind"], **found.get(name, {})}
            if not (contains(child, wanted) and contains(child, owned)):
                raise PeerFailed(f"{peer} left {name} without the right {wanted['kind']}")


def is_observed(widget: dict[str, Any]) -> bool:
    """Return whether an object's status has its generation."""
    return bool(widget.get("status", {}).get("observedGeneration") == widget["metadata"]["generation"])


def contains(found: Any, wanted: Any) -> bool:
    """Return whether a value equals the wanted one, apart from additional keys such as the server's defaults."""
    if isinstance(wanted, dict):
        return isinstance(found, dict) and all(contains(found.get(key), value) for key, value in wanted.items())
    if isinstance(wanted, list):
        return isinstance(found, list) and len(found) == len(wanted) and all(map(contains, found, wanted, strict=True))
    return bool(found == wanted)
