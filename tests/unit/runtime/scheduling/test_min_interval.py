"""Test `min_interval`."""

import asyncio
import itertools

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import opkit
from opkit._endpoints.status.decisions import describe_decisions
from opkit.testing import FakeEventInjector
from tests.support.sizes import cases
from tests.unit.runtime.dynamic.bundles import child, crd
from tests.unit.sharedqueue.group import Group

APPS = ("example.com", "v1", "apps")
APP = ("apps", "a")


class Runs(list):
    """Record the start, the object and its size for each run. The spec says how the run ends."""

    def __init__(self, registry, **options):
        @opkit.reconcile(*APPS, registry=registry, **{"min_interval": 10, **options})
        async def reconcile(name, spec, attempt):
            self.append((asyncio.get_running_loop().time(), name, spec.get("size")))
            await asyncio.sleep(spec.get("lasts", 0))
            if "retry" in spec and attempt == 1:
                raise opkit.TemporaryError("busy", delay=spec["retry"])
            return opkit.success(requeue_after=spec["requeue"]) if "requeue" in spec else None

    def times(self, name="a"):
        return [round(at - self[0][0], 6) for at, other, _ in self if other == name]


def test_the_first_run_starts_at_once_and_later_changes_are_merged(registry, event_injector):
    runs, op = Runs(registry), event_injector(registry)
    op.add(*APP, spec={"size": 0})
    op.drain()
    assert len(runs) == 1
    for size in range(1, 5):
        op.modify(APP, {"spec": {"size": size}})
        op.advance(1)
    op.trigger(APP)
    op.advance(60)
    assert runs.times() == [0, 10]
    assert runs[-1][2] == 4
    assert op.calls()[-1].trigger == {opkit.Trigger.MODIFIED, opkit.Trigger.MANUAL}

    op.modify(APP, {"spec": {"size": 5}})
    op.drain()
    assert runs.times() == [0, 10, 64]


@pytest.mark.parametrize("how", ["retry", "requeue"])
@pytest.mark.parametrize(("delay", "second"), [(2, 10), (25, 25)])
def test_only_an_early_retry_or_requeue_waits(registry, event_injector, how, delay, second):
    runs, op = Runs(registry), event_injector(registry)
    op.add(*APP, spec={how: delay})
    op.advance(26)
    assert runs.times()[:2] == [0, second]
    assert op.calls()[1].attempt == (2 if how == "retry" else 1)


def test_the_interval_counts_from_the_start_of_a_run(registry, event_injector):
    runs, op = Runs(registry), event_injector(registry)
    op.add(*APP, spec={"lasts": 4, "requeue": 1})
    op.advance(25)
    assert runs.times() == [0, 10, 20]


def test_a_waiting_object_holds_no_worker(registry, event_injector):
    limited = opkit.Settings()
    limited.parallel.limit = 1
    runs, op = Runs(registry), event_injector(registry, limited)
    op.add(*APP, spec={"requeue": 1})
    op.advance(2)
    op.add("apps", "b", spec={})
    op.drain()
    assert runs.times("b") == [2]


def test_a_run_that_calls_no_handler_starts_no_interval(registry, event_injector):
    runs, op = Runs(registry, when=lambda body: body.spec["size"] > 0), event_injector(registry)
    op.add(*APP, spec={"size": 0})
    op.advance(1)
    op.modify(APP, {"spec": {"size": 1}})
    op.drain()
    assert len(runs) == 1


def test_a_deletion_does_not_wait(registry, event_injector):
    Runs(registry)

    @opkit.finalizer(*APPS, registry=registry)
    async def clean_up(attempt):
        if attempt == 1:
            raise opkit.TemporaryError("busy", delay=1)

    @opkit.delete(*APPS, registry=registry)
    async def deleted(): ...

    op = event_injector(registry)
    op.add(*APP, spec={"requeue": 1})
    op.advance(2)
    op.delete(APP)
    op.advance(1.5)
    assert [call.handler for call in op.calls()] == ["reconcile", "clean_up", "clean_up", "deleted"]


