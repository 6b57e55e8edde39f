"""Test that Events and conditions work with kubectl on a real server."""

import json
import subprocess

import pytest

import opkit
from opkit._runtime.recorder import recorder
from tests.support.client import Api, eventually, unique

from .conftest import CRDS, GROUP, Running, Things, definition

pytestmark = pytest.mark.smoke

TALES = (GROUP, "v1", "tales")


@pytest.fixture
def things(kube):
    api = Api(kube.url, kube.token, kube.certificate)
    if api.get(f"{CRDS}/tales.{GROUP}").status == 404:
        api.post(CRDS, definition("tales", "Tale")).ok(201)
        eventually(lambda: api.get(f"/apis/{GROUP}/v1/tales").status == 200)
    name = unique("test")
    api.post("/api/v1/namespaces", {"metadata": {"name": name}}).ok(201)
    yield Things(api, name, "tales", "Tale")
    api.close()


@pytest.fixture
def kubectl(kube, things):
    def run(*words):
        command = ["kubectl", "--kubeconfig", str(kube.kubeconfig), "-n", things.namespace, *words]
        return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout

    return run


def events(things, group="api/v1", namespace=None):
    return things.api.get(f"/{group}/namespaces/{namespace or things.namespace}/events").ok(200)["items"]


@pytest.mark.full
def test_an_operator_name_and_a_reason_may_have_spaces(kube, things, registry):
    @opkit.startup(registry=registry)
    def configure(settings):
        settings.name = "Shop Operator"
        settings.leader_election.mode = "single"
        settings.leader_election.lease_namespace = things.namespace

    @opkit.reconcile(*TALES, registry=registry)
    async def reconcile(event):
        event("Scaled up", "to 3 replicas", action="Scale up")

    things.create("a")
    with Running(registry, kube.kubeconfig, namespaces=[things.namespace]):
        eventually(lambda: any(one["reason"] == "Scaled up" for one in events(things)), 20)
    (event,) = [one for one in events(things) if one["reason"] == "Scaled up"]
    assert event["source"]["component"] == event["metadata"]["managedFields"][0]["manager"] == "Shop Operator"
    assert event["reportingComponent"] == "shop-operator"


@pytest.mark.full
def test_ten_thousand_identical_events_take_at_most_two_writes(kube, things, registry, kubectl):
    """After shutdown, both Event APIs and kubectl show the exact count."""

    @opkit.reconcile(*TALES, registry=registry)
    async def reconcile(event):
        for _ in range(10_000):
            event("Scaled", "to 3 replicas")

    things.create("a")
    with Running(registry, kube.kubeconfig, namespaces=[things.namespace]) as operator:
        eventually(lambda: events(things), 20)
    assert [write.verb for write in operator.watcher.writes] in (["create"], ["create", "patch"])
    (old,), (new,) = events(things), events(things, "apis/events.k8s.io/v1")
    assert old["count"] == old["series"]["count"] == new["series"]["count"] == new["deprecatedCount"] == 10_000
    assert (old["message"], new["note"]) == ("to 3 replicas", "to 3 replicas")
    assert old["source"]["component"] == new["reportingController"] == "opkit"
    assert old["involvedObject"]["uid"] == new["regarding"]["uid"] and new["eventTime"] and old["lastTimestamp"]
    (line,) = [line for line in kubectl("describe", "tale", "a").splitlines() if "Scaled" in line]
    assert "Normal" in line and "(x10000 over" in line and "opkit" in line and "to 3 replicas" in line


def test_failure_event_and_event_about_another_object_are_recorded(kube, things, registry, kubectl):
    """Events about cluster-scoped objects go to the `default` namespace."""

    @opkit.reconcile(*TALES, registry=registry)
    async def reconcile(body, event):
        namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": body.namespace}}
        for _ in range(2):
            event("Used", "by a thing", about=namespace, related=body, action="Use")
        raise opkit.TemporaryError("the database is not ready yet")

    things.create("a")
    with Running(registry, kube.kubeconfig, namespaces=[things.namespace]):
        eventually(lambda: events(things), 20)
    (line,) = [line for line in kubectl("describe", "tale", "a").splitlines() if "ReconcileFailed" in line]
    assert "Warning" in line and "reconcile failed: TemporaryError: the database is not ready yet" in line
    (used,) = [one for one in events(things, namespace="default") if one["involvedObject"]["name"] == things.namespace]
    assert (used["count"] % 2, used["related"]["name"], used["action"]) == (0, "a", "Use")


def test_event_count_continues_after_a_restart(kube, things, registry, monkeypatch):
    """Delayed count updates are written while the operator runs, not only at shutdown."""
    monkeypatch.setattr(recorder, "_PAUSE", 0.5)

    @opkit.reconcile(*TALES, registry=registry)
    async def reconcile(event):
        event("Seen", "once more")
        event("Seen", "once more")

    things.create("a")
    for count in (2, 4):
        with Running(registry, kube.kubeconfig, namespaces=[things.namespace]):
            eventually(lambda count=count: [one["count"] for one in events(things)] == [count], 20)


def test_kubectl_wait_sees_a_condition_and_other_conditions_are_kept(kube, things, registry, kubectl):
    """`kubectl wait` also checks `observedGeneration`."""

    @opkit.reconcile(*TALES, registry=registry)
    def reconcile(spec, conditions):
        conditions.set("Ready", spec["ready"], "Configured", "as in the spec")

    things.create("a", {"ready": False})
    foreign = {"type": "Other", "status": "True", "since": "ever"}
    things.patch("a", {"status": {"conditions": [foreign]}}, "/status")
    with Running(registry, kube.kubeconfig, namespaces=[things.namespace]):
        kubectl("wait", "--for=condition=Ready=false", "tale/a", "--timeout=20s")
        things.patch("a", {"spec": {"ready": True}})
        kubectl("wait", "--for=condition=Ready", "tale/a", "--timeout=20s")
    other, ready = things.get("a")["status"]["conditions"]
    assert other == foreign, json.dumps(other)
    assert (ready["reason"], ready["observedGeneration"]) == ("Configured", 2)
