"""Test that `--embedded` and `opkit dev` never connect to another cluster."""

import os
import select
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from opkit._apiserver.http.server import write_kubeconfig
from tests.support.client import eventually

HANDLERS = """
import os, pathlib, opkit

def use_own_client(): ...

{setup}

@opkit.reconcile("v1", "namespaces")
def reconcile():
    use_own_client()
    pathlib.Path("reconciled").touch()
"""

SETUPS = {
    "login-handler": """
import kopf
os.environ["KUBECONFIG"] = "other"

@opkit.login()
def login():
    return kopf.ConnectionInfo(server=os.environ["OTHER"])
""",
    "service-account": """
from opkit._client.auth import logins
logins.SERVICE_ACCOUNT, logins._SERVICE = pathlib.Path.cwd(), os.environ["OTHER"]
""",
    "own-client": """
from kubernetes import client, config
try:
    config.incluster_config.InClusterConfigLoader("token", "token").load_and_set()
except config.ConfigException:
    config.load_kube_config()

def use_own_client():
    client.CoreV1Api().list_namespace(_request_timeout=5)
""",
}

FREE_LEASE = Path(__file__).with_name("free_lease.yaml")

COMMANDS = {
    "run": ["run", "--embedded"],
    "processes": ["run", "--embedded", "--processes", "2", "--lease", "test", "--apply", str(FREE_LEASE)],
    "dev": ["dev", "--no-browser"],
}


@pytest.mark.parametrize("setup", SETUPS)
@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.full(keep=3)
def test_only_the_embedded_server_is_contacted(tmp_path, capfd, command, setup):
    (tmp_path / "handlers.py").write_text(HANDLERS.format(setup=SETUPS[setup]))
    (tmp_path / "token").write_text("token")
    with socket.create_server(("127.0.0.1", 0)) as other:
        host, port = other.getsockname()
        url = f"http://{host}:{port}"
        environment = {
            **os.environ,
            "OTHER": url,
            "KUBECONFIG": str(write_kubeconfig(tmp_path / "other", url, "token")),
            "KUBERNETES_SERVICE_HOST": host,
            "KUBERNETES_SERVICE_PORT": str(port),
        }

        def is_contacted():
            return bool(select.select([other], [], [], 0)[0])

        arguments = [sys.executable, "-m", "opkit", *COMMANDS[command], "handlers.py"]
        with subprocess.Popen(arguments, cwd=tmp_path, env=environment) as process:
            try:
                eventually(lambda: (tmp_path / "reconciled").exists() or is_contacted() or process.poll(), 60)
            finally:
                process.terminate()
        assert not is_contacted()
        assert (tmp_path / "reconciled").exists()
    assert ("changed KUBECONFIG" in capfd.readouterr().err) == (setup == "login-handler")
