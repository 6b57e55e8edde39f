"""Test that the commands, which pause the garbage collector while they start, leave it on for users' code."""

import subprocess
import sys

import pytest

from opkit._cli import _COMMANDS

HANDLERS = """
import gc, weakref
import opkit

class Node:
    def __init__(self):
        self.itself = self

print("enabled during the import:", gc.isenabled())
class Resource(Node):
    def __del__(self):
        print("finalized at exit")

kept_until_exit = Resource()
dropped_by_the_module = weakref.ref(Node())

@opkit.startup()
def start():
    dropped_by_the_handler = weakref.ref(Node())
    kept = [[] for _ in range(200_000)]  # enough for a collection
    print("left:", dropped_by_the_module(), dropped_by_the_handler())

@opkit.reconcile("configmaps")
def reconcile():
    pass
"""


def test_the_cycles_of_handlers_are_collected(tmp_path):
    (tmp_path / "handlers.py").write_text(HANDLERS)
    command = [sys.executable, "-m", "opkit", "run", "--embedded", "--until-idle"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    assert "enabled during the import: True" in done.stdout
    assert "left: None None" in done.stdout
    assert "finalized at exit" in done.stdout


@pytest.mark.parametrize("command", _COMMANDS)
@pytest.mark.full(keep=2)
def test_each_command_has_the_collector_on(command):
    code = "import atexit, gc, opkit._cli; atexit.register(lambda: print(gc.isenabled())); opkit._cli.main()"
    done = subprocess.run([sys.executable, "-c", code, command, "--help"], capture_output=True, text=True, check=True)
    assert done.stdout.split()[-1] == "True"
