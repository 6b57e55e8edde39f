"""Measure the CPU time of a process until its first list request, and of a whole `opkit check`."""

import asyncio
import resource
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from benchmarks.measures import Goal, Row
from benchmarks.options import Options
from benchmarks.process import environment, running
from opkit._apiserver.embedded.server import embedded_server
from opkit._apiserver.faults import Fault, FaultPlan
from opkit.testing._crds.install import permissive_crd

_GOALS = (Goal("check", 0.25),)

_HANDLERS = Path(__file__).parents[1] / "peers" / "opkit_reconcile.py"


class Requests(FaultPlan):
    """Call a function when a resource is first listed, and inject no faults."""

    def __init__(self, plural: str, notify: Callable[[], None]) -> None:
        super().__init__()
        self._plural = plural
        self._notify = notify
        self._seen = False

    def take(self, verb: str, resource: str, subresource: str | None = None) -> Fault:
        if verb == "list" and resource == self._plural and not self._seen:
            self._seen = True
            self._notify()
        return super().take(verb, resource, subresource)


async def measure(options: Options) -> Row:
    row = Row("first", "CPU of a process until it lists its objects, and of a whole check", _GOALS)
    for _ in range(options.size(5, 21, options.rounds)):
        for peer in options.chosen("kopf on.event"):
            row.add(peer, "until the first list", "s", await _until_first_list(peer))
        row.add("opkit", "check", "s", await asyncio.to_thread(_check))
    return row


async def _until_first_list(peer: str) -> float:
    listed: asyncio.Future[float] = asyncio.get_running_loop().create_future()
    # Read before the response is sent, so that processing the list is not included.
    requests = Requests("widgets", lambda: listed.set_result(process.cpu()))
    definition = permissive_crd("widgets", "Widget", "example.com")
    async with (
        embedded_server(definitions=[definition], faults=requests) as embedded,
        running(peer, embedded.kubeconfig, "each") as process,
    ):
        return await process.until(listed)


def _check() -> float:
    """Return the CPU seconds of `opkit check`. No other child process may exit meanwhile."""
    before = _cpu_of_children()
    command = (sys.executable, "-m", "opkit", "check", str(_HANDLERS))
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, env=environment())
    return _cpu_of_children() - before


def _cpu_of_children() -> float:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime
