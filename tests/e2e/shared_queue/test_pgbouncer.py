"""Test the shared queue behind PgBouncer."""

import asyncio

import pytest

from opkit.shared_queue import QueueBackendError, QueueBackendUnavailable, postgres
from opkit.testing import QueueBackendConformance
from opkit.testing._conformance.backends import entry, take, two_clients, uids_of
from tests.e2e.shared_queue.postgres_server import PASSWORD, postgres_server
from tests.e2e.shared_queue.test_postgres import retrying

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def server():
    with postgres_server() as server:
        yield server


@pytest.fixture(scope="module")
def url(server):
    with server.pgbouncer("session") as url:
        yield url


class TestSessionMode(QueueBackendConformance):
    @pytest.fixture(autouse=True)
    def _use(self, server, url):
        self.server, self.url = server, url

    def make_backend(self, name):
        return postgres(self.url, name=name)

    @two_clients
    async def test_a_restart_of_postgresql_is_temporary(self, one, other):
        await one.put([entry("a")])
        self.server.stop()
        self.server.start()
        assert uids_of(await retrying(take, other)) == ["a"]


@pytest.mark.parametrize("mode", ["transaction", "statement"])
def test_other_modes_are_rejected(server, mode):
    with server.pgbouncer(mode) as url, pytest.raises(QueueBackendError, match="set pool_mode = session"):
        asyncio.run(postgres(url).open())


@pytest.mark.parametrize(
    ("old", "new", "words"), [(PASSWORD, "hunter2", "correct user and password"), ("/postgres", "/none", "databases")]
)
def test_a_wrong_url_is_a_permanent_error(url, old, new, words):
    with pytest.raises(QueueBackendError, match=words) as caught:
        asyncio.run(postgres(url.replace(old, new)).open())
    assert not isinstance(caught.value, QueueBackendUnavailable) and "hunter2" not in str(caught.value)
