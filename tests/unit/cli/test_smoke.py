"""Run the README's first command in a real process."""

import subprocess
import sys

from tests.support import ROOT


def test_the_readme_command_reconciles_the_sample():
    arguments = (ROOT / "README.md").read_text().partition(".venv/bin/opkit run ")[2].splitlines()[0].split()
    assert "--embedded" in arguments
    command = [sys.executable, "-m", "opkit", "run", *arguments]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "success" in done.stdout and "failure" not in done.stdout
