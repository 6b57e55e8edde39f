"""Test the Python of a generated image, and how it installs the project's dependencies."""

import json
import re
import subprocess
import sys

import pytest

from opkit._generate.image.wheel import wheel_name
from tests.unit.cli.test_generate import HANDLERS

WHEEL = f"_vendor/{wheel_name()}"
PROJECT = '[project]\nname = "a"\nversion = "1"\n'


@pytest.fixture
def dockerfile(write, opkit_command):
    def dockerfile(files):
        write(files, handlers=HANDLERS)
        return opkit_command("generate", "dockerfile", "--out=-").stdout

    return dockerfile


def inputs(dockerfile):
    """Return what the build stage copies before it installs opkit and the dependencies."""
    stage = dockerfile[dockerfile.index(" AS build") : dockerfile.rindex(WHEEL)]
    return {path for line in re.findall(r"^COPY (.*) \S+$", stage, re.MULTILINE) for path in line.split()} - {WHEEL}


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({}, ""),
        ({"pyproject.toml": '[tool.opkit]\nname = "a"'}, ""),
        ({"pyproject.toml": f'{PROJECT}dependencies = ["six"]'}, "--from=dependencies /app/dependencies.txt"),
        ({"pyproject.toml": '[tool.poetry.dependencies]\nsix = "1"'}, "--from=dependencies /app/dependencies.txt"),
        ({"uv.lock": "", "pyproject.toml": PROJECT}, "pyproject.toml uv.lock"),
        ({"requirements.txt": "six\na @ https://example.com/a.whl\n-i https://example.com"}, "requirements.txt"),
        ({"requirements.txt": "-r a/b.txt", "a/b.txt": "-c c.txt", "a/c.txt": ""}, "requirements.txt a/b.txt a/c.txt"),
        (
            {"requirements.txt": "w/a-1.whl[x]\nb-1.whl", "w/a-1.whl": "", "b-1.whl": ""},
            "requirements.txt w/a-1.whl b-1.whl",
        ),
        ({"requirements.txt": "-e ./lib\n-f w", "lib/setup.py": "", "w/a": ""}, "requirements.txt lib w"),
        # These need the whole project.
        ({"requirements.txt": "-e ."}, "."),
        ({"requirements.txt": "-r 'a b.txt'", "a b.txt": ""}, "."),
        ({"pyproject.toml": f'{PROJECT}dependencies = ["lib @ file:lib"]'}, "."),
    ],
)
@pytest.mark.full(keep=3)
def test_dependencies_are_installed_before_the_handlers_are_copied(dockerfile, files, expected):
    text = dockerfile(files)
    assert inputs(text) == set(expected.split())
    assert '"dumb-init", "uvloop"]' in text


def test_a_file_that_only_configures_tools_is_not_installed(dockerfile):
    assert '"."' not in dockerfile({"pyproject.toml": '[tool.opkit]\nname = "a"'})
    assert '"."' in dockerfile({"setup.py": ""})


def test_the_last_stage_compiles_the_standard_library(dockerfile, tmp_path):
    last_stage = dockerfile({}).rpartition("\nFROM ")[2]
    (step,) = re.findall(r"^RUN (.*compileall.*)", last_stage, re.MULTILINE)
    library = tmp_path / "library"
    for name in ("os.py", "json/decoder.py", "site-packages/pip.py"):
        (library / name).parent.mkdir(parents=True, exist_ok=True)
        (library / name).write_text("")
    (library / "invalid.py").write_text("(")
    code = f"import os; os.__file__ = {str(library / 'os.py')!r}; {json.loads(step)[-1]}"
    subprocess.run([sys.executable, "-I", "-c", code], check=True)
    assert {file.name.partition(".")[0] for file in library.rglob("*.pyc")} == {"os", "decoder"}


def requiring(python):
    return {"pyproject.toml": f'{PROJECT}requires-python = "{python}"'}


