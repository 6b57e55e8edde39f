"""Test the top-level `opkit` command."""

import importlib.metadata
import subprocess
import sys

import pytest

import opkit


def test_version_lists_opkit_kopf_and_python(opkit_command):
    result = opkit_command("version")
    assert result.exit_code == 0
    assert opkit.__version__ == importlib.metadata.version("opkit-k8s")
    assert (
        result.stdout.startswith(f"opkit {opkit.__version__} ")
        and "kopf 1." in result.stdout
        and "Python 3." in result.stdout
    )


@pytest.mark.parametrize("option", ["-h", "--help"])
def test_help_names_all_commands(opkit_command, option):
    result = opkit_command(option)
    assert result.exit_code == 0
    assert all(f"\n  {name}  " in result.stdout for name in ("run", "check", "apiserver", "version"))


def test_no_arguments_prints_help_and_exits_with_2(opkit_command):
    result = opkit_command()
    assert result.exit_code == 2 and "Commands:" in result.output


def test_unknown_command_is_a_one_line_usage_error(opkit_command):
    result = opkit_command("chekc")
    assert result.exit_code == 2
    assert len(result.stderr.splitlines()) == 1 and "chekc" in result.stderr


def test_options_can_be_set_by_environment_variables(write, opkit_command, monkeypatch):
    write(handlers="import opkit\n@opkit.reconcile('a')\ndef a(body): ...\n")
    monkeypatch.setenv("OPKIT_CHECK_FORM", "json")
    assert opkit_command("check", "handlers.py").stdout.startswith("{")


@pytest.mark.full
def test_python_m_opkit_version_imports_no_client(folder):
    command = [sys.executable, "-X", "importtime", "-m", "opkit", "version"]
    result = subprocess.run(command, check=True, capture_output=True, text=True)
    assert result.stdout.startswith("opkit ")
    assert not any(name in result.stderr for name in ("aiohttp", "| kopf", "kubernetes", "| yaml"))
