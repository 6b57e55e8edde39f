"""What docs/deploying.md tells people to type works, from the first line to the last."""

import importlib.metadata
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import threading
import zipfile
from pathlib import Path

import pytest

from tests.support import ROOT
from tests.support.client import Api

BLOCKS = re.findall(r"^```sh\n(.*?)^```$", (ROOT / "docs/deploying.md").read_text(), re.DOTALL | re.MULTILINE)

DEPLOYMENTS = "/apis/apps/v1/namespaces/webapp-operator-system/deployments"


class Controllers(threading.Thread):
    """Stands in for what starts the pods of Deployments, which this cluster has nobody for: all are ready at once."""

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


def wheel(folder):
    """This very opkit, as an image would get it from an index."""
    installed = importlib.metadata.distribution("opkit-k8s")
    about = f"opkit_k8s-{installed.version}.dist-info"
    sources = [path for path in (ROOT / "opkit").rglob("*") if path.suffix in (".py", ".json", ".yaml", ".typed")]
    files = {path.relative_to(ROOT).as_posix(): path.read_text() for path in sources}
    files[f"{about}/WHEEL"] = "Wheel-Version: 1.0\nGenerator: test\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
    # The second one is what an editable installation leaves beside the sources.
    files[f"{about}/METADATA"] = installed.read_text("METADATA") or installed.read_text("PKG-INFO")
    files[f"{about}/entry_points.txt"] = installed.read_text("entry_points.txt")
    files[f"{about}/RECORD"] = "".join(f"{name},,\n" for name in (*files, f"{about}/RECORD"))
    with zipfile.ZipFile(folder / f"opkit_k8s-{installed.version}-py3-none-any.whl", "w") as archive:
        for name, text in files.items():
            archive.writestr(name, text)


def libraries(folder):
    """All that opkit needs, from where it is installed for the tests: nothing has to be fetched."""
    for path in Path(sysconfig.get_path("purelib")).iterdir():
        if "opkit" not in path.name:
            (folder / path.name).symlink_to(path)


@pytest.fixture
def environment(kube, tmp_path):
    """Commands as people have them, but for docker: its place takes what follows the Dockerfile on this machine."""
    programs, wheels, others = folders = [tmp_path / name for name in ("programs", "wheels", "libraries")]
    for folder in folders:
        folder.mkdir()
    wheel(wheels)
    libraries(others)
    python = sys.executable
    for name, command in {
        "opkit": f"{python} -m opkit",
        "pytest": f"{python} -m pytest -p no:cacheprovider",
        "docker": f"env PYTHONPATH={others} {python} {ROOT / 'tests/e2e/kube/dockerfile.py'}",
    }.items():
        (programs / name).write_text(f'#!/bin/sh\nexec {command} "$@"\n')
        (programs / name).chmod(0o755)
    return {
        **os.environ,
        "PATH": f"{programs}:{os.environ['PATH']}",
        "PYTHONPATH": str(ROOT),
        "KUBECONFIG": str(kube.kubeconfig),
        "IMAGES": str(tmp_path / "images"),
        "PIP_FIND_LINKS": str(wheels),
        "PIP_NO_INDEX": "1",
    }


def test_the_page_works_from_top_to_bottom(kube, environment, tmp_path):
    """As one script in a copy of the samples; each command is shown before it runs, so the last one is to blame."""
    shutil.copytree(ROOT / "samples", tmp_path / "clone/samples", ignore=shutil.ignore_patterns("__pycache__"))
    api = Api(kube.url, kube.token, kube.certificate)
    with Controllers(api):
        done = subprocess.run(
            ["bash", "-euxo", "pipefail", "-c", "".join(BLOCKS)],
            cwd=tmp_path / "clone", env=environment, capture_output=True, text=True, timeout=400,
        )  # fmt: skip
    api.close()
    assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-4000:]
