"""When a process is started again. `tests/cli/test_processes.py` does it."""

import pytest

from opkit._cli.supervisor.supervisor import RestartBackoff


@pytest.mark.rule("10.12")
def test_a_process_that_ends_again_and_again_is_started_less_often():
    """Until it has lasted for a while."""
    pauses = RestartBackoff()
    found = [pauses.after(1) for _ in range(8)]
    assert found == [0.5, 1, 2, 4, 8, 16, 30, 30]
    assert [pauses.after(100), pauses.after(1)] == [0.5, 1]
