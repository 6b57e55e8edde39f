"""An operator's state for the same user, without any option."""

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
    """No operator but those of the test is found."""
    for name in ("XDG_RUNTIME_DIR", "TMPDIR"):
        monkeypatch.setenv(name, str(tmp_path))


def ask(path):
    """The overview, from another thread."""
    connection = http.client.HTTPConnection("localhost")
    connection.sock = sockets.connect(path)
    connection.sock.settimeout(10)
    try:
        connection.request("GET", "/api/v1/overview")
        return json.load(connection.getresponse())
    finally:
        connection.close()


def test_it_answers_while_the_operator_runs(registry):
    """Also the second one who asks; and nothing is left of it at the end."""

    async def main():
        async with serving_status(opkit.Operator(registry=registry)):
            (path,) = await asyncio.to_thread(sockets.live_sockets)
            for _ in range(2):
                found = await asyncio.to_thread(ask, path)
                assert found["operator"]["phase"] == "starting"
        assert not path.exists()

    asyncio.run(main())


def test_nobody_asks_and_no_server_is_loaded():
    """It costs a socket, and nothing else."""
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


def test_an_operator_goes_on_without_it(registry, monkeypatch, caplog):
    """Where there can't be a socket, that is worth one line for those who look for it."""
    monkeypatch.delenv("XDG_RUNTIME_DIR")
    monkeypatch.setenv("TMPDIR", "/proc/nowhere")

    async def main():
        async with serving_status(opkit.Operator(registry=registry)):
            pass

    with caplog.at_level(logging.DEBUG, "opkit"):
        asyncio.run(main())
    assert [record.levelname for record in caplog.records] == ["DEBUG"]
