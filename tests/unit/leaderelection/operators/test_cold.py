"""Test sharded replicas that cache only their own objects (`cache_all_shards=False`)."""

import asyncio
import itertools
import logging

import pytest

import opkit
from opkit._apiserver.storage.shards import Sharding
from opkit._endpoints.metrics.samples import read
from opkit._endpoints.status.explain import UnknownObject, explain_object
from opkit.testing import disturb
from tests.support.sizes import cases
from tests.unit.leaderelection.operators.test_randomized import copy_of, operator
from tests.unit.leaderelection.operators.test_ring import (
    calls,
    is_whole,
    owners,
    parts,
    registry,
    sharded,
    touch,
    until,
)
from tests.unit.leaderelection.operators.test_single import WEBAPPS

CONFIGMAPS = ("", "v1", "configmaps")
COUNT = 48


def cold(**options):
    """Return sharding settings with partial caches."""
    return sharded(cache_all_shards=False, **options)


def kept(replica, resource="webapps"):
    """Return the names of the objects in a replica's cache."""
    served = replica.operator._internals.resource(resource)
    return {name for store in served.stores.values() for _, name in store.names()}


def own(replica_group, replica):
    """Return the names of the objects that a replica owns."""
    mine = {uid for uid, found in owners(replica_group).items() if found == [replica]}
    return {one.name for one in replica_group.list("webapps") if one.uid in mine}


def adopt(replica_group, child, web):
    """Add an owner reference for `web` to the ConfigMap `child`."""
    owner = {"apiVersion": web["apiVersion"], "kind": web["kind"], "name": web.name, "uid": web.uid}
    replica_group.modify(("configmaps", child), {"metadata": {"ownerReferences": [owner]}})


@pytest.fixture(params=Sharding, ids=lambda one: one.value)
def ring(replicas, request):
    """Return a factory for a group of such replicas, for each level of server-side sharding support."""

    def make(handlers=None, n=3, count=COUNT, **options):
        replica_group = replicas(handlers or registry(), n=n, settings=cold(**options))
        replica_group.store.sharding = request.param
        replica_group.add("leases", "op")
        for number in range(count):
            replica_group.add("webapps", f"web-{number}", spec={"n": 1})
        replica_group.settle()
        return replica_group

    return make


# Cache contents.


@pytest.mark.full(keep=1)
def test_replica_caches_only_its_own_objects(ring):
    replica_group = ring()
    for number in range(COUNT, 2 * COUNT):
        replica_group.add("webapps", f"web-{number}", spec={"n": 1})
    replica_group.settle()
    for number in range(2 * COUNT):
        touch(replica_group, f"web-{number}")
    replica_group.settle()
    assert is_whole(replica_group) and len(parts(replica_group)) == 3
    assert all(kept(replica) == own(replica_group, replica) for replica in replica_group)
    assert {len(found) for found in calls(replica_group).values()} == {2}


@pytest.mark.full(keep=1)
def test_single_replica_caches_everything(ring):
    replica_group = ring(n=1)
    assert len(kept(replica_group[0])) == COUNT


@pytest.mark.full(keep=1)
def test_any_replica_can_look_up_the_owner_of_an_object(ring):
    replica_group = ring(count=12)
    for one in replica_group.list("webapps"):
        (owner,) = owners(replica_group)[one.uid]
        other = next(replica for replica in replica_group if replica is not owner)
        served, leading = other.operator._internals.resource("webapps"), other.operator._internals.manager.leading
        assert other.operator.owner("webapps", one.name, "default") is None
        seeking = other.loop.create_task(leading.find_owner(served, one.name, "default"))
        replica_group.advance(1)
        assert seeking.result().process == owner.operator.leadership().identity
        explaining = other.loop.create_task(explain_object(other.operator, "webapps", "default", one.name))
        replica_group.advance(1)
        with pytest.raises(UnknownObject, match="assigned to another replica"):
            explaining.result()


# Handover.


@pytest.mark.full(keep=2)
def test_handover_does_not_call_delete_handlers(ring):
    handlers, gone = registry(), []

    @opkit.delete(*WEBAPPS, controller="webs", registry=handlers)
    async def on_delete(name):
        gone.append(name)

    replica_group = ring(handlers, n=1)
    new = replica_group.join()
    until(replica_group, lambda: is_whole(replica_group) and parts(replica_group)[new.name])
    replica_group.settle()
    assert kept(replica_group[0]) == own(replica_group, replica_group[0]) and kept(new) == own(replica_group, new)
    new.stop()
    replica_group.advance(5)
    assert kept(replica_group[0]) == {f"web-{number}" for number in range(COUNT)}
    assert not gone
    replica_group.delete(("webapps", "web-0"))
    replica_group.settle()
    assert gone == ["web-0"]


