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
    room = replica.operator.room_of(resource)
    return {name for store in room.stores.values() for _, name in store.names()}


def own(town, replica):
    """The names of the objects that a replica may work on."""
    mine = {uid for uid, found in owners(town).items() if found == [replica]}
    return {one.name for one in town.list("webapps") if one.uid in mine}


def adopt(town, child, web):
    """Make an object the child of another one."""
    owner = {"apiVersion": web["apiVersion"], "kind": web["kind"], "name": web.name, "uid": web.uid}
    town.modify(("configmaps", child), {"metadata": {"ownerReferences": [owner]}})


@pytest.fixture(params=Sharding, ids=lambda one: one.value)
def ring(replicas, request):
    """A town of such replicas, whose API server may know of shards: `town = ring(registry)`."""

    def make(handlers=None, n=3, count=COUNT, **options):
        town = replicas(handlers or registry(), n=n, settings=cold(**options))
        town.store.sharding = request.param
        town.add("leases", "op")
        for number in range(count):
            town.add("webapps", f"web-{number}", spec={"n": 1})
        town.settle()
        return town

    return make


# What is in memory.


def test_a_replica_keeps_its_own_objects_only(ring):
    """Those of the others never stay, whether they were there or come later."""
    town = ring()
    for number in range(COUNT, 2 * COUNT):
        town.add("webapps", f"web-{number}", spec={"n": 1})
    town.settle()
    for number in range(2 * COUNT):
        touch(town, f"web-{number}")
    town.settle()
    assert is_whole(town) and len(parts(town)) == 3
    assert all(kept(replica) == own(town, replica) for replica in town)
    assert {len(found) for found in calls(town).values()} == {2}


def test_who_shares_with_nobody_keeps_everything(ring):
    """There is nobody else who would."""
    town = ring(n=1)
    assert len(kept(town[0])) == COUNT


def test_who_has_an_object_can_be_found_out(ring):
    """From any replica: the API server knows its UID. Of what is in memory, nobody else's is."""
    town = ring(count=12)
    for one in town.list("webapps"):
        (owner,) = owners(town)[one.uid]
        other = next(replica for replica in town if replica is not owner)
        room, leading = other.operator.room_of("webapps"), other.operator._assembly.leading
        assert other.operator.owner("webapps", one.name, "default") is None
        seeking = other.loop.create_task(leading.seek(room, one.name, "default"))
        town.advance(1)
        assert seeking.result().process == owner.operator.leadership().identity
        explaining = other.loop.create_task(explained(other.operator, "webapps", "default", one.name))
        town.advance(1)
        with pytest.raises(Unknown, match="another replica has it"):
            explaining.result()


# Objects change hands.


def test_what_goes_to_another_replica_goes_without_a_word(ring):
    """It was not deleted: no delete handler is called, neither there nor here."""
    handlers, gone = registry(), []

    @opkit.delete(*WEBAPPS, controller="webs", registry=handlers)
    async def farewell(name):
        gone.append(name)

    town = ring(handlers, n=1)
    new = town.join()
    until(town, lambda: is_whole(town) and parts(town)[new.name])
    town.settle()
    assert kept(town[0]) == own(town, town[0]) and kept(new) == own(town, new)
    new.stop()
    town.advance(5)
    assert kept(town[0]) == {f"web-{number}" for number in range(COUNT)}
    assert not gone
    town.delete(("webapps", "web-0"))
    town.settle()
    assert gone == ["web-0"]


def test_what_is_taken_is_reconciled_once(ring):
    """Though a list and a watch may both show it; what stays is not run again."""
    town = ring()
    before = owners(town)
    new = town.join()
    until(town, lambda: is_whole(town) and parts(town)[new.name])
    town.settle()
    moved = {uid for uid, found in owners(town).items() if found != before[uid]}
    names = {one.name for one in town.list("webapps") if one.uid in moved}
    assert names and {name for name, found in calls(town).items() if len(found) > 1} == names
    assert {len(calls(town)[name]) for name in names} == {2}


