"""
Count the Python calls that opkit's `steady` and `work` operators make for each object.

CPU time follows this count, which depends much less on the machine. It covers all code in the operator's process,
including libraries, and for a restart, the imports. The situations are those of `steady`. The `work` operator watches
no children, so it has no status changes.
"""

import asyncio
import tempfile
from pathlib import Path

from benchmarks.converging import NEEDS_SERVER, converge, operating
from benchmarks.counts import Calls, Counting
from benchmarks.measures import Goal, Row
from benchmarks.operators import IDLE, Command, python_command
from benchmarks.options import Options
from benchmarks.rows.work import check_config_maps, finished
from benchmarks.server import Server, serving
from opkit.testing._servers.kube import assets_from_environment

_GOALS = (Goal("steady, status", 250), Goal("steady, spec", 700), Goal("work, spec", 700))


async def measure(options: Options) -> Row:
    objects = options.size(200, 2_000, options.objects)
    row = Row("calls", f"Python calls for each of {objects:,} objects", _GOALS)
    if assets_from_environment() is None:
        row.notes.append(NEEDS_SERVER)
        return row
    with tempfile.TemporaryDirectory(prefix="opkit-benchmarks-") as folder:
        counting = Counting(Path(folder))
        async with serving() as root:
            for _ in range(options.size(1, 1, options.rounds)):
                for operator, count in (("steady", _count_steady), ("work", _count_work)):
                    for peer, command in options.revisions(python_command("opkit", operator)).items():
                        found = await count(counting, peer, command, await root.apart(), objects)
                        for situation, calls in found.items():
                            row.add(peer, f"{operator}, {situation}", "", calls.total() / objects)
                            if profile := options.profile_of(f"calls-{operator}-{situation}", peer):
                                profile.with_suffix(".txt").write_text(_by_function(calls, objects))
    return row


async def _count_steady(
    counting: Counting, peer: str, command: Command, server: Server, objects: int
) -> dict[str, Calls]:
    await converge(peer, command, server, objects)
    return await counting.steady(peer, command, server)


async def _count_work(
    counting: Counting, peer: str, command: Command, server: Server, objects: int
) -> dict[str, Calls]:
    await server.grow(objects)
    async with operating(peer, command, server) as process:
        await process.until(finished(server.watch(), objects, generation=1))
    async with operating(peer, counting.command(command), server) as process:
        await process.until(process.at_rest(IDLE))
        restart = await counting.take(process)
        last = process.until(finished(server.watch(), objects, generation=2))
        await asyncio.gather(server.change_each(server.respecify), last)
        await process.until(process.at_rest(IDLE))
        spec = await counting.take(process)
    await check_config_maps(peer, server)
    return {"restart": restart, "spec": spec}


def _by_function(calls: Calls, objects: int) -> str:
    return "".join(f"{count / objects:10.2f} {function}\n" for function, count in calls.most_common())
