"""A shared queue in corners that few get into: late answers, standbys that lag, engines that fail in their own way."""

import asyncio

import pytest

import opkit
from opkit import Registry
from opkit._core.config.settings import Role
from opkit._core.timing.clock import LoopClock
from opkit._workqueue.outbox import Ends
from opkit.backlog import End, Hold
from opkit.errors import BacklogError, BacklogUnavailable
from opkit.testing._conformance.backlogs import entry
from tests.unit.workqueue.backends.group import Group, add, settings


def fail_once(backlog, name, error):
    """Let the next call of a method raise this."""
    method = getattr(backlog, name)

    async def fail(*args, **options):
        setattr(backlog, name, method)
        raise error

    setattr(backlog, name, fail)


def test_more_than_the_limit_comes_back_after_an_outage(registry, runs):
    with Group(registry, settings(queue__limit=3)) as group:
        group.start("a")
        group.advance(10)
        group.watcher.is_cut = True
        group.advance(10)
        names = add(group, 10)
        group.advance(100)
        group.watcher.is_cut = False
        group.advance(60)
        assert sorted(set(runs.names)) == names


def test_a_standby_that_lags_takes_nothing_out():
    """An object that left its selector and is back is waited for: only who leads may know otherwise."""
    registry = Registry()

    @opkit.reconcile("secrets", registry=registry, label_selector="app=x")
    async def reconcile(name): ...

    with Group(registry) as group:
        group.start("leader", role=Role.WATCH)
        group.advance(1)
        group.lose_leadership()
        one = group.add("secrets", "one", labels={"app": "x"})
        group.advance(3)
        (stream,) = group.operator._watches.streams()
        sink, late = stream._sink, []
        stream._sink = late.append
        for app in "yx":
            group.modify(one, {"metadata": {"labels": {"app": app}}})
            group.advance(1)
        assert group.waiting() == ["one"]
        stream._sink = sink
        for batch in late:
            sink(batch)
        group.advance(30)
        assert group.waiting() == ["one"]


@pytest.mark.parametrize("error", [BacklogError("the database does not exist"), ValueError("no engine should do that")])
@pytest.mark.parametrize("method", ["put", "take", "done", "extend"])
def test_any_failure_passes(group, runs, method, error):
    """An engine that refuses for a while, or has a fault of its own, is tried again."""
    worker = group.start("a")
    group.advance(1)
    backlog = group.watcher if method == "put" else worker.operator.settings.queue.strategy
    fail_once(backlog, method, error)
    names = add(group, 3)
    group.advance(60)
    assert sorted(runs.names) == names
    assert group.data.held == {}


def test_workers_take_no_part_in_the_election(group, runs):
    class Elector:
        async def run(self, lead):
            await asyncio.Event().wait()  # somebody else leads

    names = add(group, 2)
    group.start("a", settings=settings(leader_election__mode="custom", leader_election__elector=Elector()))
    group.advance(30)
    assert sorted(runs.names) == names


def test_what_comes_too_late_is_given_back(group, runs):
    """Its time began when it was asked for. Extensions of other objects since then don't count for it."""
    runs.seconds = 100.0
    short = settings(queue__hold=10.0, parallel__limit=2)
    group.add("secrets", "first")
    group.advance(1)
    backlog = group.start("a", settings=short).operator.settings.queue.strategy
    group.advance(2)
    take = backlog.take

    async def late(*args, **options):
        taken = await take(*args, **options)
        if taken.holds:
            backlog.take = take
            await asyncio.sleep(9.5)
        return taken

    backlog.take = late
    group.add("secrets", "second")
    while len(runs.names) < 2:
        group.advance(0.1)
    group.cut("a")
    group.start("b", settings=short)
    group.advance(40)
    assert set(runs.names) == {"first", "second"}


def test_versions_need_controllers_of_different_names():
    """Their objects are the same, and so would be what waits for them."""
    registry = Registry()
    for version in ("v1", "v2"):

        @opkit.reconcile(f"horizontalpodautoscalers.{version}.autoscaling", registry=registry, controller="sync")
        async def sync(name): ...

    assert registry.compile()
    with pytest.raises(opkit.RegistrationError, match="another version, and a shared queue can't distinguish them"):
        registry.compile(settings(queue__strategy=opkit.backlog.memory()))


