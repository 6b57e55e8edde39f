"""
First: the first second of an operator, and of a check of its handlers.

The CPU time of the whole process until the embedded server gets its first request for the objects, and that of a whole
`opkit check`. The median counts, since a start is short.
"""

from __future__ import annotations

import asyncio
import resource
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from benchmarks.measures import Goal, Row
from benchmarks.options import Options
from benchmarks.process import environment, running
from opkit._apiserver.faults import Fault, FaultPlan
from opkit._apiserver.http.embedded import embedded_server
from opkit.testing._crds import permissive

_GOALS = (Goal("check", 0.25),)

_HANDLERS = Path(__file__).parents[1] / "peers" / "opkit_reconcile.py"


class Requests(FaultPlan):
    """A plan without faults, which tells when a resource is listed for the first time."""

    def __init__(self, plural: str, tell: Callable[[], None]) -> None:
        super().__init__()
        self._plural = plural
        self._tell = tell
        self._seen = False

    def take(self, verb: str, resource: str, subresource: str | None = None) -> Fault:
        if verb == "list" and resource == self._plural and not self._seen:
            self._seen = True
            self._tell()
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
    # Told before the request is answered, so what the peer does with the answer is no part of it.
    requests = Requests("widgets", lambda: listed.set_result(process.cpu()))
    definition = permissive("widgets", "Widget", "example.com")
    async with (
        embedded_server(definitions=[definition], faults=requests) as embedded,
        running(peer, embedded.kubeconfig, "each") as process,
    ):
        return await process.until(listed)


def _check() -> float:
    """Nothing else that this process has started may end meanwhile."""
    before = _cpu_of_children()
    command = (sys.executable, "-m", "opkit", "check", str(_HANDLERS))
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, env=environment())
    return _cpu_of_children() - before


def _cpu_of_children() -> float:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime
