"""Operators over one queue: watchers put, workers take, and nobody is lost or doubled, whatever dies on the way."""

import itertools
import unittest.mock

import pytest

import opkit
from opkit import Registry, Retry
from opkit._core.config.settings import Role
from opkit._endpoints.health import Phase, check, readiness
from opkit._endpoints.trigger_server import trigger
from tests.unit.workqueue.backends.group import Group, add, settings


@pytest.mark.rule("19.7")
def test_watchers_only_put_and_workers_take(group, runs):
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


@pytest.mark.rule("19.3")
def test_work_is_shared_while_runs_are_long(group, runs):
    """Nobody keeps what others could begin."""
    runs.seconds = 100.0
    add(group, 12)
    for worker in ("a", "b", "c"):
        group.start(worker, settings=settings(parallel__limit=4))
    group.advance(5)
    assert len(runs.going_on) == 12


@pytest.mark.rule("19.4")
def test_a_killed_worker_loses_nothing(group, runs):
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


@pytest.mark.rule("19.4")
def test_a_worker_that_stops_gives_back_what_it_has(group, runs):
    """At once, and not when its time is over: a run that had to be cancelled too."""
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
def test_a_worker_that_is_cut_off_ends_before_another_begins(group, runs, since):
    """By its own clock, as soon as it has anything; when it is back, it works again."""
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


@pytest.mark.rule("19.6")
def test_what_changes_while_the_queue_is_away_is_kept(group, runs):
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


@pytest.mark.rule("19.6")
def test_more_than_the_limit_is_put_again(registry, runs):
    """What did not fit into memory comes back as soon as the queue does."""
    with Group(registry, settings(queue__limit=3)) as group:
        group.watcher.is_cut = True
        group.start("a")
        names = add(group, 10)
        group.advance(100)
        assert len(group.operator._internals.queue_client.outbox) == 3
        group.watcher.is_cut = False
        group.advance(10)
        assert sorted(set(runs.names)) == names


@pytest.mark.rule("19.6")
def test_an_emptied_queue_is_filled_again(group, runs):
    names = add(group, 5)
    group.advance(3)
    group.data.empty()
    group.advance(10)
    assert group.waiting() == names
    group.start("a")
    group.advance(10)
    assert sorted(runs.names) == names


@pytest.mark.rule("19.6")
def test_runs_end_that_an_emptied_queue_knows_nothing_of(group, runs):
    """Before what is known is put again: so no other worker begins while they go on."""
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


@pytest.mark.rule("19.4")
def test_an_object_that_ends_its_workers_waits_longer_and_longer(registry, runs):
    """At first the next worker gets it at once, since most die of something else."""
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
    # The time of the hold, and from the fifth time on the delays of the retry policy.
    for pause, delay in zip(pauses, (0, 0, 0, 0, 50, 100, 200), strict=True):
        assert 28 <= pause - delay <= 40


@pytest.mark.rule("19.1")
def test_controllers_of_one_resource_take_turns(runs):
    """Whatever worker each of them runs in."""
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


@pytest.mark.rule("19.2")
def test_retries_and_requeues_go_on_with_any_worker(runs):
    """Each run ends its worker here, in order: what it has left for the next run is in the queue."""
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


def test_an_object_that_is_gone_is_taken_out(group, runs):
    names = add(group, 3)
    group.advance(3)
    group.delete(("secrets", "s001"))
    group.advance(3)
    assert group.waiting() == [names[0], names[2]]


@pytest.mark.rule("19.7")
def test_a_namesake_is_another_object(group, runs):
    """It has an entry of its own; that of the old one leads to nothing."""
    add(group, 1)
    group.advance(3)
    group.watcher.is_cut = True  # so that nobody takes it out
    group.delete(("secrets", "s000"))
    add(group, 1)
    group.start("a")
    group.advance(3)
    assert runs.names == []
    assert group.data.waiting == {}
    group.watcher.is_cut = False
    group.advance(3)
    assert runs.names == ["s000"]


