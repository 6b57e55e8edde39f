"""Test that the lease lock grants leadership to at most one replica."""

import itertools

import pytest

from opkit._leaderelection.elector import ElectionState, ElectionTimings
from opkit.errors import ApiError
from tests.unit.leaderelection.randomized import lease_locks
from tests.unit.leaderelection.world import START, World

TIMES = ElectionTimings()


class Replicas(World):
    """Simulate replicas on a reliable network, with the first one as leader."""

    def __init__(self, number=2, container_id=None):
        super().__init__(slow=0)
        self.make = lease_locks(TIMES, container_id)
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
        self.notify_watches()

    def delete(self):
        self.server.write("DELETED", "op", self.lease)
        self.notify_watches()

    def wait_for(self, condition, seconds=60.0):
        """Run until the condition holds, and return the seconds elapsed."""
        since = self.now
        while not condition():
            assert self.now < since + seconds, "in vain"
            self.run(0.05)
        return self.now - since

    def cut(self, process, *, requests=True, replies=True):
        process.cuts_requests, process.cuts_replies = requests, replies


@pytest.fixture
def replica_group():
    return Replicas()


# Ownership of the record.


def test_matching_holder_name_does_not_prove_ownership(replica_group):
    first = replica_group.leader
    replica_group.edit(renewTime="2030-01-01T00:00:00.000000Z")
    replica_group.run(0.2)
    assert first.status().state is ElectionState.STANDBY


def test_changed_holder_ends_leadership_immediately(replica_group):
    replica_group.edit(holderIdentity="somebody")
    replica_group.run(0.2)
    assert replica_group.leader is None
    assert replica_group.wait_for(lambda: replica_group.leader) == pytest.approx(TIMES.duration, abs=1)


def test_foreign_labels_and_fields_are_preserved(replica_group):
    first, epoch = replica_group.leader, replica_group.leader.status().epoch
    body = {**replica_group.lease, "spec": {**replica_group.lease["spec"], "strategy": "OldestEmulationVersion"}}
    body["metadata"] = {**body["metadata"], "labels": {"team": "a"}}
    replica_group.server.write("MODIFIED", "op", body)
    replica_group.notify_watches()
    replica_group.run(10)
    assert replica_group.leader is first
    assert first.status().epoch == epoch
    assert replica_group.lease["metadata"]["labels"] == {"team": "a"}
    assert replica_group.lease["spec"]["strategy"] == "OldestEmulationVersion"


def test_write_with_a_lost_response_is_recognized_as_ours(replica_group):
    first, epoch = replica_group.leader, replica_group.leader.status().epoch
    replica_group.cut(first, requests=False)
    replica_group.run(TIMES.period * 1.2)
    replica_group.cut(first, requests=False, replies=False)
    replica_group.run(TIMES.deadline)
    assert replica_group.leader is first
    assert first.status().epoch == epoch


# Deadlines.


@pytest.mark.rule("11.6")
def test_renewal_is_valid_from_the_time_it_was_sent():
    lock = lease_locks(TIMES)(World().random)
    lock.listed([], 0)
    (request,) = lock.tick(due := lock.due(), START)
    lock.on_response(request, {**request.body, "metadata": {"name": "op", "resourceVersion": "1"}}, due + 0.9)
    assert lock.status(due + 0.9).valid_until == due + TIMES.deadline
    assert lock.status(due + 0.9).lease_end == due + TIMES.duration
    (renewal,) = lock.tick(due := lock.due(), START)
    lock.on_response(renewal, {**renewal.body, "metadata": {"name": "op", "resourceVersion": "2"}}, due + 4.9)
    assert lock.status(due + 4.9).valid_until == due + TIMES.deadline


def test_paused_leader_is_suspended_by_its_own_clock(replica_group):
    first = replica_group.leader
    first.pause(60)
    replica_group.run(59.9)
    assert first.status().state is ElectionState.SUSPECT
    assert replica_group.leader is not first
    replica_group.run(5)
    assert first.status().state is ElectionState.STANDBY


@pytest.mark.parametrize("seconds", [12, 40, 120])
def test_server_outage_suspends_the_leader_without_a_failover(seconds):
    replica_group = Replicas(3)
    first, epoch = replica_group.leader, replica_group.leader.status().epoch
    replica_group.cut_all()
    replica_group.run(seconds)
    assert first.status().state is ElectionState.SUSPECT
    assert replica_group.leader is None
    replica_group.server.is_down = False
    assert replica_group.wait_for(lambda: replica_group.leader) < TIMES.longest_renewal
    assert (replica_group.leader, first.status().epoch) == (first, epoch)


@pytest.mark.rule("11.6")
def test_partitioned_leader_stops_before_another_starts(replica_group):
    first = replica_group.leader
    replica_group.cut(first)
    assert replica_group.wait_for(lambda: not replica_group.leader) <= TIMES.deadline
    assert replica_group.wait_for(lambda: replica_group.leader) >= TIMES.duration - TIMES.deadline - TIMES.period
    replica_group.cut(first, requests=False, replies=False)
    replica_group.run(10)
    assert first.status().state is ElectionState.STANDBY


# Succession.


def test_released_lease_is_acquired_immediately(replica_group):
    first = replica_group.leader
    first.stop()
    assert replica_group.wait_for(lambda: replica_group.leader is replica_group.processes[1]) < 0.3
    assert first.status().state is ElectionState.STOPPED


def test_takeover_waits_for_the_duration_in_the_record(replica_group):
    replica_group.edit(holderIdentity="somebody", leaseDurationSeconds=40)
    replica_group.run(39)
    assert replica_group.leader is None
    replica_group.run(2)
    assert replica_group.leader


