"""Test that the status API is read-only, authenticated, and never exposes object bodies."""

import asyncio
import contextlib
import datetime
import json
import random

import aiohttp
import pytest

import opkit
from opkit._endpoints.server import listeners
from opkit._endpoints.server.address import Address
from opkit._endpoints.server.listeners import group_by_address, opened
from opkit._endpoints.server.routes import HttpEndpoint
from opkit._endpoints.status import feed
from opkit._endpoints.status import routes as module
from opkit._endpoints.status.authentication import Authenticator, TokenFile
from opkit._endpoints.status.routes import PATHS, route_group
from opkit._endpoints.status.state import OperatorStatus
from tests.support.internals import ClusterStore, SimulatedCluster
from tests.support.tokens import accept_secret, replace_token

SECRET = "c2VjcmV0LXRoYXQtbm9ib2R5LW1heS1zZWU="


class Client:
    """Send requests to the status API."""

    def __init__(self, session, address):
        self.session, self.address = session, address

    async def request(self, path, method="GET", **headers):
        async with self.session.request(method, f"http://{self.address}{path}", headers=headers) as answer:
            text = await answer.text()
            return answer.status, json.loads(text) if text.startswith("{") else text, answer.headers


@contextlib.asynccontextmanager
async def served(routes=route_group, **options):
    """Run an operator with one good and one failing Secret, and yield a client and the store."""
    registry = opkit.Registry()

    @opkit.reconcile("v1", "secrets", registry=registry)
    async def reconcile(name):
        if name == "bad":
            raise ValueError("this Secret is not good")

    store = ClusterStore(lambda: datetime.datetime.now(datetime.UTC), random.Random(0))
    secrets = store.endpoint("", "v1", "secrets")
    store.create(store.endpoint("", "v1", "namespaces"), {"metadata": {"name": "shop"}}, None)
    for name in ("good", "bad"):
        meta = {"name": name, "labels": {"l": "s3cret"}, "annotations": {"a": "s3cret"}}
        store.create(secrets, {"metadata": meta, "data": {"k": SECRET}}, "shop")
    operator = opkit.Operator(registry=registry, cluster=SimulatedCluster(store))
    shown = routes(OperatorStatus(operator), Authenticator(**options))
    async with opened(group_by_address([HttpEndpoint("--ui", Address("127.0.0.1", 0), shown)])) as (address,):
        running = asyncio.create_task(operator.run())
        async with aiohttp.ClientSession() as session:
            async with asyncio.timeout(10):
                while not operator.statistics().failing:  # noqa: ASYNC110  (there is no event to wait for)
                    await asyncio.sleep(0.01)
            try:
                yield Client(session, address), store
            finally:
                operator.stop()
                await running


@pytest.mark.rule("16.6")
def test_responses_contain_no_data_labels_or_annotations():

    async def main():
        async with served() as (client, _):
            responses = []
            place = {"resource": "secrets", "namespace": "shop", "name": "bad"}
            for path in PATHS:
                if path != "/api/v1/stream":
                    status, body, headers = await client.request(path.format(**place))
                    assert (status, headers["Cache-Control"], headers["X-Content-Type-Options"]) == (
                        200,
                        "no-store",
                        "nosniff",
                    )
                    assert "Access-Control-Allow-Origin" not in headers
                    responses.append(json.dumps(body))
            assert "this Secret is not good" in responses[1]
            assert not any(secret in text for text in responses for secret in (SECRET, "s3cret"))

    asyncio.run(main())


@pytest.mark.rule("16.6")
def test_only_get_and_head_are_allowed():

    async def main():
        async with served() as (client, _):
            for method in ("POST", "PUT", "PATCH", "DELETE"):
                assert (await client.request("/api/v1/overview", method))[0] == 405
                assert (await client.request("/sign-in", method))[0] == 405
            assert (await client.request("/api/v1/overview", "HEAD"))[:2] == (200, "")
            assert (await client.request("/api/v1/stream", "HEAD"))[:2] == (200, "")

    asyncio.run(main())


@pytest.mark.parametrize("path", ["/sign-in", *PATHS])
def test_each_path_checks_the_host_and_the_token(path):

    path = path.format(resource="secrets", namespace="shop", name="bad")

    async def main():
        async with served(check_token=accept_secret) as (client, _):
            assert (await client.request(path, Host="evil.example"))[0] == 421
            assert (await client.request(path))[0] == 401

    asyncio.run(main())


def test_sign_in_cookie_authenticates_requests_and_event_streams():

    async def main():
        async with served(check_token=accept_secret) as (client, _):
            async with aiohttp.ClientSession(cookie_jar=aiohttp.CookieJar(unsafe=True)) as session:  # for an IP address
                browser = Client(session, client.address)
                assert (await browser.request("/sign-in", Authorization="Bearer wrong"))[0] == 401
                assert (await browser.request("/api/v1/overview"))[0] == 401
                assert (await browser.request("/sign-in", Authorization="Bearer secret"))[:2] == (204, "")
                assert (await browser.request("/api/v1/overview"))[0] == 200
                async with session.get(f"http://{client.address}/api/v1/stream") as answer:
                    assert "controllers" in await event(answer)
            assert (await client.request("/api/v1/overview"))[0] == 401

    asyncio.run(main())


