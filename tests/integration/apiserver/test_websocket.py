"""Watches over WebSocket, as Java's fabric8 asks for them: all that a watch has, in text messages."""

import asyncio
import base64
import json

import aiohttp
import pytest

from .test_server import MAPS, body, run


def connect(client, headers=None, **query):
    """A WebSocket for a watch."""
    headers = {"Authorization": f"Bearer {client.server.token}", "Origin": "http://localhost", **(headers or {})}
    headers = {name: value for name, value in headers.items() if value is not None}
    protocols = query.pop("protocols", ())
    query = {"watch": "true", **query}
    return client.session.ws_connect(client.server.url + MAPS, params=query, headers=headers, protocols=protocols)


async def next_event(socket):
    message = await socket.receive(timeout=10)
    return json.loads(message.data) if message.type is aiohttp.WSMsgType.TEXT else message.type


def test_each_event_is_a_text_message():
    """First what exists, then what changes; other objects' events do not come."""

    async def test(client):
        await client.ask("POST", MAPS, body("a"))
        async with connect(client, fieldSelector="metadata.name=a") as socket:
            assert (await next_event(socket))["type"] == "ADDED"
            await client.ask("POST", MAPS, body("b"))
            await client.ask("DELETE", f"{MAPS}/a")
            event = await next_event(socket)
            assert (event["type"], event["object"]["metadata"]["name"]) == ("DELETED", "a")

    run(test)


def test_it_ends_with_its_time():
    """By a goodbye of the server, after a last bookmark."""

    async def test(client):
        version = (await client.ask("GET", MAPS))[1]["metadata"]["resourceVersion"]
        async with connect(client, timeoutSeconds="3", allowWatchBookmarks="true", resourceVersion=version) as socket:
            await client.ask("POST", "/api/v1/namespaces", body("other"))
            assert (await next_event(socket))["type"] == "BOOKMARK"
            assert await next_event(socket) is aiohttp.WSMsgType.CLOSE
            assert socket.close_code == 1000

    run(test)


def test_an_expired_version_is_told_inside():
    """In an ERROR event, after which the server says goodbye."""

    async def test(client):
        async with connect(client, resourceVersion="1") as socket:
            event = await next_event(socket)
            assert (event["type"], event["object"]["code"]) == ("ERROR", 410)
            assert await next_event(socket) is aiohttp.WSMsgType.CLOSE

    run(test)


def test_stopping_the_server_says_goodbye():
    """At once, as to all watches."""

    async def test(client):
        async with connect(client) as socket:
            stopping = asyncio.create_task(client.server.stop())
            assert await next_event(socket) is aiohttp.WSMsgType.CLOSE
            await asyncio.wait_for(stopping, 3)

    run(test)


def test_a_client_that_says_goodbye_is_forgotten():
    """Without waiting for the next event."""

    async def test(client):
        async with connect(client):
            assert client.server.store.statistics()["watchers"] == 1
        while client.server.store.statistics()["watchers"]:  # noqa: ASYNC110  (the server tells nobody of this)
            await asyncio.sleep(0.01)

    run(test)


def test_faults_reach_it():
    """An error is told in the stream; a broken connection is broken."""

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
def test_handshakes_that_are_refused(headers, protocols, status):
    """With the code of a real server."""

    async def test(client):
        with pytest.raises(aiohttp.WSServerHandshakeError) as caught:
            await connect(client, headers, protocols=protocols)
        assert caught.value.status == status

    run(test)


def test_the_token_may_be_named_as_a_protocol():
    """Browsers can't send headers; the other protocol is the one that is agreed on."""

    async def test(client):
        token = base64.urlsafe_b64encode(client.server.token.encode()).decode().rstrip("=")
        protocols = (f"base64url.bearer.authorization.k8s.io.{token}", "base64.binary.k8s.io")
        async with connect(client, {"Authorization": None}, protocols=protocols) as socket:
            assert socket.protocol == "base64.binary.k8s.io"

    run(test)
