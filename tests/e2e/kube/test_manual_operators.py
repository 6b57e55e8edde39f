"""Take the examples of the guides and the samples to a real server, which is stricter than the embedded one."""

import re
import subprocess
import sys

import pytest

from tests.support import ROOT
from tests.support.sizes import exhaustive
from tests.support.transcripts import File, steps

from .installation import SAMPLES, Site

pytestmark = [pytest.mark.full, pytest.mark.smoke]

SAMPLES_FOR_ANY_VERSION = [
    "webapp",
    "addon",
    "configmap_mirror",
    "from_kopf",
    "minimal",
    "route_proxy",
    "with_kubernetes_client",
    "with_pykube",
]


def opkit(*arguments):
    done = subprocess.run([sys.executable, "-m", "opkit", *arguments], capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.parametrize(
    ("page", "handlers", "manifest"),
    [
        ("tutorial.md", "handlers.py", "sample.yaml"),
        pytest.param("guides/children.md", "handlers.py", "shop.yaml", marks=pytest.mark.exhaustive),
        pytest.param("guides/children.md", "storage.py", "shop.yaml", marks=pytest.mark.exhaustive),
        pytest.param("guides/external-services.md", "handlers.py", "photos.yaml", marks=pytest.mark.exhaustive),
        pytest.param("guides/local-development.md", "handlers.py", "shop.yaml", marks=pytest.mark.exhaustive),
        ("guides/typed-resources.md", "handlers.py", "shop.yaml"),
    ],
)
def test_the_operator_of_a_page_reconciles_its_example(own_server, tmp_path, monkeypatch, page, handlers, manifest):
    monkeypatch.chdir(tmp_path)
    for step in steps(ROOT / "docs" / page):
        if isinstance(step, File):
            (tmp_path / step.name).write_text(step.text)
    (tmp_path / "crds.yaml").write_text(opkit("generate", "crd", handlers))
    site = Site(own_server)
    site.kubectl("apply", "-f", "crds.yaml")
    site.kubectl("wait", "--for=condition=Established", "-f", "crds.yaml")
    site.kubectl("apply", "-f", manifest)
    summary = opkit("run", handlers, "--kubeconfig", own_server.kubeconfig, "--until-idle", "--timeout=30")
    assert " success" in summary


@pytest.mark.parametrize(
    "sample",
    [
        *exhaustive(SAMPLES_FOR_ANY_VERSION, keep=slice(1)),
        pytest.param("buckets", marks=[pytest.mark.kube_version(">=1.25"), pytest.mark.exhaustive]),
        pytest.param("database", marks=pytest.mark.kube_version(">=1.25")),
    ],
)
def test_a_new_cluster_accepts_the_manifests_in_the_order_of_the_readme(own_server, monkeypatch, sample):
    monkeypatch.chdir(ROOT)
    site = Site(own_server)
    commands = re.findall(r"^kubectl (apply -f samples/.*)", (SAMPLES / sample / "README.md").read_text(), re.MULTILINE)
    assert commands
    for command in commands:
        if "customresourcedefinition" in site.kubectl(*command.split()):
            site.kubectl("wait", "--for=condition=Established", "crd", "--all")
