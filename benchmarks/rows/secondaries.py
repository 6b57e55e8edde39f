"""
Measure what secondary resources cost: the CPU of an event for a referenced Secret, and the memory of unrelated Secrets.

The operators that are compared run at the same time or in turns, so that a slow period of the machine affects all.
"""

import base64
import contextlib
import itertools
import json
import os
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

from benchmarks.measures import Goal, Row
from benchmarks.options import Options
from benchmarks.process import Process, running
from benchmarks.server import Server

_HANDLERS = Path(__file__).parents[1] / "peers" / "opkit_references.py"
_SELECTING = _HANDLERS.with_name("opkit_selectors.py")
_OWNING = _HANDLERS.with_name("opkit_owns.py")

_EVENT = "CPU of an event"
_FEW = "opkit with a tenth of the primaries"
_FEWER_SECRETS = "opkit with a tenth of the Secrets"

_SELECTORS = 100
_MATCHES = 5

# Each Secret changes once in a burst, so that no two events are merged into one reconcile.
_BURST = 200

_UNRELATED, _SIZE = 200, 200_000
_GROWTH = "memory growth"
_WHOLE = "no options"
_WATCHES: dict[str, tuple[dict[str, Any], Path]] = {
    "selector": ({"label_selector": "app=shop"}, _HANDLERS),
    "metadata only": ({"metadata_only": True}, _HANDLERS),
    _WHOLE: ({}, _HANDLERS),
    "owns": ({}, _OWNING),
}


@contextlib.asynccontextmanager
async def _operator(
    server: Server, report: str, watch: dict[str, Any], handlers: Path = _HANDLERS
) -> AsyncIterator[Process]:
    command = (sys.executable, "-m", "opkit", "run", "-q", str(handlers), "-n", server.namespace)
    variables = {"BENCHMARK_WATCH": json.dumps(watch)}
    async with running("opkit", server.kubeconfig, report, command=command, variables=variables) as process:
        await process.report()
        yield process


async def measure_references(options: Options) -> Row:
    """Change Secrets that are each referenced by one primary object, among few and among many primary objects."""
    most = options.size(10_000, 10_000, options.objects)
    burst = min(_BURST, max(1, most // 10))
    bursts = max(1, options.size(2_000, 10_000, options.changes) // burst)
    row = Row("references", f"an event for a referenced Secret, with {most:,} primaries", (Goal(_EVENT, 1.2, _FEW),))
    values = itertools.count()
    async with contextlib.AsyncExitStack() as stack:
        peers = []
        for peer, count in (("opkit", most), (_FEW, max(1, most // 10))):
            server = await options.target.apart()
            await server.grow(count)
            names = [f"w{number * (count // burst)}" for number in range(burst)]
            await server.apply_secrets(dict.fromkeys(names, ""))
            peers.append((peer, server, names, await stack.enter_async_context(_operator(server, "each", {}))))
            for _ in range(count - 1):
                await peers[-1][3].report()
        for _ in range(options.size(5, 9, options.rounds)):
            before = [await process.at_rest() for *_, process in peers]
            for _, (_, server, names, process) in itertools.product(range(bursts), peers):
                with process.stopped():
                    await server.apply_secrets(dict.fromkeys(names, f"{next(values):08}"))
                for _ in names:
                    await process.report()
            for (peer, *_, process), cpu in zip(peers, before, strict=True):
                row.add(peer, _EVENT, "us", (await process.at_rest() - cpu) / (bursts * burst) * 1e6)
    return row


async def measure_selectors(options: Options) -> Row:
    """Move Secrets into and out of selectors that have the same number of matches, among few and many Secrets."""
    most = options.size(10_000, 10_000, options.objects)
    owners = [f"w{number}" for number in range(min(_SELECTORS, max(1, most // 10)))]
    bursts = max(1, options.size(2_000, 10_000, options.changes) // len(owners))
    title = f"a label change, with {len(owners)} selectors over {most:,} Secrets"
    row = Row("selectors", title, (Goal(_EVENT, 1.2, _FEWER_SECRETS),))
    # Each burst changes one Secret for each selector.
    changes = itertools.cycle([["none"] * len(owners), owners])
    async with contextlib.AsyncExitStack() as stack:
        peers = []
        for peer, count in (("opkit", most), (_FEWER_SECRETS, max(1, most // 10))):
            server = await options.target.apart()
            await server.grow(len(owners))
            await _label_secrets(server, (owners * _MATCHES + ["none"] * count)[:count])
            process = await stack.enter_async_context(_operator(server, "each", {}, _SELECTING))
            for _ in owners[1:]:
                await process.report()
            peers.append((peer, server, process))
        for _ in range(options.size(5, 9, options.rounds)):
            before = [await process.at_rest() for *_, process in peers]
            for labels, (_, server, process) in itertools.product(itertools.islice(changes, bursts), peers):
                with process.stopped():
                    await _label_secrets(server, labels)
                for _ in owners:
                    await process.report()
            for (peer, _, process), cpu in zip(peers, before, strict=True):
                row.add(peer, _EVENT, "us", (await process.at_rest() - cpu) / (bursts * len(owners)) * 1e6)
    return row


async def _label_secrets(server: Server, owners: list[str]) -> None:
    labels = {f"s{number}": {"app": "shop", "widget": owner} for number, owner in enumerate(owners)}
    await server.apply_secrets(dict.fromkeys(labels, ""), labels)


async def measure_memory(options: Options) -> Row:
    """Compare the memory without unrelated Secrets, after their events, and after a restart that lists them."""
    count = options.size(_UNRELATED, _UNRELATED, options.objects)
    phases = ("from events", "from a list")
    goals = [Goal(f"{_GROWTH} {phase}, {name}", 5.0) for name in _WATCHES if name != _WHOLE for phase in phases]
    row = Row("unrelated", f"{count} unrelated Secrets of {_SIZE // 1000} kB", goals)
    for _ in range(options.size(1, 3, options.rounds)):
        server = await options.target.apart()
        await server.grow(1)
        empty: dict[str, float] = {}
        for phase in phases:
            async with contextlib.AsyncExitStack() as stack:
                processes = {
                    name: await stack.enter_async_context(_operator(server, "each", *watch))
                    for name, watch in _WATCHES.items()
                }
                if not empty:
                    empty = {name: await _memory(process) for name, process in processes.items()}
                    data = {f"other-{number}": base64.b64encode(os.urandom(_SIZE)).decode() for number in range(count)}
                    await server.apply_secrets(data)
                for name, process in processes.items():
                    row.add("opkit", f"{_GROWTH} {phase}, {name}", "MB", await _memory(process) - empty[name])
    return row


async def _memory(process: Process) -> float:
    await process.at_rest()
    return process.memory("VmRSS")
