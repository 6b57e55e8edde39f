"""Test that a run does not wait for the list of each watched namespace in turn."""

import asyncio

import pytest

import opkit
import opkit.shared_queue
from opkit._runtime.writer.concurrency import map_concurrently

APPS = "apps.v1.example.com"
SITES = "sites.v1.example.com"
NAMESPACES = ["default", *(f"team-{number}" for number in range(15))]


def test_a_cleanup_lists_the_referrers_of_several_namespaces_at_once(event_injector, registry):
    opkit.references(APPS, of=SITES, protect=True, registry=registry)(lambda: "a")
    opkit.reconcile(SITES, registry=registry)(lambda: None)
    opkit.reconcile(APPS, registry=registry)(lambda: None)
    opkit.finalizer(APPS, name="example.com/cleanup", registry=registry)(lambda: None)
    op = event_injector(registry, namespaces=NAMESPACES)
    app = op.add("apps", "a")
    op.settle()
    op.fail("list", "sites").delay(1, n=100)
    op.delete(app)
    op.advance(3)
    assert not op.exists(app)


def test_a_run_from_a_shared_queue_lists_several_namespaces_at_once(event_injector, registry):
    opkit.secondary("secrets", of=APPS, registry=registry)(lambda: ("default", "a"))

    @opkit.reconcile(APPS, registry=registry)
    async def reconcile(secondary, patch):
        patch.status["secrets"] = len(secondary("secrets"))

    settings = opkit.Settings()
    settings.queue.strategy = opkit.shared_queue.memory()
    op = event_injector(registry, settings, namespaces=NAMESPACES)
    op.add("secrets", "key")
    op.advance(5)
    op.fail("list", "secrets").delay(1, n=100)
    app = op.add("apps", "a")
    op.advance(4)
    assert op.get(app).status == {"secrets": 1}


def test_no_request_outlives_a_failure():
    async def request(number):
        if number == 3:
            raise opkit.Forbidden("no")
        await asyncio.Event().wait()

    async def run():
        with pytest.raises(opkit.Forbidden):
            await map_concurrently(request, range(20))
        assert len(asyncio.all_tasks()) == 1

    asyncio.run(run())
