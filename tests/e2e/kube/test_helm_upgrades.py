"""Upgrade a release in ways whose result depends on what is in the cluster."""

import json
import subprocess

import pytest

from tests.e2e import requirements
from tests.support.client import unique
from tests.support.internals import permissive_crd

from .installation import SAMPLES, Site, generate

NAME = "shop"


class Release:
    """Manage a release in a namespace of its own."""

    def __init__(self, server, program, chart):
        self.site = Site(server)
        self.namespace = unique("ops")
        self._helm = [requirements.helm(program), "--kubeconfig", server.kubeconfig, "-n", self.namespace]
        self._chart = chart

    def helm(self, *words, values=None):
        done = subprocess.run([*self._helm, *words], input=values, capture_output=True, text=True, timeout=120)
        assert done.returncode == 0, done.stderr

    def upgrade(self, **values):
        text = json.dumps({"crds": {"enabled": False}, **values})
        self.helm("upgrade", NAME, self._chart, "--install", "--create-namespace", "--values", "-", values=text)

    def kubectl(self, *words, body=None):
        return self.site.kubectl("-n", self.namespace, *words, text=json.dumps(body))

    def get(self, *words):
        return json.loads(self.kubectl("get", *words, "-o", "json"))


@pytest.fixture(scope="module")
def chart(tmp_path_factory):
    folder = tmp_path_factory.mktemp("chart")
    generate("helm", SAMPLES / "versioned", "--name", NAME, "--leader-election", "single", "--out", folder)
    return folder


@pytest.fixture(params=["helm", pytest.param("helm3", marks=pytest.mark.full)])
def release(request, module_kube, chart):
    release = Release(module_kube, request.param, chart)
    yield release
    release.helm("uninstall", NAME)


def test_only_a_change_of_the_election_stops_the_old_pods_first(release):
    def strategy(replicas=2, **election):
        release.upgrade(replicaCount=replicas, leaderElection=election)
        return release.get("deployment", NAME)["spec"]["strategy"]["type"]

    assert strategy(1, mode="none") == "Recreate"
    assert strategy(mode="sharded") == "Recreate"
    assert strategy(3, mode="sharded") == "RollingUpdate"
    assert strategy(mode="single") == "Recreate"
    assert strategy(mode="single", leaseName=NAME) == "RollingUpdate"
    assert strategy(mode="single", leaseNamespace="default") == "Recreate"
    assert strategy(mode="single", leaseNamespace="default") == "RollingUpdate"


@pytest.mark.full
def test_a_lease_that_the_operator_has_created_is_left_to_it(release):
    release.upgrade(replicaCount=0, leaderElection={"mode": "none"})
    lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": NAME}}
    release.kubectl("create", "-f", "-", body=lease)
    before = release.get("lease", NAME)
    for mode in ("sharded", "single"):
        release.upgrade(leaderElection={"mode": mode})
        assert release.get("lease", NAME) == before


@pytest.mark.full
@pytest.mark.smoke
def test_monitoring_can_be_enabled(release):
    for kind in ("ServiceMonitor", "PrometheusRule"):
        crd = permissive_crd(f"{kind.lower()}s", kind, "monitoring.coreos.com")
        release.kubectl("apply", "-f", "-", body=crd)
        release.kubectl("wait", "--for=condition=Established", "-f", "-", body=crd)
    release.upgrade(monitoring={"enabled": True})
    ports = [port["name"] for service in release.get("services")["items"] for port in service["spec"]["ports"]]
    assert sorted(ports) == ["metrics", "webhook"]


@pytest.mark.kube_version(">=1.27")
@pytest.mark.full
def test_pods_that_have_a_budget_get_no_second_one(release):
    """The API server would evict none of them."""

    def budgets(selector):
        spec = {"maxUnavailable": 1, "selector": selector}
        body = {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "mine"}, "spec": spec}
        release.kubectl("apply", "-f", "-", body=body)
        release.upgrade()
        return [budget["metadata"]["name"] for budget in release.get("pdb")["items"]]

    def expression(operator, *values):
        return {"matchExpressions": [{"key": "app.kubernetes.io/name", "operator": operator, "values": values}]}

    release.upgrade()
    for selector in (
        {"matchLabels": {"app.kubernetes.io/name": NAME}},
        {},
        expression("Exists"),
        expression("In", NAME),
    ):
        assert budgets(selector) == ["mine"]
    for selector in ({"matchLabels": {"app": "other"}}, expression("NotIn", NAME)):
        assert budgets(selector) == ["mine", NAME]


@pytest.mark.full
def test_an_annotation_keeps_a_platform_from_editing_the_webhooks(release):
    """AKS extends the namespace selector of a configuration without it, which conflicts with the next upgrade."""
    release.upgrade(commonAnnotations={"admissions.enforcer/disabled": "true"})
    for kind in ("validatingwebhookconfiguration", "mutatingwebhookconfiguration"):
        metadata = release.get(kind, f"{NAME}-{release.namespace}-webhook")["metadata"]
        assert metadata["annotations"]["admissions.enforcer/disabled"] == "true"


@pytest.mark.smoke
def test_several_replicas_can_be_installed_on_every_version(release):
    release.upgrade()
    options = ("--leader-election=single", "--name=other", f"--operator-namespace={release.namespace}")
    release.site.kubectl("apply", "-f", "-", text=generate(SAMPLES / "minimal", *options))
    assert [found["spec"]["replicas"] for found in release.get("deployments")["items"]] == [2, 2]
