"""`opkit init`: the new project works as it is."""

import contextlib
import re
import signal
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from tests.integration.cli.test_dev import Developing


def run(folder, *command):
    """Run a module in a project; gives its output. The test fails if it does."""
    done = subprocess.run([sys.executable, "-m", *command], cwd=folder, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module", params=["typed", "plain"])
def project(request, tmp_path_factory):
    """A new project of each form."""
    folder = tmp_path_factory.mktemp(request.param)
    options = ["--plain"] if request.param == "plain" else []
    run(folder, "opkit", "init", "web-proxy", "--group", "proxies.example.org", *options)
    return folder / "web-proxy"


def test_it_has_all_that_an_operator_needs(project):
    """In terms of its own resource, and with nothing left of the one that the templates are about."""
    files = {path.relative_to(project).as_posix() for path in project.rglob("*") if path.is_file()}
    assert files >= {
        "handlers.py", "test_handlers.py", "sample.yaml", "pyproject.toml", "README.md", "Dockerfile", ".dockerignore",
        "config/crds/webproxies.proxies.example.org.yaml", "config/operator.yaml", "config/rbac.yaml",
    }  # fmt: skip
    texts = "".join((project / file).read_text() for file in files if "__pycache__" not in file)
    assert not re.search("shop|example.com", texts, re.IGNORECASE)
    modules = tomllib.loads((project / "pyproject.toml").read_text())["tool"]["setuptools"]["py-modules"]
    assert {f"{name}.py" for name in modules} == {one for one in files if re.fullmatch(r"(?!test_)\w+\.py", one)}


def test_its_checks_pass(project):
    """Its tests, the plan, the generated files; and no line is longer than formatters make them."""
    assert "3 passed" in run(project, "pytest", "-q", "-p", "no:cacheprovider", "-p", "no:asyncio")
    assert "1 resource, 1 controller" in run(project, "opkit", "check")
    run(project, "opkit", "generate", "--check")
    assert max(len(line) for file in project.glob("*.py") for line in file.read_text().splitlines()) <= 88


def test_it_runs(project):
    """The sample is reconciled without a cluster."""
    found = run(
        project, "opkit", "run", "--embedded", "--apply", "config/crds", "--apply", "sample.yaml", "--until-idle"
    )
    assert re.search(r"default/first +reconcile +1 +success", found)


def test_it_can_be_developed_at_once(project):
    """`opkit dev` needs no option."""
    developing = Developing(project)
    with contextlib.closing(developing):
        developing.said("reconcile succeeded")
        developing.process.send_signal(signal.SIGINT)
        assert developing.process.wait(30) == 0


def test_a_folder_with_something_in_it(folder, opkit_command):
    """It is left alone."""
    (folder / "shop").mkdir()
    (folder / "shop" / "mine").write_text("")
    result = opkit_command("init", "shop")
    assert (result.exit_code, result.stderr) == (1, "Error: shop is there already, and not an empty folder\n")
    assert [path.name for path in Path("shop").iterdir()] == ["mine"]


def test_without_pydantic(folder, opkit_command, monkeypatch):
    """There is another form."""
    monkeypatch.setattr("importlib.util.find_spec", lambda name: None)
    result = opkit_command("init", "shop")
    assert result.exit_code == 1 and "or add --plain" in result.stderr
    assert not Path("shop").exists()
