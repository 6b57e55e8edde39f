"""Test the descriptions of an object's decisions."""

import asyncio

import pytest

import opkit
from opkit._cli.explain import _text_lines
from opkit._endpoints.status.decisions import describe_decisions as lines_of
from tests.unit.endpoints.status.conftest import WIDGETS

WIDGET = ("widgets", "a")


def decision_lines(status):
    """Return the decision lines of the object, without durations."""
    status.op.drain()
    return [line["text"].replace(" for 0 ms", "") for line in status.request("explain", *WIDGET[:1], None, "a")["told"]]


def test_change_is_not_reported_as_merged_into_a_distant_resync(seen):
    status = seen()
    status.op.add("widgets", "a")
    status.op.drain()
    for change in (lambda: status.op.modify(WIDGET, {"spec": {"size": 2}}), lambda: status.op.trigger(WIDGET)):
        change()
        assert not any("Request merged" in line for line in decision_lines(status))
    assert "Reconcile ran because the object changed: success" in decision_lines(status)


def test_trigger_before_the_next_resync_is_shown_as_scheduled(seen):
    status = seen()
    status.op.add("widgets", "a")
    status.op.drain()
    status.op.trigger(WIDGET, after=60)
    assert decision_lines(status)[-1] == "Reconcile scheduled in 1 min because it was triggered manually"


def test_triggers_during_a_run_are_shown_as_merged_with_a_count(seen):
    status = seen()
    with status.op.pause("reconcile"):
        status.op.add("widgets", "a")
        status.op.advance(1)
        for _ in range(4):
            status.op.trigger(WIDGET)
            status.op.advance(1)
        joined = "Request merged into one that was already queued (it was triggered manually)"
        assert decision_lines(status)[-2:] == [joined, f"{joined} (2 more times)"]


def test_deleted_object_shows_no_next_reconcile(seen):
    status = seen()
    status.op.add("widgets", "a", spec={"fail": "no"})
    status.op.drain()
    assert "Next reconcile" in decision_lines(status)[-1]
    status.op.delete(WIDGET)
    assert decision_lines(status)[-1] == "Object deleted"
    assert not any("Next reconcile" in line for line in decision_lines(status))


def test_delete_handler_run_names_the_deletion_as_its_cause(seen, registry):

    @opkit.delete(*WIDGETS, registry=registry)
    async def gone():
        pass

    status = seen()
    status.op.add("widgets", "a")
    status.op.drain()
    status.op.delete(WIDGET)
    assert decision_lines(status)[-2:] == [
        "Object deleted",
        "Delete handler ran because the object was deleted: success",
    ]


def test_delete_handler_call_is_not_a_repetition_of_the_reconcile_before_it():
    common = {"at_wall": "2030-01-01T00:00:00+00:00", "controller": "widgets"}
    run = {**common, "what": "run", "trigger": ["MODIFIED"], "outcome": "success", "duration": 0, "attempt": 1}
    # The deletion is known before the last reconcile ends, so no event separates the two runs.
    deleted = {**common, "at": 1, "what": "event", "type": "DELETED", "accepted": True, "by": ""}
    lines = lines_of([deleted, {**run, "at": 2, "duration": 2}, {**run, "at": 3}])
    assert lines[-1].text == "Delete handler ran for 0 ms because the object was deleted: success"


def test_finalizer_runs_and_retries_are_not_called_reconciles(seen, registry):
    errors = [ValueError("busy")]

    @opkit.finalizer(*WIDGETS, name="example.com/cleanup", registry=registry)
    async def cleanup():
        if errors:
            raise errors.pop()

    status = seen()
    status.op.add("widgets", "a")
    status.op.drain()
    status.op.delete(WIDGET)
    failed, planned = decision_lines(status)[-2:]
    assert failed.startswith("Finalizer example.com/cleanup ran because the object is being deleted")
    assert planned.startswith("Next finalizer call (attempt 2)")
    *_, now = _text_lines(status.request("explain", "widgets", None, "a"))
    assert "will finalize this object" in now and "The last attempt failed: ValueError: busy" in now
    status.op.advance(60)
    assert "Finalizer example.com/cleanup ran (attempt 2) because the previous run failed: success" in decision_lines(
        status
    )


@pytest.mark.parametrize("added", ["refused", "discarded"])
def test_event_is_not_called_queued_if_the_queue_did_not_take_it(added):
    common = {"at": 0, "at_wall": "2030-01-01T00:00:00+00:00", "controller": "widgets"}
    event = {**common, "what": "event", "type": "ADDED", "accepted": True, "by": ""}
    request = {**common, "what": "request", "trigger": ["ADDED"], "added": added, "due_in": 0, "attempt": 1}
    first, second = lines_of([event, request])
    assert first.text == "Object first seen" and second.text.startswith(("Request rejected", "Request dropped"))


def test_a_run_names_the_secondary_objects_that_triggered_it(event_injector):
    registry = opkit.Registry()

    @opkit.reconcile("v1", "configmaps", registry=registry)
    async def reconcile():
        await asyncio.sleep(10)

    @opkit.secondary("v1", "secrets", of=("v1", "configmaps"), registry=registry)
    def mapper():
        return "main"

    op = event_injector(registry)
    main = op.add("configmaps", "main")
    op.settle()
    for name in ("certificate", "password", "token"):
        op.add("secrets", name)
        op.advance(1)
    op.settle()
    decisions = op.explain(main)
    assert next(one["source"] for one in decisions if "source" in one) == "Secret default/certificate"
    assert [line.text.partition(" because ")[2] for line in lines_of(decisions) if line.tone == "success"][1:] == [
        "Secret default/certificate changed: success",
        "Secret default/password and Secret default/token changed: success",
    ]
