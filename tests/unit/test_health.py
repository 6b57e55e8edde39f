"""Whether an operator is ready, and what probes are told."""

import asyncio
import datetime
import json
import random

import pytest
from aiohttp.test_utils import make_mocked_request

import opkit
from opkit import health
from opkit.health import Phase, readiness
from opkit.simulation.cluster import SimulatedCluster
from opkit.simulation.store import Store
from opkit.testing import FakeEventInjector
from opkit.testing.virtual import VirtualLoop


@pytest.fixture
def registry():
    made = opkit.Registry()

    @opkit.reconcile("v1", "configmaps", registry=made)
    async def reconcile():
        pass

    return made


def empty_store():
    return Store(lambda: datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC), random.Random(0))


def test_it_is_ready_once_everything_is_listed(registry):
    """Not while startup handlers run, nor while a list is missing; and not while it stops."""
    loop, seen = VirtualLoop(), []

    @opkit.startup(registry=registry)
    async def start():
        seen.append(readiness(operator))

    @opkit.shutdown(registry=registry)
    async def stop():
        seen.append(readiness(operator))

    operator = opkit.Operator(registry=registry, cluster=SimulatedCluster(empty_store()))
    assert readiness(operator).phase is Phase.STARTING
    running = loop.create_task(operator.run())
    loop.run_until(5)
    seen.append(readiness(operator))
    operator.stop()
    loop.run_until(50)
    running.result()
    loop.close()
    assert [one.phase for one in seen] == [Phase.STARTING, Phase.READY, Phase.STOPPING]
    assert [one.is_ready for one in seen] == [False, True, False]


def test_what_is_not_listed_yet_is_named(registry):
    """With the stream that is still to list it."""

    class Refusing(SimulatedCluster):
        async def watch(self, scope, **options):
            raise opkit.ApiError("no", status=403)
            yield

    loop = VirtualLoop()
    operator = opkit.Operator(registry=registry, cluster=Refusing(empty_store()))
    running = loop.create_task(operator.run())
    loop.run_until(5)
    now = readiness(operator)
    operator.stop()
    loop.run_until(50)
    running.result()
    loop.close()
    assert (now.phase, now.is_ready, now.reason) == (Phase.LISTING, False, "not listed yet: configmaps.v1")


def test_a_replica_on_standby_is_ready(registry):
    """Else a rollout would wait for it for ever."""
    with FakeEventInjector(registry) as op:
        op.drain()
        op.lose_leadership()
        now = readiness(op._process.operator)
        assert (now.phase, now.is_ready) == (Phase.STANDBY, True)


def test_probes_are_told_as_json(registry):
    """`/readyz` stands beside the path of the health, whatever that is; 503 comes with the reason."""
    operator = opkit.Operator(registry=registry)
    routes = {route.path: route.handler for route in health.face(operator, "/live").routes}
    assert list(routes) == ["/live", "/readyz"]

    answer = asyncio.run(routes["/readyz"](make_mocked_request("GET", "/readyz")))
    assert answer.status == 503
    body = json.loads(answer.text)
    assert (body["ready"], body["phase"]) == (False, "starting") and "startup handlers" in body["reason"]


@pytest.mark.parametrize("messages, told", [(True, "ValueError: the password is 1234"), (False, "(hidden)")])
def test_messages_of_polls_are_shown_as_everywhere(registry, messages, told):
    """Who probes an operator needs no token, so what is hidden elsewhere is hidden here."""

    @opkit.poll(of=("v1", "configmaps"), interval=60, registry=registry)
    async def bills():
        raise ValueError("the password is 1234")

    settings = opkit.Settings()
    settings.page.messages = messages
    with FakeEventInjector(registry, settings) as op:
        op.drain()
        (answer_health, _) = (route.handler for route in health.face(op._process.operator).routes)
        answer = op._loop.run_until_complete(answer_health(make_mocked_request("GET", "/healthz")))
    assert json.loads(answer.text)["polls"] == {"bills": told}
