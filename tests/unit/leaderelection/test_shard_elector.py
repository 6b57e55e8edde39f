"""Test how shards move between the members of a ring."""

import json

import pytest

from opkit._core.sharding import read
from opkit._leaderelection.elector import ElectionState, ElectionTimings
from tests.unit.leaderelection.randomized import SHARDS, is_of_ring, lease_locks, members
from tests.unit.leaderelection.world import World

TIMES = ElectionTimings()


class Replicas(World):
    """Simulate members that share all shards on a reliable network."""

    def __init__(self, number=3):
        super().__init__(slow=0)
        for _ in range(number):
            self.add()
        self.until_whole()

    def add(self, make=members(TIMES), **options):  # noqa: B008
        return self.join(make, shows=is_of_ring, **options)

    def until_whole(self, seconds=60.0):
        """Run until every shard has an owner and every member has shards; return the seconds elapsed."""
        since = self.now
        while sum(map(len, self.parts())) < SHARDS or not all(one.work() for one in self.living()):
            assert self.now < since + seconds, "never whole"
            self.run(0.05)
        return self.now - since

    def parts(self):
        return [one.work() for one in self.processes]

    @property
    def map(self):
        return read(self.server.bodies["op"]["metadata"]["annotations"]["opkit/map"])

    def note(self, name, **annotations):
        body = self.server.bodies[name]
        noted = {**body["metadata"].get("annotations", {}), **annotations}
        self.server.write("MODIFIED", name, {**body, "metadata": {**body["metadata"], "annotations": noted}})
        self.notify_watches()

    def delete(self, name):
        self.server.write("DELETED", name, self.server.bodies[name])
        self.notify_watches()


@pytest.fixture
def replica_group():
    return Replicas()


# Joining and leaving.


def test_shards_are_distributed_evenly():
    replica_group = Replicas(1)
    for _ in range(3):
        replica_group.add()
    assert replica_group.until_whole() < 7
    assert sorted(map(len, replica_group.parts())) == [4, 4, 4, 4]


def test_new_member_gets_shards_without_interrupting_the_others(replica_group):
    before = replica_group.parts()
    kept = [frozenset(part) for part in before]
    newcomer = replica_group.add()
    while not newcomer.work():
        replica_group.run(0.01)
        kept = [known & now for known, now in zip(kept, replica_group.parts(), strict=False)]
    assert len(newcomer.work()) == 4
    assert sum(map(len, kept)) == SHARDS - 4


def test_leaving_member_hands_over_immediately(replica_group):
    replica_group.processes[0].stop(drain=2)
    assert replica_group.until_whole() < 2
    replica_group.run(3)
    assert replica_group.processes[0].status().state is ElectionState.STOPPED
    assert len(replica_group.map.members) == 2


def test_shards_of_a_dead_member_move_after_its_lease_expires(replica_group):
    replica_group.processes[0].kill()
    assert TIMES.duration - TIMES.period * 1.2 <= replica_group.until_whole() < TIMES.duration + 2


def test_member_presumed_dead_rejoins_with_a_new_identity(replica_group):
    first = replica_group.processes[0]
    identity = first.status().identity
    first.pause(60)
    replica_group.run(60.01)
    assert not first.work()
    assert replica_group.until_whole() < 10
    assert first.status().identity != identity


def test_server_outage_moves_no_shards(replica_group):
    before = replica_group.parts()
    replica_group.cut_all()
    replica_group.run(40)
    assert not any(replica_group.parts())
    replica_group.server.is_down = False
    replica_group.until_whole()
    assert replica_group.parts() == before


def test_long_reconcile_delays_only_its_own_shard():
    replica_group = Replicas(1)
    replica_group.processes[0].drains = (20.0,)
    replica_group.processes[0]._do(lambda: None)
    newcomer = replica_group.add()
    lost = replica_group.processes[0].work()
    replica_group.run(10)
    still = frozenset(replica_group.processes[0]._running)
    assert still
    assert still < lost
    assert not newcomer.work() & still
    replica_group.run(20)
    assert len(newcomer.work()) == SHARDS / 2


