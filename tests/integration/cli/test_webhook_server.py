"""Test `opkit run --webhook` with replicas, several processes and signals."""

import base64
import contextlib
import os
import signal
import socket
import time

import pytest
from prometheus_client.parser import text_string_to_metric_families

from opkit.testing import EmbeddedCluster
from tests.support.client import Api, eventually
from tests.support.webhook_process import AUTO, WebhookProcess

PATH = "/validate/check.example.com"
WEBHOOKS = """
import os, time
import opkit

@opkit.startup()
def configure(settings):
    election = settings.leader_election
    election.lease_duration, election.renew_deadline, election.retry_period = 5, 4, 1
    while os.path.exists("hold"):
        time.sleep(0.05)

@opkit.validate("v1", "configmaps", name="check.example.com")
def check(warn):
    warn(str(os.getpid()))
"""
CONTROLLER = """
@opkit.reconcile("v1", "configmaps")
def reconcile(): ...
"""
FILES = ("--webhook-certs", "certs")


@pytest.fixture
def server():
    with EmbeddedCluster() as server:
        yield server


@pytest.fixture
def api(server):
    with contextlib.closing(Api(server.url, server.token)) as api:
        leases = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
        api.post(leases, {"metadata": {"name": "op"}, "spec": {}}).ok(201)
        yield api


@pytest.fixture
def ca_file(tmp_path, write_pair):
    write_pair(tmp_path / "certs")
    return tmp_path / "certs" / "tls.crt"


def generated_ca(api, folder):
    data = api.get("/api/v1/namespaces/default/secrets/hook").ok()["data"]
    (folder / "ca.crt").write_bytes(base64.b64decode(data["ca.crt"]))
    return folder / "ca.crt"


def pid_of(replica, ca_file):
    return int(replica.review(PATH, ca_file)[1]["warnings"][0])


@pytest.mark.parametrize(
    ("mode", "handlers", "phase"),
    [("single", WEBHOOKS + CONTROLLER, "standby"), ("single", WEBHOOKS, "standby"), ("sharded", WEBHOOKS, "ready")],
    ids=["standby", "only webhooks", "only webhooks, sharded"],
)
@pytest.mark.full(keep=1)
def test_every_replica_serves(tmp_path, server, api, mode, handlers, phase):
    (tmp_path / "handlers.py").write_text(handlers)
    options = (*AUTO, "--leader-election", mode, "--lease", "op")
    with WebhookProcess(tmp_path, server.kubeconfig, *options) as first:
        first.wait_for("ready")  # it has written the Secret before joining the election
        with WebhookProcess(tmp_path, server.kubeconfig, *options) as second:
            second.wait_for(phase)
            for replica in (first, second):
                assert pid_of(replica, generated_ca(api, tmp_path)) == replica.process.pid


def test_readiness_follows_the_listener_and_not_the_caches(tmp_path, server, ca_file):
    (tmp_path / "handlers.py").write_text(WEBHOOKS + CONTROLLER)
    (tmp_path / "hold").touch()
    unreachable = tmp_path / "kubeconfig"
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{closed.getsockname()[1]}"
        unreachable.write_text(server.kubeconfig.read_text().replace(server.url, url))
        with WebhookProcess(tmp_path, unreachable, *FILES) as replica:
            replica.wait_for("starting", ready=False)
            (tmp_path / "hold").unlink()
            assert replica.wait_for("listing")["webhooks"]
            headers, response = replica.review(PATH, ca_file)
            assert response["allowed"] and "Connection" not in headers

            idle = Api(replica.url, "", ca_file)
            assert idle.get(PATH).status == 405
            signalled = time.monotonic()
            replica.process.terminate()
            replica.wait_for("stopping", ready=False)
            headers, response = replica.review(PATH, ca_file)
            assert response["allowed"] and headers["Connection"] == "close"
            with contextlib.closing(idle):  # an open connection must not prevent the exit
                assert replica.process.wait(25) == 0
            assert time.monotonic() - signalled >= 5


@pytest.mark.full
def test_readiness_names_a_certificate_problem(tmp_path, server, api):
    (tmp_path / "handlers.py").write_text(WEBHOOKS)
    api.post("/api/v1/namespaces/default/secrets", {"metadata": {"name": "hook"}, "data": {"a": "Yg=="}}).ok(201)
    with WebhookProcess(tmp_path, server.kubeconfig, *AUTO) as replica:
        eventually(lambda: "that opkit does not manage" in replica.wait_for("starting", ready=False)["reason"])
        replica.process.terminate()
        assert replica.process.wait(60) == 0


@pytest.mark.full
def test_processes_share_the_port_and_serve_while_one_restarts(tmp_path, server, api):
    (tmp_path / "handlers.py").write_text(WEBHOOKS)
    options = (*AUTO, "--processes", "2", "--lease", "op")
    with WebhookProcess(tmp_path, server.kubeconfig, *options) as replica:
        replica.wait_for("ready")
        ca_file = generated_ca(api, tmp_path)
        first = pid_of(replica, ca_file)
        os.kill(first, signal.SIGSTOP)
        try:
            second = pid_of(replica, ca_file)
        finally:
            os.kill(first, signal.SIGCONT)
        assert second != first
        (family,) = (
            one
            for one in text_string_to_metric_families(replica.get("/metrics").text)
            if one.name == "controller_runtime_webhook_requests"
        )
        assert {one.labels["process"]: one.value for one in family.samples if one.value} == {"1": 1, "2": 1}

        (tmp_path / "hold").touch()
        os.kill(first, signal.SIGKILL)
        eventually(lambda: "startup handlers" in replica.get("/readyz").ok(200)["reason"], 60)
        assert {pid_of(replica, ca_file) for _ in range(10)} == {second}
        (tmp_path / "hold").unlink()
        eventually(lambda: replica.log.count("Serving webhooks") == 3)


@pytest.mark.parametrize("options", [(), ("--processes", "2", "--lease", "op")], ids=["one", "processes"])
@pytest.mark.full
def test_port_in_use_and_missing_files_are_reported_once(tmp_path, server, write_pair, options):
    (tmp_path / "handlers.py").write_text(WEBHOOKS)
    with WebhookProcess(tmp_path, server.kubeconfig, *FILES, *options) as replica:
        assert replica.process.wait(60) == 1
        assert replica.log.count(f"Error: cannot load tls.crt and tls.key from {tmp_path / 'certs'}") == 1
    write_pair(tmp_path / "certs")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        with WebhookProcess(tmp_path, server.kubeconfig, *FILES, *options, port=port) as replica:
            assert replica.process.wait(60) == 1
            assert replica.log.count(f"Error: cannot serve webhooks at 127.0.0.1:{port}: Address already in use") == 1
