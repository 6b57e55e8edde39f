"""Test fabric8 and the Java Operator SDK against the embedded server."""

import subprocess

import pytest

from opkit._apiserver.http import watches
from tests.support.client import eventually

from . import programs
from .test_python import SHOPS, shop

MAPS = "/api/v1/namespaces/default/configmaps"


@pytest.fixture(scope="session")
def clients():
    return programs.java_clients()


def test_fabric8_websocket_watch_sees_each_write_once(clients, environment, monkeypatch):
    opened, real = [], watches.WebSocketTransport.open

    async def open(self, request):
        opened.append(request.path)
        await real(self, request)

    monkeypatch.setattr(watches.WebSocketTransport, "open", open)
    done = subprocess.run([*clients, "client"], env=environment, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
    assert opened


def test_java_operator_sdk_reconciles_and_cleans_up(clients, api, environment, tmp_path):
    log = tmp_path / "log"
    with log.open("w") as output:
        operator = subprocess.Popen(
            [*clients, "operator"], env=environment, stdin=subprocess.PIPE, stdout=output, stderr=output
        )
    try:
        api.post(SHOPS, shop("a")).ok(201)
        eventually(lambda: api.get(f"{SHOPS}/a").ok().get("status") == {"size": 1}, 60)
        # The status must change too: JOSDK misses a deletion that arrives while it writes an unchanged status.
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
