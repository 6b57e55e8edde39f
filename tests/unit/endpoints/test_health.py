"""Test readiness and liveness."""

import asyncio
import datetime
import json
import random

import pydantic
import pytest
from aiohttp.test_utils import make_mocked_request

import opkit
from opkit._cli.supervisor import merging
from opkit._core.api.marks import SHARD_MAP_ANNOTATION
from opkit._endpoints import health
from opkit._endpoints.health import Phase, readiness
from opkit._leaderelection import lease_metadata
from opkit.testing import FakeEventInjector
from tests.support.internals import ClusterStore, SimulatedCluster, VirtualLoop


@pytest.fixture
def registry():
    made = opkit.Registry()

    @opkit.reconcile("v1", "configmaps", registry=made)
    async def reconcile():
        pass

    return made


def empty_store():
    return ClusterStore(lambda: datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC), random.Random(0))


def test_operator_is_ready_between_cache_sync_and_shutdown(registry):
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


def test_readiness_names_the_caches_that_are_not_synced(registry):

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
    assert (now.phase, now.is_ready, now.reason) == (Phase.LISTING, False, "waiting for caches to sync: configmaps.v1")


def test_standby_is_ready(registry):
    """Otherwise a rollout would never finish."""
    with FakeEventInjector(registry) as op:
        op.drain()
        op.lose_leadership()
        now = readiness(op._process.operator)
        assert (now.phase, now.is_ready) == (Phase.STANDBY, True)


def test_readyz_returns_503_with_the_reason_as_json(registry):
    operator = opkit.Operator(registry=registry)
    routes = {route.path: route.handler for route in health.route_group(operator, "/live").routes}
    assert list(routes) == ["/live", "/readyz"]

    answer = asyncio.run(routes["/readyz"](make_mocked_request("GET", "/readyz")))
    assert answer.status == 503
    body = json.loads(answer.text)
    assert (body["ready"], body["phase"]) == (False, "starting") and "startup handlers" in body["reason"]


@pytest.mark.parametrize(
    "messages, expected_text", [(True, "TemporaryError: the account is locked"), (False, "(hidden)")]
)
def test_poll_errors_in_healthz_respect_the_messages_setting(registry, messages, expected_text):
    """Probes need no token, so they must not reveal hidden messages."""

    @opkit.poll(of=("v1", "configmaps"), interval=60, registry=registry)
    async def bills():
        raise opkit.TemporaryError("the account is locked")

    settings = opkit.Settings()
    settings.ui.messages = messages
    with FakeEventInjector(registry, settings) as op:
        op.drain()
        (answer_health, _) = (route.handler for route in health.route_group(op._process.operator).routes)
        answer = op._loop.run_until_complete(answer_health(make_mocked_request("GET", "/healthz")))
    assert json.loads(answer.text)["polls"] == {"bills": expected_text}


def healthz(op):
    (answer_health, _) = (route.handler for route in health.route_group(op._process.operator).routes)
    request = op._loop.create_task(answer_health(make_mocked_request("GET", "/healthz")))
    op.advance(3)
    answer = request.result()
    return answer.status, json.loads(answer.text, parse_constant=pytest.fail)


def test_an_api_server_outage_does_not_fail_liveness(registry):
    """A restart would not fix it, and would lose the cache."""
    with FakeEventInjector(registry) as op:
        op.drain()
        for verb in ("list", "watch"):
            op.fail(verb, "configmaps").times(1000, status=503)
        op.watch("configmaps").disconnect()
        op.advance(600)
        status, body = healthz(op)
    assert status == 200 and "failed attempts" in body["checks"]["stream of configmaps.v1"]["detail"]


def test_a_revoked_permission_fails_readiness_until_it_is_granted(registry):
    with FakeEventInjector(registry) as op:
        op.drain()
        op.fail("watch", "configmaps").times(5, status=403)
        op.watch("configmaps").disconnect()
        op.advance(5)
        assert "denies every watch" in readiness(op._process.operator).reason
        assert op.metric("opkit_streams_failing") == 1
        op.advance(200)
        op.add("configmaps", "one")
        op.drain()
        assert readiness(op._process.operator).is_ready and op.metric("opkit_streams_failing") == 0


