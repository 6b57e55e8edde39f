"""Test the status API on the local Unix socket."""

import asyncio
import http.client
import json
import logging
import subprocess
import sys
import textwrap

import pytest

import opkit
from opkit._endpoints.status import sockets
from opkit._endpoints.status.local_socket import serving_status

pytestmark = pytest.mark.usefixtures("places")


@pytest.fixture
def places(tmp_path, monkeypatch):
    """Hide other operators on this machine."""
    for name in ("XDG_RUNTIME_DIR", "TMPDIR"):
        monkeypatch.setenv(name, str(tmp_path))


def fetch_overview(path):
    """Fetch the overview. This blocks, so call it in a thread."""
    connection = http.client.HTTPConnection("localhost")
    connection.sock = sockets.connect(path)
    connection.sock.settimeout(10)
    try:
        connection.request("GET", "/api/v1/overview")
        return json.load(connection.getresponse())
    finally:
        connection.close()


def test_socket_serves_requests_and_is_removed_on_exit(registry):

    async def main():
        async with serving_status(opkit.Operator(registry=registry)):
            (path,) = await asyncio.to_thread(sockets.live_sockets)
            for _ in range(2):
                found = await asyncio.to_thread(fetch_overview, path)
                assert found["operator"]["phase"] == "starting"
        assert not path.exists()

    asyncio.run(main())


def test_aiohttp_is_not_imported_without_a_request():
    script = textwrap.dedent("""
        import asyncio, sys, opkit
        from opkit._endpoints.status.local_socket import serving_status

        @opkit.reconcile("v1", "pods")
        def reconcile(): pass

        async def main():
            async with serving_status(opkit.Operator()):
                await asyncio.sleep(0)
            print("aiohttp" in sys.modules)

        asyncio.run(main())
    """)
    result = subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True)
    assert result.stdout == "False\n"


def test_failure_to_create_the_socket_is_only_logged_at_debug_level(registry, monkeypatch, caplog):
    monkeypatch.delenv("XDG_RUNTIME_DIR")
    monkeypatch.setenv("TMPDIR", "/proc/nowhere")

    async def main():
        async with serving_status(opkit.Operator(registry=registry)):
            pass

    with caplog.at_level(logging.DEBUG, "opkit"):
        asyncio.run(main())
    assert [record.levelname for record in caplog.records] == ["DEBUG"]
