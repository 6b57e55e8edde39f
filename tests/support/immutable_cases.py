"""Provide pairs of manifests that need a replacement, for the simulated and the real API server."""

from tests.support.drift_cases import manifest

RBAC = "rbac.authorization.k8s.io"
OWNS = [
    "configmaps",
    "secrets",
    "services",
    "pods",
    "persistentvolumeclaims",
    "jobs.batch",
    "deployments.apps",
    "daemonsets.apps",
    "statefulsets.apps",
    f"rolebindings.{RBAC}",
]


def config(value, **parts):
    return manifest("v1", "ConfigMap", immutable=True, data={"value": value}, **parts)


def secret(value):
    return manifest("v1", "Secret", immutable=True, stringData={"password": value})


def binding(role):
    reference = {"apiGroup": RBAC, "kind": "ClusterRole", "name": role}
    return manifest(f"{RBAC}/v1", "RoleBinding", roleRef=reference, subjects=[{"kind": "Group", "name": "interns"}])


def pod_spec(command):
    return {"restartPolicy": "Never", "containers": [{"name": "main", "image": "work:1", "command": [command]}]}


def job(command):
    return manifest("batch/v1", "Job", spec={"template": {"spec": pod_spec(command)}})


def workload(kind, selected, labeled=None, **spec):
    pod = {"containers": [{"name": "main", "image": "work:1"}]}
    template = {"metadata": {"labels": {"app": labeled or selected}}, "spec": pod}
    return manifest(
        "apps/v1", kind, spec={"selector": {"matchLabels": {"app": selected}}, "template": template, **spec}
    )


def service(port=None, **spec):
    return manifest("v1", "Service", spec={"ports": [{"port": 80, "nodePort": port}], **spec})


def claim(mode):
    spec = {"accessModes": [mode], "resources": {"requests": {"storage": "1Gi"}}}
    return manifest("v1", "PersistentVolumeClaim", spec=spec)


def database(service_name):
    template = {"metadata": {"name": "data"}, "spec": claim("ReadWriteOnce")["spec"]}
    policy = {"whenDeleted": "Delete"}
    spec = {"volumeClaimTemplates": [template], "persistentVolumeClaimRetentionPolicy": policy}
    return workload("StatefulSet", "db", serviceName=service_name, **spec)


REPLACED = {
    "configmap": (config("a"), config("b")),
    "secret": (secret("old-password"), secret("new-password")),
    "rolebinding": (binding("admin"), binding("view")),
    "job": (job("a"), job("b")),
    "pod": (manifest("v1", "Pod", spec=pod_spec("a")), manifest("v1", "Pod", spec=pod_spec("b"))),
    "service": (service(), service(clusterIP="None")),
    "deployment": (workload("Deployment", "a"), workload("Deployment", "b")),
    "daemonset": (workload("DaemonSet", "a"), workload("DaemonSet", "b")),
    "statefulset": (workload("StatefulSet", "a", serviceName="a"), workload("StatefulSet", "a", serviceName="b")),
}

KEPT = {
    "invalid": (workload("Deployment", "a"), workload("Deployment", "b", "c"), "not recreated, because"),
    "invalid-value": (workload("Deployment", "a"), workload("Deployment", "a", replicas=-1), "for a new object too"),
    "unknown-field": (config("a"), config("b", surplus=1), "surplus"),
    "claim": (claim("ReadWriteOnce"), claim("ReadWriteMany"), "destroys the data"),
    "claims-of-a-statefulset": (database("a"), database("b"), "would delete its claims"),
    "node-port": (service(type="NodePort"), service(80, type="NodePort"), "can be allocated"),
    "cluster-ip": (service(), service(clusterIP="10.0.0.1"), "can be allocated"),
}
"""The manifests that replace nothing, each with a part of its error."""
