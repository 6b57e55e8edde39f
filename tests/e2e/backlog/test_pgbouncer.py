"""Test the shared queue behind PgBouncer."""

import asyncio

import pytest

from opkit.backlog import BacklogError, BacklogUnavailable, postgres
from opkit.testing import BacklogConformance
from opkit.testing._conformance.backlogs import entry, take, two_clients, uids_of
from tests.e2e.backlog.postgres_server import PASSWORD, postgres_server
from tests.e2e.backlog.test_postgres import retrying

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def server():
    with postgres_server() as server:
        yield server


@pytest.fixture(scope="module")
def url(server):
    with server.pgbouncer("session") as url:
        yield url


class TestSessionMode(BacklogConformance):
    @pytest.fixture(autouse=True)
    def _use(self, server, url):
        self.server, self.url = server, url

    def make_backlog(self, name):
        return postgres(self.url, name=name)

    @two_clients
    async def test_a_restart_of_postgresql_is_temporary(self, one, other):
        await one.put([entry("a")])
        self.server.stop()
        self.server.start()
        assert uids_of(await retrying(take, other)) == ["a"]


@pytest.mark.parametrize("mode", ["transaction", "statement"])
def test_other_modes_are_rejected(server, mode):
    with server.pgbouncer(mode) as url, pytest.raises(BacklogError, match="set pool_mode = session"):
        asyncio.run(postgres(url).open())


@pytest.mark.parametrize(
    ("old", "new", "words"), [(PASSWORD, "hunter2", "correct user and password"), ("/postgres", "/none", "databases")]
)
def test_a_wrong_url_is_a_permanent_error(url, old, new, words):
    with pytest.raises(BacklogError, match=words) as caught:
        asyncio.run(postgres(url.replace(old, new)).open())
    assert not isinstance(caught.value, BacklogUnavailable) and "hunter2" not in str(caught.value)
