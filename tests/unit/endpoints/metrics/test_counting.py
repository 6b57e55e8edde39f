"""What controllers count, as `op.metric` and `--metrics` show it."""

import asyncio

import pytest

import opkit
from opkit._endpoints.metrics.samples import read
from opkit.testing._failures import RuntimeFailed

WIDGETS = ("example.com", "v1", "widgets")


def reconciling(handler, **options):
    """A registry with one controller."""
    made = opkit.Registry()
    opkit.reconcile(*WIDGETS, registry=made, **options)(handler)
    return made


@pytest.fixture
def op(event_injector):
    """An operator whose objects say how their runs end."""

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


@pytest.mark.rule("16.9")
def test_a_run_counts_by_its_result(op):
    """As controller-runtime tells them apart."""
    op.add("widgets", "a")
    op.add("widgets", "b", spec={"end": "error"})
    op.add("widgets", "c", spec={"end": "again", "count": 0})
    op.drain()
    assert [total(op, result) for result in ("success", "error", "requeue_after", "requeue")] == [1, 1, 1, 0]
    assert counted(op, "reconcile_time_seconds_count") == 3 and counted(op, "terminal_reconcile_errors_total") == 0


def test_another_run_at_once_is_a_requeue(event_injector):
    """A delay of zero is no delay."""

    async def reconcile(memo):
        memo.runs = memo.get("runs", 0) + 1
        return opkit.success(requeue_after=0) if memo.runs < 3 else None

    op = event_injector(reconciling(reconcile))
    op.add("widgets", "a")
    op.drain()
    assert (total(op, "requeue"), total(op, "success")) == (2, 1)


@pytest.mark.rule("16.9")
def test_what_is_not_retried_is_terminal(op):
    """It is an error as well."""
    op.add("widgets", "a", spec={"end": "for good"})
    op.drain()
    assert (counted(op, "reconcile_errors_total"), counted(op, "terminal_reconcile_errors_total")) == (1, 1)


def test_retries_that_are_used_up_are_terminal(event_injector):
    """The last of them."""

    def reconcile():
        raise ValueError("no")

    op = event_injector(reconciling(reconcile, retry=opkit.Retry(attempts=3)))
    op.add("widgets", "a")
    op.advance(60)
    assert (counted(op, "reconcile_errors_total"), counted(op, "terminal_reconcile_errors_total")) == (3, 1)


def test_a_run_out_of_time_counts_as_such(op):
    """And as an error."""
    op.add("widgets", "a", spec={"end": "late"})
    op.advance(5)
    assert (counted(op, "reconcile_timeouts_total"), counted(op, "reconcile_errors_total")) == (1, 1)
    assert op.metric("controller_runtime_reconcile_time_seconds_bucket", le="4.5") == 0
    assert op.metric("controller_runtime_reconcile_time_seconds_bucket", le="6") == 1


def test_a_conflict_is_an_error_though_its_retry_is_free(op):
    """As everywhere else."""
    op.add("widgets", "a", spec={"end": "conflict"})
    op.drain()
    assert counted(op, "reconcile_errors_total") == 1 and counted(op, "terminal_reconcile_errors_total") == 0


@pytest.mark.rule("16.9")
def test_what_was_skipped_is_no_result(event_injector):
    """It shows among the calls alone."""

    def reconcile(): ...

    op = event_injector(reconciling(reconcile, when=lambda body: False))
    op.add("widgets", "a")
    op.drain()
    assert counted(op, "reconcile_total") == 0 and counted(op, "reconcile_time_seconds_count") == 0
    assert op.metric("opkit_runs_total", outcome="skipped") == 1


@pytest.mark.rule("16.9")
def test_a_cancelled_run_is_no_result(event_injector):
    """Losing the lead says nothing of an object."""

    async def reconcile():
        await asyncio.sleep(100)

    op = event_injector(reconciling(reconcile))
    op.add("widgets", "a")
    op.drain()
    assert counted(op, "active_workers") == 1
    op.lose_leadership()
    assert counted(op, "reconcile_total") == 0 and op.metric("opkit_runs_total", outcome="cancelled") == 1
    assert counted(op, "active_workers") == 0


def test_a_fault_of_opkit_is_a_panic_and_an_error(event_injector, monkeypatch):
    """Not one of the author's."""

    def reconcile(): ...

    op = event_injector(reconciling(reconcile))
    op.drain()

    async def fail(*_):
        raise RuntimeError("a bug")

    served = next(iter(op._process.operator._internals.resources()))
    monkeypatch.setattr(served.controllers[0]._reconciler, "run", fail)
    op.add("widgets", "a")
    with pytest.raises(RuntimeFailed, match="a bug"):
        op.drain()
    assert (counted(op, "reconcile_panics_total"), counted(op, "reconcile_errors_total")) == (1, 1)


def test_every_series_of_a_controller_is_there_before_anything_happens(op):
    """So that the first failure is an increase."""
    op.drain()
    assert total(op, "error") == 0
    assert op._process.operator._internals.counters.controllers.keys() == {"widgets"}


# The queue.


def queue(op, name):
    return op.metric(f"workqueue_{name}", name="widgets")


@pytest.mark.rule("16.9")
def test_the_queue_is_empty_when_nothing_is_due(op):
    """Though the resync of each object waits there."""
    for number in range(1000):
        op.add("widgets", f"w{number}")
    op.drain()
    assert queue(op, "depth") == 0 and op.metric("opkit_requests_scheduled", trigger="resync") == 1000


def test_a_resync_is_added_when_its_time_has_come(event_injector):
    """And it is no retry."""

    def reconcile(): ...

    op = event_injector(reconciling(reconcile, resync=1000))
    op.add("widgets", "a")
    op.drain()
    assert (queue(op, "adds_total"), queue(op, "retries_total")) == (1, 0)
    op.advance(1200)
    assert (queue(op, "adds_total"), queue(op, "retries_total")) == (2, 0)


def test_a_change_is_added_once_however_many_follow(event_injector):
    """Those that find it waiting are merged into it, and it has waited since the first."""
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


def test_retries_are_those_with_a_delay(op):
    """After a failure, or because the handler has asked for another run."""
    op.add("widgets", "a", spec={"end": "error"})
    op.add("widgets", "b", spec={"end": "again", "count": 0})
    op.drain()
    assert queue(op, "retries_total") == 2
    assert [op.metric("opkit_requests_scheduled", trigger=one) for one in ("retry", "requeue")] == [1, 1]


# Events and objects.


def test_events_count_by_who_refused_them(event_injector):
    """The default filters, or one of the author's."""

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


def test_objects_that_wait_for_a_finalizer(event_injector):
    """Until it has let go of them; what others hold up is not ours."""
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


@pytest.mark.rule("16.8")
def test_a_thousand_objects_give_as_many_series_as_one(event_injector):
    """No label has the name or the namespace of an object, or words about it, whatever its runs leave behind."""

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


@pytest.mark.rule("16.8")
def test_counters_survive_their_definition(op):
    """It may go and come back."""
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