@pytest.mark.parametrize("error", [SystemExit, asyncio.CancelledError])
def test_a_probe_cannot_end_the_operator(registry, error):
    @opkit.probe(registry=registry)
    async def value():
        raise error

    with FakeEventInjector(registry) as op:
        op.drain()
        status, body = healthz(op)
    assert status == 200 and error.__name__ in body["probes"]["value"]


class Limits(pydantic.BaseModel):
    until: datetime.date


CYCLE = []
CYCLE.append(CYCLE)


@pytest.mark.full(keep=2)
@pytest.mark.parametrize(
    ("result", "shown"),
    [
        ({"at": datetime.datetime(2030, 1, 2, tzinfo=datetime.UTC)}, {"at": "2030-01-02T00:00:00+00:00"}),
        (datetime.timedelta(seconds=5), "0:00:05"),
        (Limits(until=datetime.date(2030, 1, 2)), {"until": "2030-01-02"}),
        ({"a"}, ["a"]),
        (float("nan"), "NaN"),
        (CYCLE, "the probe handler's result can't be converted to JSON: ValueError"),
    ],
)
def test_any_result_of_a_probe_is_shown(registry, result, shown):
    @opkit.probe(registry=registry)
    async def value():
        return result

    with FakeEventInjector(registry) as op:
        op.drain()
        status, body = healthz(op)
    assert (status, body["probes"]) == (200, {"value": shown})


def test_a_slow_probe_neither_delays_liveness_nor_piles_up(registry):
    calls = []

    @opkit.probe(registry=registry)
    async def database():
        calls.append(None)
        await asyncio.sleep(60)
        return "connected"

    with FakeEventInjector(registry) as op:
        op.drain()
        assert [healthz(op)[1]["probes"]["database"] for _ in range(3)] == ["no result within 2 s"] * 3
        op.advance(60)
        assert (healthz(op)[1]["probes"], len(calls)) == ({"database": "connected"}, 1)


def elected(mode, namespace="default"):
    settings = opkit.Settings()
    election = settings.leader_election
    election.mode, election.lease_name, election.lease_namespace = mode, "op", namespace
    return settings


@pytest.mark.parametrize("mode", ["single", "sharded"])
@pytest.mark.full(keep=1)
def test_a_missing_lease_namespace_fails_readiness_until_it_is_created(registry, replicas, caplog, mode):
    group = replicas(registry, n=1, settings=elected(mode, "not-created"))
    for _ in range(20):
        group.advance(1)
        assert not readiness(group[0].operator).is_ready
    for _ in range(20):
        group.advance(20)
        now = readiness(group[0].operator)
        assert not now.is_ready and "the namespace not-created of the Lease does not exist" in now.reason
    assert caplog.text.count("not-created") == 1
    group.add("namespaces", "not-created")
    group.advance(30)
    assert readiness(group[0].operator).phase is Phase.READY


def test_a_shard_map_in_a_newer_format_fails_readiness_while_its_writers_run(registry, replicas, caplog):
    group = replicas(registry, n=0, settings=elected("sharded"))
    labels, newer = lease_metadata.labels("op"), {"holderIdentity": "newer", "leaseDurationSeconds": 3600}
    group.add("leases", "op", labels=labels, annotations={SHARD_MAP_ANNOTATION: '{"format": 2}'})
    group.add("leases", "op-newer", labels=labels, spec=newer)
    replica = group.join()
    group.advance(60)
    now = readiness(replica.operator)
    assert not now.is_ready and "the shard map has the format 2" in now.reason
    assert caplog.text.count("the shard map has the format 2") == 1
    group.modify(("leases", "op-newer"), {"spec": {"holderIdentity": ""}})
    group.advance(60)
    assert readiness(replica.operator).phase is Phase.READY


@pytest.mark.parametrize("phase", Phase)
def test_merged_readiness_supports_every_phase(phase):
    found = {1: {"ready": True, "phase": "ready", "reason": "a"}, 2: {"ready": False, "phase": phase, "reason": "b"}}
    assert merging.readiness(found, {})["phase"] == phase


def test_a_probe_that_is_cancelled_at_shutdown_logs_no_failure(registry, caplog):
    @opkit.probe(registry=registry)
    async def slow():
        await asyncio.sleep(1000)

    with FakeEventInjector(registry) as op:
        op.drain()
        assert "no result" in healthz(op)[1]["probes"]["slow"]
    assert "The probe slow failed" not in caplog.text
