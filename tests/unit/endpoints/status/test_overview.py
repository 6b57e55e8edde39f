"""Test the overview of the status API."""

import opkit
from opkit import WatchStrategy
from opkit._runtime.cache.store import Store
from tests.unit.endpoints.status.conftest import WIDGETS


def numbers(one):
    return {name: one[name] for name in ("objects", "running", "due", "scheduled", "failing")}


def test_each_object_is_either_running_due_or_scheduled(seen):
    """A request that waits for a run of the same object is counted with that run."""
    settings = opkit.Settings()
    settings.parallel.limit = 2
    status = seen(settings=settings)
    with status.op.pause("reconcile"):
        status.op.add("widgets", "a")
        status.op.advance(1)
        status.op.modify(("widgets", "a"), {"spec": {"n": 2}})
        for name in "bcd":
            status.op.add("widgets", name)
        status.op.advance(1)
        found = numbers(status.controller())
        assert found["running"] + found["due"] + found["scheduled"] == found["objects"] == 4
        assert found["running"] == 1
    status.op.drain()
    assert numbers(status.controller()) == {"objects": 4, "running": 0, "due": 0, "scheduled": 4, "failing": 0}


def test_failing_object_counts_once_despite_retries(seen):
    status = seen()
    status.op.add("widgets", "a", spec={"fail": "no"})
    status.op.advance(60)
    found = status.controller()
    assert found["failing"] == 1 and found["failures_per_minute"] > 1


def test_overview_reads_no_object_from_the_cache(seen, monkeypatch):
    status = seen()
    status.op.add("widgets", "a")
    status.op.drain()
    monkeypatch.setattr(Store, "get", None)
    assert status.request("overview")["controllers"][0]["objects"] == 1
    monkeypatch.undo()


def test_only_selected_objects_count_with_a_shared_watch(seen):
    registry, settings = opkit.Registry(), opkit.Settings()
    settings.watch.strategy = WatchStrategy.SHARED
    for controller in ("one", "two"):
        opkit.reconcile(*WIDGETS, controller=controller, label_selector=f"for={controller}", registry=registry)(nothing)
    status = seen(registry, settings=settings)
    for name in "abc":
        status.op.add("widgets", name, labels={"for": "one"})
    status.op.drain()
    assert [status.controller(name)["objects"] for name in ("one", "two")] == [3, 0]


async def nothing():
    pass


def test_standby_phase_is_reported(seen):
    status = seen()
    status.op.lose_leadership()
    operator = status.request("overview")["operator"]
    assert (operator["phase"], operator["leads"]) == ("standby", False)


def test_controller_without_a_crd_is_reported_as_not_served(seen):
    status = seen()
    status.op.delete(("customresourcedefinitions", "widgets.example.com"))
    status.op.advance(60)
    found = status.controller()
    assert (found["served"], found["resource"]) == (False, "widgets.v1.example.com")