def test_each_controller_has_its_own_interval(registry, event_injector):
    Runs(registry)

    @opkit.reconcile(*APPS, registry=registry)
    async def eager(): ...

    op = event_injector(registry)
    op.add(*APP, spec={})
    op.advance(1)
    op.modify(APP, {"spec": {"size": 1}})
    op.drain()
    assert sorted(call.handler for call in op.calls()) == ["eager", "eager", "reconcile"]


def test_check_idempotent_waits_for_a_long_interval(registry, event_injector):
    runs, op = Runs(registry, min_interval=3600), event_injector(registry)
    op.check_idempotent(op.add(*APP, spec={}))
    assert runs.times() == [0, 3600]


def declare_copier(registry):
    @opkit.reconcile(*APPS, owns="configmaps", min_interval=900, registry=registry)
    async def reconcile(name, spec, cluster):
        data = {"size": str(spec.get("size"))}
        await cluster.sync([{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data}])


@pytest.mark.opkit_faults
def test_the_fault_search_allows_for_a_long_interval(registry, event_injector):
    declare_copier(registry)
    op = event_injector(registry)
    op.add(*APP, spec={"size": 1})
    op.settle(within=3000)
    assert op.get("configmaps", "a")["data"] == {"size": "1"}


def test_check_schema_allows_for_a_long_interval(registry, event_injector):
    declare_copier(registry)
    op, definition = event_injector(registry), crd("App", group="example.com")
    spec = {"type": "object", "properties": {"size": {"type": "integer"}}}
    definition["spec"]["versions"][0]["schema"] = {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}}
    op.apply(definition)
    assert "variants" in op.check_schema(child("App", "a", "example.com/v1", spec={"size": 1}))


def test_explain_shows_the_wait(registry, event_injector):
    _, op = Runs(registry), event_injector(registry)
    op.add(*APP, spec={})
    op.advance(2)
    op.modify(APP, {"spec": {"size": 1}})
    op.drain()
    *_, delayed, following = describe_decisions(op.explain(APP))
    assert delayed.text == "Reconcile delayed by 8 s, because min_interval is 10 s"
    assert following.text.startswith("Next reconcile, because")


@pytest.mark.parametrize("value", [0, -1, "10", float("inf")])
def test_a_bad_interval_is_rejected(registry, value):
    Runs(registry, min_interval=value)
    with pytest.raises(opkit.RegistrationError, match="min_interval"):
        FakeEventInjector(registry)


def test_a_shared_queue_is_rejected(registry):
    Runs(registry)
    with pytest.raises(opkit.RegistrationError, match="min_interval= can't be used with a shared queue"):
        Group(registry).close()


SPECS = st.fixed_dictionaries({}, optional={key: st.sampled_from([1, 7, 15]) for key in ("lasts", "retry", "requeue")})


@settings(max_examples=cases(60), derandomize=True, deadline=None)
@given(
    st.lists(st.tuples(st.sampled_from("ab"), SPECS, st.sampled_from([0, 0.5, 4, 11])), min_size=1, max_size=10),
    st.sampled_from([one for one in opkit.ConflictStrategy if one is not opkit.ConflictStrategy.DISCARD]),
)
def test_runs_stay_apart_and_the_last_change_is_reconciled(edits, conflict):
    registry, options, last = opkit.Registry(), opkit.Settings(), {}
    options.parallel.conflict = conflict
    runs = Runs(registry)
    with FakeEventInjector(registry, options) as op:
        for size, (name, spec, pause) in enumerate(edits):
            if name in last:
                op.modify(
                    ("apps", name), {"spec": {**dict.fromkeys(("lasts", "retry", "requeue")), **spec, "size": size}}
                )
            else:
                op.add("apps", name, spec={**spec, "size": size})
            last[name] = size
            op.advance(pause)
        op.advance(30)
    assert {name: size for _, name, size in runs} == last
    assert all(after - before >= 10 for name in last for before, after in itertools.pairwise(runs.times(name)))
