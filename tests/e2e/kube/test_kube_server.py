"""Test starting, restarting and cleaning up `KubeServer`."""

import contextlib
import re
import shutil
import socket
import stat
import subprocess
import sys
import time
from pathlib import Path

import pytest

from opkit.testing import KubeServer, KubeServerError
from tests.support.client import Api, eventually

pytestmark = pytest.mark.full


def kubectl(server, *args):
    command = ["kubectl", "--kubeconfig", server.kubeconfig, *args]
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout


def test_kubeconfig_is_private_and_works(kube):
    assert stat.S_IMODE(kube.kubeconfig.stat().st_mode) == 0o600
    assert "kube-system" in kubectl(kube, "get", "namespaces")


def test_restart_and_compaction_keep_the_address_and_objects(kube_assets):
    with KubeServer() as server:
        kubectl(server, "create", "namespace", "kept")
        url = server.url
        server.compact()
        server.compact()
        server.restart()
        assert server.url == url
        assert "kept" in kubectl(server, "get", "namespaces")
        directory = server.directory
    assert not directory.exists()


FOREVER = """
import sys
from opkit.testing._servers.kube import KubeServer
server = KubeServer()
server.start()
print(server.port, flush=True)
sys.stdin.read()
"""


def test_server_exits_when_its_parent_is_killed(kube_assets):
    command = [sys.executable, "-c", FOREVER]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        port = int(process.stdout.readline())
        process.kill()
    for _ in range(200):
        with socket.socket() as client:
            if client.connect_ex(("127.0.0.1", port)):
                return
        time.sleep(0.1)
    raise AssertionError("the server is still there")


def test_missing_binaries_are_named(tmp_path):
    with pytest.raises(KubeServerError, match="etcd"):
        KubeServer(tmp_path)


def test_exit_during_startup_is_reported_and_cleaned_up(tmp_path):
    shutil.copy("/bin/false", tmp_path / "etcd")
    shutil.copy("/bin/false", tmp_path / "kube-apiserver")
    server = KubeServer(tmp_path)
    with pytest.raises(KubeServerError, match="exited during startup"):
        server.start()
    assert not server.kubeconfig.exists()
    assert server.directory == Path()


def test_a_startup_failure_ends_with_the_programs_own_message(tmp_path):
    for name in ("etcd", "kube-apiserver"):
        (tmp_path / name).write_text("#!/bin/sh\nsleep 0.2\necho 'no space left' >&2\nexit 1\n")
        (tmp_path / name).chmod(0o755)
    with pytest.raises(KubeServerError) as raised:
        KubeServer(tmp_path).start()
    assert str(raised.value).rstrip().endswith("no space left")


def test_a_webhooks_service_is_not_called_at_its_cluster_ip(own_server):
    webhook = {
        "name": "check.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "clientConfig": {"service": {"namespace": "default", "name": "hook"}},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"]}],
    }
    kubectl(own_server, "create", "service", "clusterip", "hook", "--tcp=443")
    with contextlib.closing(Api(own_server.url, own_server.token, own_server.certificate)) as api:
        configuration = {"metadata": {"name": "hook"}, "webhooks": [webhook]}
        api.post("/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations", configuration).ok(201)
        secret = {"metadata": {"generateName": "a"}}
        message = eventually(lambda: api.post("/api/v1/namespaces/default/secrets", secret).body.get("message"))
    assert re.search('no endpoints available for service "hook"|endpoints "hook" not found', message)
