"""
Measure the CPU time of a watch event, until the peer is idle again.

In bursts, the peer is suspended while the changes are written, which excludes the cost of a wakeup for each event. One
by one, it receives each change as the server sends it.
"""

import contextlib
import itertools
from collections.abc import Awaitable, Callable

from benchmarks.measures import Goal, Row
from benchmarks.options import Options
from benchmarks.process import Process, running
from benchmarks.server import Server

_SENTINEL = "sentinel"

# Small enough for the socket's buffers, because the server closes a watch that does not read its events.
_BURST = 200

_BURSTS = "changes per CPU second, in bursts"
_SINGLY = "changes per CPU second, one by one"

_REFUSED = (
    Goal(_BURSTS, 0.5, "kopf raw stream", at_least=True),
    Goal(_BURSTS, 7, "kopf on.event", at_least=True),
)
_RECONCILED = (
    Goal(_BURSTS, 5, "kopf on.event", at_least=True),
    Goal(_BURSTS, 30, "kopf on.create", at_least=True),
)

Write = Callable[[int], Awaitable[None]]


async def measure_refused(options: Options) -> Row:
    """Measure label changes, which opkit filters out and kopf's event handlers receive."""
    row = Row("live-refused", "label changes, which trigger no reconcile", _REFUSED)
    return await _measure(options, row, options.target.relabel, "kopf on.event", "kopf raw stream")


async def measure_reconciled(options: Options) -> Row:
    """Measure spec changes, each of which calls the handler."""
    row = Row("live-reconciled", "changes of specs, each with a no-op call", _RECONCILED)
    return await _measure(options, row, options.target.respecify, "kopf on.event", "kopf raw stream", "kopf on.create")


async def _measure(options: Options, row: Row, write: Write, *peers: str) -> Row:
    objects = options.size(500, 2_000, options.objects)
    changes = options.size(3_000, 20_000, options.changes)
    server = options.target
    await server.grow(objects)
    await server.ensure(_SENTINEL)
    row.notes.append(f"{changes:,} changes over {server.count:,} objects")
    numbers = itertools.count()
    for _ in range(options.size(2, 3, options.rounds)):
        for peer in options.chosen(*peers):
            profile = options.profile_of(row.name, peer)
            report = f"name:{_SENTINEL}"
            async with running(peer, server.kubeconfig, report, profile=profile) as process:
                await process.report()
                for quantity, burst in ((_BURSTS, _BURST), (_SINGLY, None)):
                    before = await process.at_rest()
                    await _change(server, process, list(itertools.islice(numbers, changes)), write, burst)
                    row.add(peer, quantity, "/s", changes / (await process.at_rest() - before))
    return row


async def _change(server: Server, process: Process, numbers: list[int], write: Write, burst: int | None) -> None:
    """Write the changes, and wait until the last one has reached the handler."""
    size = burst or len(numbers)
    for first in range(0, len(numbers), size):
        with process.stopped() if burst else contextlib.nullcontext():
            await server.change(numbers[first : first + size], write)
            await server.touch(_SENTINEL)
        await process.report()
