"""Test that the RBAC rules of `opkit generate` suffice for hosted kopf handlers."""

import json
import re
import shutil
import subprocess
import sys

import pytest
import yaml

from opkit.testing import KubeServer
from tests.support.client import eventually
from tests.support.internals import permissive_crd

from .audit import Audit, refused, verbs
from .installation import SAMPLES, Installed, Site, at_work

pytestmark = pytest.mark.full

HANDLERS = """
import kopf

@kopf.index("v1", "configmaps")
def names(name, **_):
    return name

@kopf.on.create("shops")
@kopf.on.create("zones")
def create(body, **_):
    kopf.info(body, reason="Created", message="done")
    return "done"

@kopf.on.delete("shops")
@kopf.on.delete("zones")
def delete(**_): ...
"""

UNSCANNED = """
import kopf

@kopf.on.startup()
def configure(settings, **_):
    settings.scanning.disabled = True

@kopf.on.create("v1", "secrets")
def create(name, logger, **_):
    logger.info("handled %s", name)
"""


@pytest.fixture(scope="module")
def site(kube_assets, tmp_path_factory):
    audit = Audit(tmp_path_factory.mktemp("audit"))
    with KubeServer(options=audit.options) as server:
        yield Site(server, audit)


@pytest.mark.parametrize("options", [("--name", "wide"), ("--name", "narrow", "-n", "default", "--lease", "narrow")])
def test_kopf_works_with_the_generated_rbac(site, tmp_path, options):
    project = tmp_path / "project"
    project.mkdir()
    crds = [permissive_crd("shops", "Shop", "example.com"), permissive_crd("zones", "Zone", "example.com")]
    crds[1]["spec"]["scope"] = "Cluster"
    (project / "handlers.py").write_text(HANDLERS)
    (project / "crd.yaml").write_text(yaml.safe_dump_all(crds))
    site.kubectl("apply", "-f", project / "crd.yaml")
    site.kubectl("wait", "--for=condition=Established", "-f", project / "crd.yaml")
    objects = yaml.safe_dump_all(
        {"apiVersion": "example.com/v1", "kind": kind, "metadata": {"name": options[1]}} for kind in ("Shop", "Zone")
    )
    site.kubectl("apply", "-f", "-", text=objects)

    installed = Installed(site, project, *options)
    # In a pod, the credentials' default namespace is the operator's.
    kubeconfig = site.account(installed.namespace, installed.name, tmp_path)
    config = yaml.safe_load(kubeconfig.read_text())
    config["contexts"][0]["context"]["namespace"] = installed.namespace
    kubeconfig.write_text(yaml.safe_dump(config))
    with at_work(installed.deployment, project, kubeconfig, tmp_path / "log"):
        statuses = ("get", "shops,zones", "-o", "jsonpath={.items[*].status.create}")
        eventually(lambda: site.kubectl(*statuses) == "done done", 40)
        assert "warn" not in (tmp_path / "log").read_text().lower()
        events = ("get", "events", "-A", "--field-selector", f"involvedObject.name={options[1]}", "-o")
        eventually(lambda: {"Shop", "Zone"} <= set(site.kubectl(*events, "jsonpath={..involvedObject.kind}").split()))
        site.kubectl("delete", "-f", "-", "--timeout=20s", text=objects)
    # Without a Lease, opkit looks for kopf's peering object, and takes a 403 to mean that kopf would not peer.
    assert [one for one in refused(installed.requests) if "kopfpeerings" not in one[1]] == []
    assert "patch" in verbs(installed.requests)["example.com", "shops/status"]


def test_without_scanning_kopf_needs_no_cluster_role(site, tmp_path):
    project = tmp_path / "project"
    project.mkdir()
    (project / "handlers.py").write_text(UNSCANNED)
    site.kubectl("create", "secret", "generic", "plain")
    installed = Installed(site, project, "-n", "default")
    site.kubectl("delete", "clusterrolebinding", installed.name)
    with installed.at_work(tmp_path):
        eventually(lambda: "handled plain" in (tmp_path / "log").read_text(), 30)


def test_the_sample_works_with_only_the_rbac_that_its_tests_recorded(site, tmp_path):
    """Its background task, which is started once per process, also works again after a lost Lease."""
    project = shutil.copytree(SAMPLES / "from_kopf", tmp_path / "project")
    handlers, used = project / "kopf_handlers.py", tmp_path / "used.json"
    command = [sys.executable, "-m", "pytest", "-k", "kopf_handlers", "--opkit-rbac", used]
    subprocess.run(command, cwd=project, check=True, timeout=300)
    handlers.write_text(re.sub(r"\b60\b", "1", handlers.read_text()))
    site.define("from_kopf")
    site.kubectl("apply", "-f", project / "manifests")
    options = ("--name", "sites", "--lease", "sites", "--crds", project / "deploy", "--observed", used)
    installed = Installed(site, handlers, *options)
    installed.folder = project

    def get(resource, path):
        return site.kubectl("get", resource, "--ignore-not-found", "-o", f"jsonpath={{{path}}}")

    def repairs_the_annotation():
        site.kubectl("annotate", "website/shop", "example.com/pages=wrong", "--overwrite")
        eventually(lambda: get("website/shop", r".metadata.annotations.example\.com/pages") == "opening-hours", 30)

    with installed.at_work(tmp_path, status=1) as process:
        eventually(lambda: "- opening-hours" in get("configmap/shop-index", ".data.text"), 40)
        repairs_the_annotation()
        site.kubectl("delete", "configmap/shop-index")
        eventually(lambda: "# The shop" in get("configmap/shop-index", ".data.text"), 30)
        stolen = json.dumps({"spec": {"holderIdentity": "other", "leaseDurationSeconds": 3}})
        site.kubectl("patch", "lease/sites", "-n", installed.namespace, "--type=merge", "-p", stolen)
        process.wait(60)
        assert "have not started these tasks again" in (tmp_path / "log").read_text()
    with installed.at_work(tmp_path):
        repairs_the_annotation()
        site.kubectl("patch", "website/shop", "--type=merge", "-p", '{"spec": {"host": "new.example.com"}}')
        eventually(lambda: get("configmap/hosts", ".data") == '{"new.example.com":"shop"}', 30)
        site.kubectl("delete", "website/shop", "--timeout=30s")
        assert get("configmap/hosts", ".data") == ""
    assert refused(installed.requests) == []
