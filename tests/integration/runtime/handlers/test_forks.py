"""Test how a child process forked by a handler exits."""

import os
import subprocess
import sys

import pytest

from opkit._runtime.handlers.invoker import exit_if_forked

PROGRAM = """
import os, sys
from opkit._runtime.handlers.invoker import exit_if_forked

process = os.getpid()
print("half a line", end="")  # still in the buffer when the child begins
sys.stdout.flush()
if os.fork() == 0:
    print(" of the child", end="")
    try:
        {ending}
    finally:
        exit_if_forked(process)
    os._exit(99)
status = os.waitstatus_to_exitcode(os.wait()[1])
exit_if_forked(process)
print()
print("status", status)
"""


@pytest.mark.parametrize(
    ("ending", "status", "stderr"),
    [
        ("pass", 0, ""),
        ("sys.exit()", 0, ""),
        ("sys.exit(0)", 0, ""),
        ("sys.exit(3)", 3, ""),
        ("sys.exit(300)", 300 & 0xFF, ""),
        ("sys.exit('no such file')", 1, "no such file\n"),
        ("raise OSError('down')", 1, "OSError: down"),
        ("raise KeyboardInterrupt", 1, "KeyboardInterrupt"),
    ],
)
@pytest.mark.full(keep=3)
def test_forked_child_exits_like_a_normal_program(ending, status, stderr):
    done = subprocess.run([sys.executable, "-c", PROGRAM.format(ending=ending)], capture_output=True, text=True)
    assert done.stdout == f"half a line of the child\nstatus {status}\n"
    assert stderr in done.stderr and bool(done.stderr) == bool(stderr)


def test_exit_if_forked_is_a_no_op_in_the_parent(mocker):
    exit_process = mocker.patch("os._exit")
    exit_if_forked(os.getpid())
    exit_process.assert_not_called()


# A pytest-xdist worker has threads of its own.
@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded:DeprecationWarning")
def test_operator_keeps_working_in_a_child_forked_outside_a_handler(webapps):
    seen = []

    async def reconcile(spec):
        seen.append(spec["n"])

    op = webapps(reconcile)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    if (child := os.fork()) == 0:
        status = 1
        try:
            op.modify(web, {"spec": {"n": 2}})
            op.settle()
            status = 42 if seen == [1, 2] else 2
        finally:
            os._exit(status)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 42
