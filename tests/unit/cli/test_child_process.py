"""Test the start handshake and the exit status of child processes."""

import asyncio
import contextlib
import socket
import sys

import pytest

from opkit._cli.child_process import ChildProcess, wait_for_start_message

CHILD = "import os, sys; sys.exit(7 if os.read(int(os.environ['LINK']), 1) else 8)"


@pytest.mark.parametrize(
    ("action", "status"), [("send_start_message", 7), ("close", 8), ("terminate", 143), ("kill", 137)]
)
def test_the_exit_status_is_reported_as_in_a_shell(action, status):
    async def main():
        child = await ChildProcess.start([sys.executable, "-S", "-c", CHILD], lambda link: {"LINK": str(link)})
        with contextlib.closing(child):
            getattr(child, action)()
            return await asyncio.wait_for(child.wait(), 30)

    assert asyncio.run(main()) == status


@pytest.mark.parametrize("report", [b"", b"ready"])
def test_a_waiting_child_exits_when_its_parent_is_gone(report):
    parent, child = socket.socketpair()
    parent.close()
    with child, pytest.raises(SystemExit, match="1"):
        wait_for_start_message(child, report)
