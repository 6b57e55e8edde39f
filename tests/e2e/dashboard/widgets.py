"""Run an operator whose widgets fail or wait as their specs say."""

import contextlib
import json
import urllib.request

from opkit.testing import EmbeddedCluster
from tests.e2e.dashboard.shop import address_of
from tests.e2e.kube.conftest import process
from tests.support.client import Api, eventually

HANDLERS = """
import asyncio
import os

import opkit

WIDGETS = "widgets.v1.example.com"


@opkit.startup()
async def start():
    while os.path.exists(__file__ + ".hold"):
        await asyncio.sleep(0.05)


@opkit.reconcile(WIDGETS, throttle_key=lambda body: body.spec.get("account"))
async def deploy(spec, conditions, requeue):
    if "waits" in spec:
        conditions.set("Ready", False, "QueueMissing", spec["waits"])
    if "account" in spec:
        raise opkit.Throttled(600)
    if "error" in spec:
        raise opkit.TemporaryError(spec["error"], delay=600)
    if "every" in spec:
        requeue(after=spec["every"])


@opkit.reconcile(WIDGETS, label_selector="backup")
async def backup(spec):
    raise opkit.TemporaryError(spec["error"], delay=600)


def has_zone(body):
    return "zone" in body.spec


@opkit.finalizer(WIDGETS, name="example.com/files", when=has_zone)
async def remove_files(): ...


@opkit.finalizer(WIDGETS, name="example.com/dns", when=has_zone)
async def remove_zone(spec):
    raise opkit.TemporaryError(spec["zone"], delay=600)


@opkit.finalizer(WIDGETS, name="example.com/account", when=has_zone)
async def remove_account(): ...
"""

SCHEMA = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
CRD = {
    "metadata": {"name": "widgets.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"kind": "Widget", "plural": "widgets"},
        "versions": [{"name": "v1", "served": True, "storage": True, "subresources": {"status": {}}, "schema": SCHEMA}],
    },
}


class Widgets:
    """Control the operator and its cluster."""

    def __init__(self, folder, cluster, api, stack):
        self.hold = folder / "handlers.py.hold"
        """While this file exists, the operator does not finish starting."""
        self.address = "127.0.0.1:0"
        self._folder, self._cluster, self._api, self._stack = folder, cluster, api, stack

    @property
    def url(self):
        return f"http://{self.address}"

    def start(self):
        """Start the operator, on the same address as before."""
        log = self._folder / "log"
        log.write_text("")
        running = process(self._folder / "handlers.py", self._cluster.kubeconfig, "-A", "--ui", self.address, log=log)
        self._operator = self._stack.enter_context(running)
        self.address = address_of(self._operator, log)

    def stop(self):
        self._operator.kill()
        self._operator.wait(10)

    def get(self, path):
        with urllib.request.urlopen(f"{self.url}/api/v1/{path}", timeout=10) as response:
            return json.load(response)

    def add(self, name, namespace="default", metadata=(), **spec):
        if self._api.get(f"/api/v1/namespaces/{namespace}").status == 404:
            self._api.post("/api/v1/namespaces", {"metadata": {"name": namespace}}).ok(201)
        meta = {"name": name, **dict(metadata)}
        body = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": meta, "spec": spec}
        self._api.post(_path(namespace), body).ok(201)

    def delete(self, name, namespace="default"):
        """Delete a widget once it has finalizers."""
        path = f"{_path(namespace)}/{name}"
        eventually(lambda: self._api.get(path).ok(200)["metadata"].get("finalizers"))
        self._api.delete(path).ok(200)

    def set_ready(self, name):
        condition = {"type": "Ready", "status": "True", "reason": "Done"}
        self._api.patch(f"{_path('default')}/{name}/status", {"status": {"conditions": [condition]}}).ok(200)


def _path(namespace):
    return f"/apis/example.com/v1/namespaces/{namespace}/widgets"


@contextlib.contextmanager
def running_widgets(folder):
    (folder / "handlers.py").write_text(HANDLERS)
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(EmbeddedCluster())
        api = stack.enter_context(contextlib.closing(Api(cluster.url, cluster.token)))
        api.post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", CRD).ok(201)
        widgets = Widgets(folder, cluster, api, stack)
        widgets.start()
        eventually(lambda: widgets.get("overview")["operator"]["ready"])
        yield widgets