def test_restarted_container_reacquires_immediately():
    replica_group = Replicas(1, container_id="uid-of-a-pod/operator")
    replica_group.leader.kill()
    replica_group.join(replica_group.make)
    assert replica_group.wait_for(lambda: replica_group.leader) < 0.3


def test_other_pod_waits_for_the_whole_duration():
    replica_group = Replicas(1, container_id="uid-of-a-pod/operator")
    replica_group.leader.kill()
    replica_group.join(lease_locks(TIMES, "uid-of-another-pod/operator"))
    assert replica_group.wait_for(lambda: replica_group.leader) >= TIMES.duration


def test_each_transition_increments_the_count_and_the_fencing_token(replica_group):
    fencing_tokens = [replica_group.leader.status().fencing_token]
    transitions = replica_group.lease["spec"]["leaseTransitions"]
    replica_group.join(replica_group.make)
    replica_group.leader.stop()
    replica_group.run(1)
    fencing_tokens.append(replica_group.leader.status().fencing_token)
    assert replica_group.lease["spec"]["leaseTransitions"] == transitions + 1
    replica_group.leader.kill()
    replica_group.delete()
    replica_group.run(20)
    fencing_tokens.append(replica_group.leader.status().fencing_token)
    assert fencing_tokens == sorted(set(fencing_tokens))


def test_lease_with_a_shard_map_is_not_acquired(replica_group):
    bare = replica_group.lease["metadata"]
    replica_group.server.write(
        "MODIFIED", "op", {**replica_group.lease, "metadata": {**bare, "annotations": {"opkit/map": "{}"}}, "spec": {}}
    )
    replica_group.notify_watches()
    replica_group.run(600)
    assert replica_group.leader is None
    replica_group.server.write("MODIFIED", "op", {**replica_group.lease, "metadata": bare})
    replica_group.notify_watches()
    replica_group.run(0.3)
    assert replica_group.leader


# Deleted Leases.


def test_leader_recreates_its_deleted_lease_and_continues(replica_group):
    first, epoch = replica_group.leader, replica_group.leader.status().epoch
    replica_group.delete()
    replica_group.run(0.3)
    assert replica_group.leader is first
    assert first.status().epoch == epoch


def test_deleted_lease_is_not_acquired_before_it_expires(replica_group):
    first = replica_group.leader
    replica_group.cut(first)
    replica_group.delete()
    replica_group.run(TIMES.duration - 0.1)
    assert replica_group.leader is None or replica_group.leader is first
    assert "op" not in replica_group.server.bodies
    replica_group.run(1)
    assert replica_group.leader is replica_group.processes[1]


def test_late_create_does_not_grant_leadership():
    lock = lease_locks(TIMES)(World().random)
    lock.listed([], 0)
    (request,) = lock.tick(due := lock.due(), START)
    lock.on_response(request, ApiError.of(0), due + 5)
    lock.on_watch_event("ADDED", {**request.body, "metadata": {"name": "op", "resourceVersion": "9"}}, due + 6)
    assert lock.status(due + 6).state is ElectionState.STANDBY
    assert lock.due() >= due + 6 + TIMES.duration


# Requests.


def requests_of(process):
    """Return a list that records the process's future requests and their times."""
    sent, send = [], process._send
    process._send = lambda request: (sent.append((process.world.now, request)), send(request))
    return sent


def test_failing_server_is_retried_at_most_once_per_period(replica_group):
    sent = requests_of(replica_group.leader)
    replica_group.server.carry_out = lambda request: ApiError.of(500)
    replica_group.run(60)
    times = [when for when, _ in sent]
    assert 20 < len(times) <= 30
    assert min(later - earlier for earlier, later in itertools.pairwise(times)) >= TIMES.period


def test_endless_conflicts_do_not_busy_loop(replica_group):
    sent = requests_of(replica_group.leader)
    replica_group.server.carry_out = lambda request: replica_group.lease if request.verb == "get" else ApiError.of(409)
    replica_group.run(60)
    assert len(sent) < 70


def test_missing_write_permission_suspends_leadership_and_is_retried(replica_group):
    first, carry_out = replica_group.leader, replica_group.server.carry_out
    sent = requests_of(first)
    replica_group.server.carry_out = lambda request: ApiError.of(403)
    replica_group.run(TIMES.deadline + 0.1)
    assert first.status().state is ElectionState.SUSPECT
    assert len(sent) <= 6
    replica_group.server.carry_out = carry_out
    replica_group.run(TIMES.period * 1.3)
    assert replica_group.leader


def test_release_gives_up_after_three_short_attempts(replica_group):
    first = replica_group.leader
    replica_group.server.is_down = True
    sent = requests_of(first)
    first.stop()
    assert replica_group.wait_for(lambda: not first.is_alive) < 4.2
    assert [request.timeout for _, request in sent] == [1, 1, 1]


def test_release_does_not_overwrite_another_holder():
    replica_group = Replicas(1)
    first = replica_group.leader
    replica_group.edit(holderIdentity="somebody")
    first.stop()
    replica_group.run(60)
    assert replica_group.lease["spec"]["holderIdentity"] == "somebody"


def test_stopping_replica_renews_but_does_not_acquire(replica_group):
    first, second = replica_group.processes
    second.stop(drain=60)
    first.stop(drain=30)
    replica_group.run(29)
    assert replica_group.leader is first
    replica_group.run(20)
    assert replica_group.leader is None
