"""Test that a replica which is not ready leaves the Lease to one that is."""

import pytest

from opkit.errors import ApiError
from opkit.testing._replicas.network import NetworkConnection
from tests.unit.leaderelection.operators.test_single import DURATION, SHOP, copied, copies, operator, single, until


@pytest.fixture
def broken(monkeypatch):
    """Return the names of the Pods that may not list Secrets, as after a rollout without its RBAC rules."""
    pods = set()
    watch = NetworkConnection.watch

    async def forbidding(connection, scope, **options):
        if scope.resource.plural == "secrets" and connection._pod.name in pods:
            raise ApiError.of(403, message="secrets is forbidden")
        async for batch in watch(connection, scope, **options):
            yield batch

    monkeypatch.setattr(NetworkConnection, "watch", forbidding)
    return pods


@pytest.fixture
def start(replicas):
    def start(n, *, seed=0, has_lease=True):
        group = replicas(operator(copies, owns=["secrets"]), n=n, settings=single(), seed=seed)
        if has_lease:
            group.add("leases", "op")
        group.add(*SHOP, spec={"n": 1})
        return group

    return start


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("end", ["stop", "kill"])
@pytest.mark.full(keep=2)
def test_a_ready_standby_takes_over_before_a_broken_one(start, broken, seed, end):
    broken.update({"pod-0", "pod-1", "pod-2"})
    group = start(5, seed=seed)
    group.advance(5)
    # Repeat, because a ready standby can also win by chance.
    for transitions in range(2, 7):
        leader = group.leader
        getattr(leader, end)()
        group.advance(DURATION + 2)
        assert group.leader.name not in broken
        assert group.get("leases", "op").spec["leaseTransitions"] == transitions
        leader.restart()
        group.advance(2)


@pytest.mark.parametrize("has_lease", [True, False])
@pytest.mark.full(keep=1)
def test_a_broken_replica_leads_if_no_other_does(start, broken, has_lease):
    broken.update({"pod-0", "pod-1"})
    group = start(2, has_lease=has_lease)
    until(group, lambda: group.leader is not None, within=10 if has_lease else DURATION + 10)
    fencing_token = group.leader.operator.leadership().fencing_token
    for _ in range(30):
        group.advance(2)
        assert group.leader.operator.leadership().fencing_token == fencing_token
    assert copied(group) == "1"


def test_a_broken_leader_leaves_the_lease_to_a_ready_replica_that_starts_later(start, broken, caplog):
    broken.add("pod-0")
    group = start(1)
    until(group, lambda: group.leader is not None)
    healthy = group.join()
    until(group, lambda: healthy.is_leader, within=DURATION + 3)
    group.advance(60)
    assert group.leader is healthy
    assert not {"opkit/successor", "opkit/unready-holder"} & group.get("leases", "op").metadata["annotations"].keys()
    assert "This replica is not ready, so it leaves the Lease to pod-1_" in caplog.text


@pytest.mark.full
def test_a_broken_leader_continues_if_its_successor_dies(start, broken):
    broken.add("pod-0")
    group = start(1)
    until(group, lambda: group.leader is not None)
    successor = group.join()
    until(group, lambda: group.leader is None)
    successor.kill()
    until(group, lambda: group.leader is group[0], within=DURATION)
    group.advance(60)
    assert group.leader is group[0]


def test_a_replica_that_becomes_ready_stops_waiting(start, broken):
    broken.add("pod-0")
    group = start(1, has_lease=False)
    group.advance(DURATION + 3)
    assert group.leader is None
    broken.clear()
    until(group, lambda: group.leader is not None, within=6)
