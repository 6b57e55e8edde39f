"""The JSON API: read-only, for those who may ask, and without a word of an object's body."""

import asyncio
import contextlib
import datetime
import json
import random

import aiohttp
import pytest

import opkit
from opkit._apiserver.cluster import SimulatedCluster
from opkit._apiserver.store import Store
from opkit._endpoints.server import listeners
from opkit._endpoints.server.address import Address
from opkit._endpoints.server.listeners import arrange, opened
from opkit._endpoints.server.routes import HttpEndpoint
from opkit._endpoints.status import feed
from opkit._endpoints.status import routes as module
from opkit._endpoints.status.authentication import Authenticator
from opkit._endpoints.status.routes import PATHS, route_group
from opkit._endpoints.status.state import OperatorStatus

SECRET = "c2VjcmV0LXRoYXQtbm9ib2R5LW1heS1zZWU="


class Client:
    """Asks for paths of an operator's state."""

    def __init__(self, session, address):
        self.session, self.address = session, address

    async def ask(self, path, method="GET", **headers):
        async with self.session.request(method, f"http://{self.address}{path}", headers=headers) as answer:
            text = await answer.text()
            return answer.status, json.loads(text) if text.startswith("{") else text, answer.headers


@contextlib.asynccontextmanager
async def served(routes=route_group, **options):
    """A running operator for Secrets, with one of them, and a client for its state."""
    registry = opkit.Registry()

    @opkit.reconcile("v1", "secrets", registry=registry)
    async def reconcile(name):
        if name == "bad":
            raise ValueError("this Secret is not good")

    store = Store(lambda: datetime.datetime.now(datetime.UTC), random.Random(0))
    secrets = store.endpoint("", "v1", "secrets")
    store.create(store.endpoint("", "v1", "namespaces"), {"metadata": {"name": "shop"}}, None)
    for name in ("good", "bad"):
        meta = {"name": name, "labels": {"l": "s3cret"}, "annotations": {"a": "s3cret"}}
        store.create(secrets, {"metadata": meta, "data": {"k": SECRET}}, "shop")
    operator = opkit.Operator(registry=registry, cluster=SimulatedCluster(store))
    shown = routes(OperatorStatus(operator), Authenticator(**options))
    async with opened(arrange([HttpEndpoint("--page", Address("127.0.0.1", 0), shown)])) as (address,):
        running = asyncio.create_task(operator.run())
        async with aiohttp.ClientSession() as session:
            async with asyncio.timeout(10):
                while not operator.statistics().failing:  # noqa: ASYNC110  (the operator tells nobody of this)
                    await asyncio.sleep(0.01)
            try:
                yield Client(session, address), store
            finally:
                operator.stop()
                await running


@pytest.mark.rule("16.6")
def test_everything_is_there_and_no_body_is():
    """Neither data, nor labels, nor annotations."""

    async def main():
        async with served() as (client, _):
            told = []
            place = {"resource": "secrets", "namespace": "shop", "name": "bad"}
            for path in PATHS:
                if path != "/api/v1/stream":
                    status, body, headers = await client.ask(path.format(**place))
                    assert (status, headers["Cache-Control"], headers["X-Content-Type-Options"]) == (
                        200,
                        "no-store",
                        "nosniff",
                    )
                    assert "Access-Control-Allow-Origin" not in headers
                    told.append(json.dumps(body))
            assert "this Secret is not good" in told[1]
            assert not any(secret in text for text in told for secret in (SECRET, "s3cret"))

    asyncio.run(main())


@pytest.mark.rule("16.6")
def test_nothing_can_be_changed():
    """Only GET and HEAD are answered, also where browsers sign in."""

    async def main():
        async with served() as (client, _):
            for method in ("POST", "PUT", "PATCH", "DELETE"):
                assert (await client.ask("/api/v1/overview", method))[0] == 405
                assert (await client.ask("/sign-in", method))[0] == 405
            assert (await client.ask("/api/v1/overview", "HEAD"))[:2] == (200, "")
            assert (await client.ask("/api/v1/stream", "HEAD"))[:2] == (200, "")

    asyncio.run(main())


