"""Test a watcher and three worker processes with PostgreSQL and a real API server, killing some of them."""

import asyncio
import json
import subprocess
import sys

import pytest

from benchmarks.workers import working
from tests.e2e.shared_queue.postgres_server import postgres_server


def queue_output(url, *arguments):
    command = [sys.executable, "-m", "opkit", "queue", "--queue", url, *arguments]
    return subprocess.run(command, check=True, capture_output=True, text=True, timeout=60).stdout


@pytest.mark.rule("19.1")
def test_killed_workers_lose_nothing(kube, tmp_path):
    """Each change is followed by at least one run, and runs of one object never overlap."""

    async def work(url):
        async with working(kube, tmp_path, url, 300) as crew:
            await crew.finished()
            for _ in range(4):
                await asyncio.gather(crew.change(30), crew.disturb())
            await crew.finished()
            assert crew.check_alone() >= 300 + 4 * 30 - 10
            return await asyncio.to_thread(queue_output, url, "-o", "json"), await asyncio.to_thread(
                queue_output, url, "configmaps"
            )

    with postgres_server() as server:
        found, text = asyncio.run(work(server.url()))
    (controller,) = json.loads(found)["controllers"]
    assert controller["resource"] == "configmaps"
    assert controller["due"] + controller["scheduled"] + controller["held"] == 300, "the resync of each"
    assert "RESYNC" in text and "Use --limit to list more." in text
