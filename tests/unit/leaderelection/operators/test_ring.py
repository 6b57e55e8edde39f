"""Test sharding across replicas as they join, leave and fail."""

import asyncio
import collections

import pytest

import opkit
from opkit._core.sharding import shard_of_text
from tests.unit.leaderelection.operators.test_randomized import copy_of
from tests.unit.leaderelection.operators.test_single import WEBAPPS, other, until

COUNT = 48


def sharded(**options):
    """Return sharding settings with the Lease name `op`."""
    settings = opkit.Settings()
    election = settings.leader_election
    election.mode, election.lease_name = "sharded", "op"
    for name, value in options.items():
        setattr(election, name, value)
    return settings


def registry(function=None, resource=WEBAPPS, **options):
    """Return a registry with one handler for webapps."""

    async def nothing():
        """Succeed without doing anything."""

    registry = opkit.Registry()
    opkit.reconcile(*resource, registry=registry, controller="webs", **options)(function or nothing)
    return registry


@pytest.fixture(params=[True, False], ids=["warm", "cold"])
def ring(replicas, request):
    """Return a factory for a settled group of sharded replicas, with full or partial caches."""

    def make(handlers=None, n=3, settings=None, count=COUNT):
        settings = settings or sharded()
        settings.leader_election.cache_all_shards = request.param
        replica_group = replicas(handlers or registry(), n=n, settings=settings)
        replica_group.add("leases", "op")
        for number in range(count):
            replica_group.add("webapps", f"web-{number}", spec={"n": 1})
        replica_group.settle()
        return replica_group

    return make


def owners(replica_group):
    """Return the replicas that own each object, by UID."""
    webs = [one.uid for one in replica_group.list("webapps")]
    return {
        uid: [replica for replica in replica_group if replica.is_running and replica.may_work_on(uid)] for uid in webs
    }


def is_whole(replica_group):
    """Return whether each object has exactly one owner."""
    return all(len(found) == 1 for found in owners(replica_group).values())


def parts(replica_group):
    """Return the number of objects per replica."""
    return collections.Counter(replica.name for found in owners(replica_group).values() for replica in found)


def calls(replica_group):
    """Return the replicas that reconciled each object, in order."""
    found = collections.defaultdict(list)
    for replica in replica_group:
        for call in replica.calls():
            found[call.name].append(replica.name)
    return found


def web_of(replica_group, replica):
    """Return the name of an object that the replica owns."""
    uids = {uid for uid, found in owners(replica_group).items() if found == [replica]}
    return next(one.name for one in replica_group.list("webapps") if one.uid in uids)


def touch(replica_group, name, n=2):
    replica_group.modify(("webapps", name), {"spec": {"n": n}})


# Shard assignment.


@pytest.mark.rule("11.9")
def test_each_object_has_one_owner_and_shards_are_balanced(ring):
    replica_group = ring()
    assert is_whole(replica_group) and set(map(len, calls(replica_group).values())) == {1}
    slots = [replica.operator.leadership().owned_shards for replica in replica_group]
    assert sum(slots) == 128 and max(slots) - min(slots) <= 1


@pytest.mark.full(keep=1)
def test_new_replica_takes_only_its_share(ring):
    replica_group = ring()
    before = owners(replica_group)
    new = replica_group.join()
    assert until(replica_group, lambda: is_whole(replica_group) and parts(replica_group)[new.name]) < 2.5
    replica_group.settle()
    moved = {uid for uid, found in owners(replica_group).items() if found != before[uid]}
    assert moved and new.operator.leadership().owned_shards == 128 // 4
    assert all(owners(replica_group)[uid] == [new] for uid in moved)
    assert sum(map(len, calls(replica_group).values())) == COUNT + len(moved)


@pytest.mark.full(keep=1)
def test_stopping_replica_hands_over_its_shards_immediately(ring):
    replica_group = ring()
    leaver = replica_group[0]
    before = owners(replica_group)
    leaver.stop()
    assert until(replica_group, lambda: not leaver.is_running and is_whole(replica_group)) < 1
    assert all(found == before[uid] for uid, found in owners(replica_group).items() if before[uid] != [leaver])


