"""One Lease and those who want it: who works, and what it takes to be certain of that."""

import itertools

import pytest

from opkit._leaderelection.elector import State, Times
from opkit.errors import ApiError
from tests.unit.leaderelection.randomized import keepers
from tests.unit.leaderelection.world import START, World

TIMES = Times()


class Town(World):
    """Some replicas without bad luck, of which the first one leads."""

    def __init__(self, number=2, place=None):
        super().__init__(slow=0)
        self.make = keepers(TIMES, place)
        self.join(self.make)
        self.run(20)
        for _ in range(number - 1):
            self.join(self.make)
        self.run(5)
        assert self.leader is self.processes[0]

    @property
    def leader(self):
        leaders = [one for one in self.processes if one.work()]
        assert len(leaders) < 2
        return leaders[0] if leaders else None

    @property
    def lease(self):
        return self.server.bodies["op"]

    def edit(self, **spec):
        self.server.write("MODIFIED", "op", {**self.lease, "spec": {**self.lease["spec"], **spec}})
        self.tell()

    def delete(self):
        self.server.write("DELETED", "op", self.lease)
        self.tell()

    def wait_for(self, condition, seconds=60.0):
        """The seconds until it is so."""
        since = self.now
        while not condition():
            assert self.now < since + seconds, "in vain"
            self.run(0.05)
        return self.now - since

    def cut(self, process, *, requests=True, replies=True):
        process.cuts_requests, process.cuts_replies = requests, replies


@pytest.fixture
def town():
    return Town()


# What is owned.


def test_a_name_in_the_lease_proves_nothing(town):
    """A second process of the same name, or somebody's edit: the record is not ours."""
    first = town.leader
    town.edit(renewTime="2030-01-01T00:00:00.000000Z")
    town.run(0.2)
    assert first.standing().state is State.STANDBY


def test_who_finds_another_holder_has_lost_at_once_and_takes_nothing_back(town):
    town.edit(holderIdentity="somebody")
    town.run(0.2)
    assert town.leader is None
    assert town.wait_for(lambda: town.leader) == pytest.approx(TIMES.duration, abs=1)


def test_labels_and_fields_of_others_survive_and_do_no_harm(town):
    first, turn = town.leader, town.leader.standing().turn
    body = {**town.lease, "spec": {**town.lease["spec"], "strategy": "OldestEmulationVersion"}}
    body["metadata"] = {**body["metadata"], "labels": {"team": "a"}}
    town.server.write("MODIFIED", "op", body)
    town.tell()
    town.run(10)
    assert town.leader is first
    assert first.standing().turn == turn
    assert town.lease["metadata"]["labels"] == {"team": "a"}
    assert town.lease["spec"]["strategy"] == "OldestEmulationVersion"


def test_a_write_whose_answer_was_lost_is_known_again(town):
    first, turn = town.leader, town.leader.standing().turn
    town.cut(first, requests=False)
    town.run(TIMES.period * 1.2)
    town.cut(first, requests=False, replies=False)
    town.run(TIMES.deadline)
    assert town.leader is first
    assert first.standing().turn == turn


# For how long.


def test_a_renewal_counts_from_its_sending_however_late_the_answer_is():
    keeper = keepers(TIMES)(World().random)
    keeper.listed([], 0)
    (request,) = keeper.tick(due := keeper.due(), START)
    keeper.answered(request, {**request.body, "metadata": {"name": "op", "resourceVersion": "1"}}, due + 0.9)
    assert keeper.standing(due + 0.9).valid_until == due + TIMES.deadline
    assert keeper.standing(due + 0.9).lease_end == due + TIMES.duration
    (renewal,) = keeper.tick(due := keeper.due(), START)
    keeper.answered(renewal, {**renewal.body, "metadata": {"name": "op", "resourceVersion": "2"}}, due + 4.9)
    assert keeper.standing(due + 4.9).valid_until == due + TIMES.deadline


def test_a_process_that_was_stopped_knows_by_its_clock_that_it_may_do_nothing(town):
    first = town.leader
    first.pause(60)
    town.run(59.9)
    assert first.standing().state is State.SUSPECT
    assert town.leader is not first
    town.run(5)
    assert first.standing().state is State.STANDBY


@pytest.mark.parametrize("seconds", [12, 40, 120])
def test_an_outage_of_the_server_suspends_the_leader_and_gives_nobody_else_the_lead(seconds):
    town = Town(3)
    first, turn = town.leader, town.leader.standing().turn
    town.cut_all()
    town.run(seconds)
    assert first.standing().state is State.SUSPECT
    assert town.leader is None
    town.server.is_down = False
    assert town.wait_for(lambda: town.leader) < TIMES.longest_renewal
    assert (town.leader, first.standing().turn) == (first, turn)


def test_who_is_cut_off_stops_before_another_one_begins(town):
    first = town.leader
    town.cut(first)
    assert town.wait_for(lambda: not town.leader) <= TIMES.deadline
    assert town.wait_for(lambda: town.leader) >= TIMES.duration - TIMES.deadline - TIMES.period
    town.cut(first, requests=False, replies=False)
    town.run(10)
    assert first.standing().state is State.STANDBY


# Who is next.


