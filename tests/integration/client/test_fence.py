"""Test that writes are sent only while this process is the leader, and never arrive late."""

import asyncio
import socket
from importlib import import_module
from importlib.util import find_spec

import aiohttp
import kopf
import pytest

from opkit import Resource
from opkit._client.injected.clients import make_client
from opkit._client.remote import RemoteCluster
from opkit._core.api.protocol import ApiRequest
from opkit.errors import ApiError, Forbidden, not_leading
from tests.integration.client.scripted import ScriptedServer, json_answer, pause, stream
from tests.integration.client.test_clients import Source
from tests.support.fault_proxy import FaultProxy

CONFIGMAPS = Resource("", "v1", "configmaps", kind="ConfigMap")
PATH = "/api/v1/namespaces/n/configmaps"
BODY = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}


class Lead:
    """Fake the leadership check."""

    is_held = True

    def check(self):
        if not self.is_held:
            raise not_leading(in_doubt=False)


@pytest.fixture
def lead():
    return Lead()


# uvloop is an extra, which some of the environments in tox.ini have.
LOOPS = ["asyncio", "uvloop"] if find_spec("uvloop") else ["asyncio"]


@pytest.fixture(params=LOOPS)
def run(request):
    """Return a function that runs a coroutine, once for each event loop implementation."""
    factory = import_module(request.param).new_event_loop

    def run(coroutine):
        with asyncio.Runner(loop_factory=factory) as runner:
            return runner.run(asyncio.wait_for(coroutine, 20))

    return run


@pytest.fixture(params=[False, True], ids=["plain", "tls"])
def certificate(request, write_pair, tmp_path):
    """Return a directory with a certificate, or `None` for plain HTTP."""
    if not request.param:
        return None
    write_pair(tmp_path)
    return tmp_path


def scripted(certificate=None):
    """Return a server that accepts all requests."""
    server = ScriptedServer(certificate)
    for method in ("POST", "PUT", "PATCH", "DELETE"):
        server.on(method, PATH, json_answer(BODY))
        server.on(method, f"{PATH}/a", json_answer(BODY))
    server.on("GET", f"{PATH}/a", json_answer(BODY))
    return server


@pytest.fixture(params=["credentials", "session"])
def through_proxy(request):
    """Log in through the fault proxy, with credentials or with a session."""

    def through_proxy(server, proxy, certificate):
        url = server.url.replace(str(server.port), str(proxy.port))
        ca = str(certificate / "tls.crt") if certificate else None
        info = kopf.ConnectionInfo(server=url, token="t", ca_path=ca)

        async def login(**_):
            if request.param == "credentials":
                return info
            session = aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=info.as_ssl_context()))
            return kopf.AiohttpSession(server=url, aiohttp_session=session)

        return [login]

    return through_proxy


async def has_come(event):
    assert await asyncio.to_thread(event.wait, 10)


@pytest.mark.parametrize("is_fenced", [True, False])
def test_cancelled_write_does_not_arrive_after_a_partition_heals(run, lead, certificate, through_proxy, is_fenced):
    """Without the fence, the kernel would deliver it long after another replica became leader."""

    async def main():
        async with scripted(certificate) as server:
            with FaultProxy(server.port) as proxy:
                cluster = await server.cluster(
                    through_proxy(server, proxy, certificate), fence=lead.check if is_fenced else None, retries=()
                )
                await cluster.get(CONFIGMAPS, "a", "n")
                proxy.cut()
                write = asyncio.create_task(cluster.create(CONFIGMAPS, BODY, "n"))
                await has_come(proxy.held)
                write.cancel()
                await asyncio.wait({write})
                await asyncio.sleep(0.05)  # closing TLS takes a few loop iterations
                proxy.heal()
                await cluster.get(CONFIGMAPS, "a", "n")
                await asyncio.sleep(0.1)
            return [one.method for one in server.asked]

    assert run(main()).count("POST") == (0 if is_fenced else 1)


def test_write_is_dropped_if_leadership_ends_during_the_tls_handshake(run, lead, through_proxy, write_pair, tmp_path):
    write_pair(tmp_path)

    async def main():
        async with scripted(tmp_path) as server:
            with FaultProxy(server.port) as proxy:
                cluster = await server.cluster(through_proxy(server, proxy, tmp_path), fence=lead.check, retries=())
                proxy.cut()
                write = asyncio.create_task(cluster.create(CONFIGMAPS, BODY, "n"))
                await has_come(proxy.held)
                lead.is_held = False
                proxy.heal()
                with pytest.raises(Forbidden):
                    await write
                await cluster.get(CONFIGMAPS, "a", "n")
            return [one.method for one in server.asked]

    assert run(main()) == ["GET"]


def test_write_is_dropped_if_leadership_ends_while_it_waits_for_the_pool(run, lead):

    async def main():
        async with scripted() as server:
            server.on("GET", "/slow", stream(b"a", pause(0.2), b"b"))
            session = aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=1))
            info = kopf.AiohttpSession(server=server.url, aiohttp_session=session)
            cluster = await server.cluster([lambda: info], fence=lead.check)
            async with session.get(f"{server.url}/slow") as slow:
                write = asyncio.create_task(cluster.create(CONFIGMAPS, BODY, "n"))
                await asyncio.sleep(0.05)
                lead.is_held = False
                await slow.read()
            with pytest.raises(Forbidden):
                await write
            await cluster.get(CONFIGMAPS, "a", "n")
            return [one.method for one in server.asked]

    assert run(main()) == ["GET", "GET"]


