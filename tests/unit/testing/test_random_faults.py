"""Test that every object is eventually reconciled under random faults."""

import random

import pytest

import opkit
from opkit.testing import disturb
from tests.support.sizes import cases


@pytest.mark.opkit_interleavings(cases(3))
def test_one_replica_survives_random_faults(replicas):
    """The replica is partitioned, paused, killed and restarted while its objects change."""
    registry = opkit.Registry()

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def copy(name, spec, cluster):
        meta = {"name": name}
        await cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta, "data": {"n": str(spec["n"])}})

    replica_group = replicas(registry, n=1)
    names = [f"shop-{number}" for number in range(10)]
    for name in names:
        replica_group.add("webapps", name, spec={"n": 0})
    chance = random.Random(replica_group.seed)
    disturb(
        replica_group,
        change=lambda: replica_group.modify(("webapps", chance.choice(names)), {"spec": {"n": replica_group.now}}),
        max_replicas=1,
    )
    replica_group.check_reconciled()
    for name in names:
        assert replica_group.get("configmaps", name)["data"]["n"] == str(replica_group.get("webapps", name).spec["n"])


def test_disturb_injects_each_fault_and_restores_the_replicas(replicas):
    registry = opkit.Registry()
    opkit.reconcile("example.com", "v1", "webapps", registry=registry)(lambda: None)
    replica_group = replicas(registry, n=1, seed=3)
    disturb(replica_group, 300, max_replicas=1)
    assert replica_group[0].is_running and not replica_group[0].is_stuck and not replica_group.api.is_down
    assert {"cut off", "paused", "killed", "restarted"} <= {
        word for moment in replica_group._recorder.moments for word in [str(moment.what).partition(":")[0]]
    }
