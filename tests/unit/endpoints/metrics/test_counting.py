"""Test the values of controller, work queue and object metrics."""

import asyncio

import pytest

import opkit
from opkit._endpoints.metrics.samples import read
from opkit.testing._failures import RuntimeFailed

WIDGETS = ("example.com", "v1", "widgets")


def reconciling(handler, **options):
    """Return a registry with one controller."""
    made = opkit.Registry()
    opkit.reconcile(*WIDGETS, registry=made, **options)(handler)
    return made


@pytest.fixture
def op(event_injector):
    """Return an operator whose runs end as each object's `spec.end` specifies."""

    async def reconcile(spec):
        match spec.get("end"):
            case "error":
                raise ValueError("no")
            case "for good":
                raise opkit.PermanentError("no")
            case "late":
                await asyncio.sleep(100)
            case "conflict":
                raise opkit.Conflict("somebody else was quicker")
            case "again":
                return opkit.success(requeue_after=0 if spec["count"] else 60)
        return opkit.success()

    return event_injector(reconciling(reconcile, timeout=5))


def total(op, result):
    return op.metric("controller_runtime_reconcile_total", controller="widgets", result=result)


def counted(op, name):
    return op.metric(f"controller_runtime_{name}", controller="widgets")


def test_reconciles_are_counted_by_result(op):
    op.add("widgets", "a")
    op.add("widgets", "b", spec={"end": "error"})
    op.add("widgets", "c", spec={"end": "again", "count": 0})
    op.drain()
    assert [total(op, result) for result in ("success", "error", "requeue_after", "requeue")] == [1, 1, 1, 0]
    assert counted(op, "reconcile_time_seconds_count") == 3 and counted(op, "terminal_reconcile_errors_total") == 0


def test_requeue_after_zero_counts_as_requeue(event_injector):

    async def reconcile(memo):
        memo.runs = memo.get("runs", 0) + 1
        return opkit.success(requeue_after=0) if memo.runs < 3 else None

    op = event_injector(reconciling(reconcile))
    op.add("widgets", "a")
    op.drain()
    assert (total(op, "requeue"), total(op, "success")) == (2, 1)


def test_permanent_error_counts_as_an_error_and_as_terminal(op):
    op.add("widgets", "a", spec={"end": "for good"})
    op.drain()
    assert (counted(op, "reconcile_errors_total"), counted(op, "terminal_reconcile_errors_total")) == (1, 1)


def test_last_allowed_attempt_counts_as_terminal(event_injector):

    def reconcile():
        raise ValueError("no")

    op = event_injector(reconciling(reconcile, retry=opkit.Retry(attempts=3)))
    op.add("widgets", "a")
    op.advance(60)
    assert (counted(op, "reconcile_errors_total"), counted(op, "terminal_reconcile_errors_total")) == (3, 1)


def test_timeout_counts_as_a_timeout_and_an_error(op):
    op.add("widgets", "a", spec={"end": "late"})
    op.advance(5)
    assert (counted(op, "reconcile_timeouts_total"), counted(op, "reconcile_errors_total")) == (1, 1)
    assert op.metric("controller_runtime_reconcile_time_seconds_bucket", le="4.5") == 0
    assert op.metric("controller_runtime_reconcile_time_seconds_bucket", le="6") == 1


def test_conflict_counts_as_a_non_terminal_error(op):
    op.add("widgets", "a", spec={"end": "conflict"})
    op.drain()
    assert counted(op, "reconcile_errors_total") == 1 and counted(op, "terminal_reconcile_errors_total") == 0


def test_skipped_run_is_not_counted_as_a_reconcile(event_injector):

    def reconcile(): ...

    op = event_injector(reconciling(reconcile, when=lambda body: False))
    op.add("widgets", "a")
    op.drain()
    assert counted(op, "reconcile_total") == 0 and counted(op, "reconcile_time_seconds_count") == 0
    assert op.metric("opkit_runs_total", outcome="skipped") == 1


def test_cancelled_run_is_not_counted_as_a_reconcile(event_injector):

    async def reconcile():
        await asyncio.sleep(100)

    op = event_injector(reconciling(reconcile))
    op.add("widgets", "a")
    op.drain()
    assert counted(op, "active_workers") == 1
    op.lose_leadership()
    assert counted(op, "reconcile_total") == 0 and op.metric("opkit_runs_total", outcome="cancelled") == 1
    assert counted(op, "active_workers") == 0


def test_internal_error_counts_as_a_panic_and_an_error(event_injector, monkeypatch):

    def reconcile(): ...

    op = event_injector(reconciling(reconcile))
    op.drain()

    async def fail(*_):
        raise RuntimeError("a bug")

    monkeypatch.setattr("opkit._runtime.controller.results.settle", fail)
    op.add("widgets", "a")
    with pytest.raises(RuntimeFailed, match="a bug"):
        op.drain()
    assert (counted(op, "reconcile_panics_total"), counted(op, "reconcile_errors_total")) == (1, 1)


def test_controller_series_exist_before_the_first_run(op):
    """Otherwise the first failure would not show up as an increase."""
    op.drain()
    assert total(op, "error") == 0
    assert op._process.operator._internals.counters.controllers.keys() == {"widgets"}


# The work queue.


def queue(op, name):
    return op.metric(f"workqueue_{name}", name="widgets")


@pytest.mark.full
def test_queue_depth_excludes_scheduled_resyncs(op):
    for number in range(1000):
        op.add("widgets", f"w{number}")
    op.drain()
    assert queue(op, "depth") == 0 and op.metric("opkit_requests_scheduled", trigger="resync") == 1000


