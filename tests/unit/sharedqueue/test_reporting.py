"""Test what the metrics and the status API show of a shared queue's failing objects and outages."""

import asyncio

import pytest

import opkit
from opkit import Registry, Role
from opkit._endpoints.metrics.collector import metrics_of
from opkit._endpoints.metrics.samples import read
from opkit._sharedqueue.backends.memory import MemoryBackend
from tests.unit.sharedqueue.group import Group, add, settings

APPS = "apps.v1.example.com"


def values(operator, name):
    """Return the values of a metric's exported series."""
    return [sample.value for family in metrics_of(read(operator)) for sample in family.samples if sample.name == name]


def failing(error, **options):
    registry = Registry()

    @opkit.reconcile(APPS, registry=registry, **options)
    async def reconcile(spec):
        if spec["plan"] == "gold":
            raise error("no such plan")

    return registry


@pytest.mark.parametrize("options", [{}, {"resync": None}])
@pytest.mark.parametrize("error", [opkit.PermanentError, opkit.TemporaryError, ValueError])
@pytest.mark.parametrize("end", ["fixed", "deleted"])
def test_the_watcher_reports_an_object_that_fails_in_workers(error, options, end):
    with Group(failing(error, **options)) as group:
        workers = [group.start(name).operator for name in "ab"]
        shop = group.add(APPS, "shop", spec={"plan": "gold"})
        group.add(APPS, "blog", spec={"plan": "free"})
        for _ in range(10):
            group.advance(20)
            assert values(group.operator, "opkit_objects_failing") == [1]
        ((name, message),) = group.operator.statistics().failing.items()
        assert name == "default/shop" and "no such plan" in message
        assert [values(worker, "opkit_objects_failing") for worker in workers] == [[], []]

        if end == "fixed":
            group.modify(shop, {"spec": {"plan": "free"}})
        else:
            group.delete(shop)
        group.advance(120)
        assert values(group.operator, "opkit_objects_failing") == [0]


def test_a_failure_outlives_its_worker_and_the_watcher():
    with Group(failing(opkit.PermanentError)) as group:
        worker = group.start("a")
        group.add(APPS, "shop", spec={"plan": "gold"})
        group.advance(5)
        worker.kill()
        group.restart()
        group.advance(60)
        assert values(group.operator, "opkit_objects_failing") == [1]


def test_the_failure_of_an_object_that_is_deleted_during_its_run_leaves_the_queue():
    registry = Registry()

    @opkit.reconcile(APPS, resync=None, registry=registry)
    async def reconcile():
        await asyncio.sleep(5)
        raise opkit.PermanentError("no such plan")

    with Group(registry) as group:
        group.start("a")
        shop = group.add(APPS, "shop")
        group.advance(2)
        group.delete(shop)
        group.advance(60)
        assert len(group.calls()) == 1 and not group.data.waiting


@pytest.mark.parametrize(("role", "expected"), [(Role.WATCH, []), (Role.ALL, [1])])
def test_with_a_backend_that_lists_no_failures_only_a_process_that_runs_objects_has_the_gauge(
    monkeypatch, role, expected
):
    monkeypatch.delattr(MemoryBackend, "failed_entries")
    with Group(failing(opkit.PermanentError), role=role) as group:
        group.add(APPS, "shop", spec={"plan": "gold"})
        group.advance(60)
        assert values(group.operator, "opkit_objects_failing") == expected


@pytest.mark.parametrize("name", ["opkit_backlog_waiting", "opkit_backlog_held", "opkit_objects_failing"])
def test_the_gauges_of_the_backlog_are_absent_during_an_outage(group, name):
    add(group, 3)
    group.advance(20)
    before = values(group.operator, name)
    assert before and values(group.operator, "opkit_backlog_up") == [1]
    group.watcher.is_cut = True
    group.advance(20)
    assert not values(group.operator, name) and values(group.operator, "opkit_backlog_up") == [0]
    group.watcher.is_cut = False
    group.advance(40)
    assert values(group.operator, name) == before and values(group.operator, "opkit_backlog_up") == [1]


@pytest.mark.parametrize(("slow_counts", "is_current"), [(1, True), (2, False)])
def test_only_repeated_slow_counts_delay_the_gauges(group, monkeypatch, slow_counts, is_current):
    counts, delays = MemoryBackend.counts, [2] * slow_counts

    async def slow(backend):
        await asyncio.sleep(delays.pop() if delays else 0)
        return await counts(backend)

    monkeypatch.setattr(MemoryBackend, "counts", slow)
    group.advance(40)
    add(group, 3)
    group.advance(20)
    assert sum(values(group.operator, "opkit_backlog_waiting")) == (3 if is_current else 0)


def test_a_worker_exports_no_gauge_about_all_objects(group):
    worker = group.start("a", settings=settings(parallel__limit=1)).operator
    add(group, 30)
    group.advance(20)
    exported = {family.name for family in metrics_of(read(worker)) if family.samples}
    assert "opkit_backlog_up" in exported
    unknown = ("opkit_objects", "opkit_objects_terminating", "workqueue_depth", "opkit_stream_silence_seconds")
    assert not exported.intersection(unknown)
