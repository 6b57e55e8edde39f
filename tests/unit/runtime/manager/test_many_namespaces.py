"""Test that the work for each watched namespace does not grow with their number."""

import contextlib
import cProfile

import pytest

import opkit
from tests.unit.leaderelection.operators.test_ring import sharded

WIDGETS = "widgets.v1.example.com"


def count_runtime_calls(action):
    """Count the calls in the operator, without the simulated server, which visits every watch for each write."""
    with cProfile.Profile() as profile:
        action()
    files = [(getattr(entry.code, "co_filename", ""), entry.callcount) for entry in profile.getstats()]
    return sum(
        count for file, count in files if any(part in file for part in ("_runtime", "_workqueue", "_sharedqueue"))
    )


@pytest.fixture
def handlers(registry):
    @opkit.reconcile(WIDGETS, owns=["configmaps"], registry=registry)
    async def reconcile(secondary):
        secondary("configmaps")

    return registry


def add_teams(op, count):
    for number in range(count):
        op.add("widgets", "w", f"team-{number}")


def test_watches_start_relist_and_stop_at_a_constant_cost(event_injector, handlers):
    def measure(count):
        op = event_injector(handlers, namespaces=["team-*"])
        add_teams(op, count)
        costs = {"start": count_runtime_calls(op.drain) / count}
        assert len(op.calls()) == count
        op.advance(5)
        assert op.watch("configmaps").expire() == count
        costs["relist"] = count_runtime_calls(op.drain) / count
        op.add("widgets", "w", "team-new")
        costs["add"] = count_runtime_calls(lambda: op.advance(2))
        assert len(op.calls()) == count + 1
        op.delete(("namespaces", "team-new"))
        costs["remove"] = count_runtime_calls(lambda: op.advance(2))
        costs["stop"] = count_runtime_calls(op.close) / count
        return costs

    few = measure(5)
    many = measure(50)
    assert [step for step in few if many[step] > 1.2 * few[step]] == []


def test_sharded_watches_start_at_a_constant_cost(replicas, handlers):
    def measure(count):
        group = replicas(handlers, n=2, settings=sharded(cache_all_shards=False), namespaces=["team-*"])
        group.add("leases", "op")
        add_teams(group, count)
        calls = count_runtime_calls(group.settle)
        assert len(group.calls()) >= count
        group.close()
        return calls / count

    few = measure(4)
    assert measure(40) <= 1.2 * few


@pytest.fixture
def failures():
    """Return the status with which the lists of ConfigMaps fail, by namespace."""
    return {}


@pytest.fixture
def start(event_injector, registry, failures, mocker):
    """Return a factory for an operator that can list ConfigMaps only in the first of its namespaces."""

    def make(count, status):
        def list_or_fail(endpoint, selection, *arguments, **options):
            if endpoint.kind.plural == "configmaps" and selection.namespace in failures:
                raise opkit.ApiError.of(failures[selection.namespace])
            return list_objects(endpoint, selection, *arguments, **options)

        failures.update({f"team-{number}": status for number in range(1, count)})
        op = event_injector(registry, namespaces=["team-*"])
        add_teams(op, count)
        list_objects = op.store.list
        mocker.patch.object(op.store, "list", list_or_fail)
        return op

    return make


def declare_reader(registry, relation):
    """Declare a handler that catches `NotSynced`, so that only a list makes it run again."""
    if relation == "mapper":
        opkit.secondary("configmaps", of=WIDGETS, registry=registry)(lambda: ("team-0", "w"))
    elif relation == "names":
        opkit.references("configmaps", of=WIDGETS, registry=registry)(lambda: [("team-2", "c"), ("team-4", "c")])

    @opkit.reconcile(WIDGETS, owns=["configmaps"] if relation in ("owns", "prunes") else [], registry=registry)
    async def reconcile(secondary, cluster, patch):
        with contextlib.suppress(opkit.NotSynced):
            await cluster.sync([]) if relation == "prunes" else secondary("configmaps")
            patch.status["done"] = True


def count_done(op, count):
    return sum("done" in op.get("widgets", "w", f"team-{number}").status for number in range(count))


@pytest.mark.rule("13.6")
@pytest.mark.parametrize("status", [403, 500])
@pytest.mark.parametrize("relation", ["mapper", "names", "owns", "prunes"])
@pytest.mark.full(keep=2)
def test_an_object_runs_again_only_after_the_lists_that_it_needs(start, registry, failures, relation, status):
    declare_reader(registry, relation)
    op = start(6, status)
    op.advance(60)
    before = len(op.calls())
    for number in range(1, 6):
        del failures[f"team-{number}"]
        op.advance(60)
        if relation == "names":
            assert count_done(op, 6) == (6 if number >= 4 else 0)
    assert count_done(op, 6) == 6
    assert 5 <= len(op.calls()) - before <= 6


@pytest.mark.rule("13.6")
@pytest.mark.parametrize("end", ["denied", "deleted"])
def test_a_wait_ends_with_a_namespace_that_will_not_be_listed(start, registry, failures, end):
    declare_reader(registry, "mapper")
    op = start(2, 500)
    op.advance(60)
    assert count_done(op, 1) == 0
    failures.update({"team-1": 403}) if end == "denied" else op.delete(("namespaces", "team-1"))
    op.advance(60)
    assert count_done(op, 1) == 1


def test_a_read_makes_no_call_for_each_forbidden_namespace(start, registry):
    declare_reader(registry, "mapper")

    def measure(count):
        op = start(count, 403)
        op.drain()
        op.add("widgets", "new", "team-0")
        calls = count_runtime_calls(op.drain)
        op.close()
        return calls

    few = measure(3)
    assert measure(30) <= 1.1 * few
