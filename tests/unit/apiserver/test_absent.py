"""Check that the features which docs/reference/simulated-server.md lists as not simulated are really absent."""

import re

import pytest

from opkit._apiserver.writes.options import Options
from opkit.errors import ApiError
from tests.support import ROOT

GUIDE = ROOT / "docs/reference/simulated-server.md"
POD = {"containers": [{"name": "c", "image": "i"}]}
LABELLED = {"metadata": {"labels": {"a": "b"}}, "spec": POD}
SELECTOR = {"matchLabels": {"a": "b"}}


class Cluster:
    """Create and list objects by kind and API version."""

    def __init__(self, store, clock):
        self.store = store
        self.clock = clock

    def create(self, kind, name, version="v1", **fields):
        body = {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}
        endpoint = self.store.endpoint_of(body)
        place = "default" if endpoint.kind.namespaced else None
        return endpoint.decode(self.store.create(endpoint, body, place, Options()))

    def all(self, kind, version="v1"):
        endpoint = self.store.endpoint_of({"apiVersion": version, "kind": kind})
        return [endpoint.decode(record) for record in self.store.records(endpoint)]


@pytest.fixture
def cluster(store, clock):
    return Cluster(store, clock)


def pods(cluster):
    """
    Pods are not scheduled and never run: they stay `Pending`. Deleting or evicting one has no grace period, even if you
    request one. There is no exec, attach, port-forward or proxy.
    """
    pod = cluster.create("Pod", "a", spec=POD)
    assert pod["status"]["phase"] == "Pending" and "nodeName" not in pod["spec"]
    assert cluster.store.endpoint_of(pod).version.subresources.isdisjoint({"exec", "attach", "portforward", "proxy"})


def resizes(cluster):
    """
    A patch of a Pod's `resize` or `ephemeralcontainers` is validated as a new Pod would be, so a change of the QoS
    class is not rejected.
    """
    endpoint = cluster.store.endpoint_of(cluster.create("Pod", "a", spec=POD))
    patch = {"spec": {"containers": [{"name": "c", "resources": {"requests": {"cpu": "1"}}}]}}
    pod = cluster.store.patch(endpoint, "a", "default", patch, "strategic", Options(subresource="resize")).body()
    assert pod["spec"]["containers"][0]["resources"] == {"requests": {"cpu": "1"}}


def tokens(cluster):
    """A TokenRequest returns a random string, which is not a credential."""
    endpoint = cluster.store.endpoint_of(cluster.create("ServiceAccount", "a"))
    issued = cluster.store.create_subresource(endpoint, "a", "default", {}, Options(subresource="token"))
    assert re.fullmatch("[-0-9a-f]+", issued["status"]["token"])


def workloads(cluster):
    """Deployments, StatefulSets, DaemonSets, Jobs and CronJobs create nothing, and their status stays as it is."""
    cluster.create("Deployment", "a", "apps/v1", spec={"selector": SELECTOR, "template": LABELLED})
    cluster.create("StatefulSet", "a", "apps/v1", spec={"selector": SELECTOR, "template": LABELLED, "serviceName": "a"})
    cluster.create("DaemonSet", "a", "apps/v1", spec={"selector": SELECTOR, "template": LABELLED})
    cluster.create("Job", "a", "batch/v1", spec={"template": {"spec": {**POD, "restartPolicy": "Never"}}})
    assert cluster.all("Pod") == cluster.all("ReplicaSet", "apps/v1") == []


def budgets(cluster):
    """
    PodDisruptionBudgets block evictions of `Running` Pods until you set their `status.observedGeneration` and
    `disruptionsAllowed`.
    """
    cluster.create("PodDisruptionBudget", "a", "policy/v1", spec={"maxUnavailable": 1, "selector": SELECTOR})
    (budget,) = cluster.all("PodDisruptionBudget", "policy/v1")
    assert "observedGeneration" not in budget["status"] and budget["status"]["disruptionsAllowed"] == 0


def services(cluster):
    """Services have no endpoints, and load balancers no address."""
    service = cluster.create("Service", "a", spec={"type": "LoadBalancer", "ports": [{"port": 80}]})
    assert service["status"] == {"loadBalancer": {}} and cluster.all("EndpointSlice", "discovery.k8s.io/v1") == []


