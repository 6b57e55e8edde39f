"""Install CRDs with pod templates on a real API server, with the commands that `opkit generate` prints and Helm."""

import json
import re
import subprocess
import sys

import pytest

from tests.e2e import requirements
from tests.support.client import eventually

from .installation import Site

pytest.importorskip("kubernetes", minversion="37")

HANDLERS = """
import opkit
from kubernetes.client import V1PodTemplateSpec
from pydantic import create_model

Spec = create_model("Spec", **{{f"pod{{index}}": (V1PodTemplateSpec | None, None) for index in range({templates})}})

@opkit.resource("{plural}.v1.large.opkit.dev", kind="{plural}".title()[:-1])
class Resource(opkit.Object):
    spec: Spec

@opkit.reconcile(Resource)
def reconcile(): ...
"""

CONTAINER = {"name": "db", "resources": {"limits": {"cpu": 2}}, "env": [{"name": "A"}, {"name": "A"}]}
TEMPLATE = {"metadata": {"labels": {"app": "db"}}, "spec": {"containers": [CONTAINER]}}


def generate(folder, plural, templates, *words):
    """Generate in a project whose spec has that many pod templates, and return the messages."""
    (folder / "handlers.py").write_text(HANDLERS.format(plural=plural, templates=templates))
    (folder / "Dockerfile").touch()
    command = [sys.executable, "-m", "opkit", "generate", *words, "--name", plural]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    return done.stderr


def stored_spec(site, plural, spec):
    # `kubectl wait` fails while a new CRD has no conditions.
    crd = f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{plural}.large.opkit.dev"
    eventually(lambda: "InitialNamesAccepted" in site.kubectl("get", "--raw", crd), 30)
    body = {"apiVersion": "large.opkit.dev/v1", "kind": plural.title()[:-1], "metadata": {"name": "a"}, "spec": spec}
    path = f"/apis/large.opkit.dev/v1/namespaces/default/{plural}"
    return json.loads(site.kubectl("create", "--raw", path, "-f", "-", text=json.dumps(body)))["spec"]


@pytest.mark.full
@pytest.mark.smoke
def test_a_crd_that_outgrows_a_plain_apply_is_upgraded_with_the_printed_command(kube, tmp_path, monkeypatch):
    site = Site(kube)
    monkeypatch.chdir(tmp_path)
    for templates, is_server_side in ((1, False), (5, True)):
        messages = generate(tmp_path, "growers", templates, "--out", "config")
        words = re.search(r"outlast the operator: kubectl (.*)", messages)[1].split()
        assert ("--server-side" in words) is is_server_side
        site.kubectl(*words)
        if not is_server_side:
            assert stored_spec(site, "growers", {"pod0": TEMPLATE}) == {"pod0": TEMPLATE}
    crd = json.loads(site.kubectl("get", "crd/growers.large.opkit.dev", "-o", "json"))
    assert "pod4" in crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]
    site.kubectl("delete", "-f", "config/crds")


@pytest.mark.full
@pytest.mark.parametrize(("program", "plural"), [("helm", "charts"), ("helm3", "oldcharts")])
def test_helm_installs_and_upgrades_a_large_crd(kube, tmp_path, program, plural):
    site = Site(kube)
    helm = [requirements.helm(program), "--kubeconfig", kube.kubeconfig]
    for templates in (1, 5):
        assert "Helm can't" not in generate(tmp_path, plural, templates, "helm", "--out", "chart")
        subprocess.run([*helm, "upgrade", "--install", plural, tmp_path / "chart"], check=True, timeout=120)
    assert stored_spec(site, plural, {"pod0": TEMPLATE}) == {"pod0": TEMPLATE}
    assert "pod4" in site.kubectl("get", f"crd/{plural}.large.opkit.dev", "-o", "json")
    subprocess.run([*helm, "uninstall", plural], check=True, timeout=120)
    site.kubectl("delete", f"crd/{plural}.large.opkit.dev")
