"""Test client-go, controller-runtime and Helm against the embedded server."""

import subprocess

import pytest

from tests.support.client import eventually

from . import programs
from .test_python import SHOPS, shop

MAPS = "/api/v1/namespaces/default/configmaps"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"

CHART = """
apiVersion: v1
kind: ConfigMap
metadata: {name: {{ .Release.Name }}}
data: {replicas: "{{ .Values.replicas }}"}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: {{ .Release.Name }}}
spec:
  replicas: {{ .Values.replicas }}
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec: {containers: [{name: web, image: "example/web:1"}]}
"""


@pytest.fixture(scope="session")
def clients():
    return str(programs.go_clients())


@pytest.fixture
def run(clients, environment):
    """Return a function that runs a client and returns its output."""

    def start(*arguments):
        done = subprocess.run([clients, *arguments], env=environment, capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    return start


def test_client_go_informer_sees_each_write_once(run):
    run("dynamic")


def test_controller_runtime_manager_reconciles_and_releases_its_lease(clients, api, environment):
    """controller-runtime sends built-in objects as protobuf."""
    manager = subprocess.Popen([clients, "manager"], env=environment, stderr=subprocess.PIPE, text=True)
    try:
        api.post(SHOPS, shop("a")).ok(201)
        eventually(lambda: api.get(f"{SHOPS}/a").ok().get("status") == {"size": 1}, 30)
        deployment = api.get(f"{DEPLOYMENTS}/a").ok()
        assert deployment["spec"]["template"]["spec"]["containers"][0]["image"] == "example/web:1"
        assert deployment["metadata"]["ownerReferences"][0]["kind"] == "Shop"
        api.patch(f"{SHOPS}/a", {"spec": {"size": 0, "color": "red"}}).ok()
        eventually(lambda: api.get(f"{DEPLOYMENTS}/a").ok()["spec"]["replicas"] == 0)
        assert api.get(f"{MAPS}/a").ok()["data"] == {"color": "red"}
        api.delete(f"{MAPS}/a").ok()
        eventually(lambda: api.get(f"{MAPS}/a").status == 200)
        api.delete(f"{SHOPS}/a").ok()
        eventually(lambda: {api.get(f"{path}/a").status for path in (SHOPS, MAPS, DEPLOYMENTS)} == {404})
        lease = api.get("/apis/coordination.k8s.io/v1/namespaces/default/leases/shops.example.com").ok()
        assert lease["spec"]["holderIdentity"]
    finally:
        manager.terminate()
        _, log = manager.communicate(timeout=30)
    assert manager.returncode == 0, log
    lease = api.get("/apis/coordination.k8s.io/v1/namespaces/default/leases/shops.example.com").ok()
    assert not lease["spec"]["holderIdentity"]


def test_helm_install_upgrade_rollback_and_uninstall(run, api, tmp_path):
    (tmp_path / "chart/templates").mkdir(parents=True)
    (tmp_path / "chart/Chart.yaml").write_text("{apiVersion: v2, name: shop, version: 0.1.0}")
    (tmp_path / "chart/values.yaml").write_text("replicas: 1")
    (tmp_path / "chart/templates/all.yaml").write_text(CHART)
    chart = str(tmp_path / "chart")
    assert "STATUS: deployed" in run("helm", "install", "one", chart)
    run("helm", "upgrade", "one", chart, "--set", "replicas=2")
    assert api.get(f"{DEPLOYMENTS}/one").ok()["spec"]["replicas"] == 2
    run("helm", "rollback", "one", "1")
    assert api.get(f"{MAPS}/one").ok()["data"] == {"replicas": "1"}
    assert "uninstalled" in run("helm", "uninstall", "one")
    assert {api.get(f"{path}/one").status for path in (MAPS, DEPLOYMENTS)} == {404}
