"""What a process knows of being one of several."""

import os

import pytest

from opkit._cli.supervisor.membership import VARIABLE, current_worker
from opkit._cli.supervisor.worker import WorkerInfo
from opkit._core.config.settings import LeaderElectionMode

MEMBER = WorkerInfo(2, "here/2", 5, 6, 8090)


def test_its_place_is_its_own(monkeypatch):
    """Others in its pod have other names."""
    monkeypatch.setenv("POD_NAME", "shop")
    monkeypatch.setenv("POD_IP", "10.0.0.1")
    found = MEMBER.pod_identity
    assert (found.pod, found.place, found.address) == ("shop-2", "here/2", "10.0.0.1:8090")


def test_what_handlers_start_is_none_of_them(monkeypatch):
    """The variable is taken away when it has been read."""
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


def test_a_name_from_the_settings_is_told_apart():
    """Two with one name would take each other for one."""
    settings = MEMBER.settings()
    settings.leader_election.lease_name, settings.leader_election.identity = "shop", "me"
    settings.check()
    assert settings.leader_election.identity == "me-2"


@pytest.mark.parametrize("mode", [mode for mode in LeaderElectionMode if mode is not LeaderElectionMode.SCOPED])
def test_the_objects_have_to_be_shared(mode):
    """A startup handler can't make all of them work on everything, nor all but one on nothing."""
    settings = MEMBER.settings()
    settings.leader_election.lease_name = "shop"
    settings.check()
    settings.leader_election.mode = mode
    with pytest.raises(ValueError, match="must be scoped with --processes"):
        settings.check()


def test_they_need_a_lease_of_their_own():
    """Or they would share with those of any other operator."""
    with pytest.raises(ValueError, match="pass --lease"):
        MEMBER.settings().check()
