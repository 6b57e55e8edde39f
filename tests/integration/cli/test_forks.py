"""Test signal handling and exit codes in child processes of an operator."""

import os
import signal
import subprocess
import sys
import textwrap
import time

import pytest

HEAD = """
import concurrent.futures, multiprocessing, os, signal, subprocess, sys, time
import opkit

def say(*words):
    os.write(1, (" ".join(map(str, words)) + "\\n").encode())  # at once: a line of the log may come between otherwise

def square(number):
    return number * number

def wait_for_ever():
    time.sleep(60)

def ended(child, number):
    time.sleep(0.3)
    os.kill(child.pid, number)
    child.join(10)
    return child.exitcode

@opkit.reconcile("v1", "namespaces", field_selector="metadata.name=default")
"""

POOL = """
    with multiprocessing.get_context({method!r}).Pool(2) as pool:
        say("RESULT", pool.map(square, [1, 2]))
"""

KINDS = {
    "pool-of-forks": POOL.format(method="fork"),
    "pool-of-a-fork-server": POOL.format(method="forkserver"),
    "spawned-pool": POOL.format(method="spawn"),
    "executor": """
    with concurrent.futures.ProcessPoolExecutor(2, multiprocessing.get_context("fork")) as pool:
        say("RESULT", list(pool.map(square, [1, 2])))
    """,
    "fork": """
    pid = os.fork()
    if pid == 0:
        time.sleep(60)
        os._exit(0)
    time.sleep(0.3)
    os.kill(pid, signal.SIGTERM)
    say("RESULT", [1, 4] if os.waitpid(pid, 0)[1] == signal.SIGTERM else "went on")
    """,
    "process": """
    child = multiprocessing.get_context("fork").Process(target=wait_for_ever)
    child.start()
    say("RESULT", [1, 4] if ended(child, signal.SIGTERM) == -signal.SIGTERM else "went on")
    """,
    "interrupted": """
    child = multiprocessing.get_context("fork").Process(target=wait_for_ever)
    child.start()
    say("RESULT", [1, 4] if ended(child, signal.SIGINT) == 1 else "went on")
    """,
    "command": """
    child = subprocess.Popen(["sleep", "60"])
    child.terminate()
    say("RESULT", [1, 4] if child.wait(10) == -signal.SIGTERM else "went on")
    """,
}


def outcome(folder, source):
    """Run the handlers until one second after they print RESULT, and return the output before shutdown."""
    (folder / "handlers.py").write_text(source)
    environment = {key: value for key, value in os.environ.items() if key != "KUBECONFIG"}
    environment["PYTHONUNBUFFERED"] = "1"  # output to a file is buffered otherwise
    with open(folder / "output", "wb") as output:
        command = [sys.executable, "-m", "opkit", "run", "handlers.py", "--embedded"]
        process = subprocess.Popen(command, env=environment, cwd=folder, stdout=output, stderr=subprocess.STDOUT)
    try:
        deadline = time.monotonic() + 40
        while "RESULT" not in (folder / "output").read_text() and process.poll() is None:
            assert time.monotonic() < deadline, (folder / "output").read_text()
            time.sleep(0.05)
        time.sleep(1)
        said = (folder / "output").read_text()
        assert process.poll() is None, said
        process.send_signal(signal.SIGTERM)
        assert process.wait(20) == 0
    finally:
        process.kill()
        process.wait(10)
    assert "Stopping on SIGTERM" in (folder / "output").read_text()
    return said


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("loop", ["usual", "asyncio"])
@pytest.mark.full(keep=2)
def test_signal_to_a_child_does_not_stop_the_operator(tmp_path, kind, loop):
    without = "import sys\nsys.modules['uvloop'] = None\n" if loop == "asyncio" else ""
    body = textwrap.dedent(KINDS[kind]).strip("\n")
    said = outcome(tmp_path, without + HEAD + "def go(name):\n" + textwrap.indent(body, "    "))
    assert "RESULT [1, 4]" in said and "Stopping on" not in said


EARLY = """
os.register_at_fork(after_in_child=lambda: os.kill(os.getpid(), signal.{number}))  # before opkit hears of the fork

{decorator}
def go(name):
    pid = os.fork()
    if pid == 0:
        time.sleep(60)
        os._exit(0)
    say("RESULT", os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
"""


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
@pytest.mark.full
def test_signal_right_after_a_fork_affects_only_the_child(tmp_path, number):
    """A pool that is closed right after its creation sends such a signal."""
    head, at, decorator = HEAD.rpartition("@")
    said = outcome(tmp_path, head + EARLY.format(number=number.name, decorator=at + decorator.strip()))
    assert f"RESULT {-number}" in said and "Stopping on" not in said


LATE = """
import contextlib, os
from opkit._cli.signals import default_signals_in_forks

running = contextlib.ExitStack()
os.register_at_fork(before=lambda: running.enter_context(default_signals_in_forks()))
if (pid := os.fork()) == 0:
    os._exit(0)
os.waitpid(pid, 0)
"""


def test_an_operator_may_start_while_a_thread_forks():
    """That fork has no signal state to restore."""
    done = subprocess.run([sys.executable, "-c", LATE], capture_output=True, text=True, timeout=60, check=True)
    assert done.stderr == ""


FORKS = """
def end(number):
    ends = [lambda: sys.exit(3), lambda: sys.exit("so it is"), sys.exit, lambda: [] + 1, interrupt, lambda: None]
    return ends[number]()

def interrupt():
    raise KeyboardInterrupt

{decorator}
{function} go(name):
    statuses = []
    for number in range(6):
        if (pid := os.fork()) == 0:
            return end(number)
        statuses.append(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
    say("RESULT", *statuses)
"""

ELSEWHERE = """
def go(name):
    pass

{function} fork_and_exit(what):
    if (pid := os.fork()) == 0:
        sys.exit(3)
    say(what, os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
    return {{}}

@opkit.startup()
{function} start():
    {wait} fork_and_exit("STARTED")

@opkit.poll(of="namespaces", interval=3600)
{function} observe():
    return {wait} fork_and_exit("RESULT")
"""


@pytest.mark.parametrize("function", ["def", "async def"])
@pytest.mark.full(keep=1)
def test_forked_child_exits_when_its_handler_returns_or_raises(tmp_path, function):
    """Otherwise the child would continue as a second operator."""
    head, at, decorator = HEAD.rpartition("@")
    said = outcome(tmp_path, head + FORKS.format(function=function, decorator=at + decorator.strip()))
    assert "RESULT 3 1 0 1 1 0" in said and "so it is" in said and "TypeError" in said
    assert said.count("RESULT") == 1 and "go failed" not in said and said.count("go succeeded") == 1


@pytest.mark.parametrize(("function", "wait"), [("def", ""), ("async def", "await")])
@pytest.mark.full
def test_forked_child_exits_in_startup_and_poll_handlers(tmp_path, function, wait):
    said = outcome(tmp_path, HEAD + ELSEWHERE.format(function=function, wait=wait))
    assert said.count("STARTED 3") == said.count("STARTED") == 1
    assert said.count("RESULT 3") == said.count("RESULT") > 0
