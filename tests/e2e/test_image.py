"""Follow generated Dockerfiles in clean virtual environments. Dependencies come from pip's package index."""

import hashlib
import json
import os
import re
import shutil
import stat
import subprocess
import sys
import zipfile

import pytest

from opkit._generate.image.wheel import build_wheel, wheel_name
from tests.e2e.requirements import missing
from tests.support import ROOT
from tests.support.dockerfile import build
from tests.support.project_layouts import (
    FLAT,
    LAYOUTS,
    LIBRARY,
    MODULES,
    POETRY_APPLICATION,
    POETRY_CORE,
    POETRY_NEEDS,
    PROJECT,
    Layout,
)
from tests.support.sizes import exhaustive

MINIMAL = ROOT / "samples/minimal"


@pytest.fixture(autouse=True)
def clean(monkeypatch):
    monkeypatch.delenv("PYTHONPATH", raising=False)
    monkeypatch.setenv("PIP_NO_COMPILE", "0")  # for pip, a false value turns this option on


def run(folder, *command):
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=600)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def opkit(folder, *words):
    return run(folder, sys.executable, "-m", "opkit", *words)


def check_image(project, image, capfd, *manifests):
    """Build the image, run its command with the embedded API server, and return the URL that opkit came from."""
    stage = build(project, image)
    capfd.readouterr()
    options = ["--embedded", "--until-idle", "--metrics=127.0.0.1:0", *(f"--apply={one}" for one in manifests)]
    stage.run([*stage.entrypoint, *stage.command, *options])
    assert "success" in capfd.readouterr().out
    assert stage.user.replace(":", "").isdigit()
    assert all(path.stat().st_mode & stat.S_IROTH for path in stage.place("/app").rglob("*"))
    (origin,) = stage.place("/venv").glob("lib/*/site-packages/opkit_k8s-*/direct_url.json")
    return json.loads(origin.read_text())["url"]


def test_image_of_a_new_project_runs_with_the_vendored_wheel(tmp_path, capfd):
    opkit(tmp_path, "init", "shop")
    (tmp_path / "shop/handlers.py").chmod(0o600)
    origin = check_image(tmp_path / "shop", tmp_path / "image", capfd, "config/crds", "sample.yaml")
    assert origin.endswith(f"/_vendor/{wheel_name()}")


@pytest.mark.exhaustive
def test_readme_of_a_new_project_installs_its_test_dependencies(tmp_path):
    opkit(tmp_path, "init", "shop", "--plain")
    run(tmp_path, sys.executable, "-m", "venv", "venv")
    (command,) = (line for line in (tmp_path / "shop/README.md").read_text().splitlines() if "pip install" in line)
    assert "4 passed" in run(tmp_path / "shop", "sh", "-ec", f". ../venv/bin/activate; {command}; pytest")


@pytest.mark.parametrize(
    "files",
    [
        {"requirements.txt": "-r base.txt\n", "base.txt": "opkit-k8s[metrics]\n"},
        # With automatic discovery, which a second top-level package would break.
        {"pyproject.toml": '[project]\nname = "a"\nversion = "1"\ndependencies = ["opkit-k8s"]\n', "a/__init__.py": ""},
        {
            "pyproject.toml": '[project]\nname = "a"\nversion = "1"\ndynamic = ["dependencies"]\n'
            '[tool.setuptools.dynamic]\ndependencies = {file = "needs.txt"}\n',
            "needs.txt": "six\n",
        },
        {"pyproject.toml": '[tool.opkit]\nleader-election = "single"\n', "other.py": ""},
    ],
    ids=["requirements", "pyproject", "dynamic", "only options"],
)
@pytest.mark.exhaustive
def test_image_of_an_existing_project_uses_the_vendored_wheel(tmp_path, capfd, files):
    project = tmp_path / "project"
    for name, text in {**files, "handlers.py": (MINIMAL / "handlers.py").read_text()}.items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(text)
    opkit(project, "generate", "dockerfile")
    assert check_image(project, tmp_path / "image", capfd, MINIMAL / "manifests").endswith(wheel_name())


@pytest.mark.parametrize("wheel", [f"_vendor/{wheel_name()}", f"../{wheel_name()}"], ids=["inside", "outside"])
@pytest.mark.exhaustive
def test_image_of_a_uv_project_has_its_local_packages_and_needs_a_current_lock(tmp_path, capfd, wheel):
    """opkit is locked as a wheel inside the project, or as one that the image build can't reach."""
    project = tmp_path / "project"
    system = '[build-system]\nrequires = ["setuptools"]\nbuild-backend = "setuptools.build_meta"\n'
    files = {
        "handlers.py": (MINIMAL / "handlers.py").read_text().replace("import opkit", "import lib, opkit, uvloop"),
        "library/pyproject.toml": f'{system}[project]\nname = "lib"\nversion = "1"\ndependencies = ["six"]\n',
        "library/lib.py": "",
        "pyproject.toml": '[project]\nname = "a"\nversion = "1"\nrequires-python = ">=3.15"\n'
        'dependencies = ["lib", "opkit-k8s[metrics]"]\n'
        f'[tool.uv.sources]\nlib = {{path = "library"}}\nopkit-k8s = {{path = "{wheel}"}}\n',
    }
    for name, text in files.items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(text)
    (project / wheel).parent.mkdir(exist_ok=True)
    (project / wheel).write_bytes(build_wheel())
    run(project, sys.executable, "-m", "uv", "lock")
    run(project, "env", "PYTHONPATH=library", sys.executable, "-m", "opkit", "generate", "dockerfile")
    assert check_image(project, tmp_path / "image", capfd, MINIMAL / "manifests").endswith(wheel_name())

    (project / "pyproject.toml").write_text(files["pyproject.toml"].replace('["lib",', '["iniconfig", "lib",'))
    with pytest.raises(subprocess.CalledProcessError, match="--check"):
        build(project, tmp_path / "outdated")


