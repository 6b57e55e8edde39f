"""
Check a shared queue with one watcher and several workers, which are killed at random.

    python -m benchmarks workers --objects 5000 --queue postgresql://postgres@127.0.0.1:5432/postgres

They are `opkit run` processes on a real API server. Every change must be followed by a run, and no object may have
concurrent runs.
"""

import argparse
import asyncio
import collections
import contextlib
import itertools
import os
import random
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

from benchmarks.replicas import CONFIGMAPS, together
from opkit._client.remote import RemoteCluster
from opkit.testing._servers.kube import KubeServer

# Seconds until the claims of a killed worker expire.
HOLD = 5.0

_TIMEOUT = 120.0

HANDLERS = f"""
import asyncio, os, random, time
import opkit

file = open(os.environ["WORKER_LOG"], "a", buffering=1)

@opkit.startup()
def start(settings):
    settings.queue.visibility_timeout = {HOLD}
    settings.parallel.limit = 20

@opkit.reconcile("v1", "configmaps", label_selector="work=yes")
async def run(name, body):
    file.write(f"{{time.monotonic():.4f}} begin {{name}} {{body['data']['n']}}\\n")
    await asyncio.sleep(random.random() / 20)
    file.write(f"{{time.monotonic():.4f}} end {{name}} {{body['data']['n']}}\\n")
"""


class Worker:
    """Run one process, and restart it after each kill."""

    def __init__(self, name: str, role: str, folder: Path, server: KubeServer, queue: str) -> None:
        self.name = name
        self.log = folder / f"{name}.log"
        self.log.touch()
        self.output = folder / f"{name}.output"
        self.killed: list[float] = []
        """The times at which it was killed, which ended its active runs."""
        self._command = [
            sys.executable,
            "-m",
            "opkit",
            "run",
            str(folder / "handlers.py"),
            "-n",
            "default",
            "--role",
            role,
            "-q",
        ]
        self._environment = {
            **os.environ,
            "KUBECONFIG": str(server.kubeconfig),
            "OPKIT_QUEUE": queue,
            "POD_NAME": name,
            "WORKER_LOG": str(self.log),
            "PYTHONUNBUFFERED": "1",
        }
        self.start()

    def start(self) -> None:
        with self.output.open("ab") as output:
            self.process = subprocess.Popen(self._command, env=self._environment, stdout=output, stderr=output)

    def kill(self) -> None:
        if self.process.poll() is None:
            self.process.kill()
        self.process.wait()
        self.killed.append(time.monotonic())

    def runs(self) -> Iterator[tuple[float, float, str, int]]:
        """Yield the start, end, object and change number of each run."""
        going_on: dict[str, tuple[float, int]] = {}
        for line in self.log.read_text().splitlines():
            at, what, name, n = line.split()
            if name in going_on:
                begin, change = going_on.pop(name)
                # A run without an end was killed.
                end = float(at) if what == "end" else next(moment for moment in self.killed if moment >= begin)
                yield begin, end, name, change
            if what == "begin":
                going_on[name] = float(at), int(n)
        for name, (begin, change) in going_on.items():
            yield begin, next((moment for moment in self.killed if moment >= begin), time.monotonic()), name, change


class Crew:
    """Hold the processes and their objects."""

    def __init__(self, cluster: RemoteCluster, folder: Path, server: KubeServer, queue: str, objects: int) -> None:
        self._cluster = cluster
        (folder / "handlers.py").write_text(HANDLERS)
        self.watcher = Worker("watcher", "watch", folder, server, queue)
        self.workers = [Worker(f"worker-{number}", "work", folder, server, queue) for number in range(3)]
        self.wanted = {f"object-{number}": 1 for number in range(objects)}
        self._chance = random.Random(1)

    async def create(self) -> None:
        await together(
            self._cluster.create(
                CONFIGMAPS, {"metadata": {"name": name, "labels": {"work": "yes"}}, "data": {"n": "1"}}, "default"
            )
            for name in self.wanted
        )

    async def change(self, count: int) -> None:
        """Change random objects."""
        names = self._chance.sample(sorted(self.wanted), min(count, len(self.wanted)))
        for name in names:
            self.wanted[name] += 1
        await together(
            self._cluster.patch(CONFIGMAPS, name, "default", {"data": {"n": str(self.wanted[name])}}) for name in names
        )

    async def disturb(self) -> None:
        """Kill a random process, and restart it shortly afterward."""
        unlucky = self._chance.choice([*self.workers, *self.workers, self.watcher])
        unlucky.kill()
        await asyncio.sleep(self._chance.random() * 2)
        unlucky.start()

    async def finished(self, within: float = _TIMEOUT) -> float:
        """Return the seconds until every last change was reconciled. Raises `AssertionError` if one was lost."""
        since = time.monotonic()
        while True:
            last: dict[str, int] = {}
            for worker in self.workers:
                for _, _, name, n in worker.runs():
                    last[name] = max(n, last.get(name, 0))
            late = [name for name, n in self.wanted.items() if last.get(name) != n]
            if not late:
                return time.monotonic() - since
            assert time.monotonic() - since < within, f"lost: {late[:10]} of {len(late)}"
            await asyncio.sleep(0.5)

    def check_alone(self) -> int:
        """Return the number of runs. Raises `AssertionError` if two runs of one object overlapped."""
        runs = collections.defaultdict(list)
        for worker in self.workers:
            for begin, end, name, _ in worker.runs():
                runs[name].append((begin, end, worker.name))
        for name, spans in runs.items():
            spans.sort()
            for (_, end, one), (begin, _, other) in itertools.pairwise(spans):
                assert begin >= end, f"{other} began {name} {end - begin:.3f} s before {one} had ended"
        return sum(map(len, runs.values()))

    def close(self) -> None:
        for worker in (self.watcher, *self.workers):
            worker.kill()


@contextlib.asynccontextmanager
async def working(server: KubeServer, folder: Path, queue: str, objects: int) -> AsyncIterator[Crew]:
    """Run the processes for the duration of the block."""
    cluster = RemoteCluster(kubeconfig=server.kubeconfig)
    await cluster.open()
    crew = Crew(cluster, folder, server, queue, objects)
    try:
        await crew.create()
        yield crew
    finally:
        crew.close()
        await cluster.close()


async def measure(objects: int, rounds: int, queue: str) -> None:
    with KubeServer() as server, tempfile.TemporaryDirectory() as folder:
        async with working(server, Path(folder), queue, objects) as crew:
            print(f"{objects} objects were run after {await crew.finished():.1f} s")
            for _ in range(rounds):
                await asyncio.gather(crew.change(objects // 10), crew.disturb())
            seconds = await crew.finished()
            print(
                f"{rounds} times {objects // 10} changes and a killed process: all were run {seconds:.1f} s after the "
                f"last one, with {crew.check_alone()} runs, never two of an object at once"
            )


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks workers", description=__doc__)
    parser.add_argument("--objects", type=int, default=5000)
    parser.add_argument("--rounds", type=int, default=20)
    parser.add_argument("--queue", required=True)
    given = parser.parse_args(arguments)
    asyncio.run(measure(given.objects, given.rounds, given.queue))
    return 0
