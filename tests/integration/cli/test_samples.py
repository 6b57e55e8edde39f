"""Test that each sample compiles, runs, and has manifests for its resources."""

import shutil
import subprocess
import sys

import pytest
import yaml

from opkit._registry.loader import load
from tests.support import ROOT

SAMPLES = ROOT / "samples"
FOLDERS = sorted(path for path in SAMPLES.iterdir() if (path / "handlers.py").exists())


@pytest.fixture(params=FOLDERS, ids=lambda folder: folder.name)
def sample(request, folder):
    """Return a sample's folder. Modules imported from it are unloaded afterwards."""
    return request.param


def manifest_files(sample):
    return [*sample.glob("deploy/crds/*.yaml"), *sorted(sample.glob("manifests/*.yaml"))]


def documents(sample):
    """Return all manifests of a sample."""
    return [document for file in manifest_files(sample) for document in yaml.safe_load_all(file.read_text())]


def test_sample_passes_opkit_check(sample, opkit_command):
    result = opkit_command("check", str(sample))
    assert (result.exit_code, result.stderr) == (0, "")


def test_sample_has_a_crd_and_an_object_for_each_resource(sample):
    crds = {
        one["spec"]["names"]["plural"]: one for one in documents(sample) if "spec" in one and "names" in one["spec"]
    }
    kinds = {one["kind"] for one in documents(sample)}
    for resource in load([sample]).compile().resources:
        name, group, version = resource.resource.name, resource.resource.group, resource.resource.version
        if resource.resource.is_wildcard:
            continue  # the operator creates its CRDs
        if not group:
            assert "ConfigMap" in kinds
            continue
        definition = crds[name]["spec"]
        assert (definition["group"], definition["versions"][0]["name"]) == (group, version)
        assert definition["names"]["kind"] in kinds


@pytest.mark.full(keep=1)
def test_sample_runs_on_an_embedded_server(sample):
    if (sample / "chart").exists() and not shutil.which("helm"):
        pytest.skip("it needs Helm; tests/e2e/kube/test_addon.py runs it with the prepared one")
    command = [sys.executable, "-m", "opkit", "run", str(sample / "handlers.py"), "--embedded", "--until-idle"]
    result = subprocess.run(
        [*command, *(f"--apply={file}" for file in manifest_files(sample))], capture_output=True, text=True, timeout=60
    )
    assert result.returncode == 0, result.stdout + result.stderr
    assert "success" in result.stdout
    assert "failure" not in result.stdout
