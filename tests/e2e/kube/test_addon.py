"""Run `samples/addon` with Helm and its generated RBAC."""

import os
import shutil
import subprocess

import pytest

import opkit
from opkit.testing import KubeServer
from tests.e2e import requirements
from tests.support.client import eventually

from .audit import Audit, refused
from .installation import OWNER_ENFORCEMENT, SAMPLES, Installed, Site, generate

pytestmark = pytest.mark.full

SAMPLE = SAMPLES / "addon"


@pytest.fixture
def site(kube_assets, tmp_path_factory):
    audit = Audit(tmp_path_factory.mktemp("audit"))
    with KubeServer(options=[*audit.options, OWNER_ENFORCEMENT]) as server:
        site = Site(server, audit)
        site.define("addon")
        yield site


def test_the_saved_crd_is_current(tmp_path):
    code = shutil.copytree(SAMPLE, tmp_path / SAMPLE.name, ignore=shutil.ignore_patterns("manifests"))
    assert generate("crd", code) == (SAMPLE / "manifests/crd.yaml").read_text()


def test_the_recorded_output_is_current():
    command = [requirements.helm(), "template", "site", SAMPLE / "chart", "--include-crds", "--set=title=Welcome"]
    output = subprocess.check_output([*command, "--kubeconfig", os.devnull], timeout=60)
    assert opkit.load_manifests(output) == opkit.load_manifests((SAMPLE / "helm_output.txt").read_bytes())


def test_the_sample_installs_and_prunes_its_chart(site, tmp_path, monkeypatch):
    def names(kinds):
        return site.kubectl("get", kinds, "-o", "name").split()

    monkeypatch.setenv("PATH", os.path.dirname(requirements.helm()), prepend=os.pathsep)
    site.kubectl("apply", "-f", SAMPLE / "manifests/addon.yaml")
    installed = Installed(site, SAMPLE)
    with installed.at_work(tmp_path):
        eventually(lambda: names("jobs") == ["job.batch/site-setup"], 60)
        assert names("pages,pods") == ["page.site.example.org/site"]
        site.kubectl("patch", "addon", "site", "--type=merge", "-p", '{"spec": {"title": null}}')
        eventually(lambda: names("pages") == [], 30)
        site.kubectl("delete", "addon", "site", "--timeout=20s")
    for protected in ("crd/pages.site.example.org", "pvc/site"):
        assert site.kubectl("get", protected, "-o", "jsonpath={.metadata.ownerReferences}") == ""
    assert refused(installed.requests) == []
