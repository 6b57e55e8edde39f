"""Test the conflict strategies for a change that arrives while its object is being reconciled."""

import pytest

import opkit

PRIMARY = ("example.com", "v1", "webs")


@pytest.fixture
def registry():
    return opkit.Registry()


@pytest.fixture
def specs(registry):
    seen = []

    @opkit.reconcile(*PRIMARY, registry=registry)
    async def reconcile(spec):
        seen.append(spec["n"])

    return seen


def start(event_injector, registry, strategy):
    settings = opkit.Settings()
    settings.parallel.conflict = strategy
    op = event_injector(registry, settings)
    web = op.add("webs", "a", spec={"n": 0})
    op.settle()
    return op, web


def change_during_a_run(op, web):
    with op.pause("reconcile"):
        op.modify(web, {"spec": {"n": 1}})
        op.drain()
        op.modify(web, {"spec": {"n": 2}})
        op.drain()


def test_wait_reconciles_the_latest_state_afterwards(event_injector, registry, specs):
    op, web = start(event_injector, registry, opkit.ConflictStrategy.WAIT)
    change_during_a_run(op, web)
    op.drain()
    assert specs == [0, 1, 2]


def test_requeue_after_delay_reconciles_later(event_injector, registry, specs):
    op, web = start(event_injector, registry, opkit.ConflictStrategy.REQUEUE_AFTER_DELAY)
    change_during_a_run(op, web)
    op.drain()
    assert specs == [0, 1]
    op.advance(4.9)
    assert specs == [0, 1]
    op.advance(0.1)
    assert specs == [0, 1, 2]
    assert op.calls()[-1].attempt == 1


def test_explain_shows_when_a_requeued_change_is_due(event_injector, registry, specs):
    op, web = start(event_injector, registry, opkit.ConflictStrategy.REQUEUE_AFTER_DELAY)
    change_during_a_run(op, web)
    op.drain()
    requests = [one for one in op.explain(web) if one["what"] == "request"]
    assert requests[-1]["due_in"] == 5


def test_discard_drops_and_counts_the_change(event_injector, registry, specs):
    op, web = start(event_injector, registry, opkit.ConflictStrategy.DISCARD)
    change_during_a_run(op, web)
    op.settle()
    assert specs == [0, 1]
    served = next(iter(op._process.operator._watches))
    assert served.coordinator.statistics().discarded == 1


def test_discarded_change_is_reconciled_on_the_next_event(event_injector, registry, specs):
    op, web = start(event_injector, registry, opkit.ConflictStrategy.DISCARD)
    change_during_a_run(op, web)
    op.settle()
    op.modify(web, {"metadata": {"labels": {"a": "b"}}})
    op.settle()
    assert specs == [0, 1, 2]
    op.modify(web, {"metadata": {"labels": {"a": "c"}}})
    op.settle()
    assert specs == [0, 1, 2]


def test_discarded_change_is_reconciled_on_a_relist(event_injector, registry, specs):
    op, web = start(event_injector, registry, opkit.ConflictStrategy.DISCARD)
    change_during_a_run(op, web)
    op.settle()
    op.watch("webs").expire()
    op.settle()
    assert specs == [0, 1, 2]
    op.watch("webs").expire()
    op.settle()
    assert specs == [0, 1, 2]


def test_discarded_change_is_reconciled_on_resync(event_injector, registry, specs):
    op, web = start(event_injector, registry, opkit.ConflictStrategy.DISCARD)
    change_during_a_run(op, web)
    op.settle()
    op.advance(40_000)
    assert specs[-1] == 2


@pytest.mark.parametrize("comes_back", ["event", "status", "relist"])
def test_own_status_write_does_not_hide_a_discarded_change(event_injector, registry, comes_back):
    seen = []

    @opkit.reconcile(*PRIMARY, registry=registry)
    async def reconcile(spec, patch):
        seen.append(spec["n"])
        patch.status["n"] = spec["n"]

    op, web = start(event_injector, registry, opkit.ConflictStrategy.DISCARD)
    change_during_a_run(op, web)
    op.settle()
    assert seen == [0, 1]
    for _ in range(2):
        if comes_back == "relist":
            op.watch("webs").expire()
        elif comes_back == "event":
            op.modify(web, {"metadata": {"labels": {"now": str(op.now)}}})
        else:
            op.modify_status(web, {"by": op.now})
        op.settle()
        op.advance(1)
        assert seen == [0, 1, 2]


def test_update_filter_sees_a_discarded_change_with_the_next_event(event_injector, registry):
    seen = []

    @opkit.reconcile(*PRIMARY, on_update=lambda new, old: new.spec["n"] != old.spec["n"], registry=registry)
    async def reconcile(spec):
        seen.append(spec["n"])

    op, web = start(event_injector, registry, opkit.ConflictStrategy.DISCARD)
    change_during_a_run(op, web)
    op.settle()
    op.modify(web, {"metadata": {"labels": {"a": "b"}}})
    op.settle()
    assert seen == [0, 1, 2]


def test_discarded_add_is_reconciled_on_the_next_event(event_injector, registry):
    seen = []

    @opkit.reconcile(*PRIMARY, label_selector="on=yes", controller="main", registry=registry)
    async def reconcile(spec):
        seen.append(spec["n"])

    settings = opkit.Settings()
    settings.parallel.conflict = opkit.ConflictStrategy.DISCARD
    op = event_injector(registry, settings)
    web = op.add("webs", "a", spec={"n": 0}, labels={"on": "yes"})
    op.settle()
    with op.pause("reconcile"):
        op.trigger(web)
        op.drain()
        op.modify(web, {"metadata": {"labels": {"on": "no"}}, "spec": {"n": 1}})
        op.drain()
        op.modify(web, {"metadata": {"labels": {"on": "yes"}}})
        op.drain()
    op.settle()
    seen.clear()
    op.modify(web, {"metadata": {"annotations": {"a": "b"}}})
    op.settle()
    assert seen == [1]


@pytest.mark.parametrize("strategy", list(opkit.ConflictStrategy))
def test_start_of_a_deletion_is_never_discarded(event_injector, registry, strategy):

    @opkit.reconcile(*PRIMARY, registry=registry)
    async def reconcile():
        pass

    @opkit.finalizer(*PRIMARY, registry=registry)
    async def clean():
        pass

    settings = opkit.Settings()
    settings.parallel.conflict = strategy
    op = event_injector(registry, settings)
    web = op.add("webs", "a")
    op.settle()
    with op.pause("reconcile"):
        op.trigger(web)
        op.drain()
        op.delete(web)
        op.drain()
    op.drain()
    assert not op.exists(web)
