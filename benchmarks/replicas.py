"""
Measure the failover of sharded replicas on a real API server.

    python -m benchmarks replicas --objects 5000

Three `opkit run` processes are stopped, killed, suspended and partitioned in turn. Then the API server is killed,
Leases are deleted, and a fourth replica joins. The benchmark measures how long each fault delays changes, and fails if
a change is missed or reconciled out of order.
"""

import argparse
import asyncio
import collections
import contextlib
import os
import random
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import yaml

from opkit._client.remote import RemoteCluster
from opkit._core.api.resource import Resource
from opkit.errors import NotFound
from opkit.testing._servers.kube import KubeServer
from tests.support.fault_proxy import FaultProxy

CONFIGMAPS = Resource("", "v1", "configmaps", kind="ConfigMap")
LEASES = Resource("coordination.k8s.io", "v1", "leases", kind="Lease")

_AT_ONCE = 50

# Number of objects that change during each fault.
_TOUCHED = 300

_TIMEOUT = 120.0

HANDLERS = """
import os, time
import opkit

file = open(os.environ["RING_LOG"], "a", buffering=1)

@opkit.reconcile("v1", "configmaps", label_selector="ring=yes")
async def run(name, body):
    file.write(f"{time.monotonic():.4f} {name} {body['data']['n']}\\n")
"""


class Replica:
    """Run one replica as a subprocess."""

    def __init__(self, name: str, folder: Path, server: KubeServer) -> None:
        self.name = name
        self.log = folder / f"{name}.log"
        self.log.touch()
        self._output = (folder / f"{name}.output").open("ab")
        self.proxy = FaultProxy(int(server.url.rpartition(":")[2])).__enter__()
        config = yaml.safe_load(server.kubeconfig.read_text())
        config["clusters"][0]["cluster"]["server"] = f"https://127.0.0.1:{self.proxy.port}"
        kubeconfig = folder / f"{name}.kubeconfig"
        kubeconfig.write_text(yaml.safe_dump(config))
        self._command = [
            sys.executable,
            "-m",
            "opkit",
            "run",
            str(folder / "handlers.py"),
            "-n",
            "default",
            "--leader-election",
            "sharded",
            "--lease",
            "ring",
            "--lease-namespace",
            "default",
        ]
        self._environment = {
            **os.environ,
            "KUBECONFIG": str(kubeconfig),
            "POD_NAME": name,
            "RING_LOG": str(self.log),
            "PYTHONUNBUFFERED": "1",
        }
        self.start()

    def start(self) -> None:
        self.process = subprocess.Popen(self._command, env=self._environment, stdout=self._output, stderr=self._output)

    def close(self) -> None:
        if self.process.poll() is None:
            self.process.kill()
        self.process.wait()
        self.proxy.__exit__()
        self._output.close()

    def runs(self) -> Iterator[tuple[float, str, int]]:
        """Yield the time, object and change number of each run."""
        for line in self.log.read_text().splitlines():
            at, name, n = line.split()
            yield float(at), name, int(n)


class Ring:
    """Hold the replicas and their objects."""

    def __init__(self, cluster: RemoteCluster, folder: Path, server: KubeServer, objects: int) -> None:
        self.cluster, self.folder, self.server = cluster, folder, server
        self.replicas = [Replica(f"pod-{number}", folder, server) for number in range(3)]
        self.wanted = {f"object-{number}": 1 for number in range(objects)}
        self._chance = random.Random(1)

    async def create(self) -> None:
        await together(
            self.cluster.create(
                CONFIGMAPS, {"metadata": {"name": name, "labels": {"ring": "yes"}}, "data": {"n": "1"}}, "default"
            )
            for name in self.wanted
        )

    async def touch(self, count: int = _TOUCHED) -> None:
        """Change random objects."""
        names = self._chance.sample(sorted(self.wanted), min(count, len(self.wanted)))
        for name in names:
            self.wanted[name] += 1
        await together(
            self.cluster.patch(CONFIGMAPS, name, "default", {"data": {"n": str(self.wanted[name])}}) for name in names
        )

    def last(self) -> dict[str, tuple[int, str, float]]:
        """Return the change number, replica and time of each object's last run."""
        found: dict[str, tuple[int, str, float]] = {}
        for replica in self.replicas:
            for at, name, n in replica.runs():
                if name not in found or found[name][2] < at:
                    found[name] = (n, replica.name, at)
        return found

    async def served(self, since: float) -> float:
        """Return the seconds until every object's last change was reconciled."""
        while True:
            last = self.last()
            if all(name in last and last[name][0] == n for name, n in self.wanted.items()):
                return max(max((at for _, _, at in last.values()), default=since) - since, 0.0)
            if time.monotonic() - since > _TIMEOUT:
                late = [name for name, n in self.wanted.items() if last.get(name, (0,))[0] != n]
                raise AssertionError(f"not reconciled: {late[:10]} and {max(0, len(late) - 10)} more")
            await asyncio.sleep(0.2)

    async def whole(self) -> None:
        """Wait until every replica owns some objects."""
        since = time.monotonic()
        while len(self.parts()) < len(self.replicas):
            assert time.monotonic() - since < _TIMEOUT, f"a replica owns no objects: {dict(self.parts())}"
            await asyncio.sleep(0.2)

    def parts(self) -> collections.Counter[str]:
        """Count the objects that each replica reconciled last."""
        return collections.Counter(who for _, who, _ in self.last().values())

    def check_order(self) -> None:
        """Check that no older state was reconciled after a newer one, which would mean two owners."""
        runs = sorted((at, name, n, one.name) for one in self.replicas for at, name, n in one.runs())
        newest: dict[str, int] = {}
        for at, name, n, who in runs:
            assert n >= newest.get(name, 0), f"{who} ran {name} for an old change at {at}"
            newest[name] = n