def test_what_changes_on_its_way_is_not_missed(ring):
    """Nor what is deleted then, or added."""
    specs = {}

    async def webs(name, spec):
        specs[name] = spec["n"]

    town = ring(registry(webs))
    for turn in range(6):
        town.join() if turn % 2 else town[turn // 2].stop()
        for number in range(1, COUNT):
            touch(town, f"web-{number}", n=100 * turn + number)
            town.advance(0.02)
        town.add("webapps", f"late-{turn}", spec={"n": 1})
    town.delete(("webapps", "web-0"))
    town.check_served()
    assert {one.name: one.spec["n"] for one in town.list("webapps")} == {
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

    town = ring(registry(webs, owns=[CONFIGMAPS]), n=1)
    for one in town.list("webapps"):
        town.add("configmaps", f"of-{one.name}")
        adopt(town, f"of-{one.name}", one)
    town.settle()
    for number in range(COUNT):
        touch(town, f"web-{number}")
    town.advance(0.1)
    busy = {pending.name.rpartition("/")[2] for pending in town[0].operator.pending() if pending.running}
    new = town.join()
    until(town, lambda: parts(town)[new.name] > 0)
    assert busy <= kept(town[0])
    town.settle()
    assert busy <= set(ends) and all(children == [f"of-{name}"] for name, children in ends.items())
    assert kept(town[0]) == own(town, town[0])
    assert kept(town[0], "configmaps") == {f"of-{name}" for name in own(town, town[0])}


# What belongs to them.


def test_children_are_where_their_owners_are(ring):
    """Whatever their own UIDs are. Those of nobody are nowhere."""
    town = ring(registry(owns=[CONFIGMAPS]))
    for one in town.list("webapps"):
        town.add("configmaps", f"of-{one.name}")
        adopt(town, f"of-{one.name}", one)
    town.add("configmaps", "alone")
    town.settle()
    town.join()
    town.advance(5)
    town.settle()
    for replica in town:
        assert kept(replica, "configmaps") == {f"of-{name}" for name in own(town, replica)}


def test_whoever_takes_an_object_knows_its_children(ring):
    """From the first run on, or it would make them again. However long it takes to list them."""
    seen = []

    async def webs(name, secondary):
        seen.append((name, [one.name for one in secondary("configmaps")]))

    town = ring(registry(webs, owns=[CONFIGMAPS]))
    for one in town.list("webapps"):
        town.add("configmaps", f"of-{one.name}")
        adopt(town, f"of-{one.name}", one)
    town.settle()
    seen.clear()
    town.fail("list", "configmaps").delay(3, n=10)
    town[0].stop()
    town.advance(10)
    town.join()
    town.advance(13)
    assert len(seen) >= 24 and all(children == [f"of-{name}"] for name, children in seen)


def test_a_child_that_loses_its_owner_is_news_to_it(ring):
    """And is not kept any longer than that."""
    town = ring(registry(owns=[CONFIGMAPS]), count=3)
    web = town.list("webapps")[0]
    town.add("configmaps", "child")
    adopt(town, "child", web)
    town.settle()
    before = len(calls(town)[web.name])
    town.modify(("configmaps", "child"), {"metadata": {"ownerReferences": []}})
    town.settle()
    assert len(calls(town)[web.name]) == before + 1
    assert not any(kept(replica, "configmaps") for replica in town)


def test_what_a_mapper_looks_at_is_kept_whole(ring):
    """Only its content tells whom it concerns."""
    handlers = registry()

    @opkit.secondary(*CONFIGMAPS, of=WEBAPPS, registry=handlers)
    def mapper(name):
        return name.removeprefix("for-")

    town = ring(handlers)
    before = {name: len(found) for name, found in calls(town).items()}
    for number in range(COUNT):
        town.add("configmaps", f"for-web-{number}")
    town.settle()
    assert all(len(kept(replica, "configmaps")) == COUNT for replica in town)
    assert {len(found) - before[name] for name, found in calls(town).items()} == {1}


# What the server does of it.


def test_the_server_is_asked_for_no_more_than_is_kept(ring, request, caplog):
    """It says whether it heeds that; what comes is looked through in any case."""
    with caplog.at_level(logging.INFO, "opkit.stream"):
        town = ring()
    streams = [stream for replica in town for stream in replica.operator.streams()]
    does = "server" if town.store.sharding is Sharding.ON else "client"
    assert {stream.shards for stream in streams} == {does}
    found = {family.name: samples for family, samples in read(town[0].operator).items()}
    assert dict(found["opkit_stream_shards"]) == {
        ("server",): int(does == "server"),
        ("client",): int(does == "client"),
    }
    word = "this replica's part only" if does == "server" else "drops what others have"
    assert len([one for one in caplog.messages if word in one]) == 3


def test_a_server_that_refuses_shards_is_asked_for_everything(replicas, monkeypatch):
    """Once is enough."""
    town = replicas(registry(), n=2, settings=cold())
    refused = []

    def shards(selector):
        if selector:
            refused.append(selector)
            raise opkit.ApiError("invalid shard selector", status=500)

    monkeypatch.setattr(town.store, "shards", shards)
    town.add("leases", "op")
    for number in range(COUNT):
        town.add("webapps", f"web-{number}", spec={"n": 1})
    town.settle()
    assert is_whole(town) and len(refused) == 2
    town.join()
    town.advance(10)
    town.settle()
    assert len(refused) == 3


@pytest.mark.parametrize("by", ["namespace", lambda namespace, name, uid: name])
def test_only_uids_are_told_to_the_server(replicas, by):
    """It has no idea of other keys."""
    town = replicas(registry(), n=2, settings=cold(scope=opkit.Shards(by=by)))
    town.store.sharding = Sharding.ON
    town.add("leases", "op")
    for number in range(12):
        town.add("webapps", f"web-{number}", namespace=f"team-{number}")
    town.settle()
    assert is_whole(town) and all(kept(replica) == own(town, replica) for replica in town)
    assert {stream.shards for replica in town for stream in replica.operator.streams()} == {None}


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

    town = replicas(handlers, settings=cold())
    numbers = itertools.count(2)
    webs = [town.add("webapps", f"web-{number}", spec={"n": 1}) for number in range(6)]

    def change():
        number = next(numbers)
        town.store.sharding = list(Sharding)[number % 3]
        if number % 7 == 0 and len(webs) > 1:
            town.delete(webs.pop(0))
        else:
            town.modify(webs[number % len(webs)], {"spec": {"n": number}})

    disturb(town, 120, change=change)
    town.check_served()
    wanted = {one.name: str(one.spec["n"]) for one in town.list("webapps")}
    copies = {one.name: one["data"]["n"] for one in town.list("configmaps")}
    suffixes = ("", "-slow", "-thread", "-own")
    assert len(wanted) == len(webs)
    assert {f"{name}{suffix}": n for name, n in wanted.items() for suffix in suffixes}.items() <= copies.items()
    town.advance(60)  # whoever was taken for dead keeps what it had until it takes part again
    for replica in town:
        assert kept(replica) == own(town, replica)