@pytest.mark.full(keep=1)
def test_shards_of_a_killed_replica_move_after_its_lease_expires(ring):
    replica_group = ring()
    victim, rest = replica_group[0], replica_group[1]
    theirs, orphan = web_of(replica_group, rest), web_of(replica_group, victim)
    victim.kill()
    touch(replica_group, orphan)
    touch(replica_group, theirs)
    replica_group.advance(1)
    assert len(calls(replica_group)[theirs]) == 2 and len(calls(replica_group)[orphan]) == 1
    assert 13 < until(replica_group, lambda: is_whole(replica_group), step=0.25) < 20
    replica_group.check_reconciled()


@pytest.mark.full(keep=1)
def test_new_replica_takes_over_after_all_are_killed(ring):
    replica_group = ring()
    for replica in list(replica_group):
        replica.kill()
    replica_group.join()
    assert until(replica_group, lambda: is_whole(replica_group), step=0.5) < 25


@pytest.mark.full(keep=1)
def test_restarted_containers_resume_immediately(ring):
    replica_group = ring()
    for replica in replica_group:
        replica.restart()
    assert until(replica_group, lambda: is_whole(replica_group)) < 4


# Handover.


@pytest.mark.rule("11.9")
@pytest.mark.full(keep=1)
def test_shard_is_not_handed_over_during_a_reconcile(ring):
    ended = asyncio.Event()

    async def webs(name, spec):
        if spec["n"] == 2:
            await asyncio.sleep(8)
            ended.set()

    replica_group = ring(registry(webs), n=1)
    only = replica_group[0]
    for one in replica_group.list("webapps"):
        touch(replica_group, one.name)
    replica_group.advance(0.1)  # reconciles have started up to the parallel limit
    busy = {pending.key for pending in only.operator.pending() if pending.running}
    new = replica_group.join()
    until(replica_group, lambda: parts(replica_group)[new.name] > 0)
    assert busy and all(owners(replica_group)[uid] == [only] for uid in busy)
    replica_group.advance(10)
    replica_group.check_reconciled()
    assert ended.is_set()


def test_long_reconcile_is_cancelled_and_restarted_by_the_next_owner(ring, caplog):
    attempts = []

    async def webs(name, spec, attempt, memo):
        attempts.append((spec["n"], attempt, memo.get("seen")))
        memo["seen"] = True
        if spec["n"] == 2 and len([one for one in attempts if one[0] == 2]) == 1:
            await asyncio.sleep(10_000)

    settings = sharded(handover_grace=5)
    replica_group = ring(registry(webs), n=2, settings=settings, count=1)
    (owner,) = next(iter(owners(replica_group).values()))
    touch(replica_group, "web-0")
    replica_group.advance(0.1)
    owner.operator.stop()  # its shards move as soon as they are idle
    replica_group.advance(60)
    replica_group.check_reconciled()
    assert attempts[-1] == (2, 1, None)


@pytest.mark.parametrize(("seconds", "is_cancelled"), [(24, False), (1000, True)])
@pytest.mark.full(keep=2)
def test_each_run_gets_the_whole_grace_period(ring, seconds, is_cancelled):
    lifetimes = []

    async def webs(spec):
        started = asyncio.get_running_loop().time()
        try:
            await asyncio.sleep(spec["seconds"])
        except asyncio.CancelledError:
            lifetimes.append((spec["wave"], asyncio.get_running_loop().time() - started))
            raise

    settings = sharded(handover_grace=25)
    settings.parallel.limit = 100
    replica_group = ring(registry(webs), n=1, settings=settings, count=0)
    for wave in ("early", "late"):
        for number in range(20):
            replica_group.add("webapps", f"{wave}-{number}", spec={"seconds": seconds, "wave": wave})
        replica_group.advance(0.5)
        replica_group.join()
        replica_group.advance(16.5)
    replica_group.advance(20)
    assert {wave for wave, _ in lifetimes} == ({"early", "late"} if is_cancelled else set())
    assert all(lifetime >= 25 for _, lifetime in lifetimes)


