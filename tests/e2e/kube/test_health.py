"""Check that Helm 4, kubectl, `opkit.is_ready` and the manual's Argo CD check agree on an object's health."""

import json
import os
import re
import runpy
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

import pytest
import yaml

import opkit
from tests.e2e import requirements
from tests.support.client import eventually
from tests.support.transcripts import sources

from .conftest import CRDS, GROUP, Things, definition

PAGE = Path(__file__).parents[3] / "docs/operations/gitops.md"
ARGO_CD = {"Current": "Healthy", "InProgress": "Progressing", "Failed": "Degraded"}

HANDLERS = """
import pydantic

import opkit

registry = globals().get("registry")  # `opkit generate` uses the default one


class Spec(pydantic.BaseModel):
    mode: str

    @pydantic.field_validator("mode")
    @classmethod
    def check_mode(cls, mode):
        if mode == "invalid":
            raise ValueError("no such mode")
        return mode


@opkit.resource("typedapps.v1.kube.opkit.dev")
class TypedApp(opkit.Object):
    spec: Spec


@opkit.reconcile(
    RESOURCE,
    health=True,
    owns=["persistentvolumeclaims"],
    when=lambda body: "paused" not in body.annotations,
    retry=opkit.Retry(initial=600, maximum=600, attempts=2),
    throttle_key=lambda body: body.name,
    registry=registry,
)
async def reconcile(name, spec: Spec, cluster, conditions):
    match spec.mode:
        case "early":
            return
        case "throttled":
            raise opkit.Throttled(600)
        case "retrying":
            raise RuntimeError("the service is down")
        case "exhausted":
            raise opkit.TemporaryError("the service stays down", delay=0.1)
        case "permanent":
            raise opkit.PermanentError("no such region")
        case "stalled" | "reconciling":
            conditions.set(spec.mode.title(), True, "Migration", "the schema is old")
        case "waiting":
            request = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
            manifest = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}}
            (claim,) = await cluster.sync([{**manifest, "spec": request}])
            if not opkit.is_ready(claim):
                conditions.set("Ready", False, "Unbound", "the claim has no volume")
                return
    conditions.set("Ready", True, "Up", "the app is up")  # Kubernetes 1.20.2 rejects an empty message
"""


class Health(NamedTuple):
    status: str
    columns: str
    message: str = ""


NEW = Health("InProgress", "")
READY = Health("Current", "True Up")
# A printer column can't compare generations.
CHANGED = Health("InProgress", "True Up")

# The health of a ready object after the operator has handled a change to each mode.
HANDLED = {
    "fine": READY,
    "waiting": Health("InProgress", "False Unbound"),
    "throttled": Health("InProgress", "Unknown Throttled"),
    "retrying": Health("InProgress", "False ReconcileFailed"),
    "early": Health("InProgress", "Unknown Progressing"),
    "reconciling": Health("InProgress", "False Migration"),
    "stalled": Health("Failed", "False Migration", "the schema is old"),
    "permanent": Health("Failed", "False ReconcileFailed", "no such region"),
    "invalid": Health("Failed", "False InvalidSpec", "no such mode"),
    "exhausted": Health("Failed", "False ReconcileFailed", "the service stays down"),
}


def argo_cd_health(body):
    """Run the page's check in Lua 5.1, with no library that Argo CD lacks by default."""
    try:
        from lupa.lua51 import LuaRuntime
    except ImportError:
        requirements.missing("lupa is not installed: run `pip install -e '.[e2e]'`")
    (config,) = [text for text in sources(PAGE.read_text(), "yaml") if text.startswith("data:")]
    (script,) = yaml.safe_load(config)["data"].values()
    lua = LuaRuntime()
    lua.globals().obj = lua.table_from(body, recursive=True)
    lua.execute('debug.setmetatable("", nil); string, math, io, os, coroutine, debug, python = nil')
    return dict(lua.execute(script))


