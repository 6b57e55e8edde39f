"""Test that closing the client closes its connections."""

import asyncio
import contextlib
import gc
import itertools
import ssl
import threading
from asyncio.selector_events import _SelectorSocketTransport

import kopf
import pytest

from opkit import Resource
from opkit._client.remote import RemoteCluster
from opkit._core.api.protocol import WatchScope
from opkit.errors import Unreachable
from tests.integration.client.scripted import ScriptedServer, event, json_answer, pause, stream
from tests.support.fault_proxy import FaultProxy

PODS = Resource("", "v1", "pods", kind="Pod")


def is_open(transport, port):
    peer = transport.get_extra_info("peername")
    return transport._sock is not None and peer is not None and peer[1] == port


def connections_to(port):
    return [one for one in gc.get_objects() if type(one) is _SelectorSocketTransport and is_open(one, port)]


@contextlib.asynccontextmanager
async def deaf_server(folder, handle):
    """Serve TLS without ever answering a close_notify. Yield the port, and a function that opens a client."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "tls.crt", folder / "tls.key")
    transports = []

    class Protocol(asyncio.Protocol):
        def connection_made(self, transport):
            transports.append(transport)
            transport.pause_reading()
            handle(transport)

    async def connect():
        info = kopf.ConnectionInfo(server=f"https://127.0.0.1:{port}", token="t", ca_path=str(folder / "tls.crt"))
        cluster = RemoteCluster(logins=[lambda **_: info], retries=())
        await cluster.open()
        return cluster

    loop = asyncio.get_running_loop()
    with contextlib.closing(await loop.create_server(Protocol, "127.0.0.1", 0, ssl=context)) as server:
        port = server.sockets[0].getsockname()[1]
        try:
            async with asyncio.timeout(20):
                yield port, connect
        finally:
            for transport in transports:
                transport.abort()


def test_tls_connections_close_even_if_the_server_does_not_respond(write_pair, tmp_path):
    """Otherwise they would outlive the event loop, waiting for the server's close_notify."""
    write_pair(tmp_path)

    has_begun = threading.Event()

    async def begin(request, response):
        has_begun.set()

    async def main():
        async with asyncio.timeout(20), ScriptedServer(tmp_path) as server:
            server.on("GET", "/api/v1/pods?watch", stream(event("ADDED", "a", "2"), pause(10)))
            server.on("GET", "/api/v1/namespaces/n/pods/a", json_answer({"metadata": {"name": "a"}}))
            server.on("GET", "/api/v1/namespaces/n/pods/half", stream(b"{", begin, pause(10)))
            with FaultProxy(server.port) as proxy:
                url, ca = f"https://127.0.0.1:{proxy.port}", str(tmp_path / "tls.crt")
                cluster = await server.cluster([lambda **_: kopf.ConnectionInfo(server=url, token="t", ca_path=ca)])
                async with contextlib.aclosing(cluster.watch(WatchScope(PODS), since="1")) as watch:
                    await anext(watch)
                    await cluster.get(PODS, "a", "n")
                    reading = asyncio.create_task(cluster.get(PODS, "half", "n"))
                    await asyncio.to_thread(has_begun.wait, 5)
                    proxy.cut()
                asked = [asyncio.create_task(cluster.get(PODS, "a", "n")), reading]
                await asyncio.to_thread(proxy.held.wait, 5)
                for task in asked:
                    task.cancel()
                await asyncio.wait(asked)
                await cluster.close()
                left = connections_to(proxy.port)
                proxy.heal()
                return left

    assert asyncio.run(main()) == []


def test_a_request_that_is_cancelled_while_it_connects_leaves_no_connection(write_pair, tmp_path):
    write_pair(tmp_path)

    async def main():
        connected = []
        async with deaf_server(tmp_path, connected.append) as (port, connect):
            # Cancel one iteration of the event loop later each time, until three handshakes have ended.
            for iterations in itertools.count():
                cluster = await connect()
                request = asyncio.create_task(cluster.get(PODS, "a", "n"))
                for _ in range(iterations):
                    await asyncio.sleep(0)
                request.cancel()
                await asyncio.wait([request])
                await cluster.close()
                if len(connected) >= 3:
                    return connections_to(port)

    assert asyncio.run(main()) == []


def test_a_connection_that_the_response_ends_is_closed(write_pair, tmp_path):
    write_pair(tmp_path)

    def respond(transport):
        transport.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}")

    async def main():
        async with deaf_server(tmp_path, respond) as (port, connect):
            cluster = await connect()
            await cluster.get(PODS, "a", "n")
            await cluster.close()
            return connections_to(port)

    assert asyncio.run(main()) == []


def test_a_login_that_ends_after_closing_opens_no_connection():
    async def main():
        is_logging_in, may_finish = asyncio.Event(), asyncio.Event()
        tokens = iter(["old", "new"])

        async def login(**_):
            if (token := next(tokens)) == "new":
                is_logging_in.set()
                await may_finish.wait()
            return kopf.ConnectionInfo(server=server.url, token=token)

        async with asyncio.timeout(20), ScriptedServer() as server:
            server.on("GET", "/api/v1/namespaces/n/pods/a", json_answer({}, 401), json_answer({"metadata": {}}))
            cluster = await server.cluster([login], retries=())
            request = asyncio.create_task(cluster.get(PODS, "a", "n"))
            await is_logging_in.wait()
            await cluster.close()
            may_finish.set()
            with pytest.raises(Unreachable):
                await request
            assert len(server.asked) == 1

    asyncio.run(main())
