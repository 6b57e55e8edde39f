"""Test that the embedded API server keeps answering while a handler blocks the operator's event loop."""

import subprocess
import sys

import pytest

from tests.integration.cli.test_embedded_isolation import COMMANDS
from tests.support.client import eventually

HANDLERS = """
import pathlib, opkit, pykube

@opkit.reconcile("v1", "namespaces", field_selector="metadata.name=default")
async def reconcile(api: pykube.HTTPClient):
    if not pykube.ConfigMap.objects(api).get_or_none(name="blocking"):
        pykube.ConfigMap(api, {"metadata": {"name": "blocking"}}).create()
    pathlib.Path("reconciled").touch()
"""


def command(*arguments):
    return [sys.executable, "-m", "opkit", *arguments, "handlers.py", "--data", "state"]


@pytest.mark.parametrize("name", COMMANDS)
@pytest.mark.full(keep=1)
def test_an_async_handler_may_use_a_blocking_client(tmp_path, name):
    (tmp_path / "handlers.py").write_text(HANDLERS)
    with subprocess.Popen(command(*COMMANDS[name]), cwd=tmp_path) as process:
        try:
            eventually(lambda: (tmp_path / "reconciled").exists() or process.poll() is not None, 60)
        finally:
            process.terminate()
    assert process.returncode == 0 and '"blocking"' in (tmp_path / "state").read_text()


@pytest.mark.full
def test_until_idle_lists_what_a_blocking_client_created(tmp_path):
    (tmp_path / "handlers.py").write_text(HANDLERS)
    arguments = command("run", "--embedded", "--until-idle", "--timeout", "30")
    done = subprocess.run(arguments, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0 and "default/blocking" in done.stdout + done.stderr


KOPF = """
import kopf, kubernetes

@kopf.on.create("v1", "secrets")
async def create(name, namespace, body, **_):
    child = {"metadata": {"name": name}}
    kopf.adopt(child)
    kubernetes.client.CoreV1Api().create_namespaced_config_map(namespace, child)
"""


@pytest.mark.full
def test_until_idle_covers_an_async_kopf_handler_with_a_blocking_client(tmp_path):
    (tmp_path / "handlers.py").write_text(KOPF)
    (tmp_path / "secret.yaml").write_text("{apiVersion: v1, kind: Secret, metadata: {name: a}}")
    arguments = command("run", "--embedded", "--apply", "secret.yaml", "--until-idle", "--timeout", "30")
    done = subprocess.run(arguments, cwd=tmp_path, capture_output=True, text=True, check=False)
    output = " ".join((done.stdout + done.stderr).split())
    assert done.returncode == 0 and "ConfigMap default/a Secret/a" in output and "get secrets,configmaps -A" in output