@pytest.mark.parametrize("iterations", range(4))
def test_no_byte_of_a_write_is_sent_after_leadership_ends(run, lead, iterations):
    """aiohttp may write in a later iteration of the event loop. Even the headers of a DELETE must not be sent."""

    async def main():
        loop = asyncio.get_running_loop()
        with socket.create_server(("127.0.0.1", 0)) as listener:
            listener.setblocking(False)
            info = kopf.ConnectionInfo(server=f"http://127.0.0.1:{listener.getsockname()[1]}")
            cluster = RemoteCluster(logins=[lambda: info], fence=lead.check, retries=())
            await cluster.open()
            read = asyncio.create_task(cluster.get(CONFIGMAPS, "a", "n"))
            with (await loop.sock_accept(listener))[0] as peer:
                await loop.sock_recv(peer, 4096)
                peer.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")
                await read
                write = asyncio.create_task(cluster.delete(CONFIGMAPS, "a", "n"))
                for _ in range(iterations):
                    await asyncio.sleep(0)
                lead.is_held = False
                early = received(peer)
                await asyncio.wait({write}, timeout=0.05)
                late = received(peer)
                write.cancel()
                (outcome,) = await asyncio.gather(write, return_exceptions=True)
            await cluster.close()
        assert late == b""
        assert early.endswith(b"}") or (early == b"" and isinstance(outcome, Forbidden))

    def received(peer):
        peer.settimeout(0.05)
        try:
            return peer.recv(4096)
        except OSError:
            return b""

    run(main())


def test_standby_can_read_but_not_write(run, lead):
    lead.is_held = False

    async def main():
        async with scripted() as server:
            cluster = await server.cluster(fence=lead.check)
            await cluster.get(CONFIGMAPS, "a", "n")
            for write in (
                cluster.create(CONFIGMAPS, BODY, "n"),
                cluster.replace(CONFIGMAPS, "a", "n", BODY),
                cluster.patch(CONFIGMAPS, "a", "n", {}),
                cluster.send(ApiRequest("apply", CONFIGMAPS, "a", "n", body=BODY, manager="m")),
                cluster.delete(CONFIGMAPS, "a", "n"),
            ):
                with pytest.raises(Forbidden):
                    await write
            return [one.method for one in server.asked]

    assert run(main()) == ["GET"]


def test_token_and_access_reviews_bypass_the_fence(run, lead):
    """They are POST requests but change nothing. A custom resource with the same name is fenced."""
    lead.is_held = False
    reviews = [
        Resource("authentication.k8s.io", "v1", "tokenreviews", kind="TokenReview", namespaced=False),
        Resource("authorization.k8s.io", "v1", "subjectaccessreviews", kind="SubjectAccessReview", namespaced=False),
    ]
    other = Resource("shop.example", "v1", "tokenreviews", kind="TokenReview", namespaced=False)

    async def main():
        async with scripted() as server:
            for kind in (*reviews, other):
                server.on("POST", kind.path(), json_answer({"status": {}}, 201))
            cluster = await server.cluster(fence=lead.check)
            for kind in reviews:
                assert await cluster.create(kind, {}) == {"status": {}}
            with pytest.raises(Forbidden):
                await cluster.create(other, {})
            return len(server.asked)

    assert run(main()) == 2


# Clients of other libraries.


def kubernetes_verbs(client):
    from kubernetes.client import CoreV1Api

    api = CoreV1Api(client)
    return api.read_namespaced_config_map, [
        lambda: api.create_namespaced_config_map("n", BODY),
        lambda: api.replace_namespaced_config_map("a", "n", BODY),
        lambda: api.patch_namespaced_config_map("a", "n", {}),
        lambda: api.delete_namespaced_config_map("a", "n"),
    ]


def pykube_verbs(client):
    import pykube

    def there():
        return pykube.ConfigMap(client, {**BODY, "metadata": {"name": "a", "namespace": "n"}})

    return lambda name, namespace: pykube.ConfigMap.objects(client, namespace).get(name=name), [
        lambda: there().create(),
        lambda: there().patch({"data": {"a": "b"}}),
        lambda: there().delete(),
    ]


@pytest.mark.parametrize(("library", "verbs"), [("kubernetes", kubernetes_verbs), ("pykube", pykube_verbs)])
def test_injected_clients_are_fenced(lead, library, verbs):

    async def main():
        async with scripted() as server:
            client = make_client(library, Source(server.url), lead.check)
            read, writes = verbs(client)
            await asyncio.to_thread(read, "a", "n")
            await asyncio.to_thread(writes[0])
            lead.is_held = False
            await asyncio.to_thread(read, "a", "n")
            for write in writes:
                with pytest.raises(ApiError, match="no longer the leader"):
                    await asyncio.to_thread(write)
            if library == "kubernetes":
                client.rest_client.pool_manager.clear()
            else:
                client.session.close()
            return [one.method for one in server.asked]

    assert asyncio.run(main()) == ["GET", "POST", "GET"]
