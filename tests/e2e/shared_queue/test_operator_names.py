"""Test that PostgreSQL and Redis record the name of a queue's operator."""

import asyncio

import pytest

from opkit.shared_queue import from_url
from opkit.testing._conformance.backends import BackendSuite, two_clients
from tests.e2e.shared_queue.postgres_server import postgres_server
from tests.e2e.shared_queue.processes import site
from tests.e2e.shared_queue.redis_server import redis_server

__all__ = ["site"]


HANDLERS = """
import os

import opkit

opkit.use_defaults("0.4")


@opkit.startup()
def configure(settings):
    settings.name = os.environ["NAME"]


@opkit.reconcile("configmaps", label_selector="task")
def reconcile(name):
    print("handled", name, flush=True)
"""


@pytest.fixture(scope="module", params=["postgres", "redis"])
def url(request, tmp_path_factory):
    if request.param == "postgres":
        with postgres_server() as server:
            yield server.url()
    else:
        with redis_server(tmp_path_factory.mktemp("redis")) as server:
            yield server.url


class TestOperatorNames(BackendSuite):
    @pytest.fixture(autouse=True)
    def _at(self, url):
        self._url = url

    def make_backend(self, name):
        return from_url(self._url, name=name)

    @two_clients
    async def test_one_of_several_first_starts_wins(self, one, other):
        calls = [client.record_operator(f"operator-{number}") for number, client in enumerate([one, other] * 4)]
        (winner,) = set(await asyncio.gather(*calls))
        assert await other.record_operator("late") == winner

    @two_clients
    async def test_the_name_is_no_entry_and_keeps_the_identity(self, one, other):
        identity = await other.identity()
        assert await one.record_operator("shop.example.com") == "shop.example.com"
        assert await other.identity() == identity
        assert not (await other.waiting() or await other.counts() or await other.failed_entries(10))


def test_a_process_with_another_name_exits(site):
    (site.folder / "handlers.py").write_text(HANDLERS)
    site.add("first", "any")
    site.start("all", NAME="shop").wait_for("handled first")
    other = site.start("work", NAME="blog")
    assert other.popen.wait(60) == 1
    assert "belongs to the operator 'shop'" in other.log() and "Traceback" not in other.log()
