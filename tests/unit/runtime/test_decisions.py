"""What a controller decides about its objects, and what is told of that afterwards."""

import asyncio

import pytest

import opkit
from opkit import ReconcileStrategy, Settings
from opkit._core.reconcile.retry import Retry

STEADY = Settings(retry=Retry(jitter=0))


def told(op, web, what):
    return [line for line in op.explain(web) if line["what"] == what]


@pytest.mark.rule("15.1")
def test_accepted_and_refused_events_say_by_whom(webapps):
    """All filters have accepted it, or one has not."""
    op = webapps()
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    op.modify_status(web, {"n": 1})
    op.settle()
    accepted, refused = told(op, web, "event")
    assert (accepted["accepted"], accepted["by"]) == (True, "every filter")
    assert refused["accepted"] is False and refused["by"] not in ("", "every filter")


@pytest.mark.rule("15.1")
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
    assert [(one["type"], one["accepted"], one.get("generations", "absent")) for one in told(op, web, "event")] == [
        ("ADDED", True, "absent"),
        ("UPDATED", True, [1, 2]),
        ("UPDATED", False, [2, 3]),
        ("UPDATED", False, "absent"),
        ("DELETED", True, "absent"),
    ]


def test_an_object_without_a_namespace_is_explained_by_its_name(event_injector, registry):
    """Whatever namespace is asked for, while it is there and when it is gone."""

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


@pytest.mark.rule("4.9", "15.1")
def test_a_request_says_when_it_is_due_and_never_in_the_past(webapps):
    """Those of events are due at once."""

    async def reconcile(requeue, trigger):
        if opkit.Trigger.ADDED in trigger:
            requeue(after=30)

    op = webapps(reconcile)
    web = op.add("webapps", "shop")
    op.settle()
    added, again = told(op, web, "request")[:2]
    assert (added["due_in"], added["added"], added["trigger"]) == (0, "scheduled", ["ADDED"])
    assert (again["due_in"], again["trigger"]) == (30, ["REQUEUE"])


@pytest.mark.rule("15.4")
def test_a_request_that_a_running_object_drops_is_told_as_discarded(webapps):
    """With that strategy, nothing waits for the end of the run."""
    settings = Settings()
    settings.parallel.conflict = opkit.ConflictStrategy.DISCARD

    async def reconcile():
        await asyncio.sleep(5)

    op = webapps(reconcile, settings=settings)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.advance(1)
    op.modify(web, {"spec": {"n": 2}})
    op.settle()
    assert [line["added"] for line in told(op, web, "request")] == ["scheduled", "discarded"]


@pytest.mark.rule("15.4")
def test_a_run_that_had_nothing_to_do_is_told_as_dropped(webapps):
    """With the reason, and as no run."""
    op = webapps(when=lambda body: body.spec.get("on", True))
    web = op.add("webapps", "shop")
    op.settle()
    op.modify(web, {"spec": {"on": False}})
    op.trigger(web)
    op.settle()
    assert len(told(op, web, "run")) == len(op.calls()) == 1
    assert {line["why"].partition(" <")[0] for line in told(op, web, "dropped")} == {"filtered out by"}


@pytest.mark.rule("4.9", "11.4")
def test_nothing_is_accepted_from_outside_without_the_lead(webapps):
    """Whoever asks is told so."""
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


@pytest.mark.rule("2.8")
@pytest.mark.parametrize("strategy", [None, ReconcileStrategy.BY_RESOURCE_VERSION])
def test_the_strategy_of_the_settings_holds_where_a_controller_names_none(webapps, strategy):
    """A change of the status is a reason only by resource version."""
    settings = Settings()
    if strategy is not None:
        settings.reconcile.strategy = strategy
    op = webapps(settings=settings)
    web = op.add("webapps", "shop")
    op.settle()
    op.modify_status(web, {"n": 1})
    op.settle()
    assert len(op.calls()) == (1 if strategy is None else 2)


@pytest.mark.rule("2.8")
def test_the_strategy_of_a_controller_precedes_that_of_the_settings(webapps):
    """As do its other options."""
    settings = Settings()
    settings.reconcile.strategy = ReconcileStrategy.BY_RESOURCE_VERSION
    op = webapps(settings=settings, strategy=ReconcileStrategy.BY_GENERATION)
    web = op.add("webapps", "shop")
    op.settle()
    op.modify_status(web, {"n": 1})
    op.settle()
    assert len(op.calls()) == 1


@pytest.mark.rule("7.12")
@pytest.mark.parametrize(("pause", "warned"), [(0.9, True), (1.0, False)])
def test_changes_right_after_runs_look_like_their_doing(webapps, caplog, pause, warned):
    """Those that come a second later, or more, do not."""
    op = webapps(strategy=ReconcileStrategy.BY_RESOURCE_VERSION)
    web = op.add("webapps", "shop")
    op.drain()
    for n in range(20):
        op.advance(pause)
        op.modify_status(web, {"n": n})
        op.drain()
    assert ("seems to trigger itself" in caplog.text) is warned


def test_changes_during_runs_look_like_their_doing_too(webapps, caplog):
    """However long those take."""

    async def reconcile():
        await asyncio.sleep(5)

    op = webapps(reconcile, strategy=ReconcileStrategy.BY_RESOURCE_VERSION)
    web = op.add("webapps", "shop")
    op.advance(3)
    for n in range(20):
        op.modify_status(web, {"n": n})
        op.advance(3)
    assert "seems to trigger itself" in caplog.text
    assert any("status.n" in line["message"] for line in told(op, web, "warning"))


def test_a_resync_tries_afresh_what_was_given_up(webapps):
    """It counts its attempts from one, and is retried as at first."""
    settings = Settings(retry=Retry(initial=1, attempts=2, jitter=0))
    settings.reconcile.resync = 1000

    async def reconcile():
        raise OSError("down")

    op = webapps(reconcile, settings=settings)
    op.add("webapps", "shop")
    op.advance(2500)
    assert [call.attempt for call in op.calls()][:4] == [1, 2, 1, 2]


def test_an_object_that_goes_during_its_last_run_leaves_no_retry(webapps):
    """Nor the mark of its failure."""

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


def test_what_waits_to_be_said_is_not_said_without_the_lead(webapps):
    """The other process tells its own delete handlers."""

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
