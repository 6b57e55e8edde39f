"""Test that the embedded API server calls the webhooks under `opkit run --embedded` and `opkit dev`."""

import contextlib
import json
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from tests.integration.cli.test_dev import develop
from tests.support.client import Api, eventually

__all__ = ["develop"]


WEBHOOKS = """
import opkit

@opkit.resource("example.com", "v1alpha1", "apps", kind="App", storage=False, crd=True)
class Old(opkit.Object):
    spec: dict[str, int]

@opkit.resource("example.com", "v1", "apps", crd=True)
class App(opkit.Object):
    spec: dict[str, int]

@opkit.convert(from_=Old, to=App)
def up(body):
    return {"spec": {"replicas" if key == "size" else key: value for key, value in body.spec.items()}}

@opkit.convert(from_=App, to=Old)
def down(body):
    return {"spec": {"size" if key == "replicas" else key: value for key, value in body.spec.items()}}

@opkit.mutate(App)
def default_port(spec, patch):
    patch.spec["port"] = spec.get("port", 80)

@opkit.validate(App)
def check(spec):
    if spec["replicas"] > 5:
        raise opkit.Denied("too many replicas")
"""

HANDLERS = f"""{WEBHOOKS}
@opkit.reconcile(App)
def reconcile(name, spec, logger):
    logger.info("%s has %d replicas on port %d", name, spec["replicas"], spec["port"])
"""

APP = "{{apiVersion: example.com/v1alpha1, kind: App, metadata: {{name: a}}, spec: {{size: {}}}}}"
PATH = "/apis/example.com/v1/namespaces/default/apps/a"
DENIED = 'admission webhook "check.apps.example.com" denied the request: too many replicas'
PROCESSES = ["--processes", "2", "--lease", "apps"]


def command(folder, handlers, manifest, *arguments):
    (folder / "handlers.py").write_text(handlers)
    (folder / "apps.yaml").write_text(manifest)
    return [sys.executable, "-m", "opkit", "run", "--embedded", "--apply", "apps.yaml", *arguments]


def run(folder, *arguments):
    return subprocess.run(command(folder, *arguments), cwd=folder, capture_output=True, text=True, timeout=90)


def connect(kubeconfig):
    config = yaml.safe_load(Path(kubeconfig).read_text())
    return contextlib.closing(Api(config["clusters"][0]["cluster"]["server"], config["users"][0]["user"]["token"]))


def has_spec(api, **spec):
    return (response := api.get(PATH)).status == 200 and response.body["spec"] == spec


def test_manifests_are_converted_and_mutated_and_survive_a_restart(tmp_path):
    for manifest in (APP.format(2), ""):
        result = run(tmp_path, HANDLERS, manifest, "--until-idle", "--data", "state.json")
        assert result.returncode == 0, result.stderr
        assert "a has 2 replicas on port 80" in result.stderr
        assert "The operator created no objects." in result.stdout


@pytest.mark.full
def test_converted_list_may_exceed_the_size_limit_of_a_review(tmp_path):
    handlers = HANDLERS.replace("dict[str, int]", "dict[str, object]").replace("reconcile(App)", "reconcile(Old)")
    app = {"apiVersion": "example.com/v1", "kind": "App", "spec": {"replicas": 1, "text": "x" * 1_000_000}}
    manifest = json.dumps({"kind": "List", "items": [{**app, "metadata": {"name": f"a{n}"}} for n in range(8)]})
    result = run(tmp_path, handlers.replace('spec["replicas"], ', 'spec["size"], '), manifest, "--until-idle")
    assert result.returncode == 0 and result.stderr.count("has 1 replicas") == 8, result.stderr


@pytest.mark.parametrize("mode", [["--until-idle"], PROCESSES], ids=["one process", "two processes"])
@pytest.mark.full(keep=1)
def test_denied_manifest_ends_the_command(tmp_path, mode):
    result = run(tmp_path, HANDLERS, APP.format(9), *mode)
    assert result.returncode == 1
    assert re.search(f"Error: cannot apply App a: .*{DENIED}", result.stderr) and "Traceback" not in result.stderr


@pytest.mark.full
def test_objects_wait_for_a_namespace_that_needs_a_webhook(tmp_path):
    handlers = f"{WEBHOOKS}\n@opkit.validate('namespaces')\ndef log(name, logger):\n    logger.info('saw %s', name)"
    manifest = """
{apiVersion: v1, kind: ConfigMap, metadata: {name: a, namespace: shop}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
"""
    result = run(tmp_path, handlers, manifest, "--until-idle")
    assert result.returncode == 0 and "saw shop" in result.stderr, result.stderr


@pytest.mark.parametrize(
    ("handlers", "mode"), [(WEBHOOKS, []), (HANDLERS, PROCESSES)], ids=["only webhooks", "two processes"]
)
@pytest.mark.full
def test_other_clients_pass_through_the_webhooks(tmp_path, handlers, mode):
    kubeconfig = tmp_path / "kubeconfig"
    arguments = command(tmp_path, handlers, APP.format(2), "--write-kubeconfig", str(kubeconfig), *mode)
    with subprocess.Popen(arguments, cwd=tmp_path, stderr=subprocess.PIPE, text=True) as process:
        try:
            eventually(lambda: kubeconfig.exists() and kubeconfig.read_text(), 60)
            with connect(kubeconfig) as api:
                eventually(lambda: has_spec(api, replicas=2, port=80), 60)
                response = api.patch(PATH, {"spec": {"replicas": 9}})
                assert (response.status, response.body["message"]) == (403, DENIED)
        finally:
            process.terminate()
        errors = process.communicate(timeout=60)[1]
    assert process.returncode == 0 and "ERROR" not in errors, errors


@pytest.mark.full
def test_reload_replaces_the_webhooks_and_retries_a_denied_manifest(develop):
    project = develop({"handlers.py": HANDLERS, "sample.yaml": APP.format(9)})
    kubeconfig = re.search(r"KUBECONFIG=(\S+)", project.said(DENIED))[1]
    (project.folder / "handlers.py").write_text(HANDLERS.replace("@opkit.validate(App)", "").replace("80", "81"))
    project.said("a has 9 replicas on port 81")
    (project.folder / "sample.yaml").write_text(APP.format(7))
    with connect(kubeconfig) as api:
        eventually(lambda: has_spec(api, replicas=7, port=81), 60)
    project.process.send_signal(signal.SIGINT)
    assert project.process.wait(30) == 0
    assert "Traceback" not in project.output.read_text()
