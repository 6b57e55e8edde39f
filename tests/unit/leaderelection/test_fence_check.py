"""Whether the fence lets the right process write. What a real one says is in `tests/kube/test_fence.py`."""

import datetime
import random

import pytest

from opkit._apiserver.cluster import SimulatedCluster
from opkit._apiserver.store import Store
from opkit._leaderelection.fence_check import LEASES, refusal
from opkit._leaderelection.record import empty_lease
from opkit.testing._virtual_time import VirtualLoop

REFUSED = "leases \"web\" is forbidden: ValidatingAdmissionPolicy 'opkit-fence.default.web' with binding denied request"


@pytest.fixture
def cluster():
    return SimulatedCluster(Store(lambda: datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC), random.Random(0)))


def asked(cluster):
    """What `refusal` gives, and after how many seconds."""
    loop = VirtualLoop()
    task = loop.create_task(refusal(cluster, "web", "default"))
    task.add_done_callback(lambda _: took.append(loop.time()))
    took = []
    loop.run_until(60)
    loop.close()
    return task.result(), *took


def test_without_a_fence_nothing_is_refused(cluster):
    """Nor is anything changed: neither with the Lease nor without it."""
    before = cluster.store.version
    assert asked(cluster) == (None, 0)
    assert cluster.store.version == before
    leases = cluster.store.endpoint(LEASES.group, LEASES.version, LEASES.plural)
    cluster.store.create(leases, empty_lease("web", "default"), "default")
    assert asked(cluster) == (None, 0)


@pytest.mark.parametrize(("status", "message"), [(403, "cannot create resource"), (500, ""), (0, "")])
def test_what_does_not_come_from_the_fence_tells_nothing(cluster, status, message):
    """A missing right, a server in trouble, no answer."""
    cluster.faults.fail("create", "leases").times(100, status, message=message)
    assert asked(cluster) == (None, 0)


def test_a_server_may_hear_late_of_a_new_holder(cluster):
    """What it says in the first moments doesn't count."""
    cluster.faults.fail("create", "leases").times(3, 403, message=REFUSED)
    assert asked(cluster) == (None, 1.5)


def test_a_fence_that_goes_on_to_refuse_is_told(cluster):
    """In its own words."""
    cluster.faults.fail("create", "leases").times(100, 403, message=REFUSED)
    error, took = asked(cluster)
    assert error.message == REFUSED and took == 3
