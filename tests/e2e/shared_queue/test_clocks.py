"""Test that a shared queue uses only the backend's clock, with workers that have clock skew and crash."""

import asyncio
import os
import signal
import subprocess
import sys
import time

import pytest

from opkit.shared_queue import from_url
from opkit.testing._conformance.backends import KIND, WEB, entry, take
from tests.e2e.shared_queue.postgres_server import postgres_server
from tests.e2e.shared_queue.redis_server import redis_server

# A worker whose clocks are two minutes ahead. It requeues one entry with a delay and dies holding the other.
STRANGER = """
import time
for name in ("time", "monotonic", "time_ns", "monotonic_ns"):
    setattr(time, name, lambda real=getattr(time, name), by=120 * 10**9 if name.endswith("ns") else 120: real() + by)

import asyncio, os, signal, sys
from opkit.shared_queue import Completion, from_url
from opkit.testing._conformance.backends import KIND, WEB, entry

async def work():
    backend = from_url(sys.argv[1], name=sys.argv[2])
    await backend.open()
    taken = await backend.take(KIND, WEB, 2, holder="stranger", hold=1.5)
    later = next(hold for hold in taken.claims if hold.entry.request.key == "later")
    assert not await backend.done([Completion(later, entry("later", 1.0))])
    os.kill(os.getpid(), signal.SIGKILL)

asyncio.run(work())
"""


@pytest.fixture(params=["postgres", "redis"])
def url(request, tmp_path):
    if request.param == "postgres":
        with postgres_server() as server:
            yield server.url()
    else:
        with redis_server(tmp_path) as server:
            yield server.url


def test_delays_and_claim_expiry_ignore_the_workers_clock(url):

    async def follow():
        backend = from_url(url, name="clocks")
        await backend.open()
        try:
            await backend.put([entry("later"), entry("lost")])
            begun = time.monotonic()
            command = [sys.executable, "-c", STRANGER, url, "clocks"]
            done = await asyncio.to_thread(subprocess.run, command, env=os.environ, timeout=60)
            assert done.returncode == -signal.SIGKILL
            ended = time.monotonic()
            found = {}
            while len(found) < 2:
                assert time.monotonic() - ended < 30
                await backend.reclaim(lambda lost: 0.0)
                for hold in await take(backend):
                    found[hold.entry.request.key] = time.monotonic(), hold.entry.expirations
                await backend.wait(KIND, WEB, 0.05)
            assert 0.9 <= found["later"][0] - begun < 30
            assert 1.4 <= found["lost"][0] - begun < 30
            assert (found["later"][1], found["lost"][1]) == (0, 1)
        finally:
            await backend.close()

    asyncio.run(follow())
