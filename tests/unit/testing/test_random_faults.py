"""Histories: whatever goes wrong at random, nothing is left alone in the end."""

import random

import pytest

import opkit
from opkit.testing import disturb


@pytest.mark.opkit_interleavings(3)
def test_one_replica_comes_through_everything(replicas):
    """It is cut off, stopped, killed and started again, while others change its objects."""
    registry = opkit.Registry()

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def copy(name, spec, cluster):
        meta = {"name": name}
        await cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta, "data": {"n": str(spec["n"])}})

    town = replicas(registry, n=1)
    names = [f"shop-{number}" for number in range(10)]
    for name in names:
        town.add("webapps", name, spec={"n": 0})
    chance = random.Random(town.seed)
    disturb(town, change=lambda: town.modify(("webapps", chance.choice(names)), {"spec": {"n": town.now}}), most=1)
    town.check_served()
    for name in names:
        assert town.get("configmaps", name)["data"]["n"] == str(town.get("webapps", name).spec["n"])


def test_a_town_is_left_whole(replicas):
    """All replicas run, whatever has happened to them."""
    registry = opkit.Registry()
    opkit.reconcile("example.com", "v1", "webapps", registry=registry)(lambda: None)
    town = replicas(registry, n=1, seed=3)
    disturb(town, 300, most=1)
    assert town[0].is_running and not town[0].is_stuck and not town.api.is_down
    assert {"cut off", "paused", "killed", "started again"} <= {
        word for moment in town._recorder.moments for word in [str(moment.what).partition(":")[0]]
    }
