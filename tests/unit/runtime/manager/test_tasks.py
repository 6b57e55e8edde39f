"""Test that an `@opkit.task` runs for as long as its replica leads."""

import asyncio
import contextlib
import itertools
import time

import pytest

import opkit
from opkit.testing import disturb
from tests.support.sizes import cases

WEBAPPS = "webapps.v1.example.com"


def config_map(name):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": "default"}}


@pytest.fixture(params=["async", "plain", "to_thread"])
def log(request, registry):
    """Declare a task that waits until it is stopped, and return the list of its starts and ends."""
    log = []

    def plain(stopping, fencing_token):
        log.append(("start", fencing_token))
        stopping.wait()
        log.append(("end", fencing_token))

    async def in_thread(stopping, fencing_token):
        await asyncio.to_thread(plain, stopping, fencing_token)

    async def in_loop(fencing_token):
        log.append(("start", fencing_token))
        try:
            await asyncio.Event().wait()
        finally:
            log.append(("end", fencing_token))

    opkit.task(registry=registry)({"async": in_loop, "plain": plain, "to_thread": in_thread}[request.param])
    return log


def events(log):
    return [event for event, _ in log]


def test_it_runs_while_this_replica_leads(event_injector, registry, log):
    op = event_injector(registry)
    op.settle()
    assert (op.now, events(log), op.metric("opkit_task_running")) == (0, ["start"], 1)

    op.lose_leadership()
    op.advance(60)
    assert (events(log), op.metric("opkit_task_running")) == (["start", "end"], 0)

    op.gain_leadership()
    op.restart()
    op.settle()
    assert (op.now, events(log)) == (60, ["start", "end", "start", "end", "start"])
    assert op.metric("opkit_task_failures_total") == 0


def test_it_starts_again_after_a_kill(event_injector, registry, log):
    op = event_injector(registry)
    op.settle()
    op.restart(kill=True)
    op.settle()
    assert events(log).count("start") == 2


@pytest.mark.parametrize("fault", ["stop", "cut"])
def test_it_ends_before_it_starts_on_the_next_leader(replicas, registry, log, fault):
    group = replicas(registry, n=2)
    group.settle()
    getattr(group.leader, fault)()
    group.advance(60)

    assert events(log) == ["start", "end", "start"]
    assert log[0][1] < log[2][1]


def test_an_overdue_lease_interrupts_it_until_the_renewal(replicas, registry, log):
    group = replicas(registry, n=2)
    group.settle()
    leader = group.leader
    leader.cut()
    while events(log) == ["start"]:
        group.advance(0.1)
    leader.heal()
    group.advance(60)

    assert group.leader is leader
    assert log == [(event, log[0][1]) for event in ("start", "end", "start")]


@pytest.mark.opkit_interleavings(cases(12))
@pytest.mark.parametrize("is_async", [True, False])
def test_no_task_writes_after_its_successor_under_random_faults(replicas, registry, is_async):
    def note(fencing_token):
        return {
            **config_map(""),
            "metadata": {"generateName": "by-", "namespace": "default"},
            "data": {"token": str(fencing_token)},
        }

    async def in_loop(cluster, fencing_token):
        while True:
            await cluster.create(note(fencing_token))
            await asyncio.sleep(2)

    def plain(cluster, fencing_token, stopping):
        while not stopping.wait(2):
            cluster.create(note(fencing_token))

    opkit.task(registry=registry)(in_loop if is_async else plain)
    group = replicas(registry, n=2)
    disturb(group, 120)
    group.advance(60)
    count = len(group.list("configmaps"))
    group.advance(20)

    notes = sorted(group.list("configmaps"), key=lambda one: int(one.metadata["resourceVersion"]))
    tokens = [int(one["data"]["token"]) for one in notes]
    assert tokens == sorted(tokens)
    assert len(notes) - count in (9, 10, 11)  # exactly one task is running


def test_a_task_that_goes_on_can_not_write_and_is_not_started_twice(replicas, registry):
    log = []

    @opkit.task(registry=registry)
    def consume(stopping, cluster):
        log.append("start")
        stopping.wait()
        log.append("stopped")
        if log.count("start") == 1:
            time.sleep(2.5)  # the Lease is renewed meanwhile
            with pytest.raises(opkit.ApiError):
                cluster.create(config_map("late"))
            log.append("rejected")

    group = replicas(registry, n=2)
    group.settle()
    leader = group.leader
    leader.cut()
    while "stopped" not in log:
        group.advance(0.1)
    leader.heal()
    group.advance(60)

    assert log == ["start", "stopped", "rejected", "start"]
    assert group.leader is leader
    assert group.list("configmaps") == []


@pytest.mark.parametrize("is_async", [True, False])
def test_a_task_that_does_not_end_is_stuck(replicas, registry, is_async):
    def plain():
        time.sleep(100)

    async def deaf():
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(100)
        await asyncio.sleep(100)

    opkit.task(registry=registry)(deaf if is_async else plain)
    group = replicas(registry, n=2)
    group.settle()
    group.leader.cut()
    group.advance(30)

    assert "the process exits with status 70, because these handlers cannot be stopped: the task" in group.timeline()


