"""Follow each page of the manual from top to bottom, and check that its commands print what it shows."""

import contextlib
import shutil

import pytest

from tests.e2e.requirements import missing
from tests.e2e.shared_queue.postgres_server import postgres_server
from tests.support import ROOT
from tests.support.transcripts import Command, File, matches, steps

from .terminal import KEEPS_RUNNING, Terminal

PAGES = [page for page in [ROOT / "README.md", *sorted(ROOT.glob("docs/**/*.md"))] if "```console" in page.read_text()]


@pytest.mark.usefixtures("kube_assets")
@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_commands_print_what_the_page_shows(page, tmp_path):
    if not shutil.which("kubectl"):
        missing("kubectl")
    if any(isinstance(step, Command) and "samples/" in step.line for step in steps(page)):
        shutil.copytree(ROOT / "samples", tmp_path / "samples")
    with contextlib.ExitStack() as stack:
        terminal = Terminal(tmp_path, stack)
        if "TEST_DATABASE_URL" in page.read_text():
            terminal.variables["TEST_DATABASE_URL"] = stack.enter_context(postgres_server()).url()
        for step in steps(page):
            if isinstance(step, File):
                terminal.write(step)
                continue
            printed = terminal.run(step.line, step.output)
            shown = f"{step.output}\n..." if KEEPS_RUNNING.match(step.line) else step.output
            if not matches(shown, printed):
                pytest.fail(f"$ {step.line}\n{printed}\nThe page shows:\n{step.output}", pytrace=False)
