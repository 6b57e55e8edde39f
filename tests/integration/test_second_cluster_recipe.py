"""Run the manual's program that watches a second cluster."""

import contextlib
import os
import subprocess
import sys

import pytest

from opkit.testing import EmbeddedCluster
from tests.support import ROOT
from tests.support.client import Api, eventually
from tests.support.internals import permissive_crd
from tests.support.transcripts import File, steps

CONFIGMAPS = "/api/v1/namespaces/default/configmaps"
WEBAPPS = "/apis/example.com/v1/namespaces/default/webapps"
LOGIN_HANDLER = """
@opkit.login(registry=remote_registry)
def log_in():
    import kopf

    return kopf.ConnectionInfo(server=os.environ["REMOTE_URL"], token=os.environ["REMOTE_TOKEN"])


"""


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


def start_cluster(stack):
    cluster = stack.enter_context(EmbeddedCluster())
    api = stack.enter_context(contextlib.closing(Api(cluster.url, cluster.token)))
    return cluster, api


def with_login_handler(program):
    program = program.replace(', kubeconfig=os.environ["REMOTE_KUBECONFIG"]', "")
    assert "REMOTE_KUBECONFIG" not in program
    return program.replace("local = opkit.Operator(", LOGIN_HANDLER + "local = opkit.Operator(")


def share(remote, name, color):
    metadata = {"name": name, "labels": {"example.com/shared": "true"}}
    remote.post(CONFIGMAPS, {"metadata": metadata, "data": {"color": color}}).ok()


@pytest.mark.parametrize("credentials", ["kubeconfig", pytest.param("login handler", marks=pytest.mark.full)])
def test_a_remote_change_reconciles_the_local_object(tmp_path, stack, credentials):
    local_cluster, local = start_cluster(stack)
    remote_cluster, remote = start_cluster(stack)
    crd = permissive_crd("webapps", "WebApp", "example.com")
    local.post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", crd).ok()
    for name in ("shop", "blog"):
        local.post(WEBAPPS, {"apiVersion": "example.com/v1", "kind": "WebApp", "metadata": {"name": name}}).ok()
    share(remote, "shop", "red")
    share(remote, "blog", "white")
    files = [step for step in steps(ROOT / "docs/guides/recipes.md") if isinstance(step, File)]
    (program,) = [file for file in files if file.name == "main.py"]
    source = program.text if credentials == "kubeconfig" else with_login_handler(program.text)
    (tmp_path / "main.py").write_text(source)
    variables = {
        **os.environ,
        "KUBECONFIG": str(local_cluster.kubeconfig),
        "REMOTE_KUBECONFIG": str(remote_cluster.kubeconfig),
        "REMOTE_URL": remote_cluster.url,
        "REMOTE_TOKEN": remote_cluster.token,
    }
    process = stack.enter_context(subprocess.Popen([sys.executable, "main.py"], cwd=tmp_path, env=variables))
    stack.callback(process.kill)

    def colors():
        return {item["metadata"]["name"]: item["data"].get("color") for item in local.get(CONFIGMAPS).ok()["items"]}

    eventually(lambda: colors().items() >= {("shop", "red"), ("blog", "white")}, 60)
    remote.delete(f"{CONFIGMAPS}/blog").ok()
    remote.patch(f"{CONFIGMAPS}/shop", {"data": {"color": "blue"}}).ok()
    eventually(lambda: colors()["shop"] == "blue")
    assert colors()["blog"] == "white"

    process.terminate()
    assert process.wait(30) == 0
