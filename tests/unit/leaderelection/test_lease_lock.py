"""One Lease and those who want it: who works, and what it takes to be certain of that."""

import itertools

import pytest

from opkit._leaderelection.elector import ElectionState, Times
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
def replica_group():
    return Town()


# What is owned.


def test_a_name_in_the_lease_proves_nothing(replica_group):
    """A second process of the same name, or somebody's edit: the record is not ours."""
    first = replica_group.leader
    replica_group.edit(renewTime="2030-01-01T00:00:00.000000Z")
    replica_group.run(0.2)
    assert first.status().state is ElectionState.STANDBY


def test_who_finds_another_holder_has_lost_at_once_and_takes_nothing_back(replica_group):
    replica_group.edit(holderIdentity="somebody")
    replica_group.run(0.2)
    assert replica_group.leader is None
    assert replica_group.wait_for(lambda: replica_group.leader) == pytest.approx(TIMES.duration, abs=1)


def test_labels_and_fields_of_others_survive_and_do_no_harm(replica_group):
    first, epoch = replica_group.leader, replica_group.leader.status().epoch
    body = {**replica_group.lease, "spec": {**replica_group.lease["spec"], "strategy": "OldestEmulationVersion"}}
    body["metadata"] = {**body["metadata"], "labels": {"team": "a"}}
    replica_group.server.write("MODIFIED", "op", body)
    replica_group.tell()
    replica_group.run(10)
    assert replica_group.leader is first
    assert first.status().epoch == epoch
    assert replica_group.lease["metadata"]["labels"] == {"team": "a"}
    assert replica_group.lease["spec"]["strategy"] == "OldestEmulationVersion"


def test_a_write_whose_answer_was_lost_is_known_again(replica_group):
    first, epoch = replica_group.leader, replica_group.leader.status().epoch
    replica_group.cut(first, requests=False)
    replica_group.run(TIMES.period * 1.2)
    replica_group.cut(first, requests=False, replies=False)
    replica_group.run(TIMES.deadline)
    assert replica_group.leader is first
    assert first.status().epoch == epoch


# For how long.


@pytest.mark.rule("11.6")
def test_a_renewal_counts_from_its_sending_however_late_the_answer_is():
    keeper = keepers(TIMES)(World().random)
    keeper.listed([], 0)
    (request,) = keeper.tick(due := keeper.due(), START)
    keeper.on_response(request, {**request.body, "metadata": {"name": "op", "resourceVersion": "1"}}, due + 0.9)
    assert keeper.status(due + 0.9).valid_until == due + TIMES.deadline
    assert keeper.status(due + 0.9).lease_end == due + TIMES.duration
    (renewal,) = keeper.tick(due := keeper.due(), START)
    keeper.on_response(renewal, {**renewal.body, "metadata": {"name": "op", "resourceVersion": "2"}}, due + 4.9)
    assert keeper.status(due + 4.9).valid_until == due + TIMES.deadline


def test_a_process_that_was_stopped_knows_by_its_clock_that_it_may_do_nothing(replica_group):
    first = replica_group.leader
    first.pause(60)
    replica_group.run(59.9)
    assert first.status().state is ElectionState.SUSPECT
    assert replica_group.leader is not first
    replica_group.run(5)
    assert first.status().state is ElectionState.STANDBY


@pytest.mark.parametrize("seconds", [12, 40, 120])
def test_an_outage_of_the_server_suspends_the_leader_and_gives_nobody_else_the_lead(seconds):
    replica_group = Town(3)
    first, epoch = replica_group.leader, replica_group.leader.status().epoch
    replica_group.cut_all()
    replica_group.run(seconds)
    assert first.status().state is ElectionState.SUSPECT
    assert replica_group.leader is None
    replica_group.server.is_down = False
    assert replica_group.wait_for(lambda: replica_group.leader) < TIMES.longest_renewal
    assert (replica_group.leader, first.status().epoch) == (first, epoch)


@pytest.mark.rule("11.6")
def test_who_is_cut_off_stops_before_another_one_begins(replica_group):
    first = replica_group.leader
    replica_group.cut(first)
    assert replica_group.wait_for(lambda: not replica_group.leader) <= TIMES.deadline
    assert replica_group.wait_for(lambda: replica_group.leader) >= TIMES.duration - TIMES.deadline - TIMES.period
    replica_group.cut(first, requests=False, replies=False)
    replica_group.run(10)
    assert first.status().state is ElectionState.STANDBY


# Who is next.


def test_a_lease_that_is_given_back_is_taken_at_once(replica_group):
    first = replica_group.leader
    first.stop()
    assert replica_group.wait_for(lambda: replica_group.leader is replica_group.processes[1]) < 0.3
    assert first.status().state is ElectionState.STOPPED


def test_a_holder_that_is_silent_is_succeeded_after_the_time_that_its_own_record_says(replica_group):
    replica_group.edit(holderIdentity="somebody", leaseDurationSeconds=40)
    replica_group.run(39)
    assert replica_group.leader is None
    replica_group.run(2)
    assert replica_group.leader


def test_who_starts_again_in_its_container_succeeds_itself_at_once():
    replica_group = Town(1, place="uid-of-a-pod/operator")
    replica_group.leader.kill()
    replica_group.join(replica_group.make)
    assert replica_group.wait_for(lambda: replica_group.leader) < 0.3