def test_resync_counts_as_an_add_when_due_and_not_as_a_retry(event_injector):

    def reconcile(): ...

    op = event_injector(reconciling(reconcile, resync=1000))
    op.add("widgets", "a")
    op.drain()
    assert (queue(op, "adds_total"), queue(op, "retries_total")) == (1, 0)
    op.advance(1200)
    assert (queue(op, "adds_total"), queue(op, "retries_total")) == (2, 0)


def test_change_counts_as_an_add_although_a_resync_is_queued(event_injector):

    def reconcile(): ...

    op = event_injector(reconciling(reconcile, resync=1000))
    widget = op.add("widgets", "a", spec={"n": 0})
    op.drain()
    op.modify(widget, {"spec": {"n": 1}})
    op.drain()
    assert queue(op, "adds_total") == 2 and op.metric("opkit_requests_merged_total") == 0


@pytest.mark.full
def test_merged_changes_count_as_one_add(event_injector):
    """The queue duration is measured from the first change."""
    release = asyncio.Event()

    async def reconcile():
        await release.wait()

    op = event_injector(reconciling(reconcile))
    widget = op.add("widgets", "a", spec={"n": 0})
    op.drain()
    for number in range(1, 4):
        op.modify(widget, {"spec": {"n": number}})
        op.drain()
    assert queue(op, "adds_total") == 2 and op.metric("opkit_requests_merged_total") == 2
    assert queue(op, "depth") == 1, "what waits for the end of a run is due"
    op.advance(7)
    assert queue(op, "longest_running_processor_seconds") == 7
    release.set()
    op.drain()
    assert queue(op, "queue_duration_seconds_sum") == 7 and queue(op, "work_duration_seconds_sum") == 7


def test_failures_and_delayed_requeues_count_as_retries(op):
    op.add("widgets", "a", spec={"end": "error"})
    op.add("widgets", "b", spec={"end": "again", "count": 0})
    op.drain()
    assert queue(op, "retries_total") == 2
    assert [op.metric("opkit_requests_scheduled", trigger=one) for one in ("retry", "requeue")] == [1, 1]


# Events and objects.


def test_events_are_counted_by_the_filter_that_rejected_them(event_injector):

    def reconcile(): ...

    def has_colour(body):
        return "colour" in body.spec

    op = event_injector(reconciling(reconcile, generic=has_colour))
    op.add("widgets", "a")
    red = op.add("widgets", "b", spec={"colour": "red"})
    op.drain()
    op.modify(red, {"metadata": {"labels": {"a": "b"}}})
    op.drain()
    assert op.metric("opkit_events_total", type="added", verdict="accepted") == 1
    assert op.metric("opkit_events_total", type="added", verdict="refused", by="has_colour") == 1
    assert op.metric("opkit_events_total", type="modified", verdict="refused", by="default") == 1


def test_terminating_objects_are_counted_until_they_are_finalized(event_injector):
    registry = reconciling(lambda body: None, controller="main")

    @opkit.finalizer("widgets", registry=registry)
    def clean(spec):
        if spec.get("stuck"):
            raise ValueError("no")

    op = event_injector(registry)
    stuck, other = op.add("widgets", "a", spec={"stuck": True}), op.add("widgets", "b")
    op.drain()
    op.delete(stuck)
    op.delete(other)
    op.advance(90)
    assert op.metric("opkit_objects_terminating") == 1
    assert op.metric("opkit_oldest_terminating_seconds", resource="widgets.example.com") == 90
    op.modify(stuck, {"spec": {"stuck": False}})
    op.drain()
    assert (op.metric("opkit_objects_terminating"), op.metric("opkit_objects")) == (0, 0)


@pytest.mark.full
def test_a_thousand_objects_give_as_many_series_as_one(event_injector):
    """No label may contain an object's name, namespace or error message."""

    async def reconcile(widget, name, namespace, attempt, cluster, event, patch):
        event("Seen", f"{name} in {namespace} was seen")
        if attempt == 0:
            raise ValueError(f"{name} in {namespace} fails at first")
        body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
        await cluster.apply(body, owner=widget)
        patch.status["name"] = name
        return opkit.success(requeue_after=3600)

    async def release(name):
        raise opkit.TemporaryError(f"{name} is still needed")

    def series(count):
        registry = reconciling(reconcile, owns=["configmaps"])
        opkit.finalizer(*WIDGETS, registry=registry)(release)
        op = event_injector(registry)
        for number in range(count):
            widget = op.add("widgets", f"w{number}", namespace=f"n{number % 100}")
        op.drain()
        op.advance(60)
        op.delete(widget)
        op.drain()
        assert total(op, "requeue_after") == count and op.metric("opkit_objects_terminating") == 1
        return {(family, sample.labels) for family, found in read(op._process.operator).items() for sample in found}

    assert series(1000) == series(1)


def test_counters_survive_deleting_and_recreating_the_crd(op):
    op.add("widgets", "a")
    op.drain()
    definition = op.get("customresourcedefinitions", "widgets.example.com")
    op.delete(("customresourcedefinitions", "widgets.example.com"))
    op.advance(60)
    assert total(op, "success") == 1 and op.metric("opkit_stream_lists_total") == 1
    op.add("customresourcedefinitions", "widgets.example.com", spec=definition["spec"])
    op.advance(60)
    op.add("widgets", "b")
    op.drain()
    assert total(op, "success") == 2 and op.metric("opkit_stream_lists_total") == 2
