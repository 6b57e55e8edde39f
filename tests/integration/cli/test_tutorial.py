"""Check that the tutorial's edits work in a new project."""

import re
import subprocess
import sys

from tests.support import ROOT


def edit_as_in_the_tutorial(project):
    blocks = re.findall(r"^```(\w*)\n(.*?)^```$", (ROOT / "docs/tutorial.md").read_text(), re.DOTALL | re.MULTILINE)
    decorator, addition, test = (code for language, code in blocks if language == "py")
    handlers, tests = project / "handlers.py", project / "test_handlers.py"
    source = re.sub(r"@opkit\.reconcile.*\n", decorator, handlers.read_text())
    handlers.write_text(re.sub(r".*await cluster\.sync.*\n", addition, source))
    tests.write_text(f"{tests.read_text()}\n\n{test}")


def test_the_tutorials_edits_pass_its_test(tmp_path):
    subprocess.run([sys.executable, "-m", "opkit", "init", "shop"], cwd=tmp_path, check=True, capture_output=True)
    edit_as_in_the_tutorial(tmp_path / "shop")
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:asyncio"]
    done = subprocess.run(command, cwd=tmp_path / "shop", capture_output=True, text=True)
    assert "5 passed" in done.stdout, done.stdout
