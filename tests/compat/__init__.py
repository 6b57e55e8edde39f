"""
Provide the data that releases have stored, and the programs that wrote it.

releases/README.md lists the fixtures. Their tests are in the `compat` folder of each tier.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from packaging.version import Version

RELEASES = Path(__file__).with_name("releases")
ENVIRONMENT = {key: value for key, value in os.environ.items() if not key.startswith(("OPKIT_", "KUBE"))}


def releases_with(file):
    """Return the folders that have a version of a fixture, oldest first."""
    return sorted((path.parent for path in RELEASES.glob(f"*/{file}")), key=lambda folder: Version(folder.name))


def each_release_with(file):
    """Parametrize a test with the folders that have a version of a fixture."""
    folders = releases_with(file)
    assert folders, f"no release has {file}"  # pytest would only skip the test
    return pytest.mark.parametrize("release", folders, ids=lambda folder: folder.name)


def read_json(path):
    return json.loads(path.read_bytes())


def run_module(*arguments, cwd, **variables):
    """Run `python -m ...` and return its output."""
    command = [sys.executable, "-m", *map(str, arguments)]
    done = subprocess.run(command, cwd=cwd, env=ENVIRONMENT | variables, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
