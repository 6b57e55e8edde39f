"""Test that a project created by `opkit init` works without changes."""

import contextlib
import io
import re
import shutil
import signal
import subprocess
import sys
import tomllib
import zipfile
from pathlib import Path

import pytest

from opkit._generate.image.wheel import build_wheel, wheel_name
from tests.integration.cli.test_dev import Developing
from tests.support.sizes import exhaustive


def run(folder, *command):
    """Run a Python module in a folder, assert success and return its output."""
    done = subprocess.run([sys.executable, "-m", *command], cwd=folder, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module", params=["typed", "plain"])
def project(request, tmp_path_factory):
    """Create a typed or a plain project."""
    folder = tmp_path_factory.mktemp(request.param)
    options = ["--plain"] if request.param == "plain" else []
    run(folder, "opkit", "init", "web-proxy", "--group", "proxies.example.org", *options)
    return folder / "web-proxy"


def test_project_has_all_files_and_no_template_names(project):
    files = {path.relative_to(project).as_posix() for path in project.rglob("*") if path.is_file()}
    assert files >= {
        "handlers.py",
        "test_handlers.py",
        "sample.yaml",
        "pyproject.toml",
        "README.md",
        "Dockerfile",
        ".dockerignore",
        "config/crds/webproxies.proxies.example.org.yaml",
        "config/operator.yaml",
        "config/rbac.yaml",
    }
    assert f"_vendor/{wheel_name()}" in files
    texts = "".join((project / file).read_text() for file in files if not file.endswith((".pyc", ".whl")))
    assert "opkit-k8s" not in texts  # pip would look that name up on PyPI
    assert not re.search("shop|example.com", texts, re.IGNORECASE)
    modules = tomllib.loads((project / "pyproject.toml").read_text())["tool"]["setuptools"]["py-modules"]
    assert {f"{name}.py" for name in modules} == {one for one in files if re.fullmatch(r"(?!test_)\w+\.py", one)}


@pytest.mark.full(keep=1)
def test_project_passes_its_tests_and_checks(project):
    for options, searched in (((), "1 test"), (("--opkit-faults",), "3 tests")):
        output = run(project, "pytest", "-q", "-p", "no:cacheprovider", "-p", "no:asyncio", *options)
        assert "4 passed" in output and f"attempts in {searched}: 0 failed" in output
    assert "1 resource, 1 controller" in run(project, "opkit", "check")
    run(project, "opkit", "generate", "--check")
    assert max(len(line) for file in project.glob("*.py") for line in file.read_text().splitlines()) <= 88


@pytest.mark.full(keep=1)
def test_project_reconciles_its_sample_on_the_embedded_server(project):
    found = run(
        project, "opkit", "run", "--embedded", "--apply", "config/crds", "--apply", "sample.yaml", "--until-idle"
    )
    assert re.search(r"default/first +reconcile +1 +success", found)


@pytest.mark.full
def test_project_runs_with_opkit_dev_without_options(project):
    developing = Developing(project)
    with contextlib.closing(developing):
        developing.said("reconcile succeeded")
        developing.process.send_signal(signal.SIGINT)
        assert developing.process.wait(30) == 0


@pytest.mark.full
@pytest.mark.parametrize("options", [(), ("--plain",)], ids=["typed", "plain"])
@pytest.mark.parametrize(
    "kind",
    exhaustive(["Cluster", "None", "Any", "Dict", "Pytest", "Role", "OpenTelemetryCollectorConfig"], keep=slice(1)),
)
def test_project_with_an_awkward_kind_passes_its_tests(tmp_path, kind, options):
    run(tmp_path, "opkit", "init", "project", "--kind", kind, *options)
    assert "4 passed" in run(tmp_path / "project", "pytest", "-q", "-p", "no:cacheprovider", "-p", "no:asyncio")


def test_non_empty_directory_is_rejected_and_unchanged(folder, opkit_command):
    (folder / "shop").mkdir()
    (folder / "shop" / "mine").write_text("")
    result = opkit_command("init", "shop")
    assert (result.exit_code, result.stderr) == (1, "Error: shop already exists and is not an empty directory\n")
    assert [path.name for path in Path("shop").iterdir()] == ["mine"]


def test_missing_pydantic_suggests_the_plain_template(folder, opkit_command, monkeypatch):
    monkeypatch.setattr("importlib.util.find_spec", lambda name: None)
    result = opkit_command("init", "shop")
    assert result.exit_code == 1 and "or add --plain" in result.stderr
    assert not Path("shop").exists()


def test_git_does_not_ignore_the_wheel(project, tmp_path):
    if shutil.which("git") is None:
        pytest.skip("needs git")
    git = ["git", f"--git-dir={tmp_path}", f"--work-tree={project}", "-c", "core.excludesFile="]
    subprocess.run([*git, "init", "-q"], check=True)
    listed = subprocess.check_output([*git, "ls-files", "--others", "--exclude-standard"], cwd=project, text=True)
    assert f"_vendor/{wheel_name()}" in listed.split()


def test_a_url_replaces_the_wheel(folder, opkit_command):
    url = "git+https://example.com/shop/opkit.git@v1"
    assert opkit_command("init", "cake", "--group", "cakes.test", "--opkit-source", url).exit_code == 0
    dependencies = tomllib.loads(Path("cake/pyproject.toml").read_text())["project"]["dependencies"]
    assert f"opkit-k8s[metrics,models] @ {url}" in dependencies
    assert f"pip install 'opkit-k8s[metrics,models] @ {url}'" in Path("cake/README.md").read_text()
    assert not Path("cake/_vendor").exists() and "_vendor" not in Path("cake/Dockerfile").read_text()


def test_a_named_wheel_is_copied(folder, opkit_command):
    name = "opkit_k8s-9.0-py3-none-any.whl"
    Path(name).write_bytes(build_wheel())
    assert opkit_command("init", "cake", "--opkit-source", name).exit_code == 0
    assert [path.name for path in Path("cake/_vendor").iterdir()] == [name]
    assert name in Path("cake/Dockerfile").read_text() and name in Path("cake/README.md").read_text()


def test_an_invalid_source_leaves_no_project(folder, opkit_command):
    result = opkit_command("init", "cake", "--opkit-source", "missing.whl")
    assert result.exit_code == 2 and "missing.whl is neither a URL nor an existing wheel" in result.stderr
    assert not Path("cake").exists()


@pytest.mark.full
def test_an_installed_opkit_needs_only_itself_to_pack_the_wheel(tmp_path):
    """The original wheel is deleted, and nothing is downloaded."""
    wheel, site = tmp_path / wheel_name(), tmp_path / "site"
    wheel.write_bytes(expected := build_wheel())
    run(tmp_path, "pip", "install", "--no-index", "--no-deps", "--no-compile", "--target", site, wheel)
    wheel.unlink()
    (site / "opkit/marker.txt").write_text("")
    run(site, "opkit", "init", tmp_path / "shop")
    with zipfile.ZipFile(tmp_path / "shop/_vendor" / wheel.name) as new, zipfile.ZipFile(io.BytesIO(expected)) as old:
        assert set(new.namelist()) == {*old.namelist(), "opkit/marker.txt"}
        assert all(new.read(name) == old.read(name) for name in old.namelist() if not name.endswith("/RECORD"))


def test_generate_keeps_its_short_help_option_after_init_in_the_same_process(tmp_path):
    program = "from opkit._cli import main; main(['init', 'shop'], standalone_mode=False); main(['generate', '-h'])"
    done = subprocess.run([sys.executable, "-c", program], cwd=tmp_path, capture_output=True, text=True, timeout=120)
    assert "-h, --help" in done.stdout, done.stderr
