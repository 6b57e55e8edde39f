"""Test that the work for each watched namespace does not grow with their number."""

import cProfile

import pytest

import opkit
from tests.unit.leaderelection.operators.test_ring import sharded


def count_runtime_calls(action):
    """Count the calls in the operator, without the simulated server, which visits every watch for each write."""
    with cProfile.Profile() as profile:
        action()
    files = [(getattr(entry.code, "co_filename", ""), entry.callcount) for entry in profile.getstats()]
    return sum(count for file, count in files if "_runtime" in file or "_workqueue" in file)


@pytest.fixture
def handlers(registry):
    @opkit.reconcile("widgets.v1.example.com", owns=["configmaps"], registry=registry)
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
