"""Test the check that the write fence admits the leader. The e2e tier tests a real fence."""

import datetime
import random

import pytest

from opkit._leaderelection.fence_check import LEASES, refusal
from opkit._leaderelection.record import empty_lease
from tests.support.internals import ClusterStore, SimulatedCluster, VirtualLoop

REFUSED = "leases \"web\" is forbidden: ValidatingAdmissionPolicy 'opkit-fence.default.web' with binding denied request"


@pytest.fixture
def cluster():
    return SimulatedCluster(ClusterStore(lambda: datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC), random.Random(0)))


def asked(cluster):
    """Return the result of `refusal` and the seconds it took."""
    loop = VirtualLoop()
    task = loop.create_task(refusal(cluster, "web", "default"))
    task.add_done_callback(lambda _: took.append(loop.time()))
    took = []
    loop.run_until(60)
    loop.close()
    return task.result(), *took


def test_check_passes_and_changes_nothing_without_a_fence(cluster):
    before = cluster.store.version
    assert asked(cluster) == (None, 0)
    assert cluster.store.version == before
    leases = cluster.store.endpoint(LEASES.group, LEASES.version, LEASES.plural)
    cluster.store.create(leases, empty_lease("web", "default"), "default")
    assert asked(cluster) == (None, 0)


@pytest.mark.parametrize(("status", "message"), [(403, "cannot create resource"), (500, ""), (0, "")])
def test_errors_unrelated_to_the_fence_are_ignored(cluster, status, message):
    cluster.faults.fail("create", "leases").times(100, status, message=message)
    assert asked(cluster) == (None, 0)


def test_brief_rejection_after_a_leader_change_is_retried(cluster):
    cluster.faults.fail("create", "leases").times(3, 403, message=REFUSED)
    assert asked(cluster) == (None, 1.5)


def test_persistent_rejection_is_returned(cluster):
    cluster.faults.fail("create", "leases").times(100, 403, message=REFUSED)
    error, took = asked(cluster)
    assert error.message == REFUSED and took == 3
