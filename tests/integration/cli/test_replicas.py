"""Several processes of one operator on the embedded server."""

import signal
import time

import pytest

from tests.support.client import Api
from tests.support.replica_processes import DURATION, Promises, opened


@pytest.fixture
def site(embedded_cluster, tmp_path):
    api = Api(embedded_cluster.url, embedded_cluster.token)
    with opened(tmp_path, api, embedded_cluster.kubeconfig, "default") as site:
        yield site
    api.close()


class TestReplicas(Promises):
    """The server is not what makes them true."""


def test_a_leader_that_is_killed_is_followed_at_the_end_of_its_lease(site):
    """Not earlier, and hardly later."""
    site.ask("a", "quick", 1)
    leader, standby = site.pair()
    killed = leader.send(signal.SIGKILL)
    assert DURATION - 0.8 < site.moment(standby, "a 1") - killed < DURATION + 1


def test_a_thread_that_outlives_the_lead_ends_its_process(site):
    """With its name, before another replica begins."""
    site.ask("a", "sleeps", 60)
    leader, standby = site.pair()
    site.moment(leader, "a begins")
    site.api.patch(f"{site.leases}/op", {"spec": {"holderIdentity": "me"}}).ok(200)
    assert leader.process.wait(10) == 70
    ended = time.monotonic()
    assert leader.said("sleeps on default/a is still running, but another process may now take over its work: exiting.")
    assert site.moment(standby, "a begins") > ended


@pytest.mark.rule("11.14")
def test_a_handler_that_blocks_the_loop_keeps_the_lease(site):
    """For longer than that lasts: renewals come from another thread."""
    site.ask("a", "blocks", 4)
    leader, _ = site.pair()
    site.moment(leader, "a ends")
    assert site.holder() == leader.name and leader.process.poll() is None


@pytest.mark.rule("11.14")
def test_a_loop_that_never_turns_again_loses_the_lease(site):
    """Somebody else has to work. The process ends before that one begins."""
    site.ask("a", "blocks", 60)
    leader, standby = site.pair()
    site.moment(leader, "a begins")
    assert leader.process.wait(20) == 70
    ended = time.monotonic()
    assert site.moment(standby, "a begins") > ended