def with_poetry(python):
    return {"pyproject.toml": f'[tool.poetry.dependencies]\npython = "{python}"'}


def test_the_image_can_load_handlers_that_need_python_3_15(write, folder, opkit_command):
    write({}, handlers=f"lazy import json\n{HANDLERS}")
    assert opkit_command("generate", "dockerfile").exit_code == 0
    assert re.findall(r"python:\S+", (folder / "Dockerfile").read_text()) == ["python:3.15-slim"]


@pytest.mark.parametrize(
    ("files", "python"),
    [
        (requiring(">=3.11"), "3.15"),
        ({**requiring(">=3.16"), ".python-version": "3.16"}, "3.16"),
        ({".python-version": "3.12"}, "3.15"),
        (requiring("~=3.11"), "3.15"),
        (requiring(">=3.15.2"), "3.15"),
        (requiring(">=3.11, <3.17"), "3.15"),
        (with_poetry("^3.11"), "3.15"),
        (with_poetry("*"), "3.15"),
        (with_poetry("~3.12 || 3.15"), "3.15"),
        ({".python-version": "# 3.17\ncpython@3.16.4\n"}, "3.16"),
        ({".python-version": "3.14\n3.16\n"}, "3.15"),
    ],
)
@pytest.mark.full(keep=4)
def test_the_image_has_a_newer_python_only_if_the_project_pins_it(dockerfile, files, python):
    assert f"ARG PYTHON=python:{python}-slim" in dockerfile(files)


@pytest.fixture
def refusal(write, folder, opkit_command):
    """Return the error of `opkit generate`, after checking that it has changed no file."""

    def contents():
        return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file() and path.suffix != ".pyc"}

    def refusal(files, *words):
        write(files, handlers=HANDLERS)
        before = contents()
        result = opkit_command("generate", *(words or ["--out=config"]))
        assert result.exit_code == 1 and not result.stdout and contents() == before
        return result.stderr

    return refusal


@pytest.mark.parametrize(
    ("files", "cause"),
    [
        (requiring(">=3.11,<3.15"), 'requires-python in pyproject.toml is ">=3.11,<3.15"'),
        ({**requiring("<3.14"), "Dockerfile": "FROM python:3.13"}, 'requires-python in pyproject.toml is "<3.14"'),
        (requiring(">=3.16"), 'requires-python in pyproject.toml is ">=3.16"'),
        (requiring("==3.15.1"), 'requires-python in pyproject.toml is "==3.15.1"'),
        (requiring("!=3.15.*"), 'requires-python in pyproject.toml is "!=3.15.*"'),
        (with_poetry(">= 3.9 < 3.12"), 'python in pyproject.toml is ">= 3.9,< 3.12"'),
        ({**requiring(">=3.11"), "uv.lock": 'requires-python = "==3.12.*"'}, 'in uv.lock is "==3.12.*"'),
        ({"setup.cfg": "[options]\npython_requires = <3.13"}, 'python_requires in setup.cfg is "<3.13"'),
    ],
)
@pytest.mark.full(keep=2)
def test_a_project_that_excludes_python_3_15_is_an_error(refusal, files, cause):
    assert f"{cause}; allow 3.15 there" in refusal(files)


def test_a_pinned_python_that_the_project_excludes_is_an_error(refusal):
    assert '"<3.16"; allow 3.16 there' in refusal({**requiring("<3.16"), ".python-version": "3.16"})


def test_an_invalid_python_requirement_is_an_error(refusal):
    assert 'requires-python in pyproject.toml is not a version range: "3.15"' in refusal(requiring("3.15"))


OLD_DOCKERFILE = "ARG PYTHON=python:3.13-slim\nFROM ${PYTHON} AS build\nFROM ${PYTHON}\n"


