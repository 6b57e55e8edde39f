"""Test a controller's decisions and how `explain` reports them."""

import asyncio

import pytest

import opkit
from opkit import ReconcileStrategy, Retry, Settings

STEADY = Settings(retry=Retry(jitter=0))


def decisions(op, web, what):
    return [line for line in op.explain(web) if line["what"] == what]


def test_event_records_which_filter_decided(webapps):
    op = webapps()
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    op.modify_status(web, {"n": 1})
    op.settle()
    accepted, refused = decisions(op, web, "event")
    assert (accepted["accepted"], accepted["by"]) == (True, "every filter")
    assert refused["accepted"] is False and refused["by"] not in ("", "every filter")


def test_an_update_records_its_generation_change(webapps):
    """Only updates that change the generation have the field, whether or not a filter accepts them."""
    op = webapps(on_update=opkit.filter.update(lambda new, old: new.spec["n"] != 3))
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    for n in (2, 3):
        op.modify(web, {"spec": {"n": n}})
        op.settle()
    op.modify_status(web, {"n": 1})
    op.settle()
    op.delete(web)
    op.settle()
    assert [
        (one["type"], one["accepted"], one.get("generations", "absent")) for one in decisions(op, web, "event")
    ] == [
        ("ADDED", True, "absent"),
        ("UPDATED", True, [1, 2]),
        ("UPDATED", False, [2, 3]),
        ("UPDATED", False, "absent"),
        ("DELETED", True, "absent"),
    ]


def test_cluster_scoped_object_is_explained_by_name_alone(event_injector, registry):

    @opkit.reconcile("v1", "nodes", registry=registry)
    async def reconcile():
        pass

    op = event_injector(registry)
    node = op.add("nodes", "n")
    op.settle()
    explain = op._process.operator.explain
    assert len(explain("nodes", "n")) == len(explain("nodes", "n", "default")) >= 3
    op.delete(node)
    op.settle()
    assert [line["type"] for line in explain("nodes", "n", "default") if line["what"] == "event"] == [
        "ADDED",
        "DELETED",
    ]


def test_request_records_when_it_is_due(webapps):

    async def reconcile(requeue, trigger):
        if opkit.Trigger.ADDED in trigger:
            requeue(after=30)

    op = webapps(reconcile)
    web = op.add("webapps", "shop")
    op.settle()
    added, again = decisions(op, web, "request")[:2]
    assert (added["due_in"], added["added"], added["trigger"]) == (0, "scheduled", ["ADDED"])
    assert (again["due_in"], again["trigger"]) == (30, ["REQUEUE"])


def test_discarded_request_is_recorded(webapps):
    settings = Settings()
    settings.parallel.conflict = opkit.ConflictStrategy.DISCARD

    async def reconcile():
        await asyncio.sleep(5)

    op = webapps(reconcile, settings=settings)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.advance(1)
    op.modify(web, {"spec": {"n": 2}})
    op.settle()
    assert [line["added"] for line in decisions(op, web, "request")] == ["scheduled", "discarded"]


def test_skipped_reconcile_is_recorded_as_dropped(webapps):
    op = webapps(when=lambda body: body.spec.get("on", True))
    web = op.add("webapps", "shop")
    op.settle()
    op.modify(web, {"spec": {"on": False}})
    op.trigger(web)
    op.settle()
    assert len(decisions(op, web, "run")) == len(op.calls()) == 1
    assert {line["why"].partition(" <")[0] for line in decisions(op, web, "dropped")} == {"filtered out by"}


@pytest.mark.rule("11.4")
def test_standby_rejects_triggers(webapps):
    op = webapps()
    web = op.add("webapps", "shop")
    op.settle()
    assert op.trigger(web) is True
    op.settle()
    op.lose_leadership()
    assert op.trigger(web) is False
    op.gain_leadership()
    op.settle()
    assert op.trigger(web) is True


