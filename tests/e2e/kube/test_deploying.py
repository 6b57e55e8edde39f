"""Run the commands in the deployment guides against a real server."""

import os
import shutil
import subprocess
import sys
import sysconfig
import threading
from pathlib import Path

import pytest

from tests.e2e.requirements import helm
from tests.support import ROOT
from tests.support.client import Api
from tests.support.transcripts import sources

pytestmark = [pytest.mark.full, pytest.mark.smoke]

DEPLOYMENTS = "/apis/apps/v1/namespaces/webapp-operator-system/deployments"


class Controllers(threading.Thread):
    """Mark every Deployment as ready, because this cluster has no controllers or kubelets."""

    def __init__(self, api):
        super().__init__(name="controllers", daemon=True)
        self._api = api
        self._end = threading.Event()

    def run(self):
        while not self._end.wait(0.2):
            for one in self._api.get(DEPLOYMENTS).body.get("items", []):
                count, generation = one["spec"]["replicas"], one["metadata"]["generation"]
                names = ("replicas", "updatedReplicas", "readyReplicas", "availableReplicas")
                status = {"observedGeneration": generation, **dict.fromkeys(names, count)}
                self._api.patch(f"{DEPLOYMENTS}/{one['metadata']['name']}/status", {"status": status})

    def __enter__(self):
        self.start()

    def __exit__(self, *_):
        self._end.set()
        self.join()


def libraries(folder):
    """Link the installed dependencies into a folder, so that nothing has to be downloaded."""
    for path in Path(sysconfig.get_path("purelib")).iterdir():
        if "opkit" not in path.name:
            (folder / path.name).symlink_to(path)


@pytest.fixture
def environment(own_server, tmp_path):
    """Return an environment with opkit, pytest and a fake docker that runs the Dockerfile locally."""
    programs, others = folders = [tmp_path / name for name in ("programs", "libraries")]
    for folder in folders:
        folder.mkdir()
    libraries(others)
    python = sys.executable
    for name, command in {
        "opkit": f"{python} -m opkit",
        "helm": helm(),
        "pytest": f"{python} -m pytest -p no:cacheprovider",
        "docker": f"env PYTHONPATH={others} {python} {ROOT / 'tests/support/dockerfile.py'}",
    }.items():
        (programs / name).write_text(f'#!/bin/sh\nexec {command} "$@"\n')
        (programs / name).chmod(0o755)
    return {
        **os.environ,
        "PATH": f"{programs}:{os.environ['PATH']}",
        "PYTHONPATH": str(ROOT),
        "KUBECONFIG": str(own_server.kubeconfig),
        "IMAGES": str(tmp_path / "images"),
        "PIP_NO_INDEX": "1",
    }


@pytest.mark.parametrize("guide", ["deploying.md", "helm.md"])
def test_deployment_guide_runs_from_top_to_bottom(own_server, environment, tmp_path, guide):
    """Each command is echoed before it runs, so the last one in the output is the one that failed."""
    shutil.copytree(ROOT / "samples", tmp_path / "clone/samples", ignore=shutil.ignore_patterns("__pycache__"))
    script = "".join(sources((ROOT / "docs/operations" / guide).read_text(), "sh"))
    api = Api(own_server.url, own_server.token, own_server.certificate)
    with Controllers(api):
        done = subprocess.run(
            ["bash", "-euxo", "pipefail", "-c", script],
            cwd=tmp_path / "clone",
            env=environment,
            capture_output=True,
            text=True,
            timeout=400,
        )
    api.close()
    assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-4000:]