@pytest.mark.parametrize(
    ("text", "fix"),
    [
        (OLD_DOCKERFILE, "3.13 to 3.15 in `ARG PYTHON=python:3.13-slim`, or"),
        ("FROM python:3.12 AS a\nFROM python:3.12-slim", "in `FROM python:3.12 AS a` and `FROM python:3.12-slim`"),
        ("from python:3.9.18\r\nuser 1\r\n", "3.9.18 to 3.15 in `from python:3.9.18`"),
        ("FROM --platform=linux/amd64 \\\n  example.com:5000/library/python:3.14-slim", "3.14 to 3.15"),
        ("FROM python:3.12-slim@sha256:0a1b", "and update the digest"),
        ('ARG V="3.12"\nFROM python:$V-slim AS base\nARG V=3.15\nFROM node AS ui\nFROM base', 'in `ARG V="3.12"`'),
        ("FROM python:3.12\nRUN python <<END\nfrom os import path\nEND", "in `FROM python:3.12`"),
    ],
)
@pytest.mark.full(keep=2)
def test_a_dockerfile_with_an_older_python_is_an_error(refusal, text, fix):
    error = refusal({"Dockerfile": text})
    assert "opkit needs 3.15 or newer" in error and fix in error


def test_a_dockerfile_with_a_python_that_the_project_excludes_is_an_error(refusal):
    error = refusal({**requiring(">=3.16"), ".python-version": "3.16", "Dockerfile": "FROM python:3.15-slim"})
    assert 'pyproject.toml is ">=3.16"; change 3.15 to 3.16 in `FROM python:3.15-slim`' in error


@pytest.mark.parametrize("words", ["all", "--force", "--check --force", "helm --out=chart --force"])
def test_an_older_python_fails_each_command_that_generates_the_whole_operator(refusal, words):
    assert "has Python 3.13" in refusal({"Dockerfile": OLD_DOCKERFILE}, *words.split())


@pytest.mark.parametrize("words", ["crd", "rbac --out=config", "dockerfile --out=- --force"])
def test_an_older_python_does_not_fail_a_single_part(write, folder, opkit_command, words):
    write({"Dockerfile": OLD_DOCKERFILE}, handlers=HANDLERS)
    assert opkit_command("generate", *words.split()).exit_code == 0
    assert (folder / "Dockerfile").read_text() == OLD_DOCKERFILE


@pytest.mark.parametrize("words", ["dockerfile", "--out=config"])
def test_force_replaces_a_dockerfile_with_an_older_python(write, opkit_command, words):
    write({"Dockerfile": OLD_DOCKERFILE}, handlers=HANDLERS)
    assert opkit_command("generate", words, "--force").exit_code == 0
    assert opkit_command("generate", "--out=config").exit_code == 0


@pytest.mark.parametrize(
    "text",
    [
        "FROM python:3.12 AS docs\n# FROM python:3.12\nFROM python:3.15-slim",
        "FROM python:3.12 AS docs\nFROM debian:13",
        "FROM python:3.16-alpine3.12",
        "FROM python:3-slim",
        "FROM example.com/our-python:3.1",
        "ARG BASE\nFROM ${BASE}",
    ],
)
@pytest.mark.full(keep=2)
def test_a_dockerfile_passes_if_its_python_is_new_enough_or_unknown(write, opkit_command, text):
    write({**requiring(">=3.11"), "Dockerfile": text}, handlers=HANDLERS)
    assert opkit_command("generate", "--out=config").exit_code == 0


@pytest.mark.parametrize(("path", "check"), [("lib", '"lock", "--check"'), ("../lib", '"--check", "--excludes"')])
def test_uv_checks_the_lock_file_and_downloads_no_python(dockerfile, path, check):
    lock = f'[[package]]\nname = "lib"\nsource = {{ editable = "{path}" }}'
    text = dockerfile({"pyproject.toml": PROJECT, "uv.lock": lock})
    assert text.index("UV_PYTHON_DOWNLOADS=never") < text.index('"sync"') < text.index("COPY . ") < text.index(check)
