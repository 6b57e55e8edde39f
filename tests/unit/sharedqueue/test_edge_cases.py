"""Test edge cases of shared queues: late responses, lagging standbys and backend failures."""

import asyncio

import pytest

import opkit
from opkit import Registry, Role
from opkit._core.timing.clock import LoopClock
from opkit._endpoints.health import readiness
from opkit._sharedqueue.outbox import CompletionBuffer
from opkit.errors import QueueBackendError, QueueBackendUnavailable
from opkit.shared_queue import Claim, Completion
from opkit.testing._conformance.backends import entry
from tests.unit.sharedqueue.group import Group, add, settings


def fail_once(backend, name, error):
    """Make the next call of a backend method raise `error`."""
    method = getattr(backend, name)

    async def fail(*args, **options):
        setattr(backend, name, method)
        raise error

    setattr(backend, name, fail)


def test_requests_beyond_the_buffer_limit_are_enqueued_after_an_outage(registry, runs):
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


def test_lagging_standby_removes_nothing_from_the_queue():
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


@pytest.mark.parametrize(
    "error", [QueueBackendError("the database does not exist"), ValueError("no engine should do that")]
)
@pytest.mark.parametrize("method", ["put", "take", "done", "extend"])
@pytest.mark.full(keep=3)
def test_any_backend_error_is_retried(group, runs, method, error):
    worker = group.start("a")
    group.advance(1)
    backend = group.watcher if method == "put" else worker.operator.settings.queue.strategy
    fail_once(backend, method, error)
    names = add(group, 3)
    group.advance(60)
    assert sorted(runs.names) == names
    assert group.data.held == {}


def test_workers_do_not_take_part_in_leader_election(group, runs):
    class Elector:
        async def run(self, lead):
            await asyncio.Event().wait()  # never becomes the leader

    names = add(group, 2)
    group.start("a", settings=settings(leader_election__mode="custom", leader_election__elector=Elector()))
    group.advance(30)
    assert sorted(runs.names) == names


def test_claim_received_too_late_is_released(group, runs):
    """A claim's timeout starts when it is requested; extensions of other claims do not apply to it."""
    runs.seconds = 100.0
    short = settings(queue__visibility_timeout=10.0, parallel__limit=2)
    group.add("secrets", "first")
    group.advance(1)
    backend = group.start("a", settings=short).operator.settings.queue.strategy
    group.advance(2)
    take = backend.take

    async def late(*args, **options):
        taken = await take(*args, **options)
        if taken.holds:
            backend.take = take
            await asyncio.sleep(9.5)
        return taken

    backend.take = late
    group.add("secrets", "second")
    while len(runs.names) < 2:
        group.advance(0.1)
    group.cut("a")
    group.start("b", settings=short)
    group.advance(40)
    assert set(runs.names) == {"first", "second"}


def test_versions_need_controllers_of_different_names():
    """They would otherwise share queue entries."""
    registry = Registry()
    for version in ("v1", "v2"):

        @opkit.reconcile(f"horizontalpodautoscalers.{version}.autoscaling", registry=registry, controller="sync")
        async def sync(name): ...

    assert registry.compile()
    with pytest.raises(opkit.RegistrationError, match="another version, and a shared queue can't distinguish them"):
        registry.compile(settings(queue__strategy=opkit.shared_queue.memory()))


def test_on_leave_finalize_is_rejected_with_separate_workers(registry):
    made = settings(finalizers__on_leave="finalize", queue__strategy=opkit.shared_queue.memory())
    made.check()
    made.queue.role = "watch"
    with pytest.raises(ValueError, match="set it to 'detach' or 'keep'"):
        made.check()


def test_slow_count_does_not_delay_claim_extensions(registry, runs):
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


def test_different_objects_may_have_equal_claim_tokens():

    class Engine:
        async def done(self, ends):
            return [ends[0].claim]

    async def main():
        late = []
        ends = CompletionBuffer(Engine(), LoopClock(asyncio.get_running_loop()), late.append)
        one, other = (Completion(Claim(entry(name), 7), entry(name)) for name in "ab")
        ends.add(one)
        ends.add(other)
        await ends.send()
        assert late == [one]

    asyncio.run(main())


def test_hanging_backend_close_does_not_block_shutdown(group):
    worker = group.start("a")
    group.advance(3)

    async def hangs():
        await asyncio.Event().wait()

    worker.operator.settings.queue.strategy.close = hangs
    worker.stop()
    assert worker.has_ended


def test_shutdown_handlers_may_write_after_claims_have_ended(runs):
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
        worker = group.start("a", settings=settings(queue__visibility_timeout=3.0))
        group.advance(5)
        worker.stop()
        assert held == [True]


def test_api_server_error_is_retried_like_any_failure(group, runs):
    add(group, 1)
    fail_once(group.start("a").cluster, "get", opkit.ApiError("away", status=503))
    group.advance(0.5)
    assert runs.names == []
    assert group.waiting() == ["s000"]
    group.advance(2)
    assert runs.names == ["s000"]


def test_paused_worker_cancels_expired_reconciles_and_continues(group, runs):
    runs.seconds = 100.0
    add(group, 1)
    worker = group.start("a")
    group.advance(1)
    worker.operator._internals.queue_client._pause_before_expiry(group.now - 5)
    group.advance(10)
    assert not worker.has_ended
    assert runs.names == ["s000"] * 2, "cancelled, and begun again"


def test_persistent_backend_error_is_logged_once_with_its_traceback(group, runs, caplog):
    backend = group.start("a").operator.settings.queue.strategy
    group.advance(1)

    async def broken(*args, **options):
        raise ValueError("no engine should do that")

    backend.take = backend.reclaim = broken
    add(group, 1)
    group.advance(50)
    logged = [record for record in caplog.records if "can't be used" in record.message]
    assert len(logged) == 1
    assert logged[0].exc_info[0] is ValueError


def test_successful_reads_do_not_end_an_outage_of_writes(group, runs, caplog):
    """A database with a full disk behaves like this."""
    caplog.set_level("INFO", "opkit.shared_queue")
    group.start("a")
    group.advance(1)

    async def rejected(entries):
        raise QueueBackendUnavailable("the disk is full")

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


@pytest.mark.rule("21.1")
def test_readiness_has_only_the_type_of_a_backends_unexpected_exception(group, caplog, mocker):
    group.advance(1)
    mocker.patch.object(group.watcher, "put", side_effect=OSError("cannot log in with swordfish"))
    add(group, 1)
    group.advance(0.5)
    reason = readiness(group.operator).reason
    assert "OSError" in reason and "swordfish" not in reason
    assert "swordfish" in caplog.text
