"""Test the embedded server's startup, authentication, watches, fault injection and shutdown."""

import asyncio
import json
import stat

import aiohttp
import pytest
import yaml

from opkit._apiserver.faults import FaultPlan
from opkit._apiserver.http.server import ApiServer
from tests.unit.apiserver.http.conftest import new_store

MAPS = "/api/v1/namespaces/default/configmaps"


def body(name):
    return {"metadata": {"name": name}}


class Client:
    """Send requests to a server on the same event loop."""

    def __init__(self, server, session):
        self.server = server
        self.session = session

    async def request(self, method, path, body=None, **headers):
        data = None if body is None else json.dumps(body)
        headers = {
            "Authorization": f"Bearer {self.server.token}",
            "Content-Type": "application/json",
            **headers,
        }
        async with self.session.request(method, self.server.url + path, data=data, headers=headers) as response:
            return response.status, await response.json(), response.headers

    def watch(self, path=MAPS, **query):
        headers = {"Authorization": f"Bearer {self.server.token}"}
        query = {"watch": "true", **query}
        timeout = aiohttp.ClientTimeout(total=30)
        return self.session.get(self.server.url + path, params=query, headers=headers, timeout=timeout)


def run(test, **options):
    """Run a coroutine function with a client of a new server."""

    async def main():
        connector = aiohttp.TCPConnector(limit=0)
        async with (
            ApiServer(new_store(), **options) as server,
            aiohttp.ClientSession(connector=connector) as session,
        ):
            return await asyncio.wait_for(test(Client(server, session)), 60)

    return asyncio.run(main())


async def next_event(response):
    line = await response.content.readline()
    return json.loads(line) if line else None


def test_kubeconfig_is_private(tmp_path):
    """It contains the token, so an existing file also gets mode 0600."""
    path = tmp_path / "kubeconfig"
    path.write_text("old")
    path.chmod(0o644)

    async def test(client):
        client.server.kubeconfig(path)
        assert client.server.token in path.read_text()

    run(test)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


def test_token_in_the_path_authenticates():
    """kubectl sends no Authorization header over plain HTTP."""

    async def test(client):
        prefix = f"{client.server.url}/{client.server.token}"
        async with client.session.get(f"{prefix}{MAPS}") as response:
            assert response.status == 200
        async with client.session.get(f"{prefix}/openapi/v3") as response:
            paths = (await response.json())["paths"]
        assert paths["api/v1"]["serverRelativeURL"] == f"/{client.server.token}/openapi/v3/api/v1"
        async with client.session.get(f"{client.server.url}/wrong{MAPS}") as response:
            assert response.status == 401

    run(test)


def test_port_in_use_raises_os_error():

    async def test(client):
        port = int(client.server.url.rpartition(":")[2])
        with pytest.raises(OSError):
            await ApiServer(new_store(), port=port).start()

    run(test)


def test_stop_ends_watches_cleanly():

    async def test(client):
        async with client.watch() as response:
            await asyncio.wait_for(client.server.stop(), 3)
            assert await next_event(response) is None
        assert client.server.store.statistics()["watchers"] == 0

    run(test)


def test_watch_is_removed_when_the_client_disconnects():

    async def test(client):
        response = await client.watch()
        assert client.server.store.statistics()["watchers"] == 1
        response.close()
        async with asyncio.timeout(10):
            while client.server.store.statistics()["watchers"]:  # noqa: ASYNC110  (there is no event to wait for)
                await asyncio.sleep(0.01)

    run(test)


def test_200_watchers_get_every_event_in_order():

    async def test(client):
        responses = [await client.watch() for _ in range(200)]
        for number in range(10):
            await client.request("POST", MAPS, body(f"m{number}"))
        for response in responses:
            names = [(await next_event(response))["object"]["metadata"]["name"] for _ in range(10)]
            assert names == [f"m{number}" for number in range(10)]
            response.close()

    run(test)


def test_slow_watcher_is_disconnected_without_blocking_writers():

    async def main():
        store = new_store(buffer_limit=5)
        async with ApiServer(store) as server, aiohttp.ClientSession() as session:
            client = Client(server, session)
            async with client.watch(resourceVersion=str(store.version)) as response:
                endpoint = store.endpoint("", "v1", "configmaps")
                for number in range(20):  # without yielding to the server's tasks
                    store.create(endpoint, body(f"m{number}"), "default")
                events = [event async for event in events_of(response)]
        assert len(events) <= 6
        assert len(store.records(endpoint)) == 20

    asyncio.run(main())


