"""Test that `opkit run` requires the operator's name on any server but the embedded one."""

import subprocess
import sys

import pytest

APPLYING = """
import opkit

@opkit.reconcile("namespaces", field_selector="metadata.name=default")
async def reconcile(cluster):
    await cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "namespace": "default"}})
    print("handled")
"""
OLD_NAME = '@opkit.startup()\ndef configure(settings):\n    settings.name = "opkit"'
KOPF = 'import kopf\n@kopf.on.event("namespaces")\ndef seen(**_):\n    print("handled")'
MAIN = "import asyncio, sys\nasyncio.run(opkit.Operator(kubeconfig=sys.argv[1]).run())"


@pytest.fixture
def python(tmp_path):
    def python(source, *words):
        (tmp_path / "handlers.py").write_text(source)
        command = [sys.executable, *map(str, words)]
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120)

    return python


@pytest.mark.parametrize("options", [[], ["--processes=2", "--lease=shop"]])
@pytest.mark.full(keep=1)
def test_an_operator_without_a_name_exits(python, embedded_cluster, options):
    done = python(APPLYING, "-m", "opkit", "run", "--kubeconfig", embedded_cluster.kubeconfig, *options)
    assert (done.returncode, done.stdout) == (1, "")
    assert "handlers.py:4: cluster.apply() needs settings.name" in done.stderr


@pytest.mark.full
def test_so_does_one_in_a_program(python, embedded_cluster):
    done = python(APPLYING + MAIN, "handlers.py", embedded_cluster.kubeconfig)
    assert "StartupError: handlers.py:4: cluster.apply() needs settings.name" in done.stderr


@pytest.mark.parametrize("source", [APPLYING + OLD_NAME, KOPF], ids=["old name", "kopf"])
@pytest.mark.full(keep=1)
def test_these_operators_need_no_new_name(python, embedded_cluster, source):
    done = python(source, "-m", "opkit", "run", "--kubeconfig", embedded_cluster.kubeconfig, "--until-idle")
    assert (done.returncode, "handled" in done.stdout) == (0, True), done.stderr


def test_the_embedded_server_needs_no_name(python):
    done = python(APPLYING, "-m", "opkit", "run", "--embedded", "--until-idle")
    assert (done.returncode, "handled" in done.stdout) == (0, True), done.stderr
