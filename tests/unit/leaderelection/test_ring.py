"""Members with parts of the objects: how these change hands."""

import json

import pytest

from opkit._core.sharding import read
from opkit._leaderelection.elector import State, Times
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
def town():
    return Town()


# Who comes and goes.


def test_all_slots_are_shared_evenly():
    town = Town(1)
    for _ in range(3):
        town.add()
    assert town.until_whole() < 7
    assert sorted(map(len, town.parts())) == [4, 4, 4, 4]


def test_a_newcomer_gets_its_part_while_the_others_go_on_with_theirs(town):
    before = town.parts()
    kept = [frozenset(part) for part in before]
    newcomer = town.add()
    while not newcomer.work():
        town.run(0.01)
        kept = [known & now for known, now in zip(kept, town.parts(), strict=False)]
    assert len(newcomer.work()) == 4
    assert sum(map(len, kept)) == SLOTS - 4


def test_who_leaves_hands_over_at_once(town):
    town.processes[0].stop(drain=2)
    assert town.until_whole() < 2
    town.run(3)
    assert town.processes[0].standing().state is State.STOPPED
    assert len(town.map.members) == 2


def test_the_part_of_a_dead_member_is_taken_after_its_lease_has_ended(town):
    town.processes[0].kill()
    assert TIMES.duration - TIMES.period * 1.2 <= town.until_whole() < TIMES.duration + 2


def test_who_was_taken_for_dead_has_nothing_and_joins_as_somebody_else(town):
    first = town.processes[0]
    identity = first.standing().identity
    first.pause(60)
    town.run(60.01)
    assert not first.work()
    assert town.until_whole() < 10
    assert first.standing().identity != identity


def test_an_outage_of_the_server_changes_no_parts(town):
    before = town.parts()
    town.cut_all()
    town.run(40)
    assert not any(town.parts())
    town.server.is_down = False
    town.until_whole()
    assert town.parts() == before


def test_a_long_run_delays_its_own_slot_only():
    town = Town(1)
    town.processes[0].drains = (20.0,)
    town.processes[0]._do(lambda: None)
    newcomer = town.add()
    lost = town.processes[0].work()
    town.run(10)
    still = frozenset(town.processes[0]._running)
    assert still
    assert still < lost
    assert not newcomer.work() & still
    town.run(20)
    assert len(newcomer.work()) == SLOTS / 2


# The map.


@pytest.mark.parametrize("text", ["{}", "nonsense"])
def test_a_map_that_was_edited_is_written_anew_and_nothing_moves(town, text):
    before = town.parts()
    town.note("op", **{"opkit/map": text})
    town.run(3)
    assert town.map.members
    assert town.parts() == before


def test_a_map_in_which_a_slot_has_two_owners_is_not_followed(town):
    before = town.parts()
    given = json.loads(town.server.bodies["op"]["metadata"]["annotations"]["opkit/map"])
    for member in given["members"].values():
        member["slots"] = f"0-{SLOTS - 1}"
    town.note("op", **{"opkit/map": json.dumps(given)})
    town.run(3)
    assert town.parts() == before


def test_leases_that_are_deleted_come_back_and_nothing_moves(town):
    before = town.parts()
    for name in sorted(town.server.bodies):
        town.delete(name)
        town.run(5)
        assert name in town.server.bodies
        assert town.parts() == before


def test_members_that_share_in_another_way_wait_until_the_others_have_gone(town):
    other = town.add(members(TIMES, slots=SLOTS * 2))
    town.run(30)
    assert not other.work()
    for process in town.processes[:3]:
        process.stop()
    town.run(5)
    assert len(other.work()) == SLOTS * 2


def test_a_resource_that_only_some_serve_is_shared_by_those():
    town = Town(2)
    other = town.add(serves=("others.example.com",))
    town.run(10)
    assert len(town.map.members[other.elector.member].slots) >= SLOTS // 3
    assert not other.work()
    assert sum(map(len, town.parts())) == SLOTS


# From a ring to one leader, and back.


@pytest.mark.parametrize("drains", [(0, 0, 0), (0, 3, 6)])
def test_one_leader_follows_when_the_last_member_has_left(town, drains):
    single = town.join(keepers(TIMES))
    town.run(60)
    assert not single.work()
    for process, drain in zip(town.processes, drains, strict=False):
        process.stop(drain)
    town.run(max(drains) + 1.5)
    assert single.work()


def test_one_leader_follows_a_ring_that_was_killed_when_its_leases_are_deleted(town):
    single = town.join(keepers(TIMES))
    for process in town.processes[:3]:
        process.kill()
    town.run(60)
    assert not single.work()
    assert single.standing().holder == "a ring of replicas"
    for name in sorted(town.server.bodies):
        town.delete(name)
    town.run(TIMES.duration + 1)
    assert single.work()


def test_leases_that_are_deleted_while_a_ring_works_are_no_leave_for_one_leader(town):
    before = town.parts()
    single = town.join(keepers(TIMES))
    for name in sorted(town.server.bodies):
        town.delete(name)
    town.run(60)
    assert not single.work()
    assert town.parts()[:3] == before


def test_a_ring_follows_when_the_one_leader_has_left():
    town = World(slow=0)
    single = town.join(keepers(TIMES))
    town.run(20)
    assert single.work()
    member = town.join(members(TIMES), shows=is_of_ring)
    town.run(60)
    assert not member.work()
    single.stop()
    town.run(4)
    assert member.work()


# The dead.


def test_leases_of_those_who_have_left_are_deleted_after_an_hour(town):
    name = town.processes[0].elector.member
    town.processes[0].stop()
    town.run(3500)
    assert name in town.server.bodies
    town.run(120)
    assert name not in town.server.bodies
