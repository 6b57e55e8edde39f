"""Test the Python of a generated image, and how it installs the project's dependencies."""

import re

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


def requiring(python):
    return {"pyproject.toml": f'{PROJECT}requires-python = "{python}"'}


def with_poetry(python):
    return {"pyproject.toml": f'[tool.poetry.dependencies]\npython = "{python}"'}


@pytest.mark.parametrize(
    ("files", "python"),
    [
        (requiring(">=3.14"), "3.14"),
        (requiring(">=3.9"), "3.13"),
        (requiring("~=3.11"), "3.13"),
        (requiring(">=3.13.2"), "3.13"),
        (requiring(">=3.9, <3.13"), "3.12"),
        (requiring("==3.12.*"), "3.12"),
        (requiring("~=3.11.4"), "3.11"),
        (requiring("==3.12.4"), "3.12.4"),
        (requiring(">=3.13,<3.13.5"), "3.13.4"),
        (with_poetry("^3.11"), "3.13"),
        (with_poetry("*"), "3.13"),
        (with_poetry("3.12"), "3.12"),
        (with_poetry(">= 3.9 < 3.12"), "3.11"),
        (with_poetry("~3.9 || ~3.12"), "3.12"),
        ({"setup.cfg": "[options]\npython_requires = <3.13"}, "3.12"),
        ({**requiring(">=3.14"), "requirements.txt": ""}, "3.14"),
        ({**requiring(">=3.11"), "uv.lock": 'requires-python = ">=3.14"'}, "3.14"),
        ({**requiring(">=3.13"), ".python-version": "3.12"}, "3.13"),
        ({".python-version": "3.9"}, "3.13"),
        ({".python-version": "# 3.11\ncpython@3.12.4\n"}, "3.12"),
    ],
)
@pytest.mark.full(keep=4)
def test_the_project_accepts_the_images_python(dockerfile, files, python):
    assert f"ARG PYTHON=python:{python}-slim" in dockerfile(files)


@pytest.mark.parametrize(("python", "error"), [("<3.11", "opkit needs 3.11"), ("3.12", "is not a version range")])
def test_an_unusable_python_requirement_fails_only_a_new_dockerfile(write, folder, opkit_command, python, error):
    write(requiring(python), handlers=HANDLERS)
    result = opkit_command("generate", "--out=config")
    assert result.exit_code == 1 and error in result.stderr and not (folder / "config").exists()
    write({"Dockerfile": "ARG PYTHON=python:3.13-slim"})
    assert opkit_command("generate", "--out=config").exit_code == 0


def test_an_existing_dockerfile_with_another_python_is_reported(write, opkit_command):
    write({**requiring(">=3.14"), "Dockerfile": "ARG PYTHON=python:3.13-slim"}, handlers=HANDLERS)
    assert "ARG PYTHON to 3.14" in opkit_command("generate", "--out=config").stderr
    assert "ARG PYTHON" not in opkit_command("generate", "--out=config", "--force").stderr


@pytest.mark.parametrize(("path", "check"), [("lib", '"lock", "--check"'), ("../lib", '"--check", "--excludes"')])
def test_uv_checks_the_lock_file_and_downloads_no_python(dockerfile, path, check):
    lock = f'[[package]]\nname = "lib"\nsource = {{ editable = "{path}" }}'
    text = dockerfile({"pyproject.toml": PROJECT, "uv.lock": lock})
    assert text.index("UV_PYTHON_DOWNLOADS=never") < text.index('"sync"') < text.index("COPY . ") < text.index(check)