@pytest.mark.parametrize("strategy", [None, ReconcileStrategy.BY_RESOURCE_VERSION])
def test_strategy_defaults_to_the_setting(webapps, strategy):
    settings = Settings()
    if strategy is not None:
        settings.reconcile.strategy = strategy
    op = webapps(settings=settings)
    web = op.add("webapps", "shop")
    op.settle()
    op.modify_status(web, {"n": 1})
    op.settle()
    assert len(op.calls()) == (1 if strategy is None else 2)


def test_controller_strategy_overrides_the_setting(webapps):
    settings = Settings()
    settings.reconcile.strategy = ReconcileStrategy.BY_RESOURCE_VERSION
    op = webapps(settings=settings, strategy=ReconcileStrategy.BY_GENERATION)
    web = op.add("webapps", "shop")
    op.settle()
    op.modify_status(web, {"n": 1})
    op.settle()
    assert len(op.calls()) == 1


@pytest.mark.parametrize(("pause", "warned"), [(0.9, True), (1.0, False)])
def test_changes_within_a_second_of_a_reconcile_count_as_a_loop(webapps, caplog, pause, warned):
    op = webapps(strategy=ReconcileStrategy.BY_RESOURCE_VERSION)
    web = op.add("webapps", "shop")
    op.drain()
    for n in range(20):
        op.advance(pause)
        op.modify_status(web, {"n": n})
        op.drain()
    assert ("seems to trigger itself" in caplog.text) is warned


def test_changes_during_a_reconcile_count_as_a_loop(webapps, caplog):

    async def reconcile():
        await asyncio.sleep(5)

    op = webapps(reconcile, strategy=ReconcileStrategy.BY_RESOURCE_VERSION)
    web = op.add("webapps", "shop")
    op.advance(3)
    for n in range(20):
        op.modify_status(web, {"n": n})
        op.advance(3)
    assert "seems to trigger itself" in caplog.text
    assert any("status.n" in line["message"] for line in decisions(op, web, "warning"))


def test_resync_resets_exhausted_retries(webapps):
    settings = Settings(retry=Retry(initial=1, attempts=2, jitter=0))
    settings.reconcile.resync = 1000

    async def reconcile():
        raise OSError("down")

    op = webapps(reconcile, settings=settings)
    op.add("webapps", "shop")
    op.advance(2500)
    assert [call.attempt for call in op.calls()][:4] == [1, 2, 1, 2]


def test_deletion_during_a_failing_reconcile_leaves_no_retry(webapps):

    async def reconcile():
        await asyncio.sleep(5)
        raise OSError("down")

    op = webapps(reconcile, settings=STEADY)
    web = op.add("webapps", "shop")
    op.advance(1)
    op.delete(web)
    op.settle()
    assert len(op.calls()) == 1 and not op.scheduled()
    assert op._process.operator.statistics().failing == {}


def test_pending_delete_handler_is_dropped_on_leadership_loss(webapps):

    async def gone():
        pass

    async def reconcile():
        await asyncio.sleep(5)

    op = webapps(reconcile, delete=gone)
    web = op.add("webapps", "shop")
    op.advance(1)
    op.delete(web)
    op.drain()
    op.lose_leadership()
    op.advance(100)
    op.gain_leadership()
    op.settle()
    assert op.calls("gone") == []


def test_the_operator_accepts_a_typed_resource_wherever_one_is_named(event_injector):
    registry = opkit.Registry()

    @opkit.resource("example.com", "v1", "widgets", registry=registry)
    class Widget(opkit.Object):
        spec: dict[str, str]

    @opkit.reconcile(Widget, registry=registry)
    async def reconcile(): ...

    op = event_injector(registry)
    op.add("widgets", "one", spec={})
    op.settle()
    operator = op._process.operator
    assert operator.knows(Widget, "one", "default") and operator.explain(Widget, "one", "default")
    assert not opkit.Operator(registry=registry).trigger(Widget, "one", "default")
