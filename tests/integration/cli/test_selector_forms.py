"""Test that the selectors that work with the event injector also work over HTTP."""

import subprocess
import sys

from tests.integration.cli.test_until_idle import MANIFEST

HANDLERS = """
import opkit
from kubernetes.client import V1LabelSelector

@opkit.reconcile("configmaps", label_selector="x")
async def reconcile(cluster):
    selectors = [{"x": "1"}, {"matchLabels": {"x": "2"}}, V1LabelSelector(match_labels={"x": "1"}), {}, []]
    lists = [await cluster.list("configmaps", "default", selector, {"metadata.name": "a"}) for selector in selectors]
    print("found", *map(len, lists))
"""


def test_cluster_list_sends_every_form_as_a_string(tmp_path):
    (tmp_path / "handlers.py").write_text(HANDLERS)
    (tmp_path / "config.yaml").write_text(MANIFEST)
    command = [sys.executable, "-m", "opkit", "run", "handlers.py", "--embedded", "--apply=config.yaml", "--until-idle"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=40)
    assert "found 1 0 1 1 1" in result.stdout, result.stderr
