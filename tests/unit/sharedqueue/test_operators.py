"""Test that watchers and workers on a shared queue lose and duplicate nothing when processes fail."""

import itertools
import unittest.mock

import pytest

import opkit
from opkit import Registry, Retry, Role
from opkit._endpoints.health import Phase, check, readiness
from opkit._endpoints.trigger_server import trigger
from tests.unit.sharedqueue.group import Group, add, settings


def test_watchers_only_enqueue_and_workers_reconcile(group, runs):
    names = add(group, 50)
    group.advance(60)
    assert runs.names == []
    assert group.waiting() == names
    for worker in ("a", "b", "c"):
        group.start(worker, settings=settings(parallel__limit=4))
    group.advance(60)
    assert sorted(runs.names) == names
    assert group.waiting() == []
    assert all(process.operator.statistics().objects == 0 for process in group.processes.values())


def test_long_reconciles_are_spread_across_workers(group, runs):
    runs.seconds = 100.0
    add(group, 12)
    for worker in ("a", "b", "c"):
        group.start(worker, settings=settings(parallel__limit=4))
    group.advance(5)
    assert len(runs.going_on) == 12


def test_claims_of_a_killed_worker_are_redelivered(group, runs):
    runs.seconds = 10.0
    names = add(group, 4)
    first = group.start("a", settings=settings(parallel__limit=4))
    group.advance(5)
    assert len(runs.going_on) == 4
    first.kill()
    group.start("b", settings=settings(parallel__limit=4))
    group.advance(20)
    assert len(runs.names) == 4, "its time is not over yet"
    group.advance(40)
    assert sorted(runs.names) == sorted(2 * names)


def test_stopping_worker_releases_its_claims_immediately(group, runs):
    runs.seconds = 100.0
    names = add(group, 2)
    first = group.start("a", settings=settings(parallel__limit=2, shutdown__grace=3.0))
    group.advance(5)
    first.stop()
    assert group.data.held == {}
    assert group.waiting() == names
    group.start("b", settings=settings(parallel__limit=2))
    group.advance(3)
    assert sorted(runs.names) == sorted(2 * names)


@pytest.mark.rule("19.5")
@pytest.mark.parametrize("since", [0.1, 5.0])
def test_disconnected_worker_stops_before_another_starts(group, runs, since):
    runs.seconds = 100.0
    add(group, 1)
    group.start("a")
    group.advance(since)
    assert runs.going_on == {"s000"}
    group.cut("a")
    group.start("b")
    group.advance(24.5)
    assert runs.names == ["s000"]
    assert runs.going_on == set(), "cancelled, and not begun by the other one yet"
    group.advance(12)
    assert runs.names == ["s000"] * 2
    assert runs.going_on == {"s000"}
    group.cut("a", off=False)
    group.add("secrets", "later")
    group.advance(3)
    assert runs.going_on == {"s000", "later"}


def test_changes_during_a_queue_outage_are_buffered(group, runs):
    group.watcher.is_cut = True
    group.start("a")
    names = add(group, 5)
    group.advance(100)
    assert runs.names == []
    assert readiness(group.operator).phase is Phase.CUT_OFF
    group.watcher.is_cut = False
    group.advance(10)
    assert sorted(runs.names) == names
    assert readiness(group.operator).is_ready


def test_requests_beyond_the_buffer_limit_are_enqueued_again(registry, runs):
    with Group(registry, settings(queue__limit=3)) as group:
        group.watcher.is_cut = True
        group.start("a")
        names = add(group, 10)
        group.advance(100)
        assert len(group.operator._internals.queue_client.outbox) == 3
        group.watcher.is_cut = False
        group.advance(10)
        assert sorted(set(runs.names)) == names


def test_emptied_queue_is_refilled(group, runs):
    names = add(group, 5)
    group.advance(3)
    group.data.empty()
    group.advance(10)
    assert group.waiting() == names
    group.start("a")
    group.advance(10)
    assert sorted(runs.names) == names


def test_reconciles_are_cancelled_before_an_emptied_queue_is_refilled(group, runs):
    runs.seconds = 100.0
    names = add(group, 4)
    for worker in ("a", "b"):
        group.start(worker, settings=settings(parallel__limit=4))
    group.advance(3)
    assert sorted(runs.names) == names
    group.data.empty()
    group.advance(20)
    assert sorted(runs.names) == sorted(2 * names)
    assert sorted(runs.going_on) == names


