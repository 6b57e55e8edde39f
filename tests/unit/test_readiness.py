"""Test `opkit.is_ready` for each kind that it knows, and for the `Ready` condition of other kinds."""

import pydantic
import pytest

import opkit

READY = {"type": "Ready", "status": "True"}
ON_DELETE = {"updateStrategy": {"type": "OnDelete"}}


def body(api_version, kind, spec=None, status=None, **meta):
    meta = {"name": "a", "generation": 2, **meta}
    return {"apiVersion": api_version, "kind": kind, "metadata": meta, "spec": spec, "status": status}


def workload(kind, spec, status):
    status = {key: value for key, value in {"observedGeneration": 2, **status}.items() if value is not None}
    return body("apps/v1", kind, spec, status)


def partition(number):
    return {"updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"partition": number}}}


@pytest.mark.parametrize(
    ("status", "ready"),
    [
        ({}, True),
        ({"replicas": None, "readyReplicas": None}, True),
        ({"observedGeneration": 1}, False),
        ({"observedGeneration": None}, False),
        ({"replicas": 4}, False),
        ({"updatedReplicas": 2}, False),
        ({"updatedReplicas": None}, False),
        ({"availableReplicas": 2}, False),
        ({"unavailableReplicas": 1}, False),
        ({"replicas": 5, "updatedReplicas": 5, "availableReplicas": 5}, False),
        ({"conditions": [{"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded"}]}, False),
    ],
    ids=str,
)
def test_deployment_needs_a_complete_rollout(status, ready):
    done = {"replicas": 3, "updatedReplicas": 3, "readyReplicas": 3, "availableReplicas": 3}
    assert opkit.is_ready(workload("Deployment", {"replicas": 3}, done | status)) is ready


@pytest.mark.parametrize(
    ("spec", "status", "ready"),
    [
        ({}, {}, True),
        ({}, {"readyReplicas": 2}, False),
        ({}, {"replicas": 4}, False),
        ({}, {"currentRevision": "old"}, False),
        ({}, {"updatedReplicas": 1}, False),
        ({}, {"availableReplicas": 0}, True),
        ({"minReadySeconds": 10}, {"availableReplicas": 2}, False),
        ({}, {"updatedReplicas": None}, False),
        ({}, {"updatedReplicas": None, "currentRevision": None, "updateRevision": None}, True),
        ({"replicas": 0}, {"replicas": 0, "updatedReplicas": None, "currentRevision": "old"}, True),
        (partition(0), {"updatedReplicas": None}, False),
        (partition(3), {"updatedReplicas": None, "currentRevision": "old"}, True),
        (partition(0), {"updatedReplicas": None, "currentRevision": None, "updateRevision": None}, False),
        (partition(2), {"updatedReplicas": 1, "currentRevision": "old"}, True),
        (partition(1), {"updatedReplicas": 1, "currentRevision": "old"}, False),
        (partition(5), {"updatedReplicas": None, "currentRevision": "old"}, True),
        (ON_DELETE, {"updatedReplicas": None, "currentRevision": "old"}, True),
        (ON_DELETE, {"readyReplicas": 2}, False),
    ],
    ids=str,
)
def test_stateful_set_needs_the_updates_that_its_strategy_makes(spec, status, ready):
    done = {"replicas": 3, "updatedReplicas": 3, "readyReplicas": 3, "currentRevision": "new", "updateRevision": "new"}
    assert opkit.is_ready(workload("StatefulSet", {"replicas": 3, **spec}, done | status)) is ready


@pytest.mark.parametrize(
    ("spec", "status", "ready"),
    [
        ({}, {}, True),
        ({}, {"updatedNumberScheduled": 1}, False),
        ({}, {"numberAvailable": 1}, False),
        (ON_DELETE, {"updatedNumberScheduled": None}, True),
    ],
    ids=str,
)
def test_daemon_set_needs_an_available_pod_on_each_node(spec, status, ready):
    done = {"desiredNumberScheduled": 2, "updatedNumberScheduled": 2, "numberAvailable": 2}
    assert opkit.is_ready(workload("DaemonSet", spec, done | status)) is ready


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet", "DaemonSet"])
def test_workload_without_pods_is_ready_once_its_controller_has_seen_it(kind):
    assert opkit.is_ready(workload(kind, {"replicas": 0}, {}))
    for status in (None, {}, {"replicas": 0, "desiredNumberScheduled": 0}):
        assert not opkit.is_ready(body("apps/v1", kind, {"replicas": 0}, status))
        assert not opkit.is_ready(body("apps/v1", kind, {"replicas": 0}, status, generation=None))


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet"])
def test_replicas_default_to_one(kind):
    assert not opkit.is_ready(workload(kind, {}, {}))
    assert opkit.is_ready(workload(kind, {}, {"updatedReplicas": 1, "readyReplicas": 1, "availableReplicas": 1}))


@pytest.mark.parametrize(
    ("api_version", "kind", "spec", "status", "ready"),
    [
        ("batch/v1", "Job", {}, {"conditions": [{"type": "Complete", "status": "True"}]}, True),
        ("batch/v1", "Job", {}, {"conditions": [{"type": "Failed", "status": "True"}]}, False),
        ("batch/v1", "Job", {}, {"active": 1, "ready": 1, "succeeded": 1}, False),
        ("v1", "Pod", {}, {"phase": "Running", "conditions": [READY]}, True),
        ("v1", "Pod", {}, {"phase": "Running"}, False),
        ("v1", "Pod", {}, {"phase": "Succeeded", "conditions": [{**READY, "status": "False"}]}, True),
        ("v1", "Pod", {}, {"phase": "Failed", "conditions": [READY]}, False),
        ("v1", "PersistentVolumeClaim", {}, {"phase": "Bound"}, True),
        ("v1", "PersistentVolumeClaim", {}, {"phase": "Pending"}, False),
        ("v1", "Service", {}, None, True),
        ("v1", "Service", {"type": "LoadBalancer"}, {"loadBalancer": {}}, False),
        ("v1", "Service", {"type": "LoadBalancer"}, {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}, True),
        ("v1", "ConfigMap", None, None, True),
        ("rbac.authorization.k8s.io/v1", "ClusterRoleBinding", None, None, True),
        ("node.k8s.io/v1", "RuntimeClass", None, None, True),
        ("networking.k8s.io/v1", "NetworkPolicy", {}, {}, True),
        ("networking.k8s.io/v1", "Ingress", {}, None, False),
        ("certificates.k8s.io/v1", "CertificateSigningRequest", {}, None, False),
        ("authentication.k8s.io/v1", "TokenReview", {}, {"authenticated": False}, False),
        ("example.com/v1", "ConfigMap", None, None, False),
        ("example.com/v1", "Service", {}, {}, False),
        ("example.com/v1", "Deployment", {}, {"conditions": [READY]}, True),
        ("example.com/v1", "Shop", {}, {"conditions": [{**READY, "status": "Unknown"}]}, False),
        ("example.com/v1", "Shop", {}, {"conditions": [{**READY, "observedGeneration": 2}]}, True),
        ("example.com/v1", "Shop", {}, {"conditions": [{**READY, "observedGeneration": 1}]}, False),
        ("example.com/v1", "Shop", {}, {"conditions": [READY], "observedGeneration": 1}, False),
        ("example.com/v1", "Shop", {}, {"conditions": [READY], "observedGeneration": 3}, False),
        ("example.com/v1", "Shop", {}, {"conditions": [READY, {"type": "Stalled", "status": "True"}]}, False),
        ("example.com/v1", "Shop", {}, {"conditions": [READY, {"type": "Reconciling", "status": "True"}]}, False),
        ("example.com/v1", "Shop", {}, {"conditions": [READY, {"type": "Stalled", "status": "False"}]}, True),
    ],
    ids=str,
)
def test_other_kinds(api_version, kind, spec, status, ready):
    assert opkit.is_ready(body(api_version, kind, spec, status)) is ready
    assert not opkit.is_ready(body(api_version, kind, spec, status, deletionTimestamp="2030-01-01T00:00:00Z"))


@pytest.mark.parametrize(
    "status",
    ["up", [1], {"conditions": "Ready"}, {"conditions": [None]}, {"observedGeneration": "x"}, {"phase": []}],
    ids=str,
)
def test_malformed_status_is_not_ready(status):
    for kind in (("apps/v1", "Deployment"), ("v1", "Pod"), ("batch/v1", "Job"), ("example.com/v1", "Shop")):
        assert opkit.is_ready(body(*kind, {}, status)) is False


@pytest.mark.parametrize(
    ("conditions", "ready"),
    [
        ({"NamesAccepted": "True", "Established": "True"}, True),
        ({"Established": "True"}, True),
        ({"NamesAccepted": "True", "Established": "False"}, False),
        ({"NamesAccepted": "False", "Established": "True"}, False),
        ({}, False),
    ],
    ids=str,
)
def test_crd_must_be_established_with_its_names(conditions, ready):
    status = {"conditions": [{"type": type_, "status": value} for type_, value in conditions.items()]}
    assert opkit.is_ready(body("apiextensions.k8s.io/v1", "CustomResourceDefinition", status=status)) is ready


@pytest.mark.parametrize("available", ["True", "False", "Unknown"])
def test_api_service_must_be_available(available):
    status = {"conditions": [{"type": "Available", "status": available}]}
    assert opkit.is_ready(body("apiregistration.k8s.io/v1", "APIService", status=status)) is (available == "True")


@pytest.mark.parametrize("phase", ["Active", "Terminating", None])
def test_namespace_must_be_active(phase):
    assert opkit.is_ready(body("v1", "Namespace", status={"phase": phase})) is (phase == "Active")


def test_a_handler_can_wait_for_its_crd_and_namespace(event_injector):
    registry = opkit.Registry()
    versions = [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}]
    names = {"plural": "issuers", "kind": "Issuer"}
    spec = {"group": "certs.example.org", "scope": "Namespaced", "names": names, "versions": versions}
    crd = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "spec": spec}
    first = [
        {**crd, "metadata": {"name": "issuers.certs.example.org"}},
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "certs"}},
    ]
    owns = ["customresourcedefinitions.apiextensions.k8s.io", "namespaces", "configmaps"]

    @opkit.reconcile("addons.v1.example.com", owns=owns, cross_namespace=True, registry=registry)
    async def reconcile(cluster):
        if all(map(opkit.is_ready, await cluster.sync(first, group="first"))):
            await cluster.sync([{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "second"}}])

    op = event_injector(registry)
    op.add("addons", "base")
    op.settle()
    assert op.exists("configmaps", "second")


