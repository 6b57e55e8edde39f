"""Check that the PostgreSQL and Redis queues of a release can still be used."""

import asyncio

import pytest

from opkit.shared_queue import Completion
from tests.compat import each_release_with, read_json
from tests.compat.queues import CONTROLLER, RESOURCE, contents, entries, failures, fill, opened
from tests.e2e.shared_queue.postgres_server import postgres_server
from tests.e2e.shared_queue.redis_server import redis_server


async def check(url, stored):
    async with opened(url) as queue:

        async def drain():
            names = []
            while claims := (await queue.take(RESOURCE, CONTROLLER, 1, holder="new-worker", hold=60)).claims:
                assert claims[0].token > stored["token"]
                assert not await queue.done([Completion(claims[0])])
                names.append(claims[0].entry.name)
            return names

        assert await queue.identity()
        assert await queue.record_operator("shop.example.com") == stored.get("operator", "shop.example.com")
        assert await contents(queue) == {key: pytest.approx(one, abs=30) for key, one in stored["entries"].items()}
        assert await failures(queue) == stored.get("failures", {})  # older fixtures have none
        assert sorted(await drain()) == ["changed", "listed", "resync"]
        assert [entry.name for entry in await queue.reclaim(lambda _: 0)] == ["abandoned"]
        assert await drain() == ["abandoned"]

        # New entries are merged into the stored ones.
        await queue.put(entries())
        assert sorted(await drain()) == ["changed", "listed", "resync"]
        left = sorted(one.entry.name for one in await queue.waiting())
        assert left == ["delayed", "retrying", "running", "running"]


@each_release_with("postgres.json")
def test_released_postgres_queue_can_be_used(release):
    with postgres_server() as server:
        server.execute((release / "postgres.sql").read_text())
        asyncio.run(check(server.url(), read_json(release / "postgres.json")))


@each_release_with("redis.json")
def test_released_redis_queue_can_be_used(release, tmp_path):
    stored = read_json(release / "redis.json")
    with redis_server(tmp_path) as server:
        for command in stored["commands"]:
            server.execute(*command)
        asyncio.run(check(server.url, stored))


@each_release_with("redis.json")
def test_new_redis_queue_has_the_format_key_that_old_workers_check(release, tmp_path):
    stored = read_json(release / "redis.json")
    # A release without the key has format 1.
    recorded = {key: values[0] for _, key, *values in stored["commands"] if key.endswith(":format")}
    with redis_server(tmp_path) as server:
        asyncio.run(fill(server.url))
        found = {key.decode(): server.execute("GET", key).decode() for key in server.execute("KEYS", "*:format")}
    assert found == (recorded or {"{opkit}:format": "1"})