def handwritten_crd():
    crd = definition("plainapps", "PlainApp")
    free_form = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    fields = {"observedGeneration": {"type": "integer"}, "conditions": {"type": "array", "items": free_form}}
    status = {"type": "object", "default": {"observedGeneration": -1}, "properties": fields}
    (version,) = crd["spec"]["versions"]
    version["schema"]["openAPIV3Schema"] = {"type": "object", "properties": {"spec": free_form, "status": status}}
    version["additionalPrinterColumns"] = [
        {"name": "Ready", "type": "string", "jsonPath": '.status.conditions[?(@.type=="Ready")].status'},
        {"name": "Reason", "type": "string", "jsonPath": '.status.conditions[?(@.type=="Ready")].reason'},
        {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"},
    ]
    return crd


class Release:
    """Hold all objects in one Helm release, so that one wait reports on each of them."""

    def __init__(self, kube, things, folder):
        self.things = things
        self.handlers = folder / "handlers.py"
        self._options = ["--kubeconfig", kube.kubeconfig, "--namespace", things.namespace]
        self._folder = folder
        self._chart = folder / "chart"
        (self._chart / "templates").mkdir(parents=True)
        (self._chart / "Chart.yaml").write_text("apiVersion: v2\nname: apps\nversion: 1.0.0\n")

    def _run(self, *command):
        environment = {**os.environ, "KUBECACHEDIR": str(self._folder / "cache")}
        return subprocess.run([*command, *self._options], env=environment, capture_output=True, text=True, timeout=120)

    def write(self, name, mode, **annotations):
        """Put an object into the chart."""
        metadata = {"name": name, "annotations": {"team": "shop", **annotations}}
        body = {"apiVersion": f"{GROUP}/v1", "kind": self.things.kind, "metadata": metadata, "spec": {"mode": mode}}
        (self._chart / "templates" / f"{name}.yaml").write_text(yaml.safe_dump(body))

    def upgrade(self, timeout):
        """Run `helm --wait`, and return the status and message of each object that is not current."""
        command = ["upgrade", "--install", "apps", self._chart, "--wait", f"--timeout={timeout}s"]
        done = self._run(requirements.helm(), *command)
        found = re.findall(r"/([\w-]+) not ready\. status: (\w+), message: (.*)", done.stderr)
        assert bool(found) == bool(done.returncode), done.stderr
        return {name: (status, message) for name, status, message in found}

    def bodies(self):
        return {body["metadata"]["name"]: body for body in self.things.api.get(self.things.path).ok(200)["items"]}

    def columns(self):
        header, *rows = map(str.split, self._run("kubectl", "get", self.things.plural).stdout.splitlines())
        assert header == ["NAME", "READY", "REASON", "AGE"]
        return {name: " ".join(cells) for name, *cells, _ in rows}

    def check(self, expected):
        """Release the chart, and compare each tool's result with the expected health of each object."""
        # On a busy machine, Helm can time out before it has read the objects.
        for timeout in (1, 5, 30):
            reported = self.upgrade(timeout)
            if all(status != "Unknown" for status, _ in reported.values()):
                break
        bodies = self.bodies()
        for name, health in expected.items():
            status, message = reported.get(name, ("Current", ""))
            assert status == health.status, name
            assert health.message in message, name
            assert opkit.is_ready(bodies[name]) == (status == "Current"), name
            argo_cd = argo_cd_health(bodies[name])
            assert argo_cd["status"] == ARGO_CD[status], name
            assert health.message in argo_cd.get("message", ""), name
        assert self.columns() == {name: health.columns for name, health in expected.items()}
        waited = self._run("kubectl", "wait", self.things.plural, "--all", "--for=condition=Ready", "--timeout=0")
        assert set(re.findall(r"/([\w-]+) condition met", waited.stdout)) == expected.keys() - reported.keys()


@pytest.fixture(params=["typed", pytest.param("handwritten", marks=pytest.mark.full)])
def release(request, kube, api, namespace, tmp_path):
    is_typed = request.param == "typed"
    handlers = tmp_path / "handlers.py"
    handlers.write_text(HANDLERS.replace("RESOURCE", "TypedApp" if is_typed else f'"plainapps.v1.{GROUP}"'))
    generate = [sys.executable, "-m", "opkit", "generate", "crd", handlers]
    crd = yaml.safe_load(subprocess.check_output(generate, cwd=tmp_path)) if is_typed else handwritten_crd()
    api.post(CRDS, crd).ok(201)
    things = Things(api, namespace, crd["spec"]["names"]["plural"], crd["spec"]["names"]["kind"])
    eventually(lambda: things.plural in json.dumps(api.get(f"/apis/{GROUP}/v1").ok(200)), 30)
    return Release(kube, things, tmp_path)


@pytest.mark.smoke
def test_all_tools_agree_on_each_state(release, registry, running, monkeypatch):
    # A module with a loader, because Python warns about tracebacks through the code of `runpy.run_path`.
    monkeypatch.syspath_prepend(release.handlers.parent)
    monkeypatch.delitem(sys.modules, "handlers", raising=False)
    runpy.run_module("handlers", {"registry": registry})
    names = [*HANDLED, "paused", "paused-changed"]
    for name in names:
        release.write(name, "initial")
    release.check(dict.fromkeys(names, NEW))
    with running(registry):
        assert release.upgrade(timeout=90) == {}

    for mode in HANDLED:
        release.write(mode, mode)
    release.write("paused", "initial", paused="true")
    release.write("paused-changed", "fine", paused="true")
    paused = {"paused": READY, "paused-changed": CHANGED}
    release.check(dict.fromkeys(HANDLED, CHANGED) | paused)

    def is_handled():
        bodies = release.bodies()
        is_observed = all(bodies[name]["status"]["observedGeneration"] == 2 for name in HANDLED)
        return is_observed and "Stalled" in json.dumps(bodies["exhausted"]["status"])

    with running(registry):
        eventually(is_handled, 90)
    release.check(HANDLED | paused)

    before = release.bodies()
    with running(registry) as operator:
        eventually(lambda: len(operator.watcher.calls) >= len(HANDLED), 90)  # none for "invalid", two for "exhausted"
        operator.quiet()
    assert operator.watcher.writes == []
    assert release.bodies() == before