@pytest.mark.parametrize("name", exhaustive(list(LAYOUTS), keep=slice(1)))
def test_image_of_each_layout_loads_its_handlers_and_has_the_locked_version(tmp_path, name):
    layout = LAYOUTS[name]
    layout.create(tmp_path / "project")
    stage = build(tmp_path / "project", tmp_path / "image", **layout.build_arguments)
    stage.run([*stage.entrypoint, "check", *stage.command[1:]])
    stage.run(["/venv/bin/python", "-c", layout.script])


@pytest.mark.parametrize(
    ("tool", "pyproject"), [("uv", PROJECT), ("poetry", POETRY_APPLICATION + PROJECT)], ids=["uv", "poetry"]
)
@pytest.mark.exhaustive
def test_opkit_replaces_only_the_locked_version_that_it_cannot_use(tmp_path, tool, pyproject):
    project = tmp_path / "project"
    layout = Layout(pyproject.replace('RANGE"', 'RANGE", "click<8.2"'), MODULES, tool, "")
    assert "the image replaces the click of" in layout.create(project)
    stage = build(project, tmp_path / "image")
    stage.run([*stage.entrypoint, "check", *stage.command[1:]])
    stage.run(["/venv/bin/python", "-c", f"{layout.script}assert not version('click').startswith('8.1.')"])


@pytest.mark.exhaustive
def test_a_package_that_needs_the_replaced_version_fails_the_build(tmp_path):
    Layout(POETRY_CORE + PROJECT.replace("tenacityRANGE", "click<8.2"), FLAT, "poetry").create(tmp_path / "project")
    with pytest.raises(subprocess.CalledProcessError, match="check"):
        build(tmp_path / "project", tmp_path / "image")


@pytest.mark.exhaustive
def test_image_of_a_poetry_project_replaces_a_checkout_of_opkit_and_needs_a_current_lock(tmp_path, capfd):
    project = tmp_path / "project"
    (tmp_path / "checkout").mkdir()
    (tmp_path / "checkout/pyproject.toml").write_text('[project]\nname = "opkit-k8s"\nversion = "1"\ndependencies = []')
    paths = 'opkit-k8s = {path = "../checkout"}\nprices = {path = "lib"}\n'
    Layout(POETRY_APPLICATION + POETRY_NEEDS + paths, MODULES | LIBRARY, "poetry").create(project)
    build(project, tmp_path / "image").run(["/venv/bin/python", "-c", "import opkit, prices"])

    with (project / "pyproject.toml").open("a") as file:
        file.write('six = "*"\n')
    with pytest.raises(subprocess.CalledProcessError):
        build(project, tmp_path / "outdated")
    assert "poetry lock" in capfd.readouterr().err


OLD_KOPF = "kopf==1.37.2"


@pytest.mark.parametrize(
    "files",
    [
        {"requirements.txt": OLD_KOPF},
        {"pyproject.toml": f'[project]\nname = "a"\nversion = "1"\ndependencies = ["{OLD_KOPF}"]\n'},
        {"requirements.txt": f"{OLD_KOPF} --hash=sha256:HASH"},
    ],
    ids=["requirements", "pyproject", "hashes"],
)
@pytest.mark.exhaustive
def test_an_old_kopf_pin_fails_the_build(tmp_path, capfd, files):
    project = tmp_path / "project"
    project.mkdir()
    for name, text in {**files, "handlers.py": (MINIMAL / "handlers.py").read_text()}.items():
        if "HASH" in text:
            run(tmp_path, sys.executable, "-m", "pip", "download", "--no-deps", OLD_KOPF)
            text = text.replace("HASH", hashlib.sha256(next(tmp_path.glob("kopf-*")).read_bytes()).hexdigest())
        (project / name).write_text(text)
    opkit(project, "generate", "dockerfile")
    with pytest.raises(subprocess.CalledProcessError):
        build(project, tmp_path / "image")
    assert re.search(r"opkit-k8s\S* \S+ (depends on|has requirement) kopf", capfd.readouterr().out)


@pytest.mark.exhaustive
def test_image_installs_opkit_from_a_git_url(tmp_path, capfd):
    """An opkit installed from Git must build a wheel with the same files as this one."""
    if shutil.which("git") is None:
        missing("git is not installed")
    clone = tmp_path / "clone"
    shutil.copytree(ROOT / "opkit", clone / "opkit", ignore=shutil.ignore_patterns("__pycache__"))
    for name in ("setup.cfg", "setup.py", "pyproject.toml", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, clone)
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", f"core.hooksPath={os.devnull}"]
    for words in (["init"], ["add", "."], ["commit", "--no-gpg-sign", "-m", "Add opkit"]):
        run(clone, *git, *words)
    opkit(tmp_path, "init", "shop", "--opkit-source", f"git+{clone.as_uri()}")
    assert check_image(tmp_path / "shop", tmp_path / "image", capfd, "config/crds", "sample.yaml").endswith(str(clone))

    shutil.rmtree(clone)
    run(tmp_path, tmp_path / "image/venv/bin/opkit", "init", "theirs")
    opkit(tmp_path, "init", "ours")

    def package(project):
        with zipfile.ZipFile(tmp_path / project / "_vendor" / wheel_name()) as wheel:
            return {name: wheel.read(name) for name in wheel.namelist() if name.startswith("opkit/")}

    assert package("theirs") == package("ours")
