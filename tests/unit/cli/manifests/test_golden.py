"""
The manifests, to the byte: on every Python and in every surroundings.

After a change that is meant, make the files anew by the same command without `--check`, and read the difference.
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
        *("-n", "stage", "-n", "shop", "--name", "shop", "--namespace", "operators", "--lease", "shop"),
        *("--image", "registry.example.com:5000/shop:1.2", "--metrics-tls", "/tls", "--monitoring"),
    ],
}


@pytest.mark.parametrize("case", CASES)
def test_files_are_as_ever(case, tmp_path):
    """From another folder, and where no letters but those of ASCII are known."""
    command = [sys.executable, "-m", "opkit", "generate", "all", *CASES[case], "--out", GOLDEN / case / "config"]
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "LANG": "C", "LC_ALL": "C", "PYTHONUTF8": "0"}
    done = subprocess.run([*command, "--check"], capture_output=True, text=True, cwd=tmp_path, env=environment)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")
