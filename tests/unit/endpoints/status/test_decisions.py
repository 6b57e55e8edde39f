"""What is told of an object, after real situations in virtual time."""

import asyncio

import pytest

import opkit
from opkit._endpoints.status.decisions import describe_decisions as lines_of
from tests.unit.endpoints.status.conftest import WIDGETS

WIDGET = ("widgets", "a")


def told(look):
    """The sentences, without what a run took."""
    look.op.drain()
    return [line["text"].replace(" for 0 ms", "") for line in look.ask("explain", *WIDGET[:1], None, "a")["told"]]


def test_a_change_of_what_rests_makes_a_run_of_its_own(seen):
    """Though the resync was planned, in some hours: that run has not been due anyway."""
    look = seen()
    look.op.add("widgets", "a")
    look.op.drain()
    for ask in (lambda: look.op.modify(WIDGET, {"spec": {"size": 2}}), lambda: look.op.trigger(WIDGET)):
        ask()
        assert not any("due anyway" in line for line in told(look))
    assert "Reconcile ran because the object changed: success" in told(look)


def test_what_is_sooner_than_planned_is_told(seen):
    """With its time, as if nothing had been planned."""
    look = seen()
    look.op.add("widgets", "a")
    look.op.drain()
    look.op.trigger(WIDGET, after=60)
    assert told(look)[-1] == "Reconcile scheduled in 1 min because it was triggered manually"


def test_a_change_during_a_run_joins_the_one_before(seen):
    """Both are seen by the same run; how often that was stands apart from what it was."""
    look = seen()
    with look.op.hold("reconcile"):
        look.op.add("widgets", "a")
        look.op.advance(1)
        for _ in range(4):
            look.op.trigger(WIDGET)
            look.op.advance(1)
        joined = "Request merged into one that was already queued (it was triggered manually)"
        assert told(look)[-2:] == [joined, f"{joined} (2 more times)"]


def test_nothing_is_to_run_for_what_is_gone(seen):
    """Neither what was planned, nor anything for the deletion: there is no delete handler."""
    look = seen()
    look.op.add("widgets", "a", spec={"fail": "no"})
    look.op.drain()
    assert "Next reconcile" in told(look)[-1]
    look.op.delete(WIDGET)
    assert told(look)[-1] == "Object deleted"
    assert not any("Next reconcile" in line for line in told(look))


def test_the_delete_handler_runs_because_of_the_deletion(seen, registry):
    """There is no trigger for that, and nothing has changed."""

    @opkit.delete(*WIDGETS, registry=registry)
    async def gone():
        pass

    look = seen()
    look.op.add("widgets", "a")
    look.op.drain()
    look.op.delete(WIDGET)
    assert told(look)[-2:] == [
        "Object deleted",
        "Reconcile ran because the object was deleted: success",
    ]


@pytest.mark.rule("15.1")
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