def test_object_that_keeps_killing_workers_backs_off(registry, runs):
    """The first redeliveries are immediate, because most crashes have other causes."""
    runs.seconds = 10_000.0
    patient = settings(retry=Retry(initial=50, jitter=0))
    begun = []
    with Group(registry, patient) as group:
        add(group, 1)
        for number in range(8):
            worker = group.start(f"w{number}", settings=patient)
            while len(runs.names) == number:
                group.advance(1)
            begun.append(group.now)
            worker.kill()
    pauses = [later - earlier for earlier, later in itertools.pairwise(begun)]
    # The claim timeout, plus the retry backoff from the fifth redelivery on.
    for pause, delay in zip(pauses, (0, 0, 0, 0, 50, 100, 200), strict=True):
        assert 28 <= pause - delay <= 40


@pytest.mark.rule("19.1")
def test_controllers_of_one_resource_do_not_overlap_across_workers(runs):
    registry = Registry()

    @opkit.reconcile("secrets", registry=registry)
    async def first(name):
        await runs.run(name)

    @opkit.reconcile("secrets", registry=registry)
    async def second(name):
        await runs.run(name)

    with Group(registry) as group:
        names = add(group, 6)
        for worker in ("a", "b", "c"):
            group.start(worker, settings=settings(parallel__limit=4))
        group.advance(30)
        assert sorted(runs.names) == sorted(2 * names)


def test_retries_and_requeues_continue_on_any_worker(runs):
    registry, seen = Registry(), []

    @opkit.reconcile("secrets", registry=registry, retry=Retry(initial=10, jitter=0))
    async def reconcile(attempt):
        seen.append(attempt)
        return opkit.failure("not yet") if len(seen) < 3 else opkit.success(requeue_after=50)

    with Group(registry) as group:
        add(group, 1)
        times = []
        for number in range(5):
            worker = group.start(f"w{number}")
            while len(seen) == number:
                group.advance(1)
            group.advance(1)
            times.append(group.now)
            worker.stop()
    assert seen == [1, 2, 3, 1, 1]
    assert [round(later - earlier) for earlier, later in itertools.pairwise(times)] == pytest.approx(
        [10, 20, 50, 50], abs=2
    )


def test_deleted_object_is_removed_from_the_queue(group, runs):
    names = add(group, 3)
    group.advance(3)
    group.delete(("secrets", "s001"))
    group.advance(3)
    assert group.waiting() == [names[0], names[2]]


def test_recreated_object_has_its_own_queue_entry(group, runs):
    add(group, 1)
    group.advance(3)
    group.watcher.is_cut = True  # keeps the old entry in the queue
    group.delete(("secrets", "s000"))
    add(group, 1)
    group.start("a")
    group.advance(3)
    assert runs.names == []
    assert group.data.waiting == {}
    group.watcher.is_cut = False
    group.advance(3)
    assert runs.names == ["s000"]


def test_workers_run_finalizers():
    registry, calls = Registry(), []

    @opkit.reconcile("configmaps", registry=registry)
    async def reconcile(name):
        calls.append("reconcile")

    @opkit.finalizer("configmaps", registry=registry, name="example.com/clean")
    async def clean(name):
        calls.append("clean")

    with Group(registry) as group:
        group.start("a")
        one = group.add("configmaps", "one")
        group.advance(5)
        assert group.get(one)["metadata"]["finalizers"] == ["example.com/clean"]
        group.delete(one)
        group.advance(5)
        assert calls[-1] == "clean"
        assert calls.count("clean") == 1
        assert not group.exists(one)


def test_workers_run_finalizers_for_which_kopfs_stands_in(caplog):
    registry, calls = Registry(), []

    @opkit.reconcile("configmaps", registry=registry)
    async def reconcile(name):
        calls.append("reconcile")

    @opkit.finalizer("configmaps", registry=registry, name="example.com/clean")
    async def clean(name):
        calls.append("clean")

    with Group(registry) as group:
        one = group.add("configmaps", "one", finalizers=["kopf.zalando.org/KopfFinalizerMarker"])
        group.delete(one)
        group.start("a")
        group.start("b")
        group.advance(30)
        group.modify(one, {"metadata": {"labels": {"a": "b"}}})
        group.advance(30)
        assert calls == ["clean"]
        assert sum("The deletion of ConfigMap default/one waits" in message for message in caplog.messages) == 1


