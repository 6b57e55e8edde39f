"""Test the two priorities with an operator whose queue is in PostgreSQL or Redis."""

import asyncio
import contextlib

import aiohttp

import opkit
from opkit.shared_queue import from_url
from opkit.testing import EmbeddedCluster
from tests.e2e.shared_queue.test_clocks import url

__all__ = ["url"]


async def create(cluster, names):
    async with aiohttp.ClientSession(headers={"Authorization": f"Bearer {cluster.token}"}) as session:
        for name in names:
            body = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}}
            async with session.post(f"{cluster.url}/api/v1/namespaces/default/secrets", json=body) as response:
                response.raise_for_status()


def test_changes_go_first_and_listed_objects_get_every_fifth_run(url, monkeypatch):
    registry, settings = opkit.Registry(), opkit.Settings()
    settings.parallel.limit = 1
    settings.queue.strategy = from_url(url, name="priorities")
    started, gate = asyncio.Queue(), asyncio.Event()

    @opkit.reconcile("secrets", registry=registry)
    async def reconcile(name):
        started.put_nowait(name[:3])
        await gate.wait()

    async def observe(cluster):
        await create(cluster, [f"old{number}" for number in range(30)])
        operator = opkit.Operator(registry=registry, settings=settings, namespaces=["default"])
        running = asyncio.create_task(operator.run())
        try:
            async with asyncio.timeout(60), contextlib.AsyncExitStack() as stack:
                assert await started.get() == "old"
                await create(cluster, [f"new{number}" for number in range(12)])
                backend = from_url(url, name="priorities")
                stack.push_async_callback(backend.close)
                await backend.open()
                # Wait until all are stored, and the worker has released what it prefetched.
                while sum(one.holder is None for one in await backend.waiting()) < 41:  # noqa: ASYNC110
                    await asyncio.sleep(0.05)
                gate.set()
                return [await started.get() for _ in range(41)]
        finally:
            operator.stop()
            await running

    with EmbeddedCluster() as cluster:
        monkeypatch.setenv("KUBECONFIG", str(cluster.kubeconfig))
        assert asyncio.run(observe(cluster)) == (["new"] * 4 + ["old"]) * 3 + ["old"] * 26