@pytest.mark.rule("16.5")
@pytest.mark.parametrize("path", ["/sign-in", *PATHS])
def test_each_path_is_guarded(path):
    """For another host and without the token there is nothing."""

    path = path.format(resource="secrets", namespace="shop", name="bad")

    async def main():
        async with served(token="secret") as (client, _):
            assert (await client.ask(path, Host="evil.example"))[0] == 421
            assert (await client.ask(path))[0] == 401

    asyncio.run(main())


@pytest.mark.rule("16.5")
def test_a_browser_signs_in_once():
    """With what its cookie jar sends by itself it gets everything, streams too."""

    async def main():
        async with served(token="secret") as (client, _):
            async with aiohttp.ClientSession(cookie_jar=aiohttp.CookieJar(unsafe=True)) as session:  # for an IP address
                browser = Client(session, client.address)
                assert (await browser.ask("/sign-in", Authorization="Bearer wrong"))[0] == 401
                assert (await browser.ask("/api/v1/overview"))[0] == 401
                assert (await browser.ask("/sign-in", Authorization="Bearer secret"))[:2] == (204, "")
                assert (await browser.ask("/api/v1/overview"))[0] == 200
                async with session.get(f"http://{client.address}/api/v1/stream") as answer:
                    assert "controllers" in await event(answer)
            assert (await client.ask("/api/v1/overview"))[0] == 401

    asyncio.run(main())


@pytest.mark.rule("16.5")
def test_a_stream_ends_with_its_token(monkeypatch):
    """Else whoever may not look any more would look on. A server that can't say so takes nothing from anybody."""
    monkeypatch.setattr(module, "_RECHECK_INTERVAL", 0.01)
    verdicts = [None, (500, "no answer"), None, (403, "not any more")]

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


def test_what_is_unknown_or_wrong_is_told():
    """404 and 400, each with one line."""

    async def main():
        async with served() as (client, _):
            status, body, _ = await client.ask("/api/v1/objects/secrets/shop/nobody")
            assert status == 404 and "secrets shop/nobody not found in the operator's cache" in body["message"]
            assert (await client.ask("/api/v1/objects?state=x"))[0] == 400
            assert (await client.ask("/api/v1/stream?object=x"))[0] == 400

    asyncio.run(main())


def test_decisions_come_as_they_are_taken(monkeypatch):
    """All that there are, and then each new one."""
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


def test_a_stream_outlives_a_moment_without_an_answer(monkeypatch):
    """As when several processes start: it has begun, so nobody can be told by a status any more."""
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


def test_a_stream_ends_when_the_door_closes(monkeypatch):
    """By itself: no stop waits for those who look on."""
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


def test_only_so_many_streams_are_open(monkeypatch):
    """More are refused, until one has gone."""
    monkeypatch.setattr(feed, "MOST", 1)
    monkeypatch.setattr(feed, "_INTERVAL", 0.01)
    monkeypatch.setattr(feed, "_HEARTBEAT", 0.01)

    async def main():
        async with served() as (client, _):
            async with client.session.get(f"http://{client.address}/api/v1/stream") as answer:
                assert "controllers" in await event(answer)
                assert (await client.ask("/api/v1/stream"))[0] == 503
            async with asyncio.timeout(10):
                while (await client.ask("/api/v1/stream", "HEAD"))[0] == 503:  # noqa: ASYNC110  (nor the server)
                    await asyncio.sleep(0.01)

    asyncio.run(main())


@pytest.mark.parametrize(
    ("before", "now", "new"), [("", "ab", "ab"), ("ab", "ab", ""), ("ab", "abc", "c"), ("abc", "cde", "de")]
)
def test_news_are_what_came_last(before, now, new):
    """Though the first are forgotten meanwhile."""
    made = {letter: {"at": float(ord(letter)), "what": "run"} for letter in "abcde"}
    assert feed.appended([made[one] for one in before], [made[one] for one in now]) == [made[one] for one in new]