def test_it_starts_once_the_caches_are_synced_and_triggers_reconciles(event_injector, registry):
    results = []

    @opkit.reconcile(WEBAPPS, registry=registry)
    def reconcile(): ...

    @opkit.task(registry=registry)
    def consume(stopping, trigger):
        results.extend([trigger(WEBAPPS, "shop", "default", after=5), trigger("webapps", "missing", "default")])
        while not stopping.wait(60):
            trigger(WEBAPPS, "shop", "default")

    op = event_injector(registry)
    op.add(WEBAPPS, "shop")
    op.fail("list", "webapps").times(3, status=500)
    op.drain()
    assert results == []

    op.settle()
    assert results == [True, False]
    before = len(op.calls())
    op.advance(180)
    assert [call.trigger for call in op.calls()[before:]] == [{opkit.Trigger.MANUAL}] * 3


def test_it_gets_what_a_poll_gets(event_injector, registry):
    kubernetes = pytest.importorskip("kubernetes")

    @opkit.startup(registry=registry)
    def configure(settings, memo):
        settings.name, memo.name = "queue.example.com", "first"

    @opkit.task(registry=registry)
    def seed(memo, settings, logger, cluster, api: kubernetes.client.ApiClient):
        cluster.apply(config_map(memo.name))
        kubernetes.client.CoreV1Api(api).create_namespaced_config_map("default", config_map("second"))

    op = event_injector(registry)
    op.settle()
    assert sorted(one.name for one in op.list("configmaps")) == ["first", "second"]


@pytest.mark.parametrize("error", [ValueError("no broker"), SystemExit(1), asyncio.CancelledError()])
def test_it_restarts_with_backoff_after_an_exception(event_injector, registry, error, caplog):
    starts = []

    @opkit.task(registry=registry)
    async def consume():
        starts.append(asyncio.get_running_loop().time())
        raise error

    op = event_injector(registry)
    op.settle()
    assert (op.now, op.metric("opkit_task_failures_total", task="consume")) == (0, 1)
    op.advance(300)

    pauses = [later - earlier for earlier, later in itertools.pairwise(starts)]
    assert pauses[0] <= 1 and all(16 <= pause <= 32 for pause in pauses[5:])
    assert op.metric("opkit_task_failures_total") == len(starts)
    assert "The task consume failed and restarts in" in caplog.text


def test_a_task_that_returns_is_done_until_the_next_period_of_leadership(replicas, registry):
    tokens = []
    opkit.task(registry=registry)(lambda fencing_token: tokens.append(fencing_token))
    group = replicas(registry, n=2)
    group.settle()
    first = group.leader
    first.cut()
    while first.is_leader:
        group.advance(0.1)
    first.heal()
    group.advance(600)
    assert (group.leader, len(tokens)) == (first, 1)

    first.cut(60)
    group.advance(120)
    group.leader.stop()
    group.advance(60)
    assert (group.leader, len(set(tokens))) == (first, 3)


def test_it_ends_before_the_shutdown_handlers_and_may_write_until_then(event_injector, registry):
    seen = []

    @opkit.task(registry=registry)
    async def consume(cluster):
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(1)
            await cluster.create(config_map("offset"))

    @opkit.shutdown(registry=registry)
    def close():
        seen.append(op.exists("configmaps", "offset"))

    op = event_injector(registry)
    op.settle()
    op.close()
    assert seen == [True]


@pytest.mark.parametrize("is_async", [True, False])
def test_an_exception_while_it_stops_is_logged(event_injector, registry, is_async, caplog):
    def plain(stopping):
        stopping.wait()
        raise OSError("the offset was not saved")

    async def in_loop():
        try:
            await asyncio.Event().wait()
        finally:
            raise OSError("the offset was not saved")

    opkit.task(registry=registry)(in_loop if is_async else plain)
    op = event_injector(registry)
    op.lose_leadership()

    assert "failed while it was stopping" in caplog.text and "the offset was not saved" in caplog.text


def test_a_test_can_mock_it(event_injector, tmp_path, mocker):
    (tmp_path / "handlers.py").write_text("import opkit\n@opkit.task()\nasync def consume(): raise OSError\n")
    op = event_injector(tmp_path / "handlers.py")
    consume = mocker.patch("handlers.consume")
    op.settle()
    op.restart()
    op.settle()
    assert consume.await_count == 2


def test_a_task_that_waits_for_a_socket_does_not_stop_the_clock(event_injector, registry):
    @opkit.task(registry=registry)
    async def serve():
        async with await asyncio.start_server(lambda reader, writer: None, "127.0.0.1", 0) as server:
            await server.serve_forever()

    op = event_injector(registry, real_io=True, real_timeout=2)
    op.settle()
    op.advance(3600)
    assert op.metric("opkit_task_running") == 1


@pytest.mark.opkit_faults
@pytest.mark.parametrize("is_async", [True, False])
def test_a_consumer_survives_any_fault(event_injector, registry, is_async):
    @opkit.startup(registry=registry)
    def configure(settings):
        settings.name = "queue.example.com"

    async def in_loop(cluster):
        await cluster.apply(config_map("job"))
        await asyncio.Event().wait()

    def plain(cluster, stopping):
        cluster.apply(config_map("job"))
        stopping.wait()

    opkit.task(registry=registry)(in_loop if is_async else plain)
    opkit.reconcile("configmaps", registry=registry)(lambda patch: patch.metadata.labels.update(done="yes"))
    op = event_injector(registry)
    op.settle()
    assert op.get("configmaps", "job").metadata.labels == {"done": "yes"}
