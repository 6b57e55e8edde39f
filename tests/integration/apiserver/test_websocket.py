"""Test watches over WebSocket, which Java's fabric8 client uses."""

import asyncio
import base64
import json

import aiohttp
import pytest

from .test_server import MAPS, body, run


def connect(client, headers=None, **query):
    """Open a watch over WebSocket."""
    headers = {"Authorization": f"Bearer {client.server.token}", "Origin": "http://localhost", **(headers or {})}
    headers = {name: value for name, value in headers.items() if value is not None}
    protocols = query.pop("protocols", ())
    query = {"watch": "true", **query}
    return client.session.ws_connect(client.server.url + MAPS, params=query, headers=headers, protocols=protocols)


async def next_event(socket):
    message = await socket.receive(timeout=10)
    return json.loads(message.data) if message.type is aiohttp.WSMsgType.TEXT else message.type


def test_each_event_is_a_text_message():

    async def test(client):
        await client.request("POST", MAPS, body("a"))
        async with connect(client, fieldSelector="metadata.name=a") as socket:
            assert (await next_event(socket))["type"] == "ADDED"
            await client.request("POST", MAPS, body("b"))
            await client.request("DELETE", f"{MAPS}/a")
            event = await next_event(socket)
            assert (event["type"], event["object"]["metadata"]["name"]) == ("DELETED", "a")

    run(test)


def test_timeout_sends_a_bookmark_and_closes_the_socket():

    async def test(client):
        version = (await client.request("GET", MAPS))[1]["metadata"]["resourceVersion"]
        async with connect(client, timeoutSeconds="3", allowWatchBookmarks="true", resourceVersion=version) as socket:
            await client.request("POST", "/api/v1/namespaces", body("other"))
            assert (await next_event(socket))["type"] == "BOOKMARK"
            assert await next_event(socket) is aiohttp.WSMsgType.CLOSE
            assert socket.close_code == 1000

    run(test)


def test_expired_version_sends_an_error_event_and_closes_the_socket():

    async def test(client):
        async with connect(client, resourceVersion="1") as socket:
            event = await next_event(socket)
            assert (event["type"], event["object"]["code"]) == ("ERROR", 410)
            assert await next_event(socket) is aiohttp.WSMsgType.CLOSE

    run(test)


def test_server_shutdown_closes_the_socket():

    async def test(client):
        async with connect(client) as socket:
            stopping = asyncio.create_task(client.server.stop())
            assert await next_event(socket) is aiohttp.WSMsgType.CLOSE
            await asyncio.wait_for(stopping, 3)

    run(test)


def test_watch_is_removed_when_the_client_closes_the_socket():

    async def test(client):
        async with connect(client):
            assert client.server.store.statistics()["watchers"] == 1
        while client.server.store.statistics()["watchers"]:  # noqa: ASYNC110  (there is no event to wait for)
            await asyncio.sleep(0.01)

    run(test)


def test_injected_faults_apply_to_websocket_watches():

    async def test(client):
        async with connect(client) as socket:
            client.server.faults.watch("configmaps").error(500)
            assert (await next_event(socket))["object"]["code"] == 500
            assert await next_event(socket) is aiohttp.WSMsgType.CLOSE
        async with connect(client) as socket:
            client.server.faults.watch("configmaps").disconnect()
            assert await next_event(socket) in (aiohttp.WSMsgType.CLOSED, aiohttp.WSMsgType.ERROR)

    run(test)


@pytest.mark.parametrize(
    ("headers", "protocols", "status"),
    [
        pytest.param({"Origin": None}, (), 403, id="no-origin"),
        pytest.param({}, ("one", "two"), 400, id="two-protocols"),
        pytest.param({"Authorization": "Bearer wrong"}, (), 401, id="wrong-token"),
        pytest.param({"Accept": "application/yaml"}, (), 406, id="unknown-format"),
    ],
)
def test_invalid_handshakes_are_rejected(headers, protocols, status):

    async def test(client):
        with pytest.raises(aiohttp.WSServerHandshakeError) as caught:
            await connect(client, headers, protocols=protocols)
        assert caught.value.status == status

    run(test)


def test_token_can_be_sent_as_a_subprotocol():
    """Browsers can't set headers on a WebSocket."""

    async def test(client):
        token = base64.urlsafe_b64encode(client.server.token.encode()).decode().rstrip("=")
        protocols = (f"base64url.bearer.authorization.k8s.io.{token}", "base64.binary.k8s.io")
        async with connect(client, {"Authorization": None}, protocols=protocols) as socket:
            assert socket.protocol == "base64.binary.k8s.io"

    run(test)
