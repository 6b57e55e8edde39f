"""List, for several kinds, a base manifest and the values that a test may put at each of some paths."""

from typing import NamedTuple

from .conftest import GROUP

ABSENT = object()


class Kind(NamedTuple):
    api_version: str
    kind: str
    plural: str
    base: dict
    variants: dict
    """By dotted path, in which a number is a list index: the values to choose from, in addition to `ABSENT`."""


def env(name, value):
    return {"name": name, "value": value}


def below(prefix, variants):
    return {f"{prefix}.{path}": values for path, values in variants.items()}


METADATA = {
    "metadata.labels": [{}, None, {"a": "1"}, {"a": "2"}, {"a": "1", "b": ""}],
    "metadata.annotations": [{}, None, {"x": "0.5"}, {"x": "500m"}, {"x": "0.5", "example.com/y": 'f:"k"'}],
    "metadata.finalizers": [[], ["a.io/a"], ["a.io/a", "a.io/b"], ["a.io/b", "a.io/a"]],
    "metadata.creationTimestamp": [None],
}

FIELD = {"fieldPath": "metadata.name"}
CONTAINER = {
    "image": ["web:1", "web:2", "web"],
    "imagePullPolicy": ["", "Always", "IfNotPresent"],
    "args": [[], None, ["a"], ["a", "b"], ["b", "a"]],
    "env": [
        [],
        None,
        [env("A", "1")],
        [env("A", "")],
        [{"name": "A"}],
        [env("A", "0.5")],
        [env("A", "500m")],
        [env("A", "1"), env("B", "2")],
        [env("B", "2"), env("A", "1")],
        [env("A", "1"), env("C", "3"), env("B", "2")],
        [env("A", "1"), env("A", "2")],
        [{"name": "A", "valueFrom": {"fieldRef": FIELD}}],
        [{"name": "A", "valueFrom": {"fieldRef": {**FIELD, "apiVersion": "v1"}}}],
        [{"name": "A", "valueFrom": {"secretKeyRef": {"name": "s", "key": "k"}}}],
        [{"name": "A", "valueFrom": {"secretKeyRef": {"name": "s", "key": "k", "optional": False}}}],
    ],
    "ports": [
        [],
        [{"containerPort": 53}],
        [{"containerPort": 53, "protocol": "TCP"}],
        [{"containerPort": 53, "protocol": "UDP"}],
        [{"containerPort": 53}, {"containerPort": 53, "protocol": "UDP"}],
        [{"containerPort": 53, "protocol": "UDP"}, {"containerPort": 53}],
        [{"containerPort": 53, "name": "dns", "hostPort": 0}],
    ],
    "resources": [{}, None, {"limits": {}}],
    "resources.limits.cpu": ["0.5", "500m", 0.5, 1, "1", "1000m", "0.0001"],
    "resources.limits.memory": ["1Gi", "1024Mi", "1073741824", "1G"],
    "securityContext": [{}, None, {"runAsUser": 0}, {"runAsUser": None}, {"privileged": False}, {"privileged": None}],
    "stdin": [True, False, None],
    "readinessProbe": [{"httpGet": {"port": 80}}, {"httpGet": {"port": "dns", "path": "/"}, "periodSeconds": 0}],
}
POD = {
    **below("spec.containers.0", CONTAINER),
    "spec.initContainers": [[], [{"name": "init", "image": "init:1"}]],
    "spec.nodeSelector": [{}, {"a": "1"}, {"a": "1", "b": "2"}],
    "spec.tolerations": [[], [{"operator": "Exists"}], [{"operator": "Exists", "key": "", "effect": "NoSchedule"}]],
    "spec.automountServiceAccountToken": [None, False, True],
    "spec.hostNetwork": [False, None],
    "spec.securityContext": [{}, {"fsGroup": 0}],
    "spec.serviceAccountName": ["", "a", "b"],
    "spec.serviceAccount": ["a", "b"],
    "spec.volumes": [
        [],
        [{"name": "v"}],
        [{"name": "v", "emptyDir": {}}],
        [{"name": "v", "emptyDir": {"sizeLimit": "0.5Gi"}}],
        [{"name": "v", "configMap": {"name": "c"}}],
        [{"name": "v", "configMap": {"name": "c", "defaultMode": 420}}],
        [{"name": "v", "projected": {"sources": [{"serviceAccountToken": {"path": "t"}}]}}],
        [{"name": "v", "projected": {"sources": [{"serviceAccountToken": {"path": "t", "expirationSeconds": 600}}]}}],
    ],
    "metadata.annotations": [{}, {"restartedAt": "1"}],
    "metadata.creationTimestamp": [None],
}
WORKLOAD = {
    "selector": {"matchLabels": {"app": "a"}},
    "template": {"metadata": {"labels": {"app": "a"}}, "spec": {"containers": [{"name": "web", "image": "web:1"}]}},
}
ROLLING = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": "25%", "maxUnavailable": "25%"}}
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1024Mi"}}}
RBAC = "rbac.authorization.k8s.io"

