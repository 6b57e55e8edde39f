"""
Run kopf's raw watch with a dict, a deque and four tasks, as a lower bound for an operator in Python.

It caches each body and queues each object once. It has no filters, retries, finalizers or arguments.
"""

import asyncio
import collections
import contextlib
import dataclasses
from typing import Any

import kopf
from kopf._cogs.clients import auth, watching
from kopf._cogs.structs import credentials, references

from benchmarks.peers.observing import observe
from opkit._client.remote import RemoteCluster

_WIDGETS = references.Resource(group="example.com", version="v1", plural="widgets", namespaced=True)


class Operator:
    """Implement the minimal operator."""

    def __init__(self) -> None:
        self._bodies: dict[str, Any] = {}
        self._queue: collections.deque[str] = collections.deque()
        self._waiting: set[str] = set()
        self._filled = asyncio.Event()

    async def watch(self) -> None:
        settings = kopf.OperatorSettings()
        async for event in watching.infinite_watch(settings=settings, resource=_WIDGETS, namespace=None):
            if isinstance(event, watching.Bookmark) or event["type"] == "BOOKMARK":
                continue
            body: Any = event["object"]
            uid = body["metadata"]["uid"]
            self._bodies[uid] = body
            if uid not in self._waiting:
                self._waiting.add(uid)
                self._queue.append(uid)
                self._filled.set()

    async def work(self) -> None:
        while True:
            while not self._queue:
                self._filled.clear()
                await self._filled.wait()
            uid = self._queue.popleft()
            self._waiting.discard(uid)
            await self.handle(self._bodies[uid])

    async def handle(self, body: Any) -> None:
        observe(body["metadata"]["name"])


async def main() -> None:
    # Log in with opkit, and put the credentials where kopf's watch looks for them.
    cluster = RemoteCluster()
    await cluster.open()
    login = vars(cluster.credentials().current())
    info = kopf.ConnectionInfo(**{field.name: login[field.name] for field in dataclasses.fields(kopf.ConnectionInfo)})
    vault = credentials.Vault({"opkit": info})
    auth.vault_var.set(vault)
    operator = Operator()
    await asyncio.gather(operator.watch(), *(operator.work() for _ in range(4)))


def loop_factory() -> Any:
    """Return uvloop's factory if it is installed, as the other peers do."""
    with contextlib.suppress(ImportError):
        import uvloop

        return uvloop.new_event_loop
    return None


if __name__ == "__main__":
    with asyncio.Runner(loop_factory=loop_factory()) as runner:
        runner.run(main())