@pytest.mark.parametrize(("end", "lines"), [("kill", 2), ("stop", 0)])
@pytest.mark.full(keep=2)
def test_each_replica_logs_its_takeover_from_a_dead_one(ring, caplog, end, lines):
    caplog.set_level("INFO", "opkit.lease")
    replica_group = ring(count=3)
    victim = replica_group[0]
    shards = victim.operator.leadership().owned_shards
    getattr(victim, end)()
    replica_group.advance(120)
    replica_group.join()
    replica_group.advance(30)
    logged = [message.split() for message in caplog.messages if message.startswith("Taking over")]
    assert len(logged) == lines and all(victim.name in words[5] for words in logged)
    assert sum(int(words[2]) for words in logged) == (shards if lines else 0)


@pytest.mark.full(keep=1)
def test_restarted_replica_logs_no_takeover_from_itself(ring, caplog):
    caplog.set_level("INFO", "opkit.lease")
    replica_group = ring(count=3)
    shards = replica_group[0].operator.leadership().owned_shards
    replica_group[0].kill()
    replica_group[0].restart()
    replica_group.advance(120)
    assert replica_group[0].operator.leadership().owned_shards == shards
    assert not [message for message in caplog.messages if message.startswith("Taking over")]


@pytest.mark.full(keep=1)
def test_handover_with_a_sync_handler_reconciles_the_moved_objects(ring):
    names = []

    def webs(name):
        names.append(name)

    replica_group = ring(registry(webs), n=1)
    before = len(names)
    replica_group.join()
    until(replica_group, lambda: is_whole(replica_group) and len(parts(replica_group)) == 2)
    replica_group.settle()
    assert 0 < len(names) - before < before


@pytest.mark.full(keep=1)
def test_sharding_by_namespace_keeps_a_namespace_on_one_replica(ring):
    replica_group = ring(settings=sharded(sharding=opkit.Shards(by="namespace")), count=0)
    for number in range(24):
        replica_group.add("webapps", f"web-{number % 3}", namespace=f"team-{number // 3}")
    replica_group.settle()
    where = collections.defaultdict(set)
    for one in replica_group.list("webapps"):
        where[one.namespace].update(replica.name for replica in owners(replica_group)[one.uid])
    assert set(map(len, where.values())) == {1} and len(set.union(*where.values())) > 1


@pytest.mark.full(keep=1)
def test_sharding_by_function_keeps_equal_keys_on_one_replica(ring):

    def by(namespace, name, uid):
        return name.split("-")[0]

    replica_group = ring(settings=sharded(sharding=opkit.Shards(by=by, count=16)), count=0)
    for number in range(12):
        replica_group.add("webapps", f"{'abcdef'[number % 6]}-{number}")
    replica_group.settle()
    where = collections.defaultdict(set)
    for one in replica_group.list("webapps"):
        where[shard_of_text(one.name[0], 16)].update(replica.name for replica in owners(replica_group)[one.uid])
    assert set(map(len, where.values())) == {1}


class ByLabel:
    """Implement a custom scope that owns objects by a label value."""

    def __init__(self, names):
        self.names = names
        self.received = []

    async def run(self, changed):
        self.received.append(changed)
        await asyncio.Event().wait()

    def owns(self, body):
        return body.labels.get("who") in self.names

    def until(self):
        return None


def test_custom_scope_decides_which_objects_are_reconciled(event_injector):
    scope = ByLabel({"us"})
    settings = opkit.Settings()
    settings.leader_election.mode, settings.leader_election.sharding = "sharded", scope
    op = event_injector(registry(), settings=settings)
    for name, who in (("a", "us"), ("b", "them"), ("c", "us")):
        op.add("webapps", name, labels={"who": who}, spec={"n": 1})
    op.settle()
    assert sorted(call.name for call in op.calls()) == ["a", "c"]
    scope.names = {"them"}
    scope.received[0]()
    op.settle()
    op.modify(("webapps", "a"), {"spec": {"n": 2}})
    op.settle()
    assert sorted(call.name for call in op.calls()) == ["a", "b", "c"]


