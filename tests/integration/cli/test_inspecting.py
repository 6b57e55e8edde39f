"""Test `opkit check`, `generate` and `rbac-check` with modules that create clients or print when they are imported."""

import json
import os
import socket
import subprocess
import sys

import pytest
import yaml

from opkit.testing import EmbeddedCluster

HANDLERS = "\nimport opkit\n@opkit.reconcile('v1', 'configmaps')\ndef keep(body): ...\n"


@pytest.fixture
def opkit(tmp_path):
    """Return a function that runs `opkit` on handlers that start with the given code, in an empty home directory."""

    def opkit(code, *words):
        (tmp_path / "handlers.py").write_text(code + HANDLERS)
        environment = {"PATH": os.environ["PATH"], "HOME": str(tmp_path)}
        command = [sys.executable, "-m", "opkit", *words]
        return subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=100)

    return opkit


@pytest.fixture
def untouched_cluster(tmp_path):
    """Write a default kubeconfig and return its URL. Fail if its server gets a connection or its exec plugin runs."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        url = f"http://127.0.0.1:{server.getsockname()[1]}"
        plugin = {"apiVersion": "client.authentication.k8s.io/v1", "command": "touch", "args": [str(tmp_path / "ran")]}
        config = {
            "current-context": "a",
            "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
            "clusters": [{"name": "a", "cluster": {"server": url}}],
            "users": [{"name": "a", "user": {"exec": plugin}}],
        }
        (tmp_path / ".kube").mkdir()
        (tmp_path / ".kube/config").write_text(yaml.safe_dump(config))
        yield url
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.accept()
    assert not (tmp_path / "ran").exists()


CLIENTS = {
    "kubernetes": """
from kubernetes import client, config, dynamic
config.load_incluster_config()
config.load_config()
config.load_kube_config()
config.load_kube_config(".kube/config", context="production")
api = dynamic.DynamicClient(config.new_client_from_config())
""",
    "kubernetes_asyncio": """
import asyncio
from kubernetes_asyncio import config
config.load_incluster_config()
asyncio.run(config.load_kube_config())
asyncio.run(config.load_config())
""",
    "pykube": """
from pykube import HTTPClient, KubeConfig
for config in (KubeConfig.from_env(), KubeConfig.from_file(".kube/config"), KubeConfig.from_service_account()):
    api = HTTPClient(config)
""",
    "kr8s": "import kr8s\napi = kr8s.api()\nother = kr8s.api(kubeconfig='.kube/config', context='production')",
}

REQUESTS = {
    "kubernetes": "client.CoreV1Api(client.ApiClient(client.Configuration(host='URL'))).list_namespace()",
    "kubernetes_asyncio": "from kubernetes_asyncio import client\n"
    "async def read():\n"
    "    async with client.ApiClient() as api: await client.CoreV1Api(api).list_namespace()\n"
    "asyncio.run(read())",
    "pykube": "api.version",
    "kr8s": "list(api.get('pods'))",
}


def installed(library):
    if library == "kr8s":
        pytest.importorskip(library)
    return CLIENTS[library]


@pytest.mark.parametrize("library", CLIENTS)
@pytest.mark.full(keep=1)
def test_no_kubeconfig_is_needed(opkit, library):
    result = opkit(installed(library), "check")
    assert result.returncode == 0 and "keep" in result.stdout, result.stderr


@pytest.mark.parametrize("library", CLIENTS)
@pytest.mark.full(keep=2)
def test_a_request_is_refused_with_its_line_and_the_fix(opkit, untouched_cluster, library):
    result = opkit(f"{installed(library)}\n{REQUESTS[library].replace('URL', untouched_cluster)}", "generate")
    (line,) = result.stderr.splitlines()
    assert result.returncode == 1 and line.startswith("Error: handlers.py:") and "into a startup handler" in line


@pytest.mark.parametrize("reaction", ["continue", "raise SystemExit(1)"])
@pytest.mark.full(keep=1)
def test_a_module_that_retries_or_exits_gets_the_same_error(opkit, untouched_cluster, reaction):
    loop = f"while True:\n    try:\n        api.version\n    except Exception:\n        {reaction}"
    result = opkit(CLIENTS["pykube"] + loop, "check")
    assert result.returncode == 1 and "into a startup handler, in `api.version`" in result.stderr


def test_other_clients_and_exit_functions_reach_no_cluster_either(opkit, untouched_cluster):
    code = """
import atexit, os, urllib.request, yaml
def read():
    config = yaml.safe_load(open(os.environ.get("KUBECONFIG", ".kube/config")))
    urllib.request.urlopen(config["clusters"][0]["cluster"]["server"], timeout=5)
atexit.register(read)
"""
    result = opkit(code, "check")
    assert result.returncode == 0 and "this command contacts no cluster" in result.stderr


NOISE = """
import atexit, logging, os, subprocess, sys
print("noise 1")
os.write(1, b"noise 2\\n")
sys.__stdout__.write("noise 3\\n")
subprocess.run(["echo", "noise 4"])
logging.basicConfig(stream=sys.stdout)
logging.warning("noise 5")
atexit.register(print, "noise 6")
"""


@pytest.mark.parametrize("words", [("check", "-ojson"), ("generate", "-ojson")])
@pytest.mark.full(keep=1)
def test_what_a_module_prints_goes_to_stderr(opkit, words):
    result = opkit(NOISE, *words)
    assert json.loads(result.stdout) and result.stderr.count("noise") == 6


def test_rbac_check_needs_no_other_credentials_than_its_own(opkit):
    with EmbeddedCluster() as cluster:
        code = "import kubernetes\nprint('noise')\nkubernetes.config.load_incluster_config()"
        result = opkit(code, "rbac-check", "--kubeconfig", cluster.kubeconfig)
    assert (result.returncode, result.stdout) == (0, ""), result.stderr


def test_check_exits_without_an_error_message(opkit):
    done = opkit("", "check")
    assert (done.returncode, done.stderr) == (0, "")