def test_a_lease_that_is_given_back_is_taken_at_once(town):
    first = town.leader
    first.stop()
    assert town.wait_for(lambda: town.leader is town.processes[1]) < 0.3
    assert first.standing().state is State.STOPPED


def test_a_holder_that_is_silent_is_succeeded_after_the_time_that_its_own_record_says(town):
    town.edit(holderIdentity="somebody", leaseDurationSeconds=40)
    town.run(39)
    assert town.leader is None
    town.run(2)
    assert town.leader


def test_who_starts_again_in_its_container_succeeds_itself_at_once():
    town = Town(1, place="uid-of-a-pod/operator")
    town.leader.kill()
    town.join(town.make)
    assert town.wait_for(lambda: town.leader) < 0.3


def test_who_starts_elsewhere_waits_for_the_whole_duration():
    town = Town(1, place="uid-of-a-pod/operator")
    town.leader.kill()
    town.join(keepers(TIMES, "uid-of-another-pod/operator"))
    assert town.wait_for(lambda: town.leader) >= TIMES.duration


def test_each_turn_is_counted_and_has_a_greater_term(town):
    terms = [town.leader.standing().term]
    transitions = town.lease["spec"]["leaseTransitions"]
    town.join(town.make)
    town.leader.stop()
    town.run(1)
    terms.append(town.leader.standing().term)
    assert town.lease["spec"]["leaseTransitions"] == transitions + 1
    town.leader.kill()
    town.delete()
    town.run(20)
    terms.append(town.leader.standing().term)
    assert terms == sorted(set(terms))


def test_the_lease_of_a_ring_is_not_taken_before_its_last_member_has_left(town):
    bare = town.lease["metadata"]
    town.server.write(
        "MODIFIED", "op", {**town.lease, "metadata": {**bare, "annotations": {"opkit/map": "{}"}}, "spec": {}}
    )
    town.tell()
    town.run(600)
    assert town.leader is None
    town.server.write("MODIFIED", "op", {**town.lease, "metadata": bare})
    town.tell()
    town.run(0.3)
    assert town.leader


# A Lease that vanishes.


def test_a_leader_whose_lease_is_deleted_creates_it_anew_and_goes_on(town):
    first, turn = town.leader, town.leader.standing().turn
    town.delete()
    town.run(0.3)
    assert town.leader is first
    assert first.standing().turn == turn


def test_a_lease_that_vanishes_is_not_free(town):
    first = town.leader
    town.cut(first)
    town.delete()
    town.run(TIMES.duration - 0.1)
    assert town.leader is None or town.leader is first
    assert "op" not in town.server.bodies
    town.run(1)
    assert town.leader is town.processes[1]


def test_a_creation_that_is_carried_out_late_does_not_count():
    keeper = keepers(TIMES)(World().random)
    keeper.listed([], 0)
    (request,) = keeper.tick(due := keeper.due(), START)
    keeper.answered(request, ApiError.of(0), due + 5)
    keeper.saw("ADDED", {**request.body, "metadata": {"name": "op", "resourceVersion": "9"}}, due + 6)
    assert keeper.standing(due + 6).state is State.STANDBY
    assert keeper.due() >= due + 6 + TIMES.duration


# Requests.


def requests_of(process):
    """Whatever it sends from now on, with the times."""
    sent, send = [], process._send
    process._send = lambda request: (sent.append((process.world.now, request)), send(request))
    return sent


def test_while_the_server_fails_it_is_asked_no_more_than_once_in_a_period(town):
    sent = requests_of(town.leader)
    town.server.carry_out = lambda request: ApiError.of(500)
    town.run(60)
    times = [when for when, _ in sent]
    assert 20 < len(times) <= 30
    assert min(later - earlier for earlier, later in itertools.pairwise(times)) >= TIMES.period


def test_refusals_without_end_are_no_reason_to_ask_without_end(town):
    sent = requests_of(town.leader)
    town.server.carry_out = lambda request: town.lease if request.verb == "get" else ApiError.of(409)
    town.run(60)
    assert len(sent) < 70


def test_without_the_right_to_write_the_lead_is_lost_by_itself_and_tried_on(town):
    first, carry_out = town.leader, town.server.carry_out
    sent = requests_of(first)
    town.server.carry_out = lambda request: ApiError.of(403)
    town.run(TIMES.deadline + 0.1)
    assert first.standing().state is State.SUSPECT
    assert len(sent) <= 6
    town.server.carry_out = carry_out
    town.run(TIMES.period * 1.3)
    assert town.leader


def test_giving_back_ends_soon_whether_it_works_or_not(town):
    first = town.leader
    town.server.is_down = True
    sent = requests_of(first)
    first.stop()
    assert town.wait_for(lambda: not first.is_alive) < 4.2
    assert [request.timeout for _, request in sent] == [1, 1, 1]


def test_who_gives_back_never_takes_what_somebody_else_has():
    town = Town(1)
    first = town.leader
    town.edit(holderIdentity="somebody")
    first.stop()
    town.run(60)
    assert town.lease["spec"]["holderIdentity"] == "somebody"


def test_who_is_about_to_stop_keeps_its_lease_and_takes_none(town):
    first, second = town.processes
    second.stop(drain=60)
    first.stop(drain=30)
    town.run(29)
    assert town.leader is first
    town.run(20)
    assert town.leader is None