@pytest.mark.parametrize("status", [403, 429, 500])
def test_event_stream_closes_when_its_token_is_no_longer_accepted(monkeypatch, status):
    """The holder of a revoked token can cause a 429, and a removed token file gives a 500."""
    monkeypatch.setattr(module, "_RECHECK_INTERVAL", 0.01)
    verdicts = [None, None, (status, "not any more")]

    async def judge(token, now):
        return verdicts.pop(0) if len(verdicts) > 1 else verdicts[0]

    async def main():
        async with served(check_token=judge) as (client, _):
            headers = {"Authorization": "Bearer any"}
            async with client.session.get(f"http://{client.address}/api/v1/stream", headers=headers) as answer:
                assert "controllers" in await event(answer)
                with pytest.raises(aiohttp.ClientPayloadError):
                    await asyncio.wait_for(answer.read(), 10)
            assert len(verdicts) == 1

    asyncio.run(main())


def test_event_stream_closes_when_its_token_file_is_replaced(monkeypatch, tmp_path):
    monkeypatch.setattr(module, "_RECHECK_INTERVAL", 0.01)
    replace_token(tmp_path / "token", "old")

    async def main():
        async with served(check_token=TokenFile(str(tmp_path / "token"))) as (client, _):
            headers = {"Authorization": "Bearer old"}
            async with client.session.get(f"http://{client.address}/api/v1/stream", headers=headers) as answer:
                assert "controllers" in await event(answer)
                replace_token(tmp_path / "token", "new")
                with pytest.raises(aiohttp.ClientPayloadError):
                    await asyncio.wait_for(answer.read(), 10)

    asyncio.run(main())


def test_unknown_object_returns_404_and_invalid_query_400():

    async def main():
        async with served() as (client, _):
            status, body, _ = await client.request("/api/v1/objects/secrets/shop/nobody")
            assert status == 404 and "secrets shop/nobody not found in the operator's cache" in body["message"]
            assert (await client.request("/api/v1/objects?state=x"))[0] == 400
            assert (await client.request("/api/v1/stream?object=x"))[0] == 400

    asyncio.run(main())


def test_event_stream_sends_existing_and_then_new_decisions(monkeypatch):
    monkeypatch.setattr(feed, "_INTERVAL", 0.01)

    async def main():
        async with served() as (client, store):
            url = f"http://{client.address}/api/v1/stream?object=secrets/shop/good"
            async with client.session.get(url) as answer:
                assert answer.headers["Content-Type"] == "text/event-stream"
                first = await event(answer)
                assert [one["what"] for one in first["decisions"]][:1] == ["event"]
                store.patch(store.endpoint("", "v1", "secrets"), "good", "shop", {"data": {"k": "eA=="}}, "merge")
                second = await event(answer)
                assert second["decisions"][0]["type"] == "UPDATED"

    asyncio.run(main())


async def event(answer):
    async for line in answer.content:
        if line.startswith(b"data: "):
            return json.loads(line[6:])


def test_event_stream_survives_a_temporarily_unavailable_status(monkeypatch):
    """This happens while processes start. The headers are already sent, so a 503 is not possible."""
    monkeypatch.setattr(feed, "_INTERVAL", 0.01)

    def starting(state, guard):
        answers = iter([aiohttp.web.HTTPServiceUnavailable(), None])
        overview = state.overview

        async def found():
            if (silence := next(answers, None)) is not None:
                raise silence
            return await overview()

        state.overview = found
        return route_group(state, guard)

    async def main():
        async with asyncio.timeout(20), served(starting) as (client, _):
            async with client.session.get(f"http://{client.address}/api/v1/stream") as answer:
                assert "controllers" in await event(answer)

    asyncio.run(main())


def test_event_stream_ends_when_the_listener_closes(monkeypatch):
    """Shutdown must not wait for clients."""
    monkeypatch.setattr(listeners, "_SHUTDOWN_TIMEOUT", 60.0)

    async def main():
        async with asyncio.timeout(20):
            async with served() as (client, _):
                reader, writer = await asyncio.open_connection(*client.address)
                writer.write(b"GET /api/v1/stream HTTP/1.1\r\nHost: localhost\r\n\r\n")
                assert b"200 OK" in await reader.readline()
            assert (await reader.read()).endswith(b"0\r\n\r\n")
            writer.close()
            await writer.wait_closed()

    asyncio.run(main())


def test_number_of_event_streams_is_limited(monkeypatch):
    monkeypatch.setattr(feed, "MAX_STREAMS", 1)
    monkeypatch.setattr(feed, "_INTERVAL", 0.01)
    monkeypatch.setattr(feed, "_HEARTBEAT", 0.01)

    async def main():
        async with served() as (client, _):
            async with client.session.get(f"http://{client.address}/api/v1/stream") as answer:
                assert "controllers" in await event(answer)
                assert (await client.request("/api/v1/stream"))[0] == 503
            async with asyncio.timeout(10):
                while (await client.request("/api/v1/stream", "HEAD"))[0] == 503:  # noqa: ASYNC110  (there is no event to wait for)
                    await asyncio.sleep(0.01)

    asyncio.run(main())


@pytest.mark.parametrize(
    ("before", "now", "new"), [("", "ab", "ab"), ("ab", "ab", ""), ("ab", "abc", "c"), ("abc", "cde", "de")]
)
def test_appended_returns_only_new_decisions(before, now, new):
    """The oldest decisions may have been dropped in between."""
    made = {letter: {"at": float(ord(letter)), "what": "run"} for letter in "abcde"}
    assert feed.new_entries([made[one] for one in before], [made[one] for one in now]) == [made[one] for one in new]
