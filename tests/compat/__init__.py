"""
Fixtures for the two compatibility promises: released programs keep working, and stored data stays readable.

releases/README.md lists the recorded releases. The tests are in the `compat` folder of each tier.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

RELEASES = Path(__file__).with_name("releases")
ENVIRONMENT = {key: value for key, value in os.environ.items() if not key.startswith(("OPKIT_", "KUBE"))}

# The files of formats that are newer than a release.
SINCE_0_6 = {"kind-records.json"}
SINCE_0_5 = {"recreated.json", *SINCE_0_6}
SINCE_0_4 = {"shared-cluster.json", *SINCE_0_5}
SINCE_0_3 = {"retained.json", *SINCE_0_4}
SINCE_0_2 = {"ownership.json", "external.json", "protected.json", "generated", *SINCE_0_3}
NOT_RECORDED = {
    "a443451": {"synced.json", "selected.json", "cleanups.json", "certificates.json", *SINCE_0_2},
    "6bd3dff6": SINCE_0_2,
    "34f949f7": SINCE_0_3,
    "3be14448": SINCE_0_4,
    "745c0c48": SINCE_0_5,
    "0fb3f0b7": SINCE_0_6,
}


def each_release_with(file):
    """Parametrize a test with the releases that have a format. The test fails if one of them lacks the file."""
    folders = sorted(path for path in RELEASES.iterdir() if path.is_dir())
    found = [pytest.param(path, id=path.name) for path in folders if file not in NOT_RECORDED.get(path.name, ())]
    return pytest.mark.parametrize("release", found)


each_release = each_release_with("surface.json")


def read_json(path):
    return json.loads(path.read_bytes())


def run_module(*arguments, cwd, **variables):
    """Run `python -m ...` and return its output."""
    command = [sys.executable, "-m", *map(str, arguments)]
    done = subprocess.run(command, cwd=cwd, env=ENVIRONMENT | variables, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
