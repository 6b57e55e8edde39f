"""Provide minimal valid bodies of built-in kinds, and a Pod that uses most features."""

import copy
import json

from opkit._apiserver.kinds.builtin_kinds import builtin_kinds

RBAC = "rbac.authorization.k8s.io"
POD = {"containers": [{"name": "c", "image": "i"}]}
LABELS = {"a": "b"}
SELECTOR = {"matchLabels": LABELS}
TEMPLATE = {"metadata": {"labels": LABELS}, "spec": POD}
JOB = {"template": {"spec": {**POD, "restartPolicy": "Never"}}}
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
BACKEND = {"service": {"name": "s", "port": {"number": 80}}}
WEBHOOK = {
    "name": "a.b.c",
    "admissionReviewVersions": ["v1"],
    "sideEffects": "None",
    "clientConfig": {"url": "https://a.b/c"},
}
TARGET = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "x"}

CONTAINER = {
    "name": "c",
    "image": "i",
    "ports": [{"containerPort": 80, "name": "http"}],
    "env": [
        {"name": "A", "value": "1"},
        {"name": "B", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
        {"name": "C", "valueFrom": {"secretKeyRef": {"name": "s", "key": "k"}}},
        {"name": "D", "valueFrom": {"configMapKeyRef": {"name": "s", "key": "k"}}},
        {"name": "E", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu"}}},
    ],
    "envFrom": [{"configMapRef": {"name": "x"}}, {"secretRef": {"name": "x"}}],
    "resources": {"requests": {"cpu": "100m"}, "limits": {"cpu": "1000m", "memory": "1024Mi"}},
    "volumeMounts": [{"name": "v", "mountPath": "/v"}, {"name": "w", "mountPath": "/w", "subPath": "a"}],
    "livenessProbe": {"httpGet": {"port": 80}},
    "readinessProbe": {"tcpSocket": {"port": "http"}},
    "startupProbe": {"exec": {"command": ["a"]}},
    "lifecycle": {"preStop": {"exec": {"command": ["a"]}}, "postStart": {"httpGet": {"port": 80}}},
    "securityContext": {"runAsUser": 1, "capabilities": {"add": ["A"]}, "seccompProfile": {"type": "RuntimeDefault"}},
}
_ITEMS = [{"key": "a", "path": "b"}]
_SOURCES = [
    {"secret": {"name": "x", "items": _ITEMS}},
    {"configMap": {"name": "x"}},
    {"serviceAccountToken": {"path": "t"}},
    {"downwardAPI": {"items": [{"path": "x", "fieldRef": {"fieldPath": "metadata.labels"}}]}},
]
_TERM = {"matchExpressions": [{"key": "a", "operator": "In", "values": ["b"]}]}
_REQUIRED, _PREFERRED = (
    "requiredDuringSchedulingIgnoredDuringExecution",
    "preferredDuringSchedulingIgnoredDuringExecution",
)
RICH_POD = {
    "serviceAccountName": "x",
    "containers": [CONTAINER, {"name": "d", "image": "i:latest", "livenessProbe": {"grpc": {"port": 1}}}],
    "initContainers": [{"name": "e", "image": "a/b:1"}, {"name": "f", "image": "x", "restartPolicy": "Always"}],
    "volumes": [
        {"name": "v", "emptyDir": {"sizeLimit": "1024Mi"}},
        {"name": "w", "configMap": {"name": "x", "items": _ITEMS}},
        {"name": "secret", "secret": {"secretName": "x", "items": _ITEMS}},
        {"name": "claim", "persistentVolumeClaim": {"claimName": "x"}},
        {"name": "host", "hostPath": {"path": "/x"}},
        {"name": "projected", "projected": {"sources": _SOURCES}},
        {"name": "nfs", "nfs": {"server": "a", "path": "/b"}},
        {"name": "csi", "csi": {"driver": "a.b"}},
        {"name": "ephemeral", "ephemeral": {"volumeClaimTemplate": {"spec": CLAIM}}},
        {"name": "image", "image": {"reference": "a:b"}},
    ],
    "tolerations": [{"key": "a", "operator": "Equal", "value": "b", "effect": "NoSchedule"}],
    "nodeSelector": LABELS,
    "hostAliases": [{"ip": "1.2.3.4", "hostnames": ["a.b"]}],
    "imagePullSecrets": [{"name": "x"}],
    "affinity": {
        "nodeAffinity": {
            _REQUIRED: {"nodeSelectorTerms": [_TERM]},
            _PREFERRED: [{"weight": 1, "preference": _TERM}],
        },
        "podAffinity": {_REQUIRED: [{"topologyKey": "a", "labelSelector": SELECTOR}]},
        "podAntiAffinity": {_PREFERRED: [{"weight": 1, "podAffinityTerm": {"topologyKey": "a"}}]},
    },
    "topologySpreadConstraints": [
        {"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule", "labelSelector": SELECTOR}
    ],
    "securityContext": {"fsGroup": 1, "runAsNonRoot": True},
    "dnsConfig": {"nameservers": ["1.2.3.4"], "searches": ["a.b"], "options": [{"name": "x"}]},
    "readinessGates": [{"conditionType": "a/b"}],
}


def body(version, kind, **fields):
    return copy.deepcopy({"apiVersion": version, "kind": kind, "metadata": {"name": "x"}, **fields})


def deployment(container=None, pod=None, **spec):
    """Return a Deployment with one container, and extra container, Pod and spec fields."""
    containers = [{**POD["containers"][0], **(container or {})}]
    template = {"metadata": {"labels": LABELS}, "spec": {"containers": containers, **(pod or {})}}
    return body("apps/v1", "Deployment", spec={"selector": SELECTOR, "template": template, **spec})


def claimed(**spec):
    """Return a StatefulSet with a volume claim template."""
    templates = [{"metadata": {"name": "v"}, "spec": CLAIM}]
    given = {"selector": SELECTOR, "template": TEMPLATE, "serviceName": "s", "volumeClaimTemplates": templates}
    return body("apps/v1", "StatefulSet", spec={**given, **spec})


def service(**spec):
    return body("v1", "Service", spec={"ports": [{"port": 80}], "selector": LABELS, **spec})


_RULES = [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]
_METRIC = {"metric": {"name": "x"}, "target": {"type": "AverageValue", "averageValue": "1000m"}}
_FAILURES = [
    {"action": "Ignore", "onPodConditions": [{"type": "A"}]},
    {"action": "FailJob", "onExitCodes": {"operator": "In", "values": [1]}},
]

ALL = [
    body("v1", "ConfigMap", data=LABELS),
    body("v1", "Secret", data={"a": "YQ=="}),
    body("v1", "ServiceAccount"),
    body("v1", "Pod", spec=POD),
    body("v1", "Pod", spec=RICH_POD),
    deployment(),
    deployment(strategy={"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1}}),
    body("apps/v1", "ReplicaSet", spec={"selector": SELECTOR, "template": TEMPLATE}),
    body("apps/v1", "DaemonSet", spec={"selector": SELECTOR, "template": TEMPLATE}),
    claimed(),
    claimed(updateStrategy={"type": "RollingUpdate", "rollingUpdate": {"partition": 1}}, ordinals={"start": 1}),
    body("batch/v1", "Job", spec=JOB),
    body(
        "batch/v1",
        "Job",
        spec={
            **JOB,
            "completionMode": "Indexed",
            "completions": 2,
            "backoffLimitPerIndex": 1,
            "podFailurePolicy": {"rules": _FAILURES},
            "successPolicy": {"rules": [{"succeededCount": 1}]},
        },
    ),
    body("batch/v1", "CronJob", spec={"schedule": "* * * * *", "jobTemplate": {"spec": JOB}}),
    service(),
    service(
        type="NodePort",
        ports=[{"port": 80, "name": "a"}, {"port": 81, "name": "b", "targetPort": "x", "protocol": "UDP"}],
        sessionAffinity="ClientIP",
    ),
    service(type="LoadBalancer", loadBalancerSourceRanges=["1.2.3.0/24"]),
    service(clusterIP="None"),
    body("v1", "Service", spec={"type": "ExternalName", "externalName": "a.b"}),
    body("v1", "PersistentVolumeClaim", spec=CLAIM),
    body(
        "v1",
        "PersistentVolume",
        spec={"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/x"}},
    ),
    body(
        "networking.k8s.io/v1",
        "Ingress",
        spec={
            "defaultBackend": {"service": {"name": "s", "port": {"name": "x"}}},
            "rules": [{"host": "a.b", "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": BACKEND}]}}],
            "tls": [{"hosts": ["*.a.b", "c.d"], "secretName": "x"}],
        },
    ),
    body("networking.k8s.io/v1", "IngressClass", spec={"controller": "a.b/c"}),
    body(
        "networking.k8s.io/v1",
        "NetworkPolicy",
        spec={
            "podSelector": {},
            "ingress": [{"from": [{"podSelector": SELECTOR}], "ports": [{"port": 80, "endPort": 90}]}],
            "egress": [{"to": [{"ipBlock": {"cidr": "1.2.3.0/24", "except": ["1.2.3.0/25"]}}]}],
        },
    ),
    body("policy/v1", "PodDisruptionBudget", spec={"minAvailable": 1, "selector": SELECTOR}),
    body("autoscaling/v1", "HorizontalPodAutoscaler", spec={"maxReplicas": 3, "scaleTargetRef": TARGET}),
    body(
        "autoscaling/v2",
        "HorizontalPodAutoscaler",
        spec={
            "maxReplicas": 3,
            "scaleTargetRef": TARGET,
            "behavior": {"scaleUp": {"policies": [{"type": "Pods", "value": 1, "periodSeconds": 1}]}},
            "metrics": [{"type": "Pods", "pods": _METRIC}],
        },
    ),
    body(f"{RBAC}/v1", "Role", rules=_RULES),
    body(f"{RBAC}/v1", "ClusterRole", rules=_RULES),
    body(
        f"{RBAC}/v1",
        "RoleBinding",
        subjects=[{"kind": "User", "name": "u"}],
        roleRef={"kind": "Role", "name": "x", "apiGroup": RBAC},
    ),
    body(
        f"{RBAC}/v1",
        "ClusterRoleBinding",
        subjects=[{"kind": "ServiceAccount", "name": "u", "namespace": "default"}],
        roleRef={"kind": "ClusterRole", "name": "x", "apiGroup": RBAC},
    ),
    body("v1", "Namespace"),
    body("v1", "Node"),
    body("v1", "Event", involvedObject={"namespace": "default"}),
    body("coordination.k8s.io/v1", "Lease", spec={"holderIdentity": "x", "leaseDurationSeconds": 1}),
    body("v1", "Endpoints", subsets=[{"addresses": [{"ip": "1.2.3.4"}], "ports": [{"port": 80}]}]),
    body(
        "discovery.k8s.io/v1",
        "EndpointSlice",
        addressType="IPv4",
        endpoints=[{"addresses": ["1.2.3.4"]}],
        ports=[{"port": 80}],
    ),
    body("scheduling.k8s.io/v1", "PriorityClass", value=10),
    body("storage.k8s.io/v1", "StorageClass", provisioner="a.b/c"),
    body("v1", "ResourceQuota", spec={"hard": {"pods": "1"}}),
    body("v1", "LimitRange", spec={"limits": [{"type": "Container", "max": {"cpu": "1"}}]}),
    body("v1", "PodTemplate", template=TEMPLATE),
    body("v1", "ReplicationController", spec={"selector": LABELS, "template": TEMPLATE}),
    body("apps/v1", "ControllerRevision", revision=1, data={"a": 1}),
    body("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", webhooks=[WEBHOOK]),
    body("admissionregistration.k8s.io/v1", "MutatingWebhookConfiguration", webhooks=[WEBHOOK]),
]
"""At least one body of each kind."""


def minimal(kind):
    """Return the first body of a kind in `ALL`, in the kind's newest version."""
    bodies = [given for given in ALL if given["kind"] == kind]
    return max(bodies, key=lambda given: given["apiVersion"])


def changed(given, changes):
    """Return a copy of a body with values set by slash-separated path. Missing parents are added."""
    result = json.loads(json.dumps(given))  # unlike deepcopy, this separates the parts that a body shares
    for path, value in changes.items():
        *parents, last = path.split("/")
        holder = result
        for step in parents:
            holder = holder[int(step)] if isinstance(holder, list) else holder.setdefault(step, {})
        holder[int(last) if isinstance(holder, list) else last] = copy.deepcopy(value)
    return result


def path_of(body):
    for kind in builtin_kinds():
        for version in kind.served_versions:
            endpoint = kind.endpoint(version)
            if (endpoint.api_version, kind.kind) == (body["apiVersion"], body["kind"]):
                root = f"/apis/{endpoint.api_version}" if kind.group else "/api/v1"
                return f"{root}/namespaces/default/{kind.plural}" if kind.namespaced else f"{root}/{kind.plural}"
    raise AssertionError(body)
