"""Run the operators that the manual shows with the embedded server on a real one, as a reader later does."""

import subprocess
import sys

import pytest

from tests.support import ROOT
from tests.support.transcripts import File, steps

from .installation import Site

pytestmark = [pytest.mark.full, pytest.mark.smoke]


def opkit(*arguments):
    done = subprocess.run([sys.executable, "-m", "opkit", *arguments], capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.parametrize(
    ("page", "handlers", "manifest"),
    [
        ("tutorial.md", "handlers.py", "sample.yaml"),
        ("guides/children.md", "handlers.py", "shop.yaml"),
        ("guides/children.md", "storage.py", "shop.yaml"),
        ("guides/external-services.md", "handlers.py", "photos.yaml"),
        ("guides/local-development.md", "handlers.py", "shop.yaml"),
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
