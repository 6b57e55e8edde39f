"""Test that replicas never overlap and always converge under random faults."""

import asyncio
import itertools

import pytest

import opkit
from opkit.testing import disturb
from tests.support.sizes import cases

WEBAPPS = ("example.com", "v1", "webapps")


def copy_of(name, n, suffix=""):
    data = {"n": str(n)}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": f"{name}{suffix}"}, "data": data}


def operator():
    """Return a registry with one handler of each kind."""
    registry = opkit.Registry()

    @opkit.reconcile(*WEBAPPS, controller="quick", registry=registry)
    async def quick(name, spec, cluster):
        await cluster.apply(copy_of(name, spec["n"]))

    @opkit.reconcile(*WEBAPPS, controller="slow", registry=registry)
    async def slow(name, spec, cluster):
        await asyncio.sleep(7)
        await cluster.apply(copy_of(name, spec["n"], "-slow"))

    @opkit.reconcile(*WEBAPPS, controller="thread", registry=registry)
    def in_thread(name, spec, cluster, stopping):
        for _ in range(3):
            cluster.get("webapps", name)
        cluster.apply(copy_of(name, spec["n"], "-thread"))

    @opkit.finalizer(*WEBAPPS, registry=registry)
    async def clean(name, cluster):
        for suffix in ("", "-slow", "-thread"):
            try:
                await cluster.delete("configmaps", f"{name}{suffix}")
            except opkit.NotFound:
                pass

    @opkit.delete(*WEBAPPS, controller="quick", registry=registry)
    async def gone():
        await asyncio.sleep(1)

    @opkit.poll(of=WEBAPPS, interval=40, each=True, registry=registry)
    async def observe(name, cluster):
        return (await cluster.get("webapps", name)).spec["n"]

    return registry


@pytest.mark.rule("11.9")
@pytest.mark.opkit_interleavings(cases(3))
@pytest.mark.full(keep=1)
def test_no_overlap_and_no_missed_change(replicas):
    """Check a single leader for no overlap and eventual convergence after two minutes of faults."""
    play(replicas, "single")


@pytest.mark.opkit_interleavings(cases(3))
@pytest.mark.full(keep=1)
def test_no_overlap_with_sharding(replicas):
    """Check the same for sharded replicas."""
    play(replicas, "sharded")


def play(replicas, mode):
    """Run one randomized scenario and check the final state."""
    settings = opkit.Settings()
    settings.leader_election.mode, settings.leader_election.lease_name = mode, "op"
    replica_group = replicas(operator(), settings=settings)
    numbers = itertools.count(2)
    webs = [replica_group.add("webapps", f"web-{number}", spec={"n": 1}) for number in range(3)]

    def change():
        number = next(numbers)
        if number % 7 == 0 and len(webs) > 1:
            replica_group.delete(webs.pop(0))
        else:
            replica_group.modify(webs[number % len(webs)], {"spec": {"n": number}})

    disturb(replica_group, 120, change=change)
    replica_group.check_reconciled()
    wanted = {one.name: str(one.spec["n"]) for one in replica_group.list("webapps")}
    copies = {one.name: one["data"]["n"] for one in replica_group.list("configmaps")}
    assert len(wanted) == len(webs)
    assert copies == {f"{name}{suffix}": n for name, n in wanted.items() for suffix in ("", "-slow", "-thread")}