def volumes(cluster):
    """PersistentVolumeClaims are never bound, and have no finalizer that protects them while they are in use."""
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = cluster.create("PersistentVolumeClaim", "a", spec=spec)
    assert "volumeName" not in claim["spec"] and claim["status"]["phase"] == "Pending"
    assert "finalizers" not in claim["metadata"]


def accounts(cluster):
    """New namespaces get no ServiceAccount and no `kube-root-ca.crt`."""
    cluster.create("Namespace", "new")
    assert cluster.all("ServiceAccount") == cluster.all("ConfigMap") == []


def permissions(cluster):
    """RBAC is not enforced: Roles and their bindings are only stored."""
    spec = {"resourceAttributes": {"verb": "delete", "resource": "nodes"}}
    review = cluster.create("SelfSubjectAccessReview", "", "authorization.k8s.io/v1", spec=spec)
    assert review["status"]["allowed"]


def quotas(cluster):
    """ResourceQuotas and LimitRanges are stored, and not enforced."""
    cluster.create("ResourceQuota", "none", spec={"hard": {"configmaps": "0"}})
    assert cluster.create("ConfigMap", "a")


def webhooks(cluster):
    """
    Webhook configurations and a CRD's `spec.conversion` are only stored: no webhooks are called but the operator's own.
    """
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"], "operations": ["*"]}
    hook = {
        "name": "no.example.com",
        "clientConfig": {"url": "https://127.0.0.1:1/"},
        "rules": [rule],
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    }
    cluster.create("ValidatingWebhookConfiguration", "no", "admissionregistration.k8s.io/v1", webhooks=[hook])
    assert cluster.create("ConfigMap", "a")


def events(cluster):
    """Events never expire; on a real server they are gone after an hour."""
    cluster.create("Event", "a", involvedObject={"namespace": "default"})
    cluster.clock.advance(7200)
    assert len(cluster.all("Event")) == 1


def rules(cluster):
    """
    CEL rules are not type-checked, and their cost is not estimated. A real server rejects a CRD that fails these
    checks.
    """
    rule = {"rule": "self.all(x, self.all(y, self.all(z, x == y || y == z))) && 'a' + 1 == 'a1'"}
    names = {"type": "array", "items": {"type": "string"}, "x-kubernetes-validations": [rule]}
    schema = {"type": "object", "properties": {"spec": {"type": "object", "properties": {"names": names}}}}
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    spec = {
        "group": "slow.dev",
        "scope": "Cluster",
        "names": {"plural": "slows", "kind": "Slow"},
        "versions": [version],
    }
    assert cluster.create("CustomResourceDefinition", "slows.slow.dev", "apiextensions.k8s.io/v1", spec=spec)


def kinds(cluster):
    """
    Built-in kinds that operators rarely write, such as APIService and CSIDriver, accept any fields, like a CRD
    without a schema. Use `kubectl apply --server-side`, because they reject strategic merge patches.
    Discovery omits one while a CRD has the same name.
    """
    assert cluster.create("CSIDriver", "a", "storage.k8s.io/v1", color="red")["color"] == "red"


def versions(cluster):
    """Alpha and beta versions of built-in kinds are not served."""
    for kind, version in (
        ("Workload", "scheduling.k8s.io/v1beta1"),
        ("FlowSchema", "flowcontrol.apiserver.k8s.io/v1beta3"),
    ):
        with pytest.raises(ApiError, match="could not find"):
            cluster.create(kind, "a", version)


ABSENT = [
    pods,
    resizes,
    tokens,
    workloads,
    budgets,
    services,
    volumes,
    accounts,
    permissions,
    quotas,
    webhooks,
    events,
    rules,
    kinds,
    versions,
]


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("check", ABSENT, ids=lambda check: check.__name__)
def test_documented_limitation_holds(cluster, check):
    check(cluster)


def test_documented_limitations_match_the_checks():
    _, _, rest = GUIDE.read_text().partition("## What the simulated server does not do\n")
    section = rest.partition("\n## ")[0]
    listed = [
        " ".join(item.split()) for item in re.findall(r"^- (.*?)(?=^- |^\n|\Z)", section, re.DOTALL | re.MULTILINE)
    ]
    assert listed == [" ".join(check.__doc__.split()) for check in ABSENT]