# The shard map.


@pytest.mark.parametrize("text", ["{}", "nonsense"])
def test_edited_shard_map_is_rewritten_without_moving_shards(replica_group, text):
    before = replica_group.parts()
    replica_group.note("op", **{"opkit/map": text})
    replica_group.run(3)
    assert replica_group.map.members
    assert replica_group.parts() == before


def test_shard_map_with_duplicate_owners_is_ignored(replica_group):
    before = replica_group.parts()
    given = json.loads(replica_group.server.bodies["op"]["metadata"]["annotations"]["opkit/map"])
    for member in given["members"].values():
        member["slots"] = f"0-{SHARDS - 1}"
    replica_group.note("op", **{"opkit/map": json.dumps(given)})
    replica_group.run(3)
    assert replica_group.parts() == before


def test_deleted_leases_are_recreated_without_moving_shards(replica_group):
    before = replica_group.parts()
    for name in sorted(replica_group.server.bodies):
        replica_group.delete(name)
        replica_group.run(5)
        assert name in replica_group.server.bodies
        assert replica_group.parts() == before


def test_member_with_a_different_layout_waits_for_the_others_to_leave(replica_group):
    other = replica_group.add(members(TIMES, count=SHARDS * 2))
    replica_group.run(30)
    assert not other.work()
    for process in replica_group.processes[:3]:
        process.stop()
    replica_group.run(5)
    assert len(other.work()) == SHARDS * 2


def test_resource_is_sharded_only_among_members_that_serve_it():
    replica_group = Replicas(2)
    other = replica_group.add(serves=("others.example.com",))
    replica_group.run(10)
    assert len(replica_group.map.members[other.elector.member].shards) >= SHARDS // 3
    assert not other.work()
    assert sum(map(len, replica_group.parts())) == SHARDS


# Switching between sharding and a single leader.


@pytest.mark.parametrize("drains", [(0, 0, 0), (0, 3, 6)])
def test_single_leader_starts_when_the_last_member_has_left(replica_group, drains):
    single = replica_group.join(lease_locks(TIMES))
    replica_group.run(60)
    assert not single.work()
    for process, drain in zip(replica_group.processes, drains, strict=False):
        process.stop(drain)
    replica_group.run(max(drains) + 1.5)
    assert single.work()


def test_single_leader_replaces_a_killed_ring_once_its_leases_are_deleted(replica_group):
    single = replica_group.join(lease_locks(TIMES))
    for process in replica_group.processes[:3]:
        process.kill()
    replica_group.run(60)
    assert not single.work()
    assert single.status().holder == "a group of sharded replicas"
    for name in sorted(replica_group.server.bodies):
        replica_group.delete(name)
    replica_group.run(TIMES.duration + 1)
    assert single.work()


def test_deleting_the_leases_of_a_live_ring_does_not_admit_a_single_leader(replica_group):
    before = replica_group.parts()
    single = replica_group.join(lease_locks(TIMES))
    for name in sorted(replica_group.server.bodies):
        replica_group.delete(name)
    replica_group.run(60)
    assert not single.work()
    assert replica_group.parts()[:3] == before


@pytest.mark.full
def test_ring_starts_when_the_single_leader_has_left():
    replica_group = World(slow=0)
    single = replica_group.join(lease_locks(TIMES))
    replica_group.run(20)
    assert single.work()
    member = replica_group.join(members(TIMES), shows=is_of_ring)
    replica_group.run(60)
    assert not member.work()
    single.stop()
    replica_group.run(4)
    assert member.work()


# Lease cleanup.


@pytest.mark.full
def test_leases_of_departed_members_are_deleted_after_an_hour(replica_group):
    name = replica_group.processes[0].elector.member
    replica_group.processes[0].stop()
    replica_group.run(3500)
    assert name in replica_group.server.bodies
    replica_group.run(120)
    assert name not in replica_group.server.bodies
