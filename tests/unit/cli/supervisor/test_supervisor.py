"""Test the restart backoff. `tests/integration/cli/test_processes.py` tests real restarts."""

import pytest

from opkit._cli.supervisor.supervisor import RestartBackoff


@pytest.mark.rule("10.12")
def test_restart_backoff_grows_and_resets_after_a_long_run():
    pauses = RestartBackoff()
    found = [pauses.after(1) for _ in range(8)]
    assert found == [0.5, 1, 2, 4, 8, 16, 30, 30]
    assert [pauses.after(100), pauses.after(1)] == [0.5, 1]
