"""Measure the time from process start until the handler has been called for every existing object."""

from benchmarks.measures import Goal, Row
from benchmarks.options import Options
from benchmarks.process import running

_GOALS = (Goal("wall", 0.4, "kopf on.event"), Goal("cpu", 0.2, "kopf on.event"))


async def measure(options: Options) -> Row:
    objects = options.size(2_000, 50_000, options.objects)
    rounds = options.size(2, 3, options.rounds)
    row = Row("start", f"{objects:,} existing objects, process start to last no-op call", _GOALS)
    await options.target.grow(objects)
    peers = options.chosen("kopf on.event", "kopf raw stream", *_slow(options))
    for _ in range(rounds):
        for peer in peers:
            await measure_one(options, row, peer, options.target.total)
    return row


def _slow(options: Options) -> tuple[str, ...]:
    """
    Return the peers that write to each object, only if requested, because they change the objects for later rounds.
    """
    return tuple(peer for peer in ("kopf on.create",) if peer in options.peers)


async def measure_one(options: Options, row: Row, peer: str, objects: int) -> None:
    """Measure one startup of one peer."""
    profile = options.profile_of(row.name, peer)
    async with running(peer, options.target.kubeconfig, f"count:{objects}", profile=profile) as process:
        _name, ended = await process.report()
        row.add(peer, "wall", "s", float(ended) - process.started)
        row.add(peer, "cpu", "s", process.cpu())
        row.add(peer, "memory", "MB", process.memory())