STRING, INTEGER = {"type": "string"}, {"type": "integer"}
MAP = {"type": "object", "additionalProperties": STRING}
PORT = {
    "type": "object",
    "required": ["port"],
    "properties": {"port": INTEGER, "protocol": {**STRING, "default": "TCP"}, "name": STRING},
}
KEYED = {"type": "array", "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["port", "protocol"]}
DEFAULTED = {"type": "object", "properties": {"mode": {**STRING, "default": "fast"}, "size": INTEGER}}
PART_SCHEMA = {
    "type": "object",
    "properties": {
        "spec": {
            "type": "object",
            "properties": {
                "name": STRING,
                "count": {**INTEGER, "default": 1},
                "ratio": {"type": "number"},
                "flag": {"type": "boolean", "nullable": True},
                "cpu": {"x-kubernetes-int-or-string": True},
                "granular": {**MAP, "nullable": True},
                "atomic": {**MAP, "x-kubernetes-map-type": "atomic"},
                "options": DEFAULTED,
                "atomicOptions": {**DEFAULTED, "x-kubernetes-map-type": "atomic"},
                "keyed": {**KEYED, "items": PORT, "nullable": True},
                "keyedAtomic": {**KEYED, "items": {**PORT, "x-kubernetes-map-type": "atomic"}},
                "list": {"type": "array", "items": PORT},
                "set": {"type": "array", "items": STRING, "x-kubernetes-list-type": "set", "nullable": True},
                "free": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
            },
        },
        "status": {"type": "object", "properties": {"phase": STRING}},
    },
}
MAPS = [{}, None, {"a": "1"}, {"a": "1", "b": "2"}, {"b": "2"}]
OPTIONS = [{}, {"mode": "fast"}, {"mode": "slow"}, {"size": 0}, {"mode": "fast", "size": 0}]
PORTS = [
    [],
    None,
    [{"port": 1}],
    [{"port": 1, "protocol": "TCP"}],
    [{"port": 1, "name": "a"}],
    [{"port": 1}, {"port": 1, "protocol": "UDP"}],
    [{"port": 1, "protocol": "UDP"}, {"port": 1}],
    [{"port": 2}, {"port": 1}],
]
ANYTHING = [None, {}, [], 0, 1, 1.0, True, False, "", "1", [1], [True], {"a": 1}, {"a": {}}, [{"name": "a"}]]

BUILT_IN = [
    Kind(
        "v1",
        "ConfigMap",
        "configmaps",
        {},
        {
            "data": [{}, None],
            "data.a": ["", "0.5", "500m", None],
            "data.b": ["1", "\U0001f600"],
            "binaryData": [{}, {"c": "YQ=="}, {"c": "YQ==\n"}],
            "immutable": [False, None],
        },
    ),
    Kind(
        "v1",
        "Secret",
        "secrets",
        {},
        {"stringData.a": ["a", ""], "data.a": ["YQ==", "Yg=="], "data.b": ["YQ=="], "type": ["Opaque", ""]},
    ),
    Kind(
        "v1",
        "Service",
        "services",
        {"spec": {"ports": [{"name": "a", "port": 80, "protocol": "TCP"}]}},
        {
            "spec.selector": [{}, {"a": "1"}, {"a": "1", "b": "2"}],
            "spec.type": ["ClusterIP", "NodePort", ""],
            "spec.clusterIP": [""],
            "spec.ports.0.protocol": ["TCP", "UDP"],
            "spec.ports.0.port": [80, 81],
            "spec.ports.0.targetPort": [0, 80, 81, "http"],
            "spec.ports.0.nodePort": [0],
            "spec.sessionAffinity": ["None", "ClientIP"],
            "spec.publishNotReadyAddresses": [True, False],
            "status": [{}, {"loadBalancer": {}}],
        },
    ),
    Kind(
        "apps/v1",
        "Deployment",
        "deployments",
        {"spec": WORKLOAD},
        {
            **below("spec.template", POD),
            "spec.replicas": [0, 1, 2, None],
            "spec.paused": [True, False],
            "spec.strategy": [{}, None, ROLLING, {"type": "RollingUpdate"}, {"rollingUpdate": {"maxSurge": 1}}],
            "status": [{}, {"replicas": 3}],
        },
    ),
    Kind(
        "apps/v1",
        "StatefulSet",
        "statefulsets",
        {
            "spec": {
                **WORKLOAD,
                "serviceName": "a",
                "volumeClaimTemplates": [{"metadata": {"name": "d"}, "spec": CLAIM}],
            }
        },
        {
            **below("spec.template.spec.containers.0", CONTAINER),
            "spec.updateStrategy": [{}, {"type": "RollingUpdate"}, {"rollingUpdate": {"partition": 0}}],
            "spec.volumeClaimTemplates.0.spec.volumeMode": ["Filesystem", "Block"],
        },
    ),
    Kind(
        "networking.k8s.io/v1",
        "NetworkPolicy",
        "networkpolicies",
        {"spec": {"podSelector": {}}},
        {
            "spec.podSelector": [{}, {"matchLabels": {}}, {"matchLabels": {"a": "1"}}],
            "spec.policyTypes": [[], ["Ingress"], ["Ingress", "Egress"]],
            "spec.egress": [[], [{}]],
            "spec.ingress": [
                [],
                [{}],
                [{"ports": [{"port": 80}]}],
                [{"ports": [{"port": 80, "protocol": "UDP"}]}],
                [{"ports": [{"port": 80}], "from": [{"podSelector": {}}]}],
            ],
        },
    ),
    Kind(
        f"{RBAC}/v1",
        "RoleBinding",
        "rolebindings",
        {"roleRef": {"kind": "Role", "name": "a"}},
        {
            "roleRef.apiGroup": [RBAC],
            "subjects": [
                [],
                [{"kind": "User", "name": "a"}],
                [{"kind": "User", "name": "a", "apiGroup": RBAC}],
                [{"kind": "ServiceAccount", "name": "a", "apiGroup": ""}],
                [{"kind": "ServiceAccount", "name": "a", "namespace": "b"}],
            ],
        },
    ),
]

CUSTOM = [
    Kind(
        f"{GROUP}/v1",
        "Part",
        "parts",
        {"spec": {"name": "a"}},
        {
            "spec.name": ["a", "b", ""],
            "spec.count": [0, 1, None],
            "spec.ratio": [1, 1.0, 0.5],
            "spec.flag": [True, False, None],
            "spec.cpu": ["0.5", "500m", 1, "1"],
            "spec.granular": MAPS,
            "spec.atomic": MAPS,
            "spec.options": OPTIONS,
            "spec.atomicOptions": OPTIONS,
            "spec.keyed": PORTS,
            "spec.keyedAtomic": PORTS,
            "spec.list": PORTS,
            "spec.set": [[], None, ["a"], ["a", "b"], ["b", "a"]],
            "spec.free.x": ANYTHING,
            "status": [{}, {"phase": "a"}],
        },
    ),
    Kind(
        f"{GROUP}/v1",
        "Blob",
        "blobs",
        {"spec": {}},
        {"spec.x": ANYTHING, "spec.y": ANYTHING, "spec.y.a": ANYTHING, "status": [{}, {"phase": "a"}]},
    ),
]