def test_none_is_not_ready_and_a_list_is_an_error():
    assert opkit.is_ready(None) is False
    with pytest.raises(TypeError, match="takes one object or None, not list"):
        opkit.is_ready([])
    with pytest.raises(TypeError, match="str"):
        opkit.is_ready("shop")


def test_handler_can_pass_its_body_or_typed_object(event_injector):
    registry, seen = opkit.Registry(), []

    class Status(pydantic.BaseModel):
        conditions: list[opkit.Condition] = []

    @opkit.resource("example.com", "v1", "shops", registry=registry)
    class Shop(opkit.Object):
        status: Status

    @opkit.reconcile(Shop, registry=registry)
    async def reconcile(shop: Shop, body, conditions):
        seen.append((opkit.is_ready(shop), opkit.is_ready(body)))
        conditions.set("Ready", True, "Up")

    op = event_injector(registry)
    shop = op.add("shops", "a")
    op.settle()
    op.trigger(shop)
    op.settle()
    assert seen == [(False, False), (True, True)]


def test_a_model_of_a_kind_without_a_status_is_ready():
    client = pytest.importorskip("kubernetes", minversion="37").client
    assert opkit.is_ready(client.V1ServiceAccount(metadata=client.V1ObjectMeta(name="a")))


def test_a_typed_argument_of_a_kind_without_a_status_is_ready(event_injector):
    client = pytest.importorskip("kubernetes", minversion="37").client
    registry, seen = opkit.Registry(), []

    @opkit.reconcile(client.V1ConfigMap, registry=registry)
    async def reconcile(config_map: client.V1ConfigMap):
        seen.append(opkit.is_ready(config_map))

    op = event_injector(registry)
    op.add("configmaps", "a")
    op.settle()
    assert seen == [True]