# Triggers, secondaries and polls.


@pytest.mark.full
def test_trigger_is_rejected_by_a_replica_that_does_not_own_the_object(ring):
    replica_group = ring()
    name = web_of(replica_group, replica_group[0])
    here, there = (replica.operator._internals.resource("webapps") for replica in (replica_group[0], replica_group[1]))
    assert here.trigger(name, "default", 0, None, opkit.Trigger.MANUAL)
    assert not there.trigger(name, "default", 0, None, opkit.Trigger.MANUAL)


def test_every_replica_knows_the_owner_of_an_object(replicas):
    replica_group = replicas(registry(), settings=sharded())
    replica_group.add("leases", "op")
    replica_group.add("webapps", "shop")
    replica_group.settle()
    (owner,) = next(iter(owners(replica_group).values()))
    assert {one.operator.owner("webapps", "shop", "default") for one in replica_group} == {
        owner.operator.leadership().identity
    }


@pytest.mark.full(keep=1)
def test_child_triggers_its_primary_on_the_owning_replica(ring):
    handlers = registry(owns=[("", "v1", "configmaps")])
    replica_group = ring(handlers, count=6)
    for one in replica_group.list("webapps"):
        owner = {"apiVersion": one["apiVersion"], "kind": one["kind"], "name": one.name, "uid": one.uid}
        replica_group.add("configmaps", one.name)
        replica_group.modify(("configmaps", one.name), {"metadata": {"ownerReferences": [owner]}})
    replica_group.settle()
    assert all(len(found) == 2 and len(set(found)) == 1 for found in calls(replica_group).values())


@pytest.mark.full(keep=1)
def test_object_is_polled_only_by_its_owner(ring):
    polled = collections.Counter()
    handlers = registry()

    @opkit.poll(of=WEBAPPS, interval=60, each=True, registry=handlers)
    async def observe(name):
        polled[name] += 1

    replica_group = ring(handlers, count=12)
    replica_group.advance(30)
    before = dict(polled)
    replica_group.advance(60)
    assert {name: polled[name] - count for name, count in before.items()} == dict.fromkeys(before, 1)


# Failures.


@pytest.mark.full(keep=1)
def test_partitioned_replica_loses_its_shards_and_rejoins(ring):
    replica_group = ring()
    lost = replica_group[0]
    orphan, theirs = web_of(replica_group, lost), web_of(replica_group, replica_group[1])
    lost.cut(40)
    replica_group.advance(11)
    assert not lost.is_leader
    touch(replica_group, theirs)
    touch(replica_group, orphan)
    replica_group.advance(0.5)
    assert len(calls(replica_group)[theirs]) == 2 and len(calls(replica_group)[orphan]) == 1
    until(replica_group, lambda: is_whole(replica_group), step=0.5)
    replica_group.advance(40)
    replica_group.check_reconciled()
    assert is_whole(replica_group) and parts(replica_group)[lost.name]


@pytest.mark.full(keep=1)
def test_api_outage_moves_no_shards(ring):
    replica_group = ring()
    before = owners(replica_group)
    replica_group.api.down(60)
    replica_group.advance(75)
    replica_group.settle()
    assert owners(replica_group) == before
    assert sum(map(len, calls(replica_group).values())) == COUNT


@pytest.mark.full(keep=1)
def test_paused_replica_rejoins_with_a_new_identity(ring):
    replica_group = ring()
    name = replica_group[0].operator.leadership().identity
    replica_group[0].pause(60)
    replica_group.advance(59)
    assert is_whole(replica_group)
    replica_group.advance(10)
    replica_group.check_reconciled()
    assert is_whole(replica_group) and parts(replica_group)[replica_group[0].name]
    assert replica_group[0].operator.leadership().identity != name


