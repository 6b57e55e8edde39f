"""Test operator replicas as processes against the embedded server."""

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
    """Run the replica tests that also run against a real server."""


@pytest.mark.full
def test_standby_takes_over_when_a_killed_leaders_lease_expires(site):
    site.add_task("a", "quick", 1)
    leader, standby = site.pair()
    killed = leader.send(signal.SIGKILL)
    assert DURATION - 0.8 < site.moment(standby, "a 1") - killed < DURATION + 1


@pytest.mark.rule("5.11")
@pytest.mark.parametrize("task", ["sleeps", "threads"])
@pytest.mark.full(keep=1)
def test_thread_that_outlives_leadership_exits_the_process(site, task):
    """The process logs the handler's name, and exits before another replica starts the work."""
    site.add_task("a", task, 60)
    leader, standby = site.pair()
    site.moment(leader, "a begins")
    site.api.patch(f"{site.leases}/op", {"spec": {"holderIdentity": "me"}}).ok(200)
    assert leader.process.wait(10) == 70
    ended = time.monotonic()
    assert leader.said(
        f"{task} on default/a is still running, but another process may now take over its work: exiting."
    )
    assert site.moment(standby, "a begins") > ended


@pytest.mark.rule("5.11", "11.8")
def test_the_lease_is_not_released_while_a_function_runs_in_a_thread(site):
    site.handlers.write_text(
        site.handlers.read_text().replace("election.max_loop_block = 5", "settings.shutdown.grace = 0.2")
    )
    site.add_task("a", "threads", 60)
    leader, standby = site.pair()
    site.moment(leader, "a begins")
    leader.send(signal.SIGTERM)
    leader.process.wait(20)
    ended = time.monotonic()
    assert site.moment(standby, "a begins") > ended


@pytest.mark.full
def test_a_handler_that_blocks_the_loop_keeps_the_lease(site):
    """Another thread renews the Lease."""
    site.add_task("a", "blocks", 4)
    leader, _ = site.pair()
    site.moment(leader, "a ends")
    assert site.holder() == leader.name and leader.process.poll() is None


@pytest.mark.full
def test_stalled_event_loop_exits_before_the_standby_takes_over(site):
    site.add_task("a", "blocks", 60)
    leader, standby = site.pair()
    site.moment(leader, "a begins")
    assert leader.process.wait(20) == 70
    ended = time.monotonic()
    assert site.moment(standby, "a begins") > ended
