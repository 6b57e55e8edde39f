"""The operator in numbers."""

import pytest

import opkit
from opkit._core.config.settings import WatchStrategy
from opkit._runtime.cache.store import Store
from tests.unit.endpoints.status.conftest import WIDGETS


def numbers(one):
    return {name: one[name] for name in ("objects", "running", "due", "scheduled", "failing")}


@pytest.mark.rule("16.7")
def test_each_request_is_in_one_state(seen):
    """Running, due and scheduled ones are all that there are; what waits behind a run counts with it."""
    settings = opkit.Settings()
    settings.parallel.limit = 2
    look = seen(settings=settings)
    with look.op.hold("reconcile"):
        look.op.add("widgets", "a")
        look.op.advance(1)
        look.op.modify(("widgets", "a"), {"spec": {"n": 2}})
        for name in "bcd":
            look.op.add("widgets", name)
        look.op.advance(1)
        found = numbers(look.controller())
        assert found["running"] + found["due"] + found["scheduled"] == found["objects"] == 4
        assert found["running"] == 1
    look.op.drain()
    assert numbers(look.controller()) == {"objects": 4, "running": 0, "due": 0, "scheduled": 4, "failing": 0}


@pytest.mark.rule("16.7")
def test_what_fails_counts_once(seen):
    """However often it is retried."""
    look = seen()
    look.op.add("widgets", "a", spec={"fail": "no"})
    look.op.advance(60)
    found = look.controller()
    assert found["failing"] == 1 and found["failures_per_minute"] > 1


@pytest.mark.rule("16.12")
def test_no_object_is_looked_at(seen, monkeypatch):
    """An overview costs the same with one object as with many, but for their requests."""
    look = seen()
    look.op.add("widgets", "a")
    look.op.drain()
    monkeypatch.setattr(Store, "get", None)
    assert look.ask("overview")["controllers"][0]["objects"] == 1
    monkeypatch.undo()


def test_only_selected_objects_count(seen):
    """Also where controllers share a watch that shows more."""
    registry, settings = opkit.Registry(), opkit.Settings()
    settings.watch.strategy = WatchStrategy.SHARED
    for controller in ("one", "two"):
        opkit.reconcile(*WIDGETS, controller=controller, label_selector=f"for={controller}", registry=registry)(nothing)
    look = seen(registry, settings=settings)
    for name in "abc":
        look.op.add("widgets", name, labels={"for": "one"})
    look.op.drain()
    assert [look.controller(name)["objects"] for name in ("one", "two")] == [3, 0]


async def nothing():
    pass


def test_standby_is_told(seen):
    """And never as if all were well."""
    look = seen()
    look.op.lose_leadership()
    operator = look.ask("overview")["operator"]
    assert (operator["phase"], operator["leads"]) == ("standby", False)


def test_what_the_server_does_not_have_is_told(seen):
    """A planned controller is there from the beginning."""
    look = seen()
    look.op.delete(("customresourcedefinitions", "widgets.example.com"))
    look.op.advance(60)
    found = look.controller()
    assert (found["served"], found["resource"]) == (False, "widgets.v1.example.com")
