"""Clients in Java work on the embedded server unmodified: fabric8, whose watches are WebSockets, and JOSDK."""

import subprocess

import pytest

from opkit._apiserver.http import transports
from tests.support.client import eventually

from . import programs
from .test_python import SHOPS, shop

MAPS = "/api/v1/namespaces/default/configmaps"


@pytest.fixture(scope="session")
def clients():
    return programs.java_clients()


def test_fabric8(clients, environment, monkeypatch):
    """Whatever the client does, its watch hears of it, once, over a WebSocket."""
    opened, real = [], transports.Messages.open

    async def open(self, request):
        opened.append(request.path)
        await real(self, request)

    monkeypatch.setattr(transports.Messages, "open", open)
    done = subprocess.run([*clients, "client"], env=environment, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
    assert opened


def test_java_operator_sdk(clients, api, environment, tmp_path):
    """An operator applies objects from the server's side, writes statuses, and lets objects go."""
    log = tmp_path / "log"
    with log.open("w") as output:
        operator = subprocess.Popen(
            [*clients, "operator"], env=environment, stdin=subprocess.PIPE, stdout=output, stderr=output
        )
    try:
        api.post(SHOPS, shop("a")).ok(201)
        eventually(lambda: api.get(f"{SHOPS}/a").ok().get("status") == {"size": 1}, 60)
        # The status has to change with it: JOSDK loses a deletion that comes while it writes a status that is there.
        api.patch(f"{SHOPS}/a", {"spec": {"size": 2, "color": "red"}}).ok()
        eventually(lambda: api.get(f"{SHOPS}/a").ok()["status"] == {"size": 2}, 30)
        assert api.get(f"{MAPS}/a").ok()["data"] == {"color": "red"}
        api.delete(f"{SHOPS}/a").ok()
        eventually(lambda: {api.get(f"{path}/a").status for path in (SHOPS, MAPS)} == {404}, 30)
        operator.communicate(b"done\n", timeout=30)
        assert operator.returncode == 0
    finally:
        operator.kill()
        operator.communicate()
        print(log.read_text())