@pytest.mark.full(keep=1)
def test_moved_object_is_reconciled_once(ring):
    replica_group = ring()
    before = owners(replica_group)
    new = replica_group.join()
    until(replica_group, lambda: is_whole(replica_group) and parts(replica_group)[new.name])
    replica_group.settle()
    moved = {uid for uid, found in owners(replica_group).items() if found != before[uid]}
    names = {one.name for one in replica_group.list("webapps") if one.uid in moved}
    assert names and {name for name, found in calls(replica_group).items() if len(found) > 1} == names
    assert {len(calls(replica_group)[name]) for name in names} == {2}


@pytest.mark.full(keep=1)
def test_changes_during_handover_are_not_missed(ring):
    specs = {}

    async def webs(name, spec):
        specs[name] = spec["n"]

    replica_group = ring(registry(webs))
    for epoch in range(6):
        replica_group.join() if epoch % 2 else replica_group[epoch // 2].stop()
        for number in range(1, COUNT):
            touch(replica_group, f"web-{number}", n=100 * epoch + number)
            replica_group.advance(0.02)
        replica_group.add("webapps", f"late-{epoch}", spec={"n": 1})
    replica_group.delete(("webapps", "web-0"))
    replica_group.check_reconciled()
    assert {one.name: one.spec["n"] for one in replica_group.list("webapps")} == {
        name: n for name, n in specs.items() if name != "web-0"
    }


@pytest.mark.full(keep=1)
def test_object_and_children_stay_cached_until_the_reconcile_ends(ring):
    ends = {}

    async def webs(name, spec, cluster, secondary):
        if spec["n"] == 2:
            await asyncio.sleep(8)
            await cluster.patch("webapps", name, "default", {"metadata": {"labels": {"done": "yes"}}})
            ends.setdefault(name, [one.name for one in secondary("configmaps")])

    replica_group = ring(registry(webs, owns=[CONFIGMAPS]), n=1)
    for one in replica_group.list("webapps"):
        replica_group.add("configmaps", f"of-{one.name}")
        adopt(replica_group, f"of-{one.name}", one)
    replica_group.settle()
    for number in range(COUNT):
        touch(replica_group, f"web-{number}")
    replica_group.advance(0.1)
    busy = {pending.name.rpartition("/")[2] for pending in replica_group[0].operator.pending() if pending.running}
    new = replica_group.join()
    until(replica_group, lambda: parts(replica_group)[new.name] > 0)
    assert busy <= kept(replica_group[0])
    replica_group.settle()
    assert busy <= set(ends) and all(children == [f"of-{name}"] for name, children in ends.items())
    assert kept(replica_group[0]) == own(replica_group, replica_group[0])
    assert kept(replica_group[0], "configmaps") == {f"of-{name}" for name in own(replica_group, replica_group[0])}


# Secondary objects.


@pytest.mark.full(keep=1)
def test_children_are_cached_with_their_owners(ring):
    replica_group = ring(registry(owns=[CONFIGMAPS]))
    for one in replica_group.list("webapps"):
        replica_group.add("configmaps", f"of-{one.name}")
        adopt(replica_group, f"of-{one.name}", one)
    replica_group.add("configmaps", "alone")
    replica_group.settle()
    replica_group.join()
    replica_group.advance(5)
    replica_group.settle()
    for replica in replica_group:
        assert kept(replica, "configmaps") == {f"of-{name}" for name in own(replica_group, replica)}


@pytest.mark.full(keep=1)
def test_new_owner_sees_children_from_its_first_reconcile(ring):
    seen = []

    async def webs(name, secondary):
        seen.append((name, [one.name for one in secondary("configmaps")]))

    replica_group = ring(registry(webs, owns=[CONFIGMAPS]))
    for one in replica_group.list("webapps"):
        replica_group.add("configmaps", f"of-{one.name}")
        adopt(replica_group, f"of-{one.name}", one)
    replica_group.settle()
    seen.clear()
    replica_group.fail("list", "configmaps").delay(3, n=10)
    replica_group[0].stop()
    replica_group.advance(10)
    replica_group.join()
    replica_group.advance(13)
    assert len(seen) >= 24 and all(children == [f"of-{name}"] for name, children in seen)


@pytest.mark.full(keep=2)
def test_orphaned_child_reconciles_its_former_owner_and_is_evicted(ring):
    replica_group = ring(registry(owns=[CONFIGMAPS]), count=3)
    web = replica_group.list("webapps")[0]
    replica_group.add("configmaps", "child")
    adopt(replica_group, "child", web)
    replica_group.settle()
    before = len(calls(replica_group)[web.name])
    replica_group.modify(("configmaps", "child"), {"metadata": {"ownerReferences": []}})
    replica_group.settle()
    assert len(calls(replica_group)[web.name]) == before + 1
    assert not any(kept(replica, "configmaps") for replica in replica_group)


@pytest.mark.full(keep=1)
def test_mapped_secondaries_are_cached_on_every_replica(ring):
    handlers = registry()

    @opkit.secondary(*CONFIGMAPS, of=WEBAPPS, registry=handlers)
    def mapper(name):
        return name.removeprefix("for-")

    replica_group = ring(handlers)
    before = {name: len(found) for name, found in calls(replica_group).items()}
    for number in range(COUNT):
        replica_group.add("configmaps", f"for-web-{number}")
    replica_group.settle()
    assert all(len(kept(replica, "configmaps")) == COUNT for replica in replica_group)
    assert {len(found) - before[name] for name, found in calls(replica_group).items()} == {1}


# Server-side sharding.


@pytest.mark.full(keep=1)
def test_server_side_sharding_is_requested_and_reported(ring, request, caplog):
    with caplog.at_level(logging.INFO, "opkit.watches"):
        replica_group = ring()
    streams = [stream for replica in replica_group for stream in replica.operator.streams()]
    does = "server" if replica_group.store.sharding is Sharding.ON else "client"
    assert {stream.shards for stream in streams} == {does}
    found = {family.name: samples for family, samples in read(replica_group[0].operator).items()}
    assert dict(found["opkit_stream_shards"]) == {
        ("server",): int(does == "server"),
        ("client",): int(does == "client"),
    }
    word = "only this replica's shards" if does == "server" else "filters them by shard"
    assert len([one for one in caplog.messages if word in one]) == 3


def test_rejected_shard_selector_falls_back_to_a_full_watch(replicas, monkeypatch):
    replica_group = replicas(registry(), n=2, settings=cold())
    refused = []

    def shards(selector):
        if selector:
            refused.append(selector)
            raise opkit.ApiError("invalid shard selector", status=500)

    monkeypatch.setattr(replica_group.store, "shards", shards)
    replica_group.add("leases", "op")
    for number in range(COUNT):
        replica_group.add("webapps", f"web-{number}", spec={"n": 1})
    replica_group.settle()
    assert is_whole(replica_group) and len(refused) == 2
    replica_group.join()
    replica_group.advance(10)
    replica_group.settle()
    assert len(refused) == 3


@pytest.mark.parametrize("by", ["namespace", lambda namespace, name, uid: name])
def test_shard_selector_is_sent_only_when_sharding_by_uid(replicas, by):
    replica_group = replicas(registry(), n=2, settings=cold(sharding=opkit.Shards(by=by)))
    replica_group.store.sharding = Sharding.ON
    replica_group.add("leases", "op")
    for number in range(12):
        replica_group.add("webapps", f"web-{number}", namespace=f"team-{number}")
    replica_group.settle()
    assert is_whole(replica_group) and all(kept(replica) == own(replica_group, replica) for replica in replica_group)
    assert {stream.shards for replica in replica_group for stream in replica.operator.streams()} == {None}


# Randomized faults.


@pytest.mark.opkit_interleavings(cases(3))
@pytest.mark.full
def test_no_overlap_and_no_missed_change(replicas):
    """Check for no overlap and eventual convergence after two minutes of faults and changing sharding support."""
    handlers = operator()

    @opkit.reconcile(*WEBAPPS, controller="family", owns=[CONFIGMAPS], registry=handlers)
    async def family(name, spec, uid, secondary, cluster):
        for child in secondary("configmaps"):
            assert child["metadata"]["ownerReferences"][0]["uid"] == uid
        await cluster.apply(copy_of(name, spec["n"], "-own"))

    replica_group = replicas(handlers, settings=cold())
    numbers = itertools.count(2)
    webs = [replica_group.add("webapps", f"web-{number}", spec={"n": 1}) for number in range(6)]

    def change():
        number = next(numbers)
        replica_group.store.sharding = list(Sharding)[number % 3]
        if number % 7 == 0 and len(webs) > 1:
            replica_group.delete(webs.pop(0))
        else:
            replica_group.modify(webs[number % len(webs)], {"spec": {"n": number}})

    disturb(replica_group, 120, change=change)
    replica_group.check_reconciled()
    wanted = {one.name: str(one.spec["n"]) for one in replica_group.list("webapps")}
    copies = {one.name: one["data"]["n"] for one in replica_group.list("configmaps")}
    suffixes = ("", "-slow", "-thread", "-own")
    assert len(wanted) == len(webs)
    assert {f"{name}{suffix}": n for name, n in wanted.items() for suffix in suffixes}.items() <= copies.items()
    replica_group.advance(60)  # a replica presumed dead keeps its cache until it rejoins
    for replica in replica_group:
        assert kept(replica) == own(replica_group, replica)
