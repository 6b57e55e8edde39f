"""Check the tutorial against a new project. tests/e2e/manual runs its commands."""

import subprocess
import sys

from tests.support import ROOT
from tests.support.transcripts import File, steps

FILES = [step for step in steps(ROOT / "docs/tutorial.md") if isinstance(step, File)]


def edit_as_in_the_tutorial(project):
    for file in FILES:
        (project / file.name).write_text(file.text)


def test_the_tutorial_shows_the_files_of_a_new_project(tmp_path):
    subprocess.run([sys.executable, "-m", "opkit", "init", "shop"], cwd=tmp_path, check=True, capture_output=True)
    for name in ("sample.yaml", "models.py", "handlers.py"):
        shown = next(file.text for file in FILES if file.name == name)
        assert shown == f"# {name}\n" + (tmp_path / "shop" / name).read_text()
