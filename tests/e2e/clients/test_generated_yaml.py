"""Parse generated YAML with kubectl."""

import json
import subprocess

from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from opkit._generate.manifests.serialization import as_yaml
from tests.unit.cli.manifests.test_serialization import TEXTS, config_map


# No shrinking: each example starts a process.
@settings(max_examples=5, phases=[Phase.generate])
@given(st.lists(TEXTS, min_size=50, max_size=100))
def test_kubectl_reads_generated_strings_unchanged(texts):
    """kubectl's YAML parser has different rules for what counts as a number."""
    body = config_map(texts)
    command = ["kubectl", "label", "--local", "-f", "-", "read=by-kubectl", "-o", "json"]
    done = subprocess.run(command, input=as_yaml([body]).encode(), capture_output=True, timeout=60)
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout)["data"] == body["data"]
