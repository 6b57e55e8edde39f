"""Test process exit with handlers that ignore cancellation."""

import os
import signal
import subprocess
import sys
import time

HANDLERS = """
import asyncio
import opkit

def refuses():
    async def forever():
        while True:
            try:
                await asyncio.sleep(60)
            except asyncio.CancelledError:
                pass
    return forever()

tasks = []

@opkit.startup()
async def startup(settings):
    settings.shutdown.grace = 0.2
    tasks.append(asyncio.create_task(refuses(), name="forgotten"))

@opkit.reconcile("v1", "namespaces")
async def reconcile():
    print("READY", flush=True)
    await refuses()
"""


def test_tasks_that_ignore_cancellation_are_logged_and_abandoned(tmp_path):
    (tmp_path / "stubborn.py").write_text(HANDLERS)
    with open(tmp_path / "said", "wb") as said:
        process = subprocess.Popen(
            [sys.executable, "-m", "opkit", "run", "stubborn.py", "--embedded"],
            cwd=tmp_path,
            stdout=said,
            stderr=subprocess.STDOUT,
            env={**os.environ, "HOME": str(tmp_path)},
        )
        try:
            deadline = time.monotonic() + 30
            while "READY" not in (tmp_path / "said").read_text() and time.monotonic() < deadline:
                time.sleep(0.05)
            assert "READY" in (tmp_path / "said").read_text()
            process.send_signal(signal.SIGTERM)
            assert process.wait(20) == 0
        finally:
            if process.poll() is None:
                process.kill()
            process.wait(10)
    text = (tmp_path / "said").read_text()
    assert "did not end within 0.2 s" in text
    assert "the task forgotten ignores cancellation; exiting without waiting for it" in text
    assert "Traceback" not in text
