"""Test the limit on lists and watches that connect at once, against a loopback server."""

import asyncio
import contextlib

import kopf
import pytest

from opkit._client.remote import RemoteCluster
from opkit._client.transport.http import MAX_CONNECTING
from opkit._core.api.protocol import WatchScope
from opkit._core.api.resource import CRDS
from opkit.errors import Unreachable

COUNT = 3 * MAX_CONNECTING
WATCH = {"takes_turns": True}


class SilentServer:
    """Accept connections and send nothing. With `https`, the client therefore never finishes connecting."""

    def __init__(self):
        self.accepted = asyncio.Queue()
        self.writers = []
        self.requests = []
        self.connection = None

    def accept(self, _reader, writer):
        self.writers.append(writer)
        self.accepted.put_nowait(writer)

    def request(self, count, method="GET", **options):
        tasks = [asyncio.create_task(self.connection.request(method, "/", **options)) for _ in range(count)]
        self.requests += tasks
        return tasks

    def watch(self, count, since):
        async def consume():
            async for _ in self.connection.watch(WatchScope(CRDS), since=since):
                pass

        tasks = [asyncio.create_task(consume()) for _ in range(count)]
        self.requests += tasks
        return tasks

    async def expect(self, count):
        """Return the next connections, and check that no more have arrived."""
        writers = [await self.accepted.get() for _ in range(count)]
        for _ in range(20):
            await asyncio.sleep(0)
        assert self.accepted.empty()
        return writers


def run(test, scheme):
    async def main():
        server = SilentServer()
        with contextlib.closing(await asyncio.start_server(server.accept, "127.0.0.1", 0)) as listener:
            url = f"{scheme}://127.0.0.1:{listener.sockets[0].getsockname()[1]}"
            server.connection = RemoteCluster(logins=[lambda: kopf.ConnectionInfo(server=url)], retries=())
            await server.connection.open()
            try:
                await asyncio.wait_for(test(server), 20)
            finally:
                for task in server.requests:
                    task.cancel()
                await asyncio.gather(*server.requests, return_exceptions=True)
                for writer in server.writers:
                    writer.close()
                await server.connection.close()

    asyncio.run(main())


@pytest.mark.parametrize("since", ["1", None], ids=["watch", "list"])
def test_a_failed_or_cancelled_attempt_lets_the_next_one_start(since):
    async def test(server):
        tasks = server.watch(COUNT, since)
        await server.expect(MAX_CONNECTING)
        tasks[0].cancel()
        (writer,) = await server.expect(1)
        writer.close()
        await server.expect(1)

    run(test, "https")


@pytest.mark.parametrize("method", ["GET", "PUT"])
def test_other_requests_do_not_wait_for_watches(method):
    async def test(server):
        server.request(COUNT, **WATCH)
        await server.expect(MAX_CONNECTING)
        server.request(1, method)
        await server.expect(1)

    run(test, "https")


def test_a_handlers_list_does_not_wait_for_watches():
    async def test(server):
        server.watch(COUNT, None)
        await server.expect(MAX_CONNECTING)
        server.requests.append(asyncio.create_task(server.connection.list(CRDS)))
        await server.expect(1)

    run(test, "https")


def test_a_watch_that_awaits_its_response_holds_no_slot():
    async def test(server):
        server.request(COUNT, **WATCH)
        await server.expect(COUNT)

    run(test, "http")


def test_timeouts_start_after_the_wait_for_a_slot():
    async def test(server):
        tasks = server.request(MAX_CONNECTING, **WATCH)
        await server.expect(MAX_CONNECTING)
        (waiting,) = server.request(1, total=0.01, **WATCH)
        await asyncio.sleep(0.05)
        assert not waiting.done()
        tasks[0].cancel()
        with pytest.raises(Unreachable, match="timed out"):
            await waiting

    run(test, "https")
