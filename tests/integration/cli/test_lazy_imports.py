"""Test that no handler is missing with `PYTHON_LAZY_IMPORTS=all`."""

import os
import subprocess
import sys

import pytest

HANDLER = """
import opkit

@opkit.reconcile("configmaps", controller="{0}")
def {0}(patch):
    patch.metadata.labels["{0}"] = "yes"
"""

FILES = {
    "handlers.py": "import first\nimport plugins.second\nimport plugins.third\nfrom plugins import fourth\n"
    + "lazy import not_installed\n"
    + HANDLER.format("own"),
    "first.py": HANDLER.format("first"),
    "plugins/__init__.py": "",
    "plugins/second.py": HANDLER.format("second"),
    "plugins/third.py": HANDLER.format("third"),
    "plugins/fourth.py": "from . import fifth\n",
    "plugins/fifth.py": HANDLER.format("fifth"),
    "sample.yaml": "{apiVersion: v1, kind: ConfigMap, metadata: {name: one}}",
}
NAMES = {"own", "first", "second", "third", "fifth"}

TEST = f"""
import handlers

def test_all(event_injector):
    op = event_injector(handlers)
    one = op.add("configmaps", "one")
    op.settle()
    op.restart()
    two = op.add("configmaps", "two")
    op.settle()
    assert set(op.get(one).labels) == set(op.get(two).labels) == {NAMES}
"""


@pytest.fixture
def python(tmp_path):
    (tmp_path / "plugins").mkdir()
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)

    def run(*arguments):
        environment = {**os.environ, "PYTHON_LAZY_IMPORTS": "all"}
        command = [sys.executable, *arguments]
        return subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=120)

    return run


def test_the_command(python):
    done = python("-m", "opkit", "run", "--embedded", "--apply", "sample.yaml", "--until-idle")
    assert done.returncode == 0, done.stderr
    assert {name for name in NAMES if name in done.stderr} == NAMES


@pytest.mark.parametrize("first_use", ["", "handlers.own"])
def test_a_program_that_creates_the_operator(python, first_use):
    done = python("-c", f"import opkit, handlers\n{first_use}\nprint(opkit.Operator().plan)")
    assert {name for name in NAMES if f"controller {name}" in done.stdout} == NAMES, done.stderr


def test_a_program_gets_the_error_of_a_postponed_import(python, tmp_path):
    (tmp_path / "first.py").write_text("import misspelled")
    done = python("-c", "import opkit, handlers\nopkit.Operator()")
    assert "No module named 'misspelled'" in done.stderr


@pytest.mark.full
def test_pytest(python, tmp_path):
    (tmp_path / "test_all.py").write_text(TEST)
    # pytest's rewriting of assertions fails in this mode.
    done = python("-m", "pytest", "-q", "-p", "no:asyncio", "--assert=plain")
    assert "1 passed" in done.stdout, done.stdout + done.stderr
