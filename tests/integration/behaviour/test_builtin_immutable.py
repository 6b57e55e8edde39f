"""Test the immutable fields of built-in kinds."""

import pytest

from tests.support.client import JSON_PATCH, unique

from .builtin_bodies import CLAIM, JOB, POD, RBAC, SELECTOR, TEMPLATE, body, claimed, deployment, path_of, service

pytestmark = pytest.mark.kube_version("==1.37")

OTHER = {"name": "c", "image": "new"}
BINDING = body(f"{RBAC}/v1", "RoleBinding", roleRef={"kind": "Role", "name": "x", "apiGroup": RBAC})
FIXED = body("v1", "ConfigMap", immutable=True, data={"a": "b"})
GROWING = [{"op": "replace", "path": "/spec/volumeClaimTemplates/0/spec/resources/requests/storage", "value": "2Gi"}]


def change(path, value, op="add"):
    return [{"op": op, "path": path, "value": value}]


@pytest.mark.parametrize(
    ("given", "patch", "field"),
    [
        pytest.param(deployment(), change("/spec/selector/matchLabels/x", "y"), "spec.selector", id="Deployment"),
        pytest.param(claimed(), GROWING, "spec.volumeClaimTemplates", id="StatefulSet-claims"),
        pytest.param(claimed(), change("/spec/serviceName", "y"), "spec.serviceName", id="StatefulSet-service"),
        pytest.param(
            body("batch/v1", "Job", spec=JOB),
            change("/spec/template/spec/containers/0", OTHER, "replace"),
            "spec.template",
            id="Job-template",
        ),
        pytest.param(
            body("batch/v1", "Job", spec=JOB), change("/spec/completions", 3), "spec.completions", id="Job-completions"
        ),
        pytest.param(body("v1", "Pod", spec=POD), change("/spec/containers/0/command", ["x"]), "spec", id="Pod"),
        pytest.param(
            body("v1", "Pod", spec=POD), change("/spec/containers/-", OTHER), "spec.containers", id="Pod-containers"
        ),
        pytest.param(FIXED, change("/data/a", "c"), "data", id="ConfigMap"),
        pytest.param(FIXED, change("/immutable", False), "immutable", id="ConfigMap-for-ever"),
        pytest.param(body("v1", "Secret"), change("/type", "other"), "type", id="Secret"),
        pytest.param(
            body("v1", "PersistentVolumeClaim", spec=CLAIM),
            change("/spec/accessModes", ["ReadWriteMany"]),
            "spec",
            id="PersistentVolumeClaim",
        ),
        pytest.param(service(), change("/spec/clusterIP", "192.0.2.1"), "spec.clusterIPs[0]", id="Service"),
        pytest.param(BINDING, change("/roleRef/name", "y"), "roleRef", id="RoleBinding"),
        pytest.param(
            body("storage.k8s.io/v1", "StorageClass", provisioner="a.b/c"),
            change("/provisioner", "a.b/d"),
            "provisioner",
            id="StorageClass",
        ),
        pytest.param(
            body("scheduling.k8s.io/v1", "PriorityClass", value=10), change("/value", 11), "value", id="PriorityClass"
        ),
    ],
)
def test_change_to_an_immutable_field_is_422(api, given, patch, field):
    name, path = unique("fixed"), path_of(given)
    api.post(path, {**given, "metadata": {"name": name}}).ok(201)
    refusal = api.patch(f"{path}/{name}", patch, type=JSON_PATCH).refused(422, reason="Invalid")
    assert field in [cause["field"] for cause in refusal["details"]["causes"]]


@pytest.mark.parametrize(
    ("given", "patch"),
    [
        pytest.param(body("v1", "Pod", spec=POD), change("/spec/containers/0/image", "new"), id="Pod-image"),
        pytest.param(
            body("v1", "Pod", spec=POD),
            change("/spec/tolerations/-", {"key": "a", "operator": "Exists"}),
            id="Pod-tolerations",
        ),
        pytest.param(body("batch/v1", "Job", spec=JOB), change("/spec/parallelism", 3), id="Job-parallelism"),
        pytest.param(claimed(), change("/spec/replicas", 3), id="StatefulSet-replicas"),
        pytest.param(
            claimed(), change("/spec/template/spec/containers/0/image", "new", "replace"), id="StatefulSet-template"
        ),
        pytest.param(
            body("apps/v1", "DaemonSet", spec={"selector": SELECTOR, "template": TEMPLATE}),
            change("/spec/template/metadata/labels/x", "y"),
            id="DaemonSet-template",
        ),
    ],
)
def test_change_to_a_mutable_field_is_accepted(api, given, patch):
    name, path = unique("free"), path_of(given)
    made = api.post(path, {**given, "metadata": {"name": name}}).ok(201)
    changed = api.patch(f"{path}/{name}", patch, type=JSON_PATCH).ok(200)
    assert changed["metadata"]["generation"] == made["metadata"]["generation"] + 1


BALANCED = {"loadBalancerClass": "a.b/c", "allocateLoadBalancerNodePorts": False}


@pytest.mark.parametrize(
    "given",
    [
        pytest.param({"type": "NodePort"}, id="NodePort"),
        pytest.param({"type": "LoadBalancer", "externalTrafficPolicy": "Local"}, id="LoadBalancer"),
        pytest.param({"type": "LoadBalancer", **BALANCED}, id="LoadBalancer-of-a-class"),
    ],
)
def test_changing_a_service_type_drops_fields_of_the_old_type(api, namespace, given):
    path = f"/api/v1/namespaces/{namespace}/services"
    api.post(path, service(**given)).ok(201)
    status = {"status": {"loadBalancer": {"ingress": [{"ip": "1.2.3.4"}]}}}
    if given["type"] == "LoadBalancer":
        balanced = api.patch(f"{path}/x/status", status).ok(200)["status"]["loadBalancer"]
        assert balanced == {"ingress": [{"ip": "1.2.3.4", "ipMode": "VIP"}]}
    changed = api.patch(f"{path}/x", {"spec": {"type": "ClusterIP"}}).ok(200)
    assert changed["status"] == {"loadBalancer": {}}
    plain = api.post(path, {**service(), "metadata": {"name": "y"}}).ok(201)["spec"]
    assert changed["spec"].keys() == plain.keys() and changed["spec"]["ports"] == plain["ports"]


def test_deleting_a_job_orphans_its_pods_by_default(api, namespace):
    path = f"/apis/batch/v1/namespaces/{namespace}/jobs"
    job = api.post(path, body("batch/v1", "Job", spec=JOB)).ok(201)
    owner = {"apiVersion": "batch/v1", "kind": "Job", "name": "x", "uid": job["metadata"]["uid"], "controller": True}
    pods = f"/api/v1/namespaces/{namespace}/pods"
    api.post(pods, {**body("v1", "Pod", spec=POD), "metadata": {"name": "p", "ownerReferences": [owner]}}).ok(201)
    deleted = api.delete(f"{path}/x").ok(200)
    # Without a garbage collector, the orphan finalizer is never removed.
    assert deleted["metadata"]["finalizers"] == ["orphan"]
    api.get(f"{pods}/p").ok(200)


def test_replacing_a_lease_requires_a_resource_version(api, namespace):
    """This keeps two replicas from becoming leader at once."""
    path = f"/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases"
    lease = body("coordination.k8s.io/v1", "Lease", spec={"holderIdentity": "a"})
    api.post(path, lease).ok(201)
    refusal = api.put(f"{path}/x", lease).refused(422, reason="Invalid")
    assert refusal["details"]["causes"][0]["field"] == "metadata.resourceVersion"
