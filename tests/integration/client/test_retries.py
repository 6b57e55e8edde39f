"""Test that no write is sent twice if its first attempt may have been applied, nor any request that hangs."""

import asyncio
import contextlib

import aiohttp.web
import kopf
import pytest

from opkit import Resource
from opkit._core.api.protocol import ApiRequest
from opkit.errors import ApiError
from tests.integration.client.scripted import ScriptedServer, json_answer, status_answer

NODES = Resource("", "v1", "nodes", kind="Node", namespaced=False)


def json_patch(*tested):
    operations = [*({"op": "test", "path": path, "value": "7"} for path in tested), {"op": "remove", "path": "/a/0"}]
    return lambda cluster: cluster.patch(NODES, "a", None, operations, type="json")


UNSAFE = {
    "json patch": json_patch(),
    "json patch with other tests": json_patch("/metadata/uid", "/a/0"),
    "delete": lambda cluster: cluster.delete(NODES, "a"),
}
SAFE = {
    "json patch with a version": json_patch("/metadata/resourceVersion"),
    "delete with a UID": lambda cluster: cluster.delete(NODES, "a", uid="1"),
    "merge patch": lambda cluster: cluster.patch(NODES, "a", None, {"a": 1}),
    "apply": lambda cluster: cluster.send(ApiRequest("apply", NODES, "a", None, body={}, manager="m")),
}


async def disconnect(request):
    request.transport.close()
    return aiohttp.web.Response()


@pytest.mark.rule("7.14")
@pytest.mark.parametrize("own_session", [False, True])
@pytest.mark.parametrize("failure", ["disconnect", 504, 429])
@pytest.mark.parametrize("write", UNSAFE | SAFE)
def test_only_safe_writes_are_retried(write, failure, own_session):
    is_retried = write in SAFE or failure == 429

    async def main():
        async with ScriptedServer() as server:
            first = disconnect if failure == "disconnect" else status_answer(failure)
            for method in ("PATCH", "DELETE"):
                server.on(method, "/api/v1/nodes/a", first, json_answer({}))
            cluster = await server.cluster([server.login_with_a_session] if own_session else None, retries=(0, 0))
            with contextlib.nullcontext() if is_retried else pytest.raises(ApiError):
                await (UNSAFE | SAFE)[write](cluster)
            return len(server.asked)

    assert asyncio.run(main()) == 1 + is_retried


READS = {"get": lambda cluster: cluster.get(NODES, "a"), "list": lambda cluster: cluster.list(NODES)}


async def hang(request):
    await asyncio.Event().wait()


@pytest.mark.rule("7.14")
@pytest.mark.parametrize("verb", READS | SAFE)
def test_a_request_that_has_timed_out_is_not_sent_again(verb):
    settings = kopf.OperatorSettings()
    settings.networking.request_timeout = 0.2

    async def main():
        async with ScriptedServer() as server:
            server.on("GET", "/api/v1/nodes", hang)
            for method in ("GET", "PATCH", "DELETE"):
                server.on(method, "/api/v1/nodes/a", hang)
            attempts = []
            cluster = await server.cluster(settings=settings, on_attempt=lambda *attempt: attempts.append(attempt))
            with pytest.raises(ApiError, match="timed out"):
                await (READS | SAFE)[verb](cluster)
            return len(attempts)

    assert asyncio.run(main()) == 1


@pytest.mark.rule("7.14")
@pytest.mark.parametrize("verb", READS)
@pytest.mark.parametrize("status", [0, 504])
@pytest.mark.parametrize(("seconds", "attempts"), [(1, 4), (30, 2), (60, 1)])
def test_the_attempts_of_a_request_share_its_timeout(verb, status, seconds, attempts, mocker):
    async def main():
        async with ScriptedServer() as server:
            cluster = await server.cluster(retries=(0, 0, 0))
            loop = mocker.patch.object(cluster, "_loop")
            send = mocker.patch.object(cluster, "_send", side_effect=ApiError.of(status))
            loop.time = lambda: seconds * send.call_count
            with pytest.raises(ApiError):
                await READS[verb](cluster)
            return send.call_count

    assert asyncio.run(main()) == attempts
