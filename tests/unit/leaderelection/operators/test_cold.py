"""Replicas that keep their own objects only: they do the same, with less memory."""

import asyncio
import itertools
import logging

import pytest

import opkit
from opkit._apiserver.storage.shards import Sharding
from opkit._endpoints.metrics.samples import read
from opkit._endpoints.status.explain import Unknown, explained
from opkit.testing._replicas.random_faults import disturb
from tests.unit.leaderelection.operators.test_randomized import copy_of, operator
from tests.unit.leaderelection.operators.test_ring import calls, is_whole, owners, parts, registry, scoped, touch, until
from tests.unit.leaderelection.operators.test_single import WEBAPPS

CONFIGMAPS = ("", "v1", "configmaps")
COUNT = 48


def cold(**options):
    """Settings for a ring whose replicas keep nothing of each other."""
    return scoped(warm=False, **options)


def kept(replica, resource="webapps"):
    """The names of the objects that a replica has in memory."""
    room = replica.operator._internals.resource(resource)
    return {name for store in room.stores.values() for _, name in store.names()}


def own(replica_group, replica):
    """The names of the objects that a replica may work on."""
    mine = {uid for uid, found in owners(replica_group).items() if found == [replica]}
    return {one.name for one in replica_group.list("webapps") if one.uid in mine}


def adopt(replica_group, child, web):
    """Make an object the child of another one."""
    owner = {"apiVersion": web["apiVersion"], "kind": web["kind"], "name": web.name, "uid": web.uid}
    replica_group.modify(("configmaps", child), {"metadata": {"ownerReferences": [owner]}})


@pytest.fixture(params=Sharding, ids=lambda one: one.value)
def ring(replicas, request):
    """A town of such replicas, whose API server may know of shards: `town = ring(registry)`."""

    def make(handlers=None, n=3, count=COUNT, **options):
        replica_group = replicas(handlers or registry(), n=n, settings=cold(**options))
        replica_group.store.sharding = request.param
        replica_group.add("leases", "op")
        for number in range(count):
            replica_group.add("webapps", f"web-{number}", spec={"n": 1})
        replica_group.settle()
        return replica_group

    return make


# What is in memory.


@pytest.mark.rule("11.11")
def test_a_replica_keeps_its_own_objects_only(ring):
    """Those of the others never stay, whether they were there or come later."""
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


def test_who_shares_with_nobody_keeps_everything(ring):
    """There is nobody else who would."""
    replica_group = ring(n=1)
    assert len(kept(replica_group[0])) == COUNT


def test_who_has_an_object_can_be_found_out(ring):
    """From any replica: the API server knows its UID. Of what is in memory, nobody else's is."""
    replica_group = ring(count=12)
    for one in replica_group.list("webapps"):
        (owner,) = owners(replica_group)[one.uid]
        other = next(replica for replica in replica_group if replica is not owner)
        room, leading = other.operator._internals.resource("webapps"), other.operator._internals.manager.leading
        assert other.operator.owner("webapps", one.name, "default") is None
        seeking = other.loop.create_task(leading.seek(room, one.name, "default"))
        replica_group.advance(1)
        assert seeking.result().process == owner.operator.leadership().identity
        explaining = other.loop.create_task(explained(other.operator, "webapps", "default", one.name))
        replica_group.advance(1)
        with pytest.raises(Unknown, match="another replica has it"):
            explaining.result()


# Objects change hands.


@pytest.mark.rule("11.11")
def test_what_goes_to_another_replica_goes_without_a_word(ring):
    """It was not deleted: no delete handler is called, neither there nor here."""
    handlers, gone = registry(), []

    @opkit.delete(*WEBAPPS, controller="webs", registry=handlers)
    async def farewell(name):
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


@pytest.mark.rule("11.11")
def test_what_is_taken_is_reconciled_once(ring):
    """Though a list and a watch may both show it; what stays is not run again."""
    replica_group = ring()
    before = owners(replica_group)
    new = replica_group.join()
    until(replica_group, lambda: is_whole(replica_group) and parts(replica_group)[new.name])
    replica_group.settle()
    moved = {uid for uid, found in owners(replica_group).items() if found != before[uid]}
    names = {one.name for one in replica_group.list("webapps") if one.uid in moved}
    assert names and {name for name, found in calls(replica_group).items() if len(found) > 1} == names
    assert {len(calls(replica_group)[name]) for name in names} == {2}


def test_what_changes_on_its_way_is_not_missed(ring):
    """Nor what is deleted then, or added."""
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
    replica_group.check_served()
    assert {one.name: one.spec["n"] for one in replica_group.list("webapps")} == {
        name: n for name, n in specs.items() if name != "web-0"
    }


def test_a_run_goes_on_with_what_it_knows(ring):
    """Its object and the children stay in memory until it ends, and go then."""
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


# What belongs to them.


def test_children_are_where_their_owners_are(ring):
    """Whatever their own UIDs are. Those of nobody are nowhere."""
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


@pytest.mark.rule("11.11")
def test_whoever_takes_an_object_knows_its_children(ring):
    """From the first run on, or it would make them again. However long it takes to list them."""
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


def test_a_child_that_loses_its_owner_is_news_to_it(ring):
    """And is not kept any longer than that."""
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


def test_what_a_mapper_looks_at_is_kept_whole(ring):
    """Only its content tells whom it concerns."""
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


# What the server does of it.


def test_the_server_is_asked_for_no_more_than_is_kept(ring, request, caplog):
    """It says whether it heeds that; what comes is looked through in any case."""
    with caplog.at_level(logging.INFO, "opkit.stream"):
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


def test_a_server_that_refuses_shards_is_asked_for_everything(replicas, monkeypatch):
    """Once is enough."""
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
def test_only_uids_are_told_to_the_server(replicas, by):
    """It has no idea of other keys."""
    replica_group = replicas(registry(), n=2, settings=cold(scope=opkit.Shards(by=by)))
    replica_group.store.sharding = Sharding.ON
    replica_group.add("leases", "op")
    for number in range(12):
        replica_group.add("webapps", f"web-{number}", namespace=f"team-{number}")
    replica_group.settle()
    assert is_whole(replica_group) and all(kept(replica) == own(replica_group, replica) for replica in replica_group)
    assert {stream.shards for replica in replica_group for stream in replica.operator.streams()} == {None}


# Whatever happens.


@pytest.mark.opkit_interleavings(3)
def test_nobody_overlaps_and_nothing_is_left_alone(replicas):
    """Two minutes of trouble, with API servers that can't agree on shards."""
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
    replica_group.check_served()
    wanted = {one.name: str(one.spec["n"]) for one in replica_group.list("webapps")}
    copies = {one.name: one["data"]["n"] for one in replica_group.list("configmaps")}
    suffixes = ("", "-slow", "-thread", "-own")
    assert len(wanted) == len(webs)
    assert {f"{name}{suffix}": n for name, n in wanted.items() for suffix in suffixes}.items() <= copies.items()
    replica_group.advance(60)  # whoever was taken for dead keeps what it had until it takes part again
    for replica in replica_group:
        assert kept(replica) == own(replica_group, replica)
