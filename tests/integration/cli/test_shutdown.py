"""Test that a signal always ends the process, whatever user code does."""

import signal
import subprocess
import time

import pytest

from tests.integration.cli.test_run import DEFINITION, command, started, wait_for

HEAD = """
import asyncio, multiprocessing, signal, threading, time
import opkit
from opkit import filter

@opkit.startup()
def start(settings):
    settings.shutdown.grace = 1

@opkit.shutdown()
def stop():
    print("shut down", flush=True)

def block():
    print("in", flush=True)
    time.sleep(60)
"""

WHERE = '@opkit.reconcile("example.com", "v1", "widgets"'

BLOCKS = {
    "handler": f"{WHERE})\nasync def go(name):\n    block()\n",
    # Like a long computation in C, this keeps Python's signal handlers from running.
    "deaf-handler": f"""
{WHERE})
async def go(name):
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    block()
""",
    "filter": f"{WHERE}, generic=lambda body: block())\ndef go(name):\n    pass\n",
    "mapper": f"""
@opkit.secondary("v1", "namespaces", of="widgets")
def where(name):
    block()

{WHERE})
def go(name):
    pass
""",
    "poll": f"""
@opkit.poll(of="widgets", interval=60)
async def observe():
    block()

{WHERE})
def go(name):
    pass
""",
}

LEFT = {
    "shutdown-handler-that-blocks": ("@opkit.shutdown()\nasync def late():\n    time.sleep(60)\n", "", 143),
    "thread-of-asyncio": ("", "asyncio.get_running_loop().run_in_executor(None, time.sleep, 60)", 0),
    "thread": ("", "threading.Thread(target=time.sleep, args=(60,)).start()", 0),
    "process": ("", "multiprocessing.Process(target=time.sleep, args=(60,)).start()", 0),
    "task-that-blocks": (
        """
async def stubborn():
    try:
        await asyncio.sleep(60)
    finally:
        time.sleep(60)
""",
        "memo.task = asyncio.create_task(stubborn()); await asyncio.sleep(0)",
        0,
    ),
}


LOOPS = {"usual": "", "asyncio": "import sys\nsys.modules['uvloop'] = None\n"}


def stopped(folder, source, signals=1):
    """Send SIGTERM once a handler has started, and return the exit status, the seconds taken and the output."""
    (folder / "handlers.py").write_text(HEAD + source)
    (folder / "manifests.yaml").write_text(DEFINITION)
    with started(folder, "run", "handlers.py", "--embedded", "--apply", "manifests.yaml") as process:
        wait_for(folder, "in\n")
        begun = time.monotonic()
        for _ in range(signals):
            process.send_signal(signal.SIGTERM)
            time.sleep(0.3)
        status = process.wait(40)
        return status, time.monotonic() - begun, (folder / "output").read_text()


@pytest.mark.parametrize("kind", BLOCKS)
@pytest.mark.full(keep=1)
def test_blocked_event_loop_is_reported_and_the_process_exits(tmp_path, kind):
    """A blocked loop cannot shut down gracefully, so the process exits shortly after the grace period."""
    status, lasted, said = stopped(tmp_path, BLOCKS[kind])
    assert status == 128 + signal.SIGTERM
    assert lasted < 20
    last = next(line for line in said.splitlines() if "is still blocked by" in line)
    assert "handlers.py:" in last and "time.sleep(60)" in last
    if kind == "handler":
        assert "by go on default/w1" in last


@pytest.mark.parametrize("kind", ["handler", "deaf-handler"])
@pytest.mark.parametrize("loop", LOOPS)
@pytest.mark.full(keep=1)
def test_second_signal_exits_even_if_the_loop_is_blocked(tmp_path, loop, kind):
    status, lasted, said = stopped(tmp_path, LOOPS[loop] + BLOCKS[kind], signals=2)
    assert status == 128 + signal.SIGTERM
    assert lasted < 4
    assert "Stopped immediately by a second signal." in said


@pytest.mark.parametrize("loop", LOOPS)
@pytest.mark.full
def test_user_signal_handlers_coexist_with_shutdown_signals(tmp_path, loop):
    """`loop.add_signal_handler` takes over the signal wakeup file descriptor, which the operator also needs."""
    (tmp_path / "handlers.py").write_text(
        LOOPS[loop]
        + f"""
import asyncio, signal
import opkit

def reload():
    print("reloaded", flush=True)

@opkit.startup()
async def start():
    asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, reload)

{WHERE})
async def go(name):
    print("in", flush=True)
"""
    )
    (tmp_path / "manifests.yaml").write_text(DEFINITION)
    with started(tmp_path, "run", "handlers.py", "--embedded", "--apply", "manifests.yaml") as process:
        wait_for(tmp_path, "in\n")
        process.send_signal(signal.SIGHUP)
        wait_for(tmp_path, "reloaded\n")
        process.send_signal(signal.SIGTERM)
        assert process.wait(20) == 0
    assert (tmp_path / "output").read_text().count("Stopping on SIGTERM") == 1


@pytest.mark.full
def test_second_signal_exits_even_if_stdout_is_blocked(tmp_path):
    """A full pipe blocks the writer, which holds the lock that flushing needs."""
    (tmp_path / "handlers.py").write_text(f"{HEAD}{WHERE})\nasync def go(name):\n    print('x' * 10**6)\n")
    (tmp_path / "manifests.yaml").write_text(DEFINITION)
    arguments = command(tmp_path, "run", "handlers.py", "--embedded", "--apply", "manifests.yaml")
    with subprocess.Popen(**arguments, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        try:
            assert process.stdout.read(1) == b"x"
            process.send_signal(signal.SIGTERM)
            time.sleep(0.3)
            process.send_signal(signal.SIGTERM)
            assert process.wait(10) == 128 + signal.SIGTERM
        finally:
            process.kill()


@pytest.mark.parametrize("kind", LEFT)
@pytest.mark.full(keep=1)
def test_leftover_threads_tasks_and_processes_do_not_block_exit(tmp_path, kind):
    """They get the rest of the grace period plus a few seconds."""
    before, inside, expected = LEFT[kind]
    handler = f"\n{WHERE})\nasync def go(memo):\n    {inside or 'pass'}\n    print('in', flush=True)\n"
    status, lasted, said = stopped(tmp_path, before + handler)
    assert status == expected
    assert lasted < 20
    assert "shut down" in said
    if kind in ("thread", "process"):
        assert f"The {kind} " in said and "exiting without waiting for it" in said
