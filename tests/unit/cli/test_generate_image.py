"""Test which of a project's files can make an image build install the dependencies again."""

import re

import pytest

from opkit._cli.manifests.wheel import wheel_name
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