def test_finalizers_are_worked_off_by_workers():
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


def test_polls_of_a_watcher_ask_for_one_run_for_each_change(runs):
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


def test_one_process_may_do_all(registry, runs):
    """What it had asked for survives its end, with the attempts."""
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
        assert len(runs.names) == 11 or runs.names.count("s001") == 2


@pytest.mark.rule("19.7")
@pytest.mark.parametrize("role", [Role.WATCH, Role.WORK])
def test_handlers_that_need_a_watch_are_refused(role):
    registry = Registry()

    @opkit.reconcile("webapps.example.com", registry=registry, owns=["deployments"])
    async def reconcile(secondary): ...

    @opkit.delete("webapps.example.com", registry=registry)
    async def gone(name): ...

    @opkit.reconcile("secrets", registry=registry, strategy="by-resource-version")
    async def version(name): ...

    asked = settings(queue__strategy=opkit.backlog.memory(), queue__role=role)
    with pytest.raises(opkit.RegistrationError) as raised:
        registry.compile(asked)
    told = [problem.message for problem in raised.value.problems]
    assert len(told) == 2
    assert "@opkit.finalizer" in told[0]
    assert "by-generation" in told[1]
    assert registry.compile(settings(queue__strategy=opkit.backlog.memory()))


@pytest.mark.rule("19.8")
def test_a_trigger_is_answered_when_nothing_can_lose_it(group, runs):
    """The queue has it by then; while it can't be reached, the answer is 503."""
    add(group, 1)
    group.start("a")
    group.advance(3)

    def asked():
        verdict = group._loop.create_task(trigger(group.operator, "secrets", "default", "s000"))
        group.advance(10)
        return verdict.result().status

    assert (asked(), len(runs.names)) == (202, 2)
    group.watcher.is_cut = True
    assert (asked(), len(runs.names)) == (503, 2)
    group.watcher.is_cut = False
    group.advance(5)
    assert len(runs.names) == 3, "it was kept all the same"


def test_probes_and_metrics_tell_of_the_queue(group, runs):
    add(group, 3)
    group.advance(30)
    assert group.metric("opkit_backlog_waiting", resource="secrets", controller="reconcile", state="due") == 3
    assert group.metric("opkit_backlog_held", resource="secrets", controller="reconcile") == 0
    assert group.metric("opkit_backlog_unsent") == 0
    (told,) = (one.detail for one in check(group.operator, group.operator.clock, 0.0) if one.name == "queue")
    assert told == "it answers"
    worker = group.start("a").operator
    group.advance(1)
    assert readiness(worker).reason == "it takes from the shared queue"
    group.watcher.is_cut = True
    group.advance(10)
    group.add("secrets", "more")
    group.advance(1)
    assert group.metric("opkit_backlog_unsent") == 1
    assert not readiness(group.operator).is_ready
    assert all(one.ok for one in check(group.operator, group.operator.clock, 0.0)), "a restart would not help"


def test_an_object_may_be_taken_before_it_is_seen(registry, runs):
    """By a process that watches, too, and whose watch is behind that of another one."""
    with Group(registry) as group:
        late = group.start("late", role=Role.ALL)
        group.advance(3)
        stream = late.operator._watches.streams()[0]
        with unittest.mock.patch.object(stream, "_sink"):
            add(group, 1)
            group.advance(0.5)
        assert runs.names == []
        assert group.waiting() == ["s000"]


def test_a_role_that_a_startup_handler_chooses_is_checked(registry):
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
def test_a_worker_stops_at_once(group, runs, busy):
    """As soon as its runs have ended, whether it waits for more or has no room for it."""
    runs.seconds = 2.0
    add(group, 5 * busy)
    worker = group.start("a", settings=settings(parallel__limit=1))
    group.advance(1)
    since = group.now
    worker.stop()
    assert worker.has_ended
    assert group.now - since < 1.5
