"""Test what users see if the installed kopf, or the one that their project requires, is not supported."""

import configparser
import importlib.metadata
import json
import sys

import pytest

import opkit
from opkit import _kopf_version as kopf_version
from tests.support import ROOT

HANDLERS = "import opkit\n@opkit.reconcile('v1', 'configmaps')\ndef keep(body): ...\n"
FIX = f"pip install '{kopf_version.REQUIREMENT}'"


@pytest.fixture(autouse=True)
def handlers(write):
    write(handlers=HANDLERS)


@pytest.fixture(params=["1.45.1", "1.45.99", None])
def wrong_kopf(request, monkeypatch):
    """Change kopf's package metadata, and return what the error must say."""
    real = importlib.metadata.version

    def version(name):
        if name == "kopf" and request.param is None:
            raise importlib.metadata.PackageNotFoundError(name)
        return request.param if name == "kopf" else real(name)

    monkeypatch.setattr(importlib.metadata, "version", version)
    if request.param is None:
        monkeypatch.setitem(sys.modules, "kopf", None)
    kopf_version.installed.cache_clear()
    yield f"kopf {request.param} is installed" if request.param else "kopf is not installed"
    kopf_version.installed.cache_clear()


def test_pip_installs_only_the_tested_version():
    setup = configparser.ConfigParser()
    setup.read(ROOT / "setup.cfg")
    assert kopf_version.REQUIREMENT in setup["options"]["install_requires"].split()


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("command", ["check", "run", "dev", "generate", "rbac-check", "lease", "adopt-from-kopf"])
def test_a_command_names_the_version_and_the_fix(opkit_command, wrong_kopf, command):
    result = opkit_command(command)
    (line,) = result.output.splitlines()
    assert result.exit_code == 1 and wrong_kopf in line and line.endswith(FIX)


def test_check_reports_it_as_json(opkit_command, wrong_kopf):
    (problem,) = json.loads(opkit_command("check", "-o", "json").stdout)["problems"]
    assert wrong_kopf in problem["message"]


def test_version_still_works(opkit_command, wrong_kopf):
    assert opkit_command("version").exit_code == 0


def test_the_operator_and_the_injector_refuse_it(wrong_kopf, event_injector, folder):
    with pytest.raises(opkit.StartupError, match=wrong_kopf):
        opkit.Operator()
    with pytest.raises(opkit.OpkitError, match=wrong_kopf):
        event_injector(folder / "handlers.py")


def steps(dockerfile):
    """Return the commands of a Dockerfile that install or check opkit and the project's dependencies."""
    commands = [json.loads(line[4:]) for line in dockerfile.splitlines() if line.startswith("RUN ")]
    others = {"dumb-init", "--no-deps", "--only-install-local"}
    return [" ".join(one) for one in commands if one[0] in ("/venv/bin/pip", "uv") and others.isdisjoint(one)]


@pytest.mark.parametrize("file", ["requirements.txt", "pyproject.toml"])
def test_the_image_resolves_opkit_and_the_project_together(write, opkit_command, file):
    write({file: ""})
    (step,) = (step for step in steps(opkit_command("generate", "dockerfile", "--out=-").stdout) if "install" in step)
    assert "opkit_k8s" in step and " -r " in step


@pytest.mark.parametrize(
    "files",
    [
        {"requirements.txt": "six==1.16.0 \\\n    --hash=sha256:00\n"},
        {"requirements.txt": "-r locks/all.txt", "locks/all.txt": "--require-hashes"},
        {"uv.lock": ""},
    ],
)
def test_separate_installations_are_checked(write, opkit_command, files):
    write(files)
    first, second, *_, last = steps(opkit_command("generate", "dockerfile", "--out=-").stdout)
    assert ("opkit_k8s" in first) != ("opkit_k8s" in second) and "pip check" in last


@pytest.mark.parametrize(
    ("files", "conflict"),
    [
        ({"requirements.txt": "kopf==1.37.2  # old"}, "requirements.txt requires kopf==1.37.2"),
        ({"requirements.txt": "Kopf[full-auth] ~= 1.36.0 \\\n --hash=sha256:00"}, "requires kopf~=1.36.0"),
        ({"requirements.txt": "kopf\n-c a/b.txt", "a/b.txt": "-r c.txt", "a/c.txt": "kopf<1.40"}, "c.txt requires"),
        ({"requirements.txt": "kopf>=2"}, "requires kopf>=2"),
        ({"pyproject.toml": '[project]\ndependencies = ["kopf==1.44.*"]'}, "pyproject.toml requires kopf==1.44.*"),
        ({"pyproject.toml": '[tool.poetry.dependencies]\nkopf = "~1.37"'}, "pyproject.toml requires kopf"),
        ({"uv.lock": '[[package]]\nname = "kopf"\nversion = "1.38.0"'}, "uv.lock requires kopf==1.38.0"),
        ({"requirements.txt": "kopf>=1.30\nkopf-extras==1\n-r requirements.txt\n-r gone.txt"}, None),
        ({"requirements.txt": 'kopf==1.35; python_version < "3.8"'}, None),
        ({"pyproject.toml": '[tool.poetry.dependencies]\nkopf = {version = "^1.37"}'}, None),
    ],
)
@pytest.mark.full(keep=3)
def test_generate_reports_requirements_that_exclude_the_supported_kopf(write, opkit_command, files, conflict):
    write(files)
    result = opkit_command("generate", "dockerfile")
    assert result.exit_code == 0
    *warnings, installed = result.stderr.splitlines()
    if conflict:
        assert conflict in result.stderr and kopf_version.REQUIREMENT in result.stderr
    else:
        assert installed.startswith("# the image installs") and not warnings


def test_generate_reports_an_earlier_dockerfile_that_would_downgrade_kopf(write, opkit_command):
    pip = 'RUN ["/venv/bin/pip", "install", "--no-cache-dir", {}]\n'
    dockerfile = pip.format('"./_vendor/opkit_k8s-0.1.0-py3-none-any.whl[metrics]"') + pip.format('"-r", "a.txt"')
    write({"Dockerfile": dockerfile, "requirements.txt": "kopf"})
    assert "downgrade" not in opkit_command("generate", "--out=config").stderr
    write({"requirements.txt": "kopf==1.37.2"})
    assert "downgrade" in opkit_command("generate", "--out=config").stderr
    assert "downgrade" not in opkit_command("generate", "dockerfile", "--force").stderr
    assert "downgrade" not in opkit_command("generate", "--out=config").stderr


def test_requirements_outside_the_build_context_are_reported(opkit_command, folder):
    (folder / "src").mkdir()
    (folder / "src/sites.py").write_text(HANDLERS)
    (folder / "requirements.txt").write_text("kubernetes\n")
    result = opkit_command("generate", "dockerfile", "src/sites.py", "--out", "-")
    assert "does not install requirements.txt, because it is outside the build context src" in result.stderr
    result = opkit_command("generate", "dockerfile", "-m", "src.sites", "--out", "-")
    assert "requirements.txt" in result.stdout and "build context" not in result.stderr