async def events_of(response):
    while (event := await next_event(response)) is not None:
        yield event


def test_injected_error_has_retry_after_and_skips_the_write():
    faults = FaultPlan()

    async def test(client):
        faults.fail("create", "configmaps").once(status=429, retry_after=3)
        status, answer, headers = await client.request("POST", MAPS, body("a"))
        assert (status, answer["reason"], headers["Retry-After"]) == (429, "TooManyRequests", "3")
        assert (await client.request("POST", MAPS, body("a")))[0] == 201

    run(test, faults=faults)


def test_lost_response_applies_the_write_and_unreachable_does_not():
    faults = FaultPlan()

    async def test(client):
        faults.fail("create", "configmaps").reply_lost()
        with pytest.raises(aiohttp.ClientError):
            await client.request("POST", MAPS, body("a"))
        assert (await client.request("GET", f"{MAPS}/a"))[0] == 200
        faults.fail("create", "configmaps").unreachable()
        with pytest.raises(aiohttp.ClientError):
            await client.request("POST", MAPS, body("b"))
        assert (await client.request("GET", f"{MAPS}/b"))[0] == 404

    run(test, faults=faults)


def test_injected_faults_disconnect_expire_and_silence_watches():
    faults = FaultPlan()

    async def test(client):
        async with client.watch() as response:
            assert faults.watch("configmaps").disconnect() == 1
            with pytest.raises(aiohttp.ClientError):
                await next_event(response)
        async with client.watch(resourceVersion=str(client.server.store.version)) as response:
            await client.request("POST", MAPS, body("a"))
            assert (await next_event(response))["type"] == "ADDED"
            faults.watch("configmaps").expire()
            event = await next_event(response)
            assert (event["type"], event["object"]["code"]) == ("ERROR", 410)
        old = str(client.server.store.version - 1)
        async with client.watch(resourceVersion=old) as response:
            assert (await next_event(response))["object"]["code"] == 410
        async with client.watch(resourceVersion=str(client.server.store.version)) as response:
            assert faults.watch("configmaps").silence() == 1
            await client.request("POST", MAPS, body("b"))
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(response.content.readline(), 0.2)

    run(test, faults=faults)


def test_watch_events_can_be_held_and_injected():
    faults = FaultPlan()

    async def test(client):
        async with client.watch(resourceVersion=str(client.server.store.version)) as response:
            faults.watch("configmaps").hold()
            await client.request("POST", MAPS, body("a"))
            line = asyncio.create_task(response.content.readline())
            done, _ = await asyncio.wait([line], timeout=0.1)
            assert not done
            faults.watch("configmaps").release()
            assert json.loads(await line)["object"]["metadata"]["name"] == "a"
            faults.watch("configmaps").send("ADDED", {"metadata": {"name": "ghost"}})
            assert (await next_event(response))["object"] == {"metadata": {"name": "ghost"}}

    run(test, faults=faults)


def test_internal_error_is_500_and_logged(monkeypatch, caplog):

    async def test(client):
        with monkeypatch.context() as patched:
            patched.setattr(client.server.store, "list", None)
            status, answer, _ = await client.request("GET", MAPS)
        assert (status, answer["reason"]) == (500, "InternalError")
        assert (await client.request("GET", MAPS))[0] == 200

    run(test)
    assert "failed in the embedded API server" in caplog.text


def test_responses_are_yaml_if_the_client_prefers_it():

    async def get_as_yaml(client, path):
        headers = {"Authorization": f"Bearer {client.server.token}", "Accept": "application/yaml, */*;q=0.1"}
        async with client.session.get(client.server.url + path, headers=headers) as response:
            assert response.content_type == "application/yaml"
            return response.status, yaml.safe_load(await response.text())

    async def test(client):
        await client.request("POST", MAPS, {**body("a"), "data": {"k": "yes\n"}})
        assert (await get_as_yaml(client, f"{MAPS}/a"))[1]["data"] == {"k": "yes\n"}
        assert (await get_as_yaml(client, MAPS))[1]["kind"] == "ConfigMapList"
        status, answer = await get_as_yaml(client, f"{MAPS}/b")
        assert (status, answer["reason"]) == (404, "NotFound")

    run(test)