@pytest.mark.full(keep=1)
def test_thread_resumed_after_a_pause_cannot_write(ring):

    def webs(name, spec, cluster):
        if spec["n"] == 2:
            for _ in range(3):
                cluster.get("webapps", name)
            cluster.apply(copy_of(name, 2))

    replica_group = ring(registry(webs), count=24)
    name = web_of(replica_group, replica_group[0])
    touch(replica_group, name)
    replica_group.advance(0.03)
    replica_group[0].pause(20)
    replica_group.advance(40)
    replica_group.check_reconciled()
    assert len(calls(replica_group)[name]) >= 3


@pytest.mark.parametrize("which", ["op", "op-pod-0", "all"])
@pytest.mark.full(keep=2)
def test_deleted_leases_are_recreated(ring, which):
    """The replica group's overlap checker verifies exclusive ownership meanwhile."""
    replica_group = ring()
    names = [one.name for one in replica_group.list("leases")] if which == "all" else [which]
    for name in names:
        replica_group.lease(name).delete()
    replica_group.advance(40)
    replica_group.check_reconciled()
    assert is_whole(replica_group) and len(parts(replica_group)) == 3


@pytest.mark.full(keep=1)
def test_replica_rejoins_after_its_lease_holder_is_edited(ring):
    replica_group = ring()
    replica_group.lease("op-pod-0").edit(holderIdentity="somebody")
    replica_group.advance(60)
    replica_group.check_reconciled()
    assert is_whole(replica_group) and len(parts(replica_group)) == 3


@pytest.mark.full
def test_edited_shard_map_is_rewritten(ring):
    replica_group = ring()
    before = owners(replica_group)
    replica_group.modify(("leases", "op"), {"metadata": {"annotations": {"opkit/map": "{}"}}})
    replica_group.advance(5)
    replica_group.settle()
    assert owners(replica_group) == before


def test_replica_with_a_different_shard_layout_waits_for_the_old_ones(replicas):
    replica_group = replicas(registry(), n=2, settings=sharded())
    replica_group.add("leases", "op")
    replica_group.add("webapps", "web")
    replica_group.settle()
    replica_group._settings = sharded(sharding=opkit.Shards(count=16))
    new = replica_group.join()
    replica_group.advance(30)
    assert new.operator.leadership().owned_shards in (0, None) and parts(replica_group)[new.name] == 0
    for replica in (replica_group[0], replica_group[1]):
        replica.stop()
    until(replica_group, lambda: parts(replica_group)[new.name] == 1, step=0.5)


def test_new_replicas_handle_resources_unknown_to_old_replicas(replicas):
    replica_group = replicas(registry(), n=2, settings=sharded())
    replica_group.add("leases", "op")
    for number in range(12):
        replica_group.add("webapps", f"web-{number}")
        replica_group.add("configmaps", f"map-{number}")
    replica_group.settle()
    seen = []
    newer = registry()

    @opkit.reconcile("configmaps", registry=newer, controller="maps")
    async def maps(name):
        seen.append(name)

    replica_group._code.registry = newer
    replica_group.join()
    replica_group.advance(10)
    assert sorted(seen) == sorted(f"map-{number}" for number in range(12))
    assert is_whole(replica_group) and len(parts(replica_group)) == 3


@pytest.mark.rule("11.9")
@pytest.mark.full(keep=1)
def test_changes_during_handover_are_not_lost(ring):
    replica_group = ring()
    for number in range(5):
        replica_group.join() if number % 2 else other(replica_group, replica_group[-1]).stop()
        for one in replica_group.list("webapps"):
            touch(replica_group, one.name, n=number + 10)
        replica_group.advance(0.7)
    replica_group.check_reconciled()


def test_the_leadership_has_the_fencing_token_that_handlers_get(replicas):
    handlers, seen = opkit.Registry(), []
    opkit.reconcile("webs.v1.example.com", registry=handlers)(lambda fencing_token: seen.append(fencing_token))
    group = replicas(handlers, n=2, settings=sharded())
    group.advance(60)
    group.add("webs", "one")
    group.settle()
    assert [one.operator.leadership().fencing_token for one in group] == seen * 2
