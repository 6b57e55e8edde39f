"""Test the supervisor's restarts. `tests/integration/cli/test_processes.py` tests real restarts."""

import pytest

from opkit._cli.supervisor import supervisor
from opkit._cli.supervisor.supervisor import RestartBackoff


def test_restart_backoff_grows_and_resets_after_a_long_run():
    pauses = RestartBackoff()
    found = [pauses.after(1) for _ in range(8)]
    assert found == [0.5, 1, 2, 4, 8, 16, 30, 30]
    assert [pauses.after(100), pauses.after(1)] == [0.5, 1]


@pytest.mark.parametrize(("init", "is_reused"), [("dumb-init", True), ("tini", True), ("sh", False)])
def test_a_restarted_container_reuses_its_id_only_if_no_worker_can_have_survived(mocker, monkeypatch, init, is_reused):
    monkeypatch.setenv("POD_UID", "uid")
    monkeypatch.setenv("CONTAINER_NAME", "operator")
    mocker.patch("os.getppid", return_value=1)
    mocker.patch.object(supervisor, "Path").return_value.read_text.return_value = f"{init}\n"
    assert (supervisor._supervisor_id() == supervisor._supervisor_id()) is is_reused
