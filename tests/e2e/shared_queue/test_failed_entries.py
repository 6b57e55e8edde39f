"""Test `failed_entries`, with which a watcher lists the failing objects of a shared queue."""

import pytest

from opkit.shared_queue import Completion, from_url
from opkit.testing._conformance.backends import AUDIT, HOUR, KIND, WEB, BackendSuite, entry, take, two_clients
from tests.e2e.shared_queue.postgres_server import postgres_server
from tests.e2e.shared_queue.redis_server import redis_server

# The text by which the backends find a failure in a stored entry.
KEY = ',"e":'


@pytest.fixture(scope="module", params=["postgres", "redis"])
def url(request, tmp_path_factory):
    if request.param == "postgres":
        with postgres_server() as server:
            yield server.url()
    else:
        with redis_server(tmp_path_factory.mktemp("redis")) as server:
            yield server.url


async def failures(backend, limit=100):
    """Return the error messages by UID."""
    return {one.request.key: one.request.failure for one in await backend.failed_entries(limit)}


class TestFailedEntries(BackendSuite):
    @pytest.fixture(autouse=True)
    def _at(self, url):
        self._url = url

    def make_backend(self, name):
        return from_url(self._url, name=name)

    @two_clients
    async def test_queued_and_claimed_failures_are_listed(self, one, other):
        assert await failures(other) == {}
        await one.put([entry("claimed", failure="first"), entry("running")])
        assert len(await take(one)) == 2
        await one.put([entry("queued", HOUR, failure="second", attempt=3), entry("waiting", HOUR)])
        assert await failures(other) == {"claimed": "first", "queued": "second"}
        (queued,) = (found for found in await other.failed_entries(100) if found.request.key == "queued")
        assert (queued.key, queued.namespace, queued.name) == ((KIND, WEB, "queued"), "default", "name-of-queued")
        assert queued.request.attempt == 3
        assert queued.request.due == pytest.approx(HOUR, abs=60)

    @two_clients
    async def test_failure_stays_until_a_run_succeeds(self, one, other):
        await one.put([entry("a", HOUR, failure="first")])
        await other.put([entry("a", generation=2)])
        assert await failures(other) == {"a": "first"}
        (claim,) = await take(one)
        await other.put([entry("a", generation=3)])
        assert await failures(other) == {"a": "first"}
        await one.done([Completion(claim, entry("a", failure="second"))])
        assert await failures(other) == {"a": "second"}
        (claim,) = await take(one)
        await one.done([Completion(claim, entry("a"))])
        assert await failures(other) == {}
        (claim,) = await take(one)
        await one.done([Completion(claim, entry("a", failure="third"))])
        assert await failures(other) == {"a": "third"}

    @two_clients
    async def test_finished_and_cancelled_entries_are_not_listed(self, one, other):
        cancelled = entry("cancelled", HOUR, failure="error")
        await one.put([entry("finished", failure="error"), cancelled])
        await one.done([Completion(claim) for claim in await take(one)])
        await one.cancel([cancelled.key])
        assert await failures(other) == {}

    @two_clients
    async def test_failure_belongs_to_one_controller(self, one, other):
        recovered = entry("a", controller=AUDIT, failure="audit")
        await one.put([entry("a", failure="web"), recovered])
        await take(one)
        await one.cancel([recovered.key])
        assert [found.key for found in await other.failed_entries(100)] == [(KIND, WEB, "a")]

    @two_clients
    async def test_limit_covers_all_controllers(self, one, other):
        await one.put([entry(uid, controller=name, failure="error") for uid in "abc" for name in (WEB, AUDIT)])
        await take(one, 1)
        assert [len(await other.failed_entries(limit)) for limit in (0, 1, 4, 6, 7)] == [0, 1, 4, 6, 6]

    @two_clients
    async def test_recovered_entries_do_not_count_toward_the_limit(self, one, other):
        await one.put([entry("a", failure="error"), entry("b", failure="error"), entry("c", HOUR, failure="error")])
        await one.done([Completion(claim) for claim in await take(one)])
        assert await failures(other, limit=2) == {"c": "error"}

    @two_clients
    async def test_any_message_is_returned_unchanged(self, one, other):
        texts = ["", KEY, f'"{KEY}"x"}}', "'a' \"b\" \\", "a\n[b]\nc", "a\0b", "größer 失败 🔥", "\udc80", "%s $1"]
        messages = {str(number): text for number, text in enumerate(texts)}
        await one.put([entry(uid, failure=text) for uid, text in messages.items()])
        assert await failures(other) == messages
        assert len(await take(one, len(texts))) == len(texts)
        assert await failures(other) == messages

    @two_clients
    async def test_other_fields_are_not_mistaken_for_a_failure(self, one, other):
        for number, text in enumerate([KEY, f'a"{KEY}"b', f'a\\"{KEY}"b', 'a,"e', "e"]):
            await one.put([entry(f"{number}{text}", name=text, namespace=text, controller=KEY, edit_delay=1.0)])
        await one.put([entry("edited", edited_runs=1)])
        assert await failures(other) == {}
        assert len((await one.take(KIND, KEY, 10, holder=KEY, hold=HOUR)).claims) == 5
        assert await failures(other) == {}
