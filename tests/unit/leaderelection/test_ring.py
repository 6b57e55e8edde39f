"""Members with parts of the objects: how these change hands."""

import json

import pytest

from opkit._core.sharding import read
from opkit._leaderelection.elector import ElectionState, Times
from tests.unit.leaderelection.randomized import SLOTS, is_of_ring, keepers, members
from tests.unit.leaderelection.world import World

TIMES = Times()


class Town(World):
    """Some members without bad luck, who share all slots."""

    def __init__(self, number=3):
        super().__init__(slow=0)
        for _ in range(number):
            self.add()
        self.until_whole()

    def add(self, make=members(TIMES), **options):  # noqa: B008
        return self.join(make, shows=is_of_ring, **options)

    def until_whole(self, seconds=60.0):
        """The seconds until each slot has an owner, and everybody has a part."""
        since = self.now
        while sum(map(len, self.parts())) < SLOTS or not all(one.work() for one in self.living()):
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
        self.tell()

    def delete(self, name):
        self.server.write("DELETED", name, self.server.bodies[name])
        self.tell()


@pytest.fixture
def replica_group():
    return Town()


# Who comes and goes.


def test_all_slots_are_shared_evenly():
    replica_group = Town(1)
    for _ in range(3):
        replica_group.add()
    assert replica_group.until_whole() < 7
    assert sorted(map(len, replica_group.parts())) == [4, 4, 4, 4]


def test_a_newcomer_gets_its_part_while_the_others_go_on_with_theirs(replica_group):
    before = replica_group.parts()
    kept = [frozenset(part) for part in before]
    newcomer = replica_group.add()
    while not newcomer.work():
        replica_group.run(0.01)
        kept = [known & now for known, now in zip(kept, replica_group.parts(), strict=False)]
    assert len(newcomer.work()) == 4
    assert sum(map(len, kept)) == SLOTS - 4


def test_who_leaves_hands_over_at_once(replica_group):
    replica_group.processes[0].stop(drain=2)
    assert replica_group.until_whole() < 2
    replica_group.run(3)
    assert replica_group.processes[0].status().state is ElectionState.STOPPED
    assert len(replica_group.map.members) == 2


def test_the_part_of_a_dead_member_is_taken_after_its_lease_has_ended(replica_group):
    replica_group.processes[0].kill()
    assert TIMES.duration - TIMES.period * 1.2 <= replica_group.until_whole() < TIMES.duration + 2


def test_who_was_taken_for_dead_has_nothing_and_joins_as_somebody_else(replica_group):
    first = replica_group.processes[0]
    identity = first.status().identity
    first.pause(60)
    replica_group.run(60.01)
    assert not first.work()
    assert replica_group.until_whole() < 10
    assert first.status().identity != identity


def test_an_outage_of_the_server_changes_no_parts(replica_group):
    before = replica_group.parts()
    replica_group.cut_all()
    replica_group.run(40)
    assert not any(replica_group.parts())
    replica_group.server.is_down = False
    replica_group.until_whole()
    assert replica_group.parts() == before


def test_a_long_run_delays_its_own_slot_only():
    replica_group = Town(1)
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
    assert len(newcomer.work()) == SLOTS / 2


# The map.


@pytest.mark.parametrize("text", ["{}", "nonsense"])
def test_a_map_that_was_edited_is_written_anew_and_nothing_moves(replica_group, text):
    before = replica_group.parts()
    replica_group.note("op", **{"opkit/map": text})
    replica_group.run(3)
    assert replica_group.map.members
    assert replica_group.parts() == before


def test_a_map_in_which_a_slot_has_two_owners_is_not_followed(replica_group):
    before = replica_group.parts()
    given = json.loads(replica_group.server.bodies["op"]["metadata"]["annotations"]["opkit/map"])
    for member in given["members"].values():
        member["slots"] = f"0-{SLOTS - 1}"
    replica_group.note("op", **{"opkit/map": json.dumps(given)})
    replica_group.run(3)
    assert replica_group.parts() == before


def test_leases_that_are_deleted_come_back_and_nothing_moves(replica_group):
    before = replica_group.parts()
    for name in sorted(replica_group.server.bodies):
        replica_group.delete(name)
        replica_group.run(5)
        assert name in replica_group.server.bodies
        assert replica_group.parts() == before


def test_members_that_share_in_another_way_wait_until_the_others_have_gone(replica_group):
    other = replica_group.add(members(TIMES, slots=SLOTS * 2))
    replica_group.run(30)
    assert not other.work()
    for process in replica_group.processes[:3]:
        process.stop()
    replica_group.run(5)
    assert len(other.work()) == SLOTS * 2


def test_a_resource_that_only_some_serve_is_shared_by_those():
    replica_group = Town(2)
    other = replica_group.add(serves=("others.example.com",))
    replica_group.run(10)
    assert len(replica_group.map.members[other.elector.member].slots) >= SLOTS // 3
    assert not other.work()
    assert sum(map(len, replica_group.parts())) == SLOTS


# From a ring to one leader, and back.


@pytest.mark.parametrize("drains", [(0, 0, 0), (0, 3, 6)])
def test_one_leader_follows_when_the_last_member_has_left(replica_group, drains):
    single = replica_group.join(keepers(TIMES))
    replica_group.run(60)
    assert not single.work()
    for process, drain in zip(replica_group.processes, drains, strict=False):
        process.stop(drain)
    replica_group.run(max(drains) + 1.5)
    assert single.work()


def test_one_leader_follows_a_ring_that_was_killed_when_its_leases_are_deleted(replica_group):
    single = replica_group.join(keepers(TIMES))
    for process in replica_group.processes[:3]:
        process.kill()
    replica_group.run(60)
    assert not single.work()
    assert single.status().holder == "a ring of replicas"
    for name in sorted(replica_group.server.bodies):
        replica_group.delete(name)
    replica_group.run(TIMES.duration + 1)
    assert single.work()


def test_leases_that_are_deleted_while_a_ring_works_are_no_leave_for_one_leader(replica_group):
    before = replica_group.parts()
    single = replica_group.join(keepers(TIMES))
    for name in sorted(replica_group.server.bodies):
        replica_group.delete(name)
    replica_group.run(60)
    assert not single.work()
    assert replica_group.parts()[:3] == before


def test_a_ring_follows_when_the_one_leader_has_left():
    replica_group = World(slow=0)
    single = replica_group.join(keepers(TIMES))
    replica_group.run(20)
    assert single.work()
    member = replica_group.join(members(TIMES), shows=is_of_ring)
    replica_group.run(60)
    assert not member.work()
    single.stop()
    replica_group.run(4)
    assert member.work()


# The dead.


def test_leases_of_those_who_have_left_are_deleted_after_an_hour(replica_group):
    name = replica_group.processes[0].elector.member
    replica_group.processes[0].stop()
    replica_group.run(3500)
    assert name in replica_group.server.bodies
    replica_group.run(120)
    assert name not in replica_group.server.bodies