async def together(requests: object) -> None:
    """Send the requests with limited concurrency."""
    gate = asyncio.Semaphore(_AT_ONCE)

    async def one(request: object) -> None:
        async with gate:
            await request  # type: ignore[misc]

    await asyncio.gather(*map(one, requests))  # type: ignore[call-overload]


def disturbances(ring: Ring) -> Iterator[tuple[str, object]]:
    """Yield each fault's name, with the functions that start and end it."""
    first, second, third = ring.replicas

    async def signalled(replica: Replica, number: int) -> None:
        replica.process.send_signal(number)
        replica.process.wait()

    for number in (signal.SIGTERM, signal.SIGKILL):
        for replica in (first, second, third):
            yield f"{number.name}", (lambda replica=replica, number=number: signalled(replica, number), replica.start)

    async def halted() -> None:
        second.process.send_signal(signal.SIGSTOP)
        await asyncio.sleep(60)

    yield "SIGSTOP for 60 s", (halted, lambda: second.process.send_signal(signal.SIGCONT))

    async def cut(**ways: bool) -> None:
        third.proxy.cut(**ways)
        await asyncio.sleep(30)

    yield "no requests pass for 30 s", (lambda: cut(requests=True, replies=False), third.proxy.heal)
    yield "no replies pass for 30 s", (lambda: cut(requests=False, replies=True), third.proxy.heal)

    async def away() -> None:
        ring.server.stop_apiserver(kill=True)
        await asyncio.sleep(60)
        ring.server.start_apiserver()

    yield "API server away for 60 s", (away, lambda: None)

    async def deleted(name: str) -> None:
        with contextlib.suppress(NotFound):
            await ring.cluster.delete(LEASES, name, "default")

    yield "kubectl delete lease (the map)", (lambda: deleted("ring"), lambda: None)
    yield "kubectl delete lease (a member)", (lambda: deleted("ring-pod-0"), lambda: None)

    async def joined() -> None:
        ring.replicas.append(Replica("pod-3", ring.folder, ring.server))

    yield "a fourth one joins", (joined, lambda: None)


@contextlib.asynccontextmanager
async def running(objects: int) -> AsyncIterator[Ring]:
    with KubeServer() as server, tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        folder = Path(name)
        (folder / "handlers.py").write_text(HANDLERS)
        cluster = RemoteCluster(kubeconfig=server.kubeconfig)
        await cluster.open()
        try:
            ring = Ring(cluster, folder, server, objects)
            stack.callback(lambda: [replica.close() for replica in ring.replicas])
            await ring.create()
            yield ring
        finally:
            await cluster.close()


async def measure(objects: int) -> None:
    async with running(objects) as ring:
        began = time.monotonic()
        await ring.served(began)
        print(f"{objects} objects are shared as {dict(ring.parts())}")
        for what, (happen, end) in disturbances(ring):  # type: ignore[misc]
            began = time.monotonic()
            happening = asyncio.ensure_future(happen())
            if "away" not in what:
                await ring.touch()
            await happening
            seconds = await ring.served(began)
            ring.check_order()
            print(f"{what:35} all changes reconciled after {seconds:6.2f} s: {dict(ring.parts())}")
            end()
            await ring.whole()
            began = time.monotonic()
            await ring.touch()
            await ring.served(began)
            ring.check_order()


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks replicas", description=__doc__)
    parser.add_argument("--objects", type=int, default=5000)
    asyncio.run(measure(parser.parse_args(arguments).objects))
    return 0
