"""Simulate a rolling update: pod-0 runs this code, while pod-1 keeps renewing the Leases that a release wrote."""

import datetime
import json

import pytest

from tests.compat import each_release_with, read_json, releases_with
from tests.compat.objects import SHARDS, Replicas, restore
from tests.compat.readiness import record_readiness, replica_group

SHARDED = [(mode, release) for mode in SHARDS for release in releases_with(f"leases-{mode}.json")]


def renew(group, name, seconds):
    """Act as the old replica: renew its Lease, and acknowledge each shard map."""
    for _ in range(seconds):
        lease = group.get("leases", name)
        renewed = datetime.datetime.fromisoformat(lease.spec["renewTime"]) + datetime.timedelta(seconds=1)
        patch = {"spec": {"renewTime": renewed.strftime("%Y-%m-%dT%H:%M:%S.%fZ")}}
        if "opkit/seen-map" in lease.metadata["annotations"]:
            version = group.get("leases", "shop").metadata["resourceVersion"]
            patch["metadata"] = {"annotations": {"opkit/seen-map": version}}
        group.modify(("leases", name), patch)
        group.advance(1)


def stable(annotations):
    """Return the annotations, with the values blanked that differ between two runs."""
    result = dict(annotations)
    if "opkit/seen-map" in result:
        result["opkit/seen-map"] = None
    if "opkit/map" in result:
        shard_map = json.loads(result["opkit/map"])
        del shard_map["epoch"]
        for member in shard_map["members"].values():
            del member["process"]
        result["opkit/map"] = shard_map
    return result


@each_release_with("leases-single.json")
def test_the_old_leader_is_respected_and_then_replaced(release):
    stored, replicas = read_json(release / "leases-single.json"), Replicas("single")
    (old,) = stored["objects"]["leases"]
    with replicas.group as group:
        restore(group, stored["objects"])
        replicas.join()
        renew(group, "shop", 60)
        assert replicas.owners == {}

        group.settle()
        assert replicas.owners == {"widget-0": "pod-0"}
        assert min(replicas.fencing_tokens) > stored["term"]
        (new,) = group.list("leases")
        assert new.spec["leaseTransitions"] == old["spec"]["leaseTransitions"] + 1
        assert new.spec["holderIdentity"].startswith("pod-0_")
        for key, value in old["metadata"]["annotations"].items():
            assert new.metadata["annotations"][key] == value.replace("pod-1", "pod-0")


@each_release_with("lease-readiness.json")
def test_an_unready_old_leader_is_asked_for_the_lease(release):
    with replica_group() as group:
        restore(group, read_json(release / "lease-readiness.json")["unready"])
        group.join().stop()  # pod-0 is the old leader
        standby = group.join()
        renew(group, "shop", 10)
        assert not standby.is_leader
        assert group.get("leases", "shop").annotations["opkit/successor"].startswith("pod-1_")


@each_release_with("lease-readiness.json")
@pytest.mark.parametrize("state", ["unready", "asked"])
def test_readiness_is_written_as_the_old_replica_expects(release, state):
    (old,), (new,) = read_json(release / "lease-readiness.json")[state]["leases"], record_readiness()[state]["leases"]
    assert new["metadata"]["annotations"] == old["metadata"]["annotations"]


@pytest.fixture(params=SHARDED, ids=lambda case: f"{case[0]}-{case[1].name}")
def sharded(request):
    mode, release = request.param
    stored, replicas = read_json(release / f"leases-{mode}.json"), Replicas(mode)
    with replicas.group as group:
        restore(group, stored["objects"])
        replicas.join()
        renew(group, "shop-pod-1", 60)
        yield stored, replicas


@pytest.mark.full(keep=3)
def test_objects_stay_in_their_shards(sharded):
    stored, replicas = sharded
    assert set(stored["owners"].values()) == {"pod-0", "pod-1"}
    assert replicas.owners == {name: pod for name, pod in stored["owners"].items() if pod == "pod-0"}
    replicas.group.settle()
    assert replicas.owners == dict.fromkeys(stored["owners"], "pod-0")


@pytest.mark.full(keep=3)
def test_shard_leases_are_written_as_the_old_replica_expects(sharded):
    stored, replicas = sharded
    for old, new in zip(stored["objects"]["leases"], replicas.group.list("leases"), strict=True):
        assert old["metadata"]["labels"] == new.metadata["labels"]
        assert stable(old["metadata"]["annotations"]) == stable(new.metadata["annotations"])

    replicas.join()  # pod-1 is updated too
    replicas.group.advance(60)
    assert stable(replicas.stop_while_busy()) == stable(stored["leaving"])