def test_who_starts_elsewhere_waits_for_the_whole_duration():
    replica_group = Town(1, place="uid-of-a-pod/operator")
    replica_group.leader.kill()
    replica_group.join(keepers(TIMES, "uid-of-another-pod/operator"))
    assert replica_group.wait_for(lambda: replica_group.leader) >= TIMES.duration


def test_each_turn_is_counted_and_has_a_greater_term(replica_group):
    terms = [replica_group.leader.status().term]
    transitions = replica_group.lease["spec"]["leaseTransitions"]
    replica_group.join(replica_group.make)
    replica_group.leader.stop()
    replica_group.run(1)
    terms.append(replica_group.leader.status().term)
    assert replica_group.lease["spec"]["leaseTransitions"] == transitions + 1
    replica_group.leader.kill()
    replica_group.delete()
    replica_group.run(20)
    terms.append(replica_group.leader.status().term)
    assert terms == sorted(set(terms))


def test_the_lease_of_a_ring_is_not_taken_before_its_last_member_has_left(replica_group):
    bare = replica_group.lease["metadata"]
    replica_group.server.write(
        "MODIFIED", "op", {**replica_group.lease, "metadata": {**bare, "annotations": {"opkit/map": "{}"}}, "spec": {}}
    )
    replica_group.tell()
    replica_group.run(600)
    assert replica_group.leader is None
    replica_group.server.write("MODIFIED", "op", {**replica_group.lease, "metadata": bare})
    replica_group.tell()
    replica_group.run(0.3)
    assert replica_group.leader


# A Lease that vanishes.


def test_a_leader_whose_lease_is_deleted_creates_it_anew_and_goes_on(replica_group):
    first, epoch = replica_group.leader, replica_group.leader.status().epoch
    replica_group.delete()
    replica_group.run(0.3)
    assert replica_group.leader is first
    assert first.status().epoch == epoch


def test_a_lease_that_vanishes_is_not_free(replica_group):
    first = replica_group.leader
    replica_group.cut(first)
    replica_group.delete()
    replica_group.run(TIMES.duration - 0.1)
    assert replica_group.leader is None or replica_group.leader is first
    assert "op" not in replica_group.server.bodies
    replica_group.run(1)
    assert replica_group.leader is replica_group.processes[1]


def test_a_creation_that_is_carried_out_late_does_not_count():
    keeper = keepers(TIMES)(World().random)
    keeper.listed([], 0)
    (request,) = keeper.tick(due := keeper.due(), START)
    keeper.on_response(request, ApiError.of(0), due + 5)
    keeper.saw("ADDED", {**request.body, "metadata": {"name": "op", "resourceVersion": "9"}}, due + 6)
    assert keeper.status(due + 6).state is ElectionState.STANDBY
    assert keeper.due() >= due + 6 + TIMES.duration


# Requests.


def requests_of(process):
    """Whatever it sends from now on, with the times."""
    sent, send = [], process._send
    process._send = lambda request: (sent.append((process.world.now, request)), send(request))
    return sent


def test_while_the_server_fails_it_is_asked_no_more_than_once_in_a_period(replica_group):
    sent = requests_of(replica_group.leader)
    replica_group.server.carry_out = lambda request: ApiError.of(500)
    replica_group.run(60)
    times = [when for when, _ in sent]
    assert 20 < len(times) <= 30
    assert min(later - earlier for earlier, later in itertools.pairwise(times)) >= TIMES.period


def test_refusals_without_end_are_no_reason_to_ask_without_end(replica_group):
    sent = requests_of(replica_group.leader)
    replica_group.server.carry_out = lambda request: replica_group.lease if request.verb == "get" else ApiError.of(409)
    replica_group.run(60)
    assert len(sent) < 70


def test_without_the_right_to_write_the_lead_is_lost_by_itself_and_tried_on(replica_group):
    first, carry_out = replica_group.leader, replica_group.server.carry_out
    sent = requests_of(first)
    replica_group.server.carry_out = lambda request: ApiError.of(403)
    replica_group.run(TIMES.deadline + 0.1)
    assert first.status().state is ElectionState.SUSPECT
    assert len(sent) <= 6
    replica_group.server.carry_out = carry_out
    replica_group.run(TIMES.period * 1.3)
    assert replica_group.leader


def test_giving_back_ends_soon_whether_it_works_or_not(replica_group):
    first = replica_group.leader
    replica_group.server.is_down = True
    sent = requests_of(first)
    first.stop()
    assert replica_group.wait_for(lambda: not first.is_alive) < 4.2
    assert [request.timeout for _, request in sent] == [1, 1, 1]


def test_who_gives_back_never_takes_what_somebody_else_has():
    replica_group = Town(1)
    first = replica_group.leader
    replica_group.edit(holderIdentity="somebody")
    first.stop()
    replica_group.run(60)
    assert replica_group.lease["spec"]["holderIdentity"] == "somebody"


def test_who_is_about_to_stop_keeps_its_lease_and_takes_none(replica_group):
    first, second = replica_group.processes
    second.stop(drain=60)
    first.stop(drain=30)
    replica_group.run(29)
    assert replica_group.leader is first
    replica_group.run(20)
    assert replica_group.leader is None