def test_poll_enqueues_one_request_per_change(runs):
    registry, state = Registry(), {"value": 1}

    @opkit.reconcile("secrets", registry=registry)
    async def reconcile(name):
        await runs.run(name)

    @opkit.poll(of="secrets", registry=registry, interval=10)
    async def poll():
        return {"s000": state["value"]}

    with Group(registry) as group:
        add(group, 1)
        group.start("a")
        group.advance(100)
        assert len(runs.names) == 1
        state["value"] = 2
        group.advance(100)
        assert len(runs.names) == 2


def test_one_process_can_watch_and_work(registry, runs):
    with Group(registry, role=Role.ALL) as group:
        names = add(group, 5)
        group.advance(10)
        assert sorted(runs.names) == names
        group.trigger(("secrets", "s001"), after=100)
        group.advance(1)
        group.restart(kill=True)
        group.advance(10)
        assert sorted(runs.names) == sorted(2 * names), "all of them at the start"
        group.advance(100)
        assert sorted(runs.names) == sorted(2 * names), "the startup run replaced the delayed trigger"


@pytest.mark.parametrize("role", [Role.WATCH, Role.WORK])
def test_handlers_that_need_a_watch_are_rejected(role):
    registry = Registry()

    @opkit.reconcile("webapps.example.com", registry=registry, owns=["deployments"])
    async def reconcile(secondary): ...

    @opkit.delete("webapps.example.com", registry=registry)
    async def gone(name): ...

    @opkit.reconcile("secrets", registry=registry, strategy="by-resource-version")
    async def version(name): ...

    asked = settings(queue__strategy=opkit.shared_queue.memory(), queue__role=role)
    with pytest.raises(opkit.RegistrationError) as raised:
        registry.compile(asked)
    reported = [problem.message for problem in raised.value.problems]
    assert len(reported) == 2
    assert "@opkit.finalizer" in reported[0]
    assert "by-generation" in reported[1]
    assert registry.compile(settings(queue__strategy=opkit.shared_queue.memory()))


def test_trigger_is_acknowledged_only_after_it_is_enqueued(group, runs):
    add(group, 1)
    group.start("a")
    group.advance(3)

    def asked():
        response = group._loop.create_task(trigger(group.operator, "secrets", "default", "s000"))
        group.advance(10)
        return response.result().status

    assert (asked(), len(runs.names)) == (202, 2)
    group.watcher.is_cut = True
    assert (asked(), len(runs.names)) == (503, 2)
    group.watcher.is_cut = False
    group.advance(5)
    assert len(runs.names) == 3, "it was kept all the same"


def test_probes_and_metrics_report_the_queue(group, runs):
    add(group, 3)
    group.advance(30)
    assert group.metric("opkit_backlog_waiting", resource="secrets", controller="reconcile", state="due") == 3
    assert group.metric("opkit_backlog_held", resource="secrets", controller="reconcile") == 0
    assert group.metric("opkit_backlog_unsent") == 0
    (reported,) = (one.detail for one in check(group.operator, group.operator.clock, 0.0) if one.name == "queue")
    assert reported == "reachable"
    worker = group.start("a").operator
    group.advance(1)
    assert readiness(worker).reason == "processing the shared queue"
    group.watcher.is_cut = True
    group.advance(10)
    group.add("secrets", "more")
    group.advance(1)
    assert group.metric("opkit_backlog_unsent") == 1
    assert not readiness(group.operator).is_ready
    assert all(one.ok for one in check(group.operator, group.operator.clock, 0.0)), "a restart would not help"


def test_request_claimed_before_the_object_is_cached_stays_queued(registry, runs):
    with Group(registry) as group:
        late = group.start("late", role=Role.ALL)
        group.advance(3)
        stream = late.operator._watches.streams()[0]
        with unittest.mock.patch.object(stream, "_sink"):
            add(group, 1)
            group.advance(0.5)
        assert runs.names == []
        assert group.waiting() == ["s000"]


def test_role_set_by_a_startup_handler_is_validated(registry):
    @opkit.delete("secrets", registry=registry)
    async def gone(name): ...

    @opkit.startup(registry=registry)
    def choose(settings):
        settings.queue.role = "work"

    with (
        Group(registry, role=Role.ALL) as group,
        pytest.raises(opkit.RegistrationError, match=r"use @opkit\.finalizer"),
    ):
        group.advance(1)


@pytest.mark.parametrize("busy", [False, True])
def test_worker_stops_as_soon_as_its_reconciles_end(group, runs, busy):
    runs.seconds = 2.0
    add(group, 5 * busy)
    worker = group.start("a", settings=settings(parallel__limit=1))
    group.advance(1)
    since = group.now
    worker.stop()
    assert worker.has_ended
    assert group.now - since < 1.5
