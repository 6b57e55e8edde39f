"""Test on a real server `None` and unparsable values in the manifests of handlers."""

import pytest
from packaging.specifiers import SpecifierSet

from opkit._client.transport.http import Transport
from tests.e2e.requirements import kube_version
from tests.support import manifest_checks
from tests.support.client import JSON_PATCH, eventually

from .conftest import CRDS, GROUP


class Scene(manifest_checks.Scene):
    def __init__(self, registry, things):
        super().__init__(registry, f"things.v1.{GROUP}")
        self.things = things
        self.sent = []
        self.is_old = kube_version() in SpecifierSet("<1.27")

    def path(self, child):
        root = "/api/v1" if child["apiVersion"] == "v1" else f"/apis/{child['apiVersion']}"
        return f"{root}/namespaces/{self.things.namespace}/{manifest_checks.plural(child)}/web"

    def reconcile(self):
        self.running.operator.trigger("things", "a", self.things.namespace)
        eventually(lambda: self.outcomes)

    def edit(self, child, operations):
        self.things.api.patch(self.path(child), operations, JSON_PATCH, fieldManager="kubectl-edit").ok()

    def stored(self, child):
        return self.things.api.get(self.path(child)).ok()

    def requests(self):
        return sum(method != "GET" and "/events" not in path for method, path in self.sent)

    def is_skipped(self, child):
        # An apply is sent until the watch has shown the previous one.
        return eventually(lambda: manifest_checks.Scene.is_skipped(self, child))


@pytest.fixture(scope="session")
def gears(prepared):
    prepared.post(CRDS, manifest_checks.GEARS).ok(201)
    eventually(lambda: prepared.get("/apis/example.com/v1/gears").status == 200)
    if prepared.get("/openapi/v3").status == 200:
        eventually(lambda: '"Gear"' in prepared.get("/openapi/v3/apis/example.com/v1").text)


@pytest.fixture
def scene(registry, things, running, gears, monkeypatch):
    scene = Scene(registry, things)
    original = Transport.send

    def send(self, method, path, *args, **options):
        scene.sent.append((method, path))
        return original(self, method, path, *args, **options)

    monkeypatch.setattr(Transport, "send", send)
    things.create("a")
    with running(registry) as scene.running:
        eventually(lambda: scene.running.watcher.ended("reconcile"))
        yield scene


class TestNone(manifest_checks.NoneChecks):
    pass


class TestUnparsable(manifest_checks.UnparsableChecks):
    pass
