"""
Compare generated manifests byte for byte with golden files.

After an intended change, run the same command without `--check` and review the diff.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import ROOT

GOLDEN = Path(__file__).with_name("golden")

CASES = {
    "webapp": [ROOT / "samples/webapp/handlers.py"],
    "typed": [GOLDEN / "typed"],
    "with-options": [
        ROOT / "samples/webapp/handlers.py",
        *("-n", "stage", "-n", "shop", "--name", "shop", "--operator-namespace", "operators", "--lease", "shop"),
        *("--image", "registry.example.com:5000/shop:1.2", "--metrics-tls", "/tls", "--monitoring"),
    ],
}


@pytest.mark.parametrize("case", CASES)
@pytest.mark.full(keep=2)
def test_generated_manifests_match_the_golden_files(case, tmp_path):
    """The command runs in another directory and with an ASCII locale."""
    command = [sys.executable, "-m", "opkit", "generate", "all", *CASES[case], "--out", GOLDEN / case / "config"]
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "LANG": "C", "LC_ALL": "C", "PYTHONUTF8": "0"}
    done = subprocess.run([*command, "--check"], capture_output=True, text=True, cwd=tmp_path, env=environment)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")
