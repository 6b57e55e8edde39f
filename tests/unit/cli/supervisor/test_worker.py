"""Test the identity and settings of a worker process."""

import os

import pytest

from opkit import LeaderElectionMode
from opkit._cli.supervisor.membership import VARIABLE, current_worker
from opkit._cli.supervisor.worker import WorkerInfo

MEMBER = WorkerInfo(2, "here/2", 5, 6, 8090)


def test_pod_identity_includes_the_worker_number(monkeypatch):
    monkeypatch.setenv("POD_NAME", "shop")
    monkeypatch.setenv("POD_IP", "10.0.0.1")
    found = MEMBER.pod_identity
    assert (found.pod, found.container_id, found.address) == ("shop-2", "here/2", "10.0.0.1:8090")


def test_subprocesses_do_not_inherit_the_worker_variable_or_descriptors(monkeypatch):
    descriptors = os.pipe()
    monkeypatch.setenv(VARIABLE, WorkerInfo(2, "here", *descriptors).as_text())
    current_worker.cache_clear()
    try:
        assert current_worker().number == 2 and VARIABLE not in os.environ
        assert not any(map(os.get_inheritable, descriptors))
    finally:
        current_worker.cache_clear()
        for one in descriptors:
            os.close(one)


def test_configured_identity_gets_the_worker_number():
    """Workers with the same identity would count as one replica."""
    settings = MEMBER.settings()
    settings.leader_election.lease_name, settings.leader_election.identity = "shop", "me"
    settings.check()
    assert settings.leader_election.identity == "me-2"


@pytest.mark.parametrize("mode", [mode for mode in LeaderElectionMode if mode is not LeaderElectionMode.SHARDED])
def test_workers_require_sharded_leader_election(mode):
    """In other modes, either all workers would reconcile every object or only one would work."""
    settings = MEMBER.settings()
    settings.leader_election.lease_name = "shop"
    settings.check()
    settings.leader_election.mode = mode
    with pytest.raises(ValueError, match="must be sharded with --processes"):
        settings.check()


def test_workers_require_a_lease_name():
    """With a default name, they would share shards with unrelated operators."""
    with pytest.raises(ValueError, match="pass --lease"):
        MEMBER.settings().check()
