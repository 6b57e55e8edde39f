"""Test that every endpoint responds in every mode of `opkit run`."""

import contextlib
import json
import os
import subprocess
import sys
import urllib.error
import urllib.request

import pytest

from opkit.testing import EmbeddedCluster
from tests.support.client import eventually
from tests.support.internals import free_port
from tests.support.tokens import replace_token

HANDLERS = """
import datetime, os
import opkit

@opkit.startup()
def configure(settings):
    election = settings.leader_election
    election.lease_duration, election.renew_deadline, election.retry_period = 5, 4, 1
    election.cache_all_shards = "COLD" not in os.environ

@opkit.reconcile("v1", "configmaps")
async def reconcile(): ...

@opkit.probe()
def now():
    return datetime.datetime.now()
"""
TOKEN = "0123456789abcdef0123456789abcdef"
OBJECTS = [
    {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "one"}},
    {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "op"}, "spec": {}},
]
SINGLE, SHARDED = (["--leader-election", mode, "--lease", "op"] for mode in ("single", "sharded"))
NO_NAMESPACE = ["--lease-namespace", "missing"]

# The options of each replica, and the phase that it reaches.
MODES = {
    "plain": [([], "ready")],
    "leader and standby": [(SINGLE, "ready"), (SINGLE, "standby")],
    "sharded": [(SHARDED, "ready"), (SHARDED, "ready")],
    "sharded cold": [(SHARDED, "ready"), (SHARDED, "ready")],
    "processes": [(["--processes", "2", "--lease", "op"], "ready")],
    "no Lease namespace": [([*SHARDED, *NO_NAMESPACE], "cut off")],
    "processes without a Lease namespace": [(["--processes", "2", "--lease", "op", *NO_NAMESPACE], "cut off")],
    "queue unreachable": [
        (["--role", role, "--queue", "redis://127.0.0.1:1"], "cut off") for role in ("watch", "work")
    ],
    "API server unreachable": [(["--kubeconfig", "unreachable"], "listing")],
}


def request(address, path, method="GET", token=TOKEN):
    sent = urllib.request.Request(f"http://{address}{path}", None, {"Authorization": f"Bearer {token}"}, method=method)
    try:
        response = urllib.request.urlopen(sent, timeout=20)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return response.status, response.readline() if path.endswith("stream") else response.read()


def phase_of(address):
    with contextlib.suppress(OSError):
        return json.loads(request(address, "/readyz")[1])["phase"]


@contextlib.contextmanager
def replica(folder, environment, options):
    address, log = f"127.0.0.1:{free_port()}", folder / f"log-{free_port()}"
    listeners = ["--liveness", f"http://{address}/healthz", "--metrics", address, "--ui", address]
    command = [sys.executable, "-m", "opkit", "run", "-A", *listeners, "--trigger", address, "--trigger-token", "token"]
    with log.open("wb") as file:
        process = subprocess.Popen(
            [*command, *options], cwd=folder, env={**environment, "POD_NAME": log.name}, stdout=file, stderr=file
        )
    try:
        yield address
    finally:
        process.terminate()
        process.wait(60)
        print(log.read_text())
    assert "Traceback" not in log.read_text()


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.full(keep=2)
def test_every_endpoint_responds(tmp_path, mode):
    (tmp_path / "handlers.py").write_text(HANDLERS)
    (tmp_path / "token").write_text(TOKEN)
    (tmp_path / "objects.json").write_text("\n".join(map(json.dumps, OBJECTS)))
    with EmbeddedCluster([tmp_path / "objects.json"]) as server, contextlib.ExitStack() as stack:
        (tmp_path / "unreachable").write_text(server.kubeconfig.read_text().replace(server.url, "http://127.0.0.1:1"))
        environment = {**os.environ, "KUBECONFIG": str(server.kubeconfig), **({"COLD": "1"} if "cold" in mode else {})}
        replicas = []
        for options, phase in MODES[mode]:
            address = stack.enter_context(replica(tmp_path, environment, options))
            eventually(lambda: phase_of(address) == phase, 60)  # noqa: B023
            replicas.append((address, phase, options))
        for address, phase, options in replicas:
            assert request(address, "/readyz")[0] == (200 if phase in ("ready", "standby") else 503)
            for path in ("overview", "objects", "failures", "stream", "plan"):
                assert request(address, f"/api/v1/{path}")[0] == 200, path
            for path in ("/", "/healthz", "/metrics"):
                assert request(address, path)[0] == 200, path
            is_cached = phase in ("ready", "standby") and "cold" not in mode
            explained = request(address, "/api/v1/objects/configmaps/default/one")[0]
            assert explained in ((200,) if is_cached else (200, 404))
            assert request(address, "/api/v1/objects/configmaps/default/missing")[0] == 404
            triggered = request(address, "/reconcile/configmaps/default/one", "POST")[0]
            assert triggered in ((404,) if "work" in options else (202, 503))


@pytest.mark.parametrize("mode", ["processes", pytest.param("leader and standby", marks=pytest.mark.full)])
def test_the_metrics_token_protects_only_the_metrics(tmp_path, mode):
    (tmp_path / "handlers.py").write_text(HANDLERS)
    (tmp_path / "token").write_text(TOKEN)
    (tmp_path / "objects.json").write_text("\n".join(map(json.dumps, OBJECTS)))
    with EmbeddedCluster([tmp_path / "objects.json"]) as server, contextlib.ExitStack() as stack:
        environment = {**os.environ, "KUBECONFIG": str(server.kubeconfig)}
        for options, phase in MODES[mode]:
            (tmp_path / "scraper").write_text("another token")
            address = stack.enter_context(replica(tmp_path, environment, [*options, "--metrics-token=scraper"]))
            eventually(lambda: phase_of(address) == phase, 60)  # noqa: B023
            assert [request(address, path)[0] for path in ("/metrics", "/healthz", "/readyz")] == [401, 200, 200]
            (tmp_path / "scraper").write_text(TOKEN)
            assert b"opkit_" in request(address, "/metrics")[1]


@pytest.mark.parametrize("mode", ["plain", "processes"])
def test_only_the_current_token_in_the_file_triggers_a_reconcile(tmp_path, mode):
    (tmp_path / "handlers.py").write_text(HANDLERS)
    (tmp_path / "objects.json").write_text("\n".join(map(json.dumps, OBJECTS)))
    file = tmp_path / "token"
    replace_token(file, "old")
    ((options, _),) = MODES[mode]

    def trigger(token):
        return request(address, "/reconcile/configmaps/default/one", "POST", token)[0]

    with (
        EmbeddedCluster([tmp_path / "objects.json"]) as server,
        replica(tmp_path, {**os.environ, "KUBECONFIG": str(server.kubeconfig)}, options) as address,
    ):
        eventually(lambda: phase_of(address) == "ready" and trigger("old") == 202, 60)
        replace_token(file, "new")
        assert trigger("old") == 401
        eventually(lambda: trigger("new") == 202)  # 503 while the object's shard moves
        file.write_text("")
        assert (trigger("new"), trigger("")) == (500, 401)
        file.unlink()
        assert trigger("new") == 500
