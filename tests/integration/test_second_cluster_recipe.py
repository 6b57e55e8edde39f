"""Run the manual's program that watches a second cluster."""

import contextlib
import os
import subprocess
import sys

import pytest

from opkit.testing._crds import permissive_crd
from opkit.testing._embedded import EmbeddedCluster
from tests.support import ROOT
from tests.support.client import Api, eventually
from tests.support.transcripts import File, steps

CONFIGMAPS = "/api/v1/namespaces/default/configmaps"
WEBAPPS = "/apis/example.com/v1/namespaces/default/webapps"


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


def start_cluster(stack):
    cluster = stack.enter_context(EmbeddedCluster())
    api = stack.enter_context(contextlib.closing(Api(cluster.url, cluster.token)))
    return str(cluster.kubeconfig), api


def share(remote, name, color):
    metadata = {"name": name, "labels": {"example.com/shared": "true"}}
    remote.post(CONFIGMAPS, {"metadata": metadata, "data": {"color": color}}).ok()


def test_a_remote_change_reconciles_the_local_object(tmp_path, stack):
    local_kubeconfig, local = start_cluster(stack)
    remote_kubeconfig, remote = start_cluster(stack)
    crd = permissive_crd("webapps", "WebApp", "example.com")
    local.post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", crd).ok()
    for name in ("shop", "blog"):
        local.post(WEBAPPS, {"apiVersion": "example.com/v1", "kind": "WebApp", "metadata": {"name": name}}).ok()
    share(remote, "shop", "red")
    share(remote, "blog", "white")
    (program,) = [step for step in steps(ROOT / "docs/guides/recipes.md") if isinstance(step, File)]
    (tmp_path / "main.py").write_text(program.text)
    variables = {**os.environ, "KUBECONFIG": local_kubeconfig, "REMOTE_KUBECONFIG": remote_kubeconfig}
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
