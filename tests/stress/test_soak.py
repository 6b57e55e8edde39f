"""Run an operator for ten minutes while its API server is restarted, disconnected and compacted."""

import os
import subprocess
import sys

from tests.e2e.requirements import assets
from tests.support import ROOT


def test_the_operator_converges_and_does_not_grow():
    # A separate process, because the soak measures its own memory.
    command = [sys.executable, "-m", "benchmarks", "soak", "--minutes", "10"]
    environment = {**os.environ, "KUBEBUILDER_ASSETS": str(assets())}
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, timeout=1800)
    assert done.returncode == 0, done.stdout + done.stderr