def test_finalizers_of_workers_are_not_called_by_who_watches(registry):
    made = settings(finalizers__on_leave="finalize", queue__strategy=opkit.backlog.memory())
    made.check()
    made.queue.role = "watch"
    with pytest.raises(ValueError, match="with workers, use detach or keep"):
        made.check()


def test_counting_takes_its_time(registry, runs):
    """What is held is extended meanwhile."""
    runs.seconds = 200.0
    with Group(registry, role=Role.ALL) as group:
        counts = group.watcher.counts

        async def slow():
            await asyncio.sleep(40)
            return await counts()

        group.watcher.counts = slow
        add(group, 1)
        group.advance(150)
        assert runs.names == ["s000"]


def test_objects_may_have_the_same_tokens():
    """They only rise for each of them."""

    class Engine:
        async def done(self, ends):
            return [ends[0].hold]

    async def main():
        late = []
        ends = Ends(Engine(), LoopClock(asyncio.get_running_loop()), late.append)
        one, other = (End(Hold(entry(name), 7), entry(name)) for name in "ab")
        ends.add(one)
        ends.add(other)
        await ends.send()
        assert late == [one]

    asyncio.run(main())


def test_an_engine_that_never_lets_go_holds_up_no_stop(group):
    worker = group.start("a")
    group.advance(3)

    async def hangs():
        await asyncio.Event().wait()

    worker.operator.settings.queue.strategy.close = hangs
    worker.stop()
    assert worker.has_ended


def test_shutdown_handlers_may_write(runs):
    """When nothing runs any more, the time of what was held is no limit."""
    registry, held = Registry(), []

    @opkit.reconcile("secrets", registry=registry)
    async def run(name):
        await runs.run(name)

    @opkit.shutdown(registry=registry)
    async def bye():
        await asyncio.sleep(2.5)
        held.append(group.processes["a"].operator.leads)

    runs.seconds = 10.0
    with Group(registry) as group:
        add(group, 1)
        worker = group.start("a", settings=settings(queue__hold=3.0))
        group.advance(5)
        worker.stop()
        assert held == [True]


def test_an_api_server_that_is_away_is_a_failure_like_any_other(group, runs):
    """Of that run: the next one comes by the retry policy, with any worker."""
    add(group, 1)
    fail_once(group.start("a").cluster, "get", opkit.ApiError("away", status=503))
    group.advance(0.5)
    assert runs.names == []
    assert group.waiting() == ["s000"]
    group.advance(2)
    assert runs.names == ["s000"]


def test_a_process_that_stood_still_ends_its_runs_and_goes_on(group, runs):
    """It wakes after its time, and what it cancels gets a moment to end: it need not exit."""
    runs.seconds = 100.0
    add(group, 1)
    worker = group.start("a")
    group.advance(1)
    worker.operator._internals.queue_client._doubt(group.now - 5)
    group.advance(10)
    assert not worker.has_ended
    assert runs.names == ["s000"] * 2, "cancelled, and begun again"


def test_a_failure_that_goes_on_is_told_once(group, runs, caplog):
    """With its traceback, if nobody knows what it is."""
    backlog = group.start("a").operator.settings.queue.strategy
    group.advance(1)

    async def broken(*args, **options):
        raise ValueError("no engine should do that")

    backlog.take = backlog.reclaim = broken
    add(group, 1)
    group.advance(50)
    told = [record for record in caplog.records if "can't be used" in record.message]
    assert len(told) == 1
    assert told[0].exc_info[0] is ValueError


def test_successful_reads_do_not_end_an_outage_of_writes(group, runs, caplog):
    """A database with a full disk behaves like this."""
    caplog.set_level("INFO", "opkit.backlog")
    group.start("a")
    group.advance(1)

    async def rejected(entries):
        raise BacklogUnavailable("the disk is full")

    group.watcher.put = rejected
    add(group, 1)
    for _ in range(300):
        group.advance(0.3)
        assert group.operator._internals.queue_client.error == "the disk is full"
    assert caplog.text.count("the disk is full") == 1 and "has recovered" not in caplog.text
    del group.watcher.put
    group.advance(3)
    assert not group.operator._internals.queue_client.error and runs.names == ["s000"]
    assert caplog.text.count("has recovered") == 1
