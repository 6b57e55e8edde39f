"""List groups of related fields, each with valid and invalid values, for the comparison of the two servers."""

import dataclasses
import itertools

from tests.integration.behaviour.builtin_bodies import BACKEND, CLAIM, LABELS, SELECTOR


@dataclasses.dataclass
class Group:
    """Hold the values of related fields below the path `at` of a kind. `base` changes the valid body first."""

    kind: str
    at: str
    values: dict
    base: dict = dataclasses.field(default_factory=dict)
    are_related: bool = True

    def singles(self):
        """Return a change for each value."""
        return [{self.at + field: value} for field, values in self.values.items() for value in values]

    def pairs(self):
        """Return a change for each two values of different fields."""
        combined = [first | second for first, second in itertools.combinations(self.singles(), 2)]
        return [change for change in combined if len(change) == 2 and self.are_related]


def each(kind, at, values, base=None):
    """Return a group whose fields are varied only one at a time."""
    return Group(kind, at, values, base or {}, are_related=False)


def listed(*items):
    """Return a list with each item alone, and a list with the first item twice."""
    return [*([item] for item in items), [items[0], items[0]]]


def requirement(key, operator, *values):
    return {"key": key, "operator": operator, "values": list(values)}


NAMES = ["a", "1a", "a.b", "A", "a_b", "a:b", "a-", "a b", "a%b", *("a" * size for size in (52, 53, 63, 64, 253, 254))]
PREFIXES = ["a-", "a.", "a.b-", "A-", "-", "a" * 60]

POD = "spec/template/spec/"
CONTAINER = f"{POD}containers/0/"
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"
AMOUNTS = [0, 1, -1, 200, "0%", "100%", "101%", "1", "1.5%"]
ADDRESSES = [
    "192.0.2.1",
    "192.0.2.01",
    "192.0.2",
    "::ffff:192.0.2.1",
    "2001:DB8::1",
    "fe80::1%a",
    "127.0.0.1",
    "0.0.0.0",
    "169.254.0.1",
    "224.0.0.1",
    "a",
]
NETWORKS = [
    "192.0.2.0/24",
    "192.0.2.1/24",
    "192.0.2.0",
    "192.0.2.0/33",
    "192.0.2.0/024",
    "192.0.2.0/255.255.255.0",
    " 192.0.2.0/24",
    "0.0.0.0/0",
    "2001:db8::/64",
    "::ffff:192.0.2.0/120",
]
HOSTS = ["", "a", "*.a.b", "*", "a.*.b", "A.b", "a.b:80", "a.b.", "192.0.2.1", "192.0.2.01", "192.0.2.256", "::1"]
FIELD_PATHS = [
    "metadata.name",
    "metadata.labels",
    "metadata.labels['a']",
    "metadata.labels['A b']",
    "metadata.labels[a]",
    "metadata.annotations['A.b/c']",
    "spec.nodeName",
    "spec.host",
    "spec.hostname",
    "status.podIP",
    "status.phase",
]
PROFILES = [
    {"type": "Localhost"},
    {"type": "RuntimeDefault"},
    {},
    *({"type": "Localhost", "localhostProfile": path} for path in ("a", "", "/a", "../a", " a")),
    {"type": "Unconfined", "localhostProfile": "a"},
]
REQUIREMENTS = [
    requirement("a", "In", "b"),
    requirement("a", "In"),
    requirement("a", "In", "b c"),
    requirement("a", "Exists", "b"),
    requirement("a", "Gt", "1"),
    requirement("a", "Gt", "1", "2"),
    requirement("a", "Equals", "b"),
    requirement("a b", "Exists"),
    requirement("metadata.name", "In", "a" * 70),
    requirement("metadata.name", "In", "a", "b"),
    requirement("metadata.name", "Exists"),
]
TWICE_SELECTED = {"matchLabels": LABELS, "matchExpressions": [requirement("a", "Exists")]}
SELECTORS = [
    None,
    {},
    {"matchLabels": {"a": "c"}},
    {"matchLabels": {"a": "b c"}},
    TWICE_SELECTED,
    {"matchExpressions": [requirement("a", "In")]},
    {"matchExpressions": [requirement("c", "DoesNotExist")]},
]
RESOURCES = [
    {"cpu": "1"},
    {"cpu": "2"},
    {"cpu": "-1"},
    {"memory": "1Gi"},
    {"storage": "1Gi"},
    {"a.b/gpu": "1"},
    {"a.b/gpu": "2"},
    {"a.b/gpu": "500m"},
    {"kubernetes.io/a": "500m"},
    {"requests.a.b/c": "1"},
    {"hugepages-2Mi": "4Mi"},
    {"hugepages-2Mi": "3Mi", "cpu": "1"},
    {"hugepages-2Mi": "4Mi", "cpu": "1"},
    {"hugepages-a": "1", "cpu": "1"},
]
VOLUMES = [{"name": "v", "emptyDir": {}}, {"name": "w", "persistentVolumeClaim": {"claimName": "a"}}]
ITEM = {"key": "a", "path": "a"}
FILE = {"path": "a", "fieldRef": {"fieldPath": "metadata.name"}}
SPREAD = {"maxSkew": 1, "topologyKey": "a", "whenUnsatisfiable": "DoNotSchedule"}
SNAPSHOT = {"apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": "a"}
SOURCES = [
    SNAPSHOT,
    {"kind": "PersistentVolumeClaim", "name": "a"},
    {"kind": "VolumeSnapshot", "name": "a"},
    {**SNAPSHOT, "apiGroup": "a/v1"},
    {**SNAPSHOT, "name": ""},
    {**SNAPSHOT, "namespace": "a"},
]
CLAIM_VALUES = {"dataSource": SOURCES[:-1], "dataSourceRef": SOURCES}
SIDE = {"name": "d", "image": "i"}
ON_EXIT = {"operator": "In", "values": [1]}
INDEXED = {"spec/completionMode": "Indexed", "spec/completions": 5}
METRIC = {"metric": {"name": "a"}, "target": {"type": "AverageValue", "averageValue": "1"}}
UTILIZATION = {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}
CPUS = [{"cpu": "500m"}, {"cpu": "1"}, {"cpu": "3"}]
APPARMOR = "container.apparmor.security.beta.kubernetes.io/"

CREATED = {
    "host namespaces": Group(
        "Deployment",
        POD,
        {
            "hostNetwork": [True],
            "hostPID": [True],
            "hostIPC": [True],
            "hostUsers": [False, True],
            "shareProcessNamespace": [True, False],
            "setHostnameAsFQDN": [True],
            "hostnameOverride": ["a", "a" * 65],
            "os": [{"name": "linux"}, {"name": "windows"}, {"name": "Linux"}, {}],
            "securityContext/sysctls": listed(
                *(
                    {"name": name, "value": "1"}
                    for name in ("net.core.somaxconn", "kernel/shmmax", "fs.mqueue.a", "vm.a")
                )
            ),
            "securityContext/windowsOptions": [{"hostProcess": True}, {"hostProcess": False}],
            "containers/0/securityContext/windowsOptions": [{"hostProcess": True}],
            "containers/0/securityContext/procMount": ["Unmasked"],
            "containers/0/ports": listed({"containerPort": 80, "hostPort": 81}, {"containerPort": 80}),
            "initContainers": [[{**SIDE, "ports": [{"containerPort": 80, "hostPort": 81}] * size}] for size in (1, 2)],
        },
    ),
    "operating system": Group(
        "Deployment",
        POD,
        {
            "os/name": ["linux", "windows"],
            "securityContext/runAsUser": [0],
            "securityContext/runAsNonRoot": [True],
            "securityContext/fsGroup": [1],
            "resources": [{"limits": {"cpu": "1"}}],
            "containers/0/securityContext/privileged": [True, False],
            "containers/0/securityContext/allowPrivilegeEscalation": [False],
            "containers/0/securityContext/capabilities": [{"add": ["CAP_SYS_ADMIN"]}, {"add": ["SYS_ADMIN"]}],
        },
    ),
    "Pod fields": each(
        "Deployment",
        POD,
        {
            "securityContext/seccompProfile": PROFILES,
            "securityContext/appArmorProfile": PROFILES,
            "containers/0/securityContext/appArmorProfile": PROFILES,
            "securityContext/runAsUser": [-1, 2**31 - 1, 2**31],
            "securityContext/windowsOptions/runAsUserName": ["a", "a:b"],
            "dnsConfig/nameservers": [["192.0.2.1"] * 3, ["192.0.2.1"] * 4, *listed(*ADDRESSES)],
            "dnsConfig/searches": [["a"] * 32, ["a"] * 33, ["a" * 250] * 9, *listed("a.b.", "_a.b", "a_.b", ".", "A")],
            "hostAliases": listed(*({"ip": address} for address in ADDRESSES)),
            "schedulingGates": listed({"name": "a"}, {"name": "a b"}),
            "terminationGracePeriodSeconds": [-1, 0],
            "activeDeadlineSeconds": [1],
            "overhead": RESOURCES,
            "containers/0/image": [" a", "A B"],
            "containers/0/envFrom": listed(*({"secretRef": {"name": name}} for name in ("a", "a-", "A"))),
            "containers/0/env": listed(
                *({"name": "A", "valueFrom": {"fieldRef": {"fieldPath": path}}} for path in FIELD_PATHS),
                {"name": "A", "valueFrom": {"fieldRef": {"apiVersion": "v2", "fieldPath": "metadata.name"}}},
                *(
                    {"name": "A", "valueFrom": {"resourceFieldRef": {"resource": name, "divisor": divisor}}}
                    for name in (
                        "limits.cpu",
                        "requests.memory",
                        "limits.ephemeral-storage",
                        "limits.hugepages-2Mi",
                        "cpu",
                    )
                    for divisor in ("1m", "1000m", "1024Ki", "2")
                ),
            ),
        },
    ),
    "Pod annotations": each(
        "Deployment",
        "spec/template/metadata/",
        {
            "annotations": [
                *(
                    {"controller.kubernetes.io/pod-deletion-cost": cost}
                    for cost in ("0", "-5", "+5", "05", "a", "-", "2147483648")
                ),
                {f"{APPARMOR}c": "runtime/default"},
                {f"{APPARMOR}c": "a"},
                {f"{APPARMOR}d": "unconfined"},
                {"seccomp.security.alpha.kubernetes.io/pod": "a"},
            ]
        },
    ),
    "bare Pod": Group(
        "Pod",
        "spec/",
        {
            "nodeName": ["a"],
            "schedulingGates": [[{"name": "a"}]],
            "ephemeralContainers": [[SIDE]],
            "containers/0/image": ["a ", "a b"],
            "hostNetwork": [True],
            "containers/0/ports": listed({"containerPort": 80}, {"containerPort": 80, "hostPort": 81}),
        },
    ),
    "resources": Group("Deployment", f"{CONTAINER}resources/", {"requests": RESOURCES, "limits": RESOURCES}),
    "Pod-level resources": Group(
        "Deployment",
        POD,
        {
            "resources/requests": [*CPUS, {"ephemeral-storage": "1"}],
            "resources/limits": [*CPUS, {"a.b/gpu": "1"}],
            "containers/0/resources": [{"requests": {"cpu": "1"}}, {"limits": {"cpu": "1"}}],
            "initContainers": [
                [{**SIDE, "resources": {"requests": {"cpu": "1"}}, "restartPolicy": policy}]
                for policy in (None, "Always")
            ],
        },
    ),
    "resource claims": Group(
        "Deployment",
        POD,
        {
            "resourceClaims": listed(
                {"name": "a", "resourceClaimName": "a"},
                {"name": "a"},
                {"name": "A", "resourceClaimTemplateName": "A"},
                {"name": "a", "resourceClaimName": "a", "resourceClaimTemplateName": "a"},
            ),
            "containers/0/resources/claims": [
                *listed({"name": "a"}, {"name": "b"}, {}),
                *(
                    [{"name": "a", "request": "a"}, {"name": "a", "request": request}]
                    for request in ("a", "b", "B", None)
                ),
            ],
        },
    ),
    "hooks and restarts": Group(
        "Job",
        POD,
        {
            "terminationGracePeriodSeconds": [0, 60],
            "restartPolicy": ["OnFailure"],
            "containers/0/lifecycle": [{"preStop": {"sleep": {"seconds": seconds}}} for seconds in (-1, 0, 30, 31)],
            "containers/0/resizePolicy": listed(
                *(
                    {"resourceName": name, "restartPolicy": policy}
                    for name, policy in (
                        ("cpu", "NotRequired"),
                        ("memory", "RestartContainer"),
                        ("a", "NotRequired"),
                        ("cpu", ""),
                    )
                )
            ),
            "containers/0/restartPolicy": ["Never"],
            "containers/0/restartPolicyRules": listed(
                {"action": "Restart", "exitCodes": ON_EXIT}, {"action": "Restart"}, {"action": "a", "exitCodes": {}}
            ),
        },
    ),
    "init containers": Group(
        "Deployment",
        f"{POD}initContainers/0/",
        {
            "name": ["c"],
            "restartPolicy": ["Always", "Never"],
            "readinessProbe": [{"tcpSocket": {"port": 1}}],
            "lifecycle": [{"preStop": {"sleep": {"seconds": 31}}}],
            "livenessProbe": [{"tcpSocket": {"port": 1}, "successThreshold": 2}],
            "resizePolicy": [
                [{"resourceName": "cpu", "restartPolicy": policy}] for policy in ("NotRequired", "RestartContainer")
            ],
        },
        {f"{POD}initContainers": [SIDE]},
    ),
    "mounts": Group(
        "Deployment",
        CONTAINER,
        {
            "volumeMounts/0/name": ["w", "a"],
            "volumeMounts/0/readOnly": [True],
            "volumeMounts/0/recursiveReadOnly": ["Enabled", "Disabled", "a"],
            "volumeMounts/0/mountPropagation": ["None", "HostToContainer", "Bidirectional", "a"],
            "volumeMounts/0/subPath": ["a", "/a"],
            "volumeMounts/0/subPathExpr": ["a"],
            "volumeDevices": listed(
                *(
                    {"name": name, "devicePath": path}
                    for name, path in (("w", "/w"), ("v", "/w"), ("w", "/v"), ("w", "/../w"), ("a", "/w"))
                )
            ),
            "env": [
                [{"name": "A", "valueFrom": {"fileKeyRef": {"volumeName": name, "path": "a", "key": "a"}}}]
                for name in "vwa"
            ],
        },
        {f"{POD}volumes": VOLUMES, f"{CONTAINER}volumeMounts": [{"name": "v", "mountPath": "/v"}]},
    ),
    "volumes": each(
        "Deployment",
        f"{POD}volumes/0/",
        {
            "downwardAPI/items": listed(
                *({"path": "a", "fieldRef": {"fieldPath": path}} for path in FIELD_PATHS),
                {**FILE, "path": "/a"},
                {**FILE, "resourceFieldRef": {"resource": "limits.cpu"}},
                *(
                    {"path": "a", "resourceFieldRef": {"resource": "limits.cpu", "containerName": name}}
                    for name in ("c", None)
                ),
            ),
            "configMap": [{"name": "a", "items": [ITEM, ITEM]}, {"name": "A b"}, {"name": "a", "defaultMode": 644}],
            "projected/sources": [
                *listed(
                    {"secret": {"name": "a", "items": [ITEM]}},
                    *(
                        {"serviceAccountToken": {"path": path, "expirationSeconds": seconds}}
                        for path, seconds in (("a", 600), ("a", 599), ("/a", 600), ("", 600))
                    ),
                    {"clusterTrustBundle": {"path": "a"}},
                ),
                [{"configMap": {"name": "a", "items": [ITEM]}}, {"downwardAPI": {"items": [FILE]}}],
                [{"configMap": {"name": "a", "items": [ITEM]}}, {"serviceAccountToken": {"path": "a"}}],
            ],
            "csi": [
                {"driver": "A.b"},
                {"driver": "a" * 64},
                *({"driver": "a", "nodePublishSecretRef": {"name": name}} for name in ("a", "A", "")),
            ],
            "ephemeral/volumeClaimTemplate": [
                {"metadata": meta, "spec": CLAIM}
                for meta in ({"labels": LABELS}, {"labels": {"a": "b c"}}, {"name": "a"}, {"creationTimestamp": None})
            ],
            "awsElasticBlockStore": [{"volumeID": "a", "partition": number} for number in (255, 256)],
            "iscsi": [{"targetPortal": "a", "iqn": "a", "lun": 0}],
        },
        {f"{POD}volumes": [{"name": "v"}]},
    ),
    "node affinity": each(
        "Deployment",
        f"{POD}affinity/nodeAffinity/",
        {
            f"{REQUIRED}/nodeSelectorTerms": [
                [{field: [item]}] for field in ("matchExpressions", "matchFields") for item in REQUIREMENTS
            ],
            PREFERRED: [
                *([{"weight": 1, "preference": {"matchExpressions": [item]}}] for item in REQUIREMENTS),
                *([{"weight": weight}] for weight in (0, 100, 101)),
            ],
        },
    ),
    "Pod affinity": Group(
        "Deployment",
        f"{POD}affinity/podAntiAffinity/{REQUIRED}/0/",
        {
            "labelSelector": [SELECTOR, *SELECTORS[1:]],
            "matchLabelKeys": listed("a", "c", "a b"),
            "mismatchLabelKeys": [["a"]],
            "topologyKey": ["", "a b"],
            "namespaces": [["a.b"]],
        },
        {f"{POD}affinity/podAntiAffinity/{REQUIRED}": [{"topologyKey": "a"}]},
    ),
    "topology spread": Group(
        "Deployment",
        f"{POD}topologySpreadConstraints/0/",
        {
            "topologyKey": ["b", "a b"],
            "whenUnsatisfiable": ["ScheduleAnyway", ""],
            "minDomains": [0, 1],
            "maxSkew": [0],
            "labelSelector": [SELECTOR, TWICE_SELECTED],
            "matchLabelKeys": [["a"], ["c"]],
        },
        {f"{POD}topologySpreadConstraints": [SPREAD, {**SPREAD, "topologyKey": "b"}]},
    ),
    "tolerations": Group(
        "Deployment",
        f"{POD}tolerations/0/",
        {
            "key": ["", "a b"],
            "operator": ["Exists", "Equal", "Gt"],
            "value": ["1", "a b"],
            "effect": ["NoExecute", "NoSchedule", "a"],
            "tolerationSeconds": [-1],
        },
        {f"{POD}tolerations": [{"key": "a"}]},
    ),
    **{
        f"{kind} selector": each(
            kind,
            "spec/",
            {
                "selector": SELECTORS,
                "template/spec/restartPolicy": ["Never"],
                "template/spec/activeDeadlineSeconds": [1],
                "revisionHistoryLimit": [-1],
            },
        )
        for kind in ("Deployment", "ReplicaSet", "StatefulSet", "DaemonSet")
    },
    "Deployment strategy": Group(
        "Deployment",
        "spec/strategy/",
        {"type": ["Recreate", "OnDelete"], "rollingUpdate/maxSurge": AMOUNTS, "rollingUpdate/maxUnavailable": AMOUNTS},
    ),
    "Deployment deadline": Group(
        "Deployment", "spec/", {"minReadySeconds": [10, 599, 600], "progressDeadlineSeconds": [0, 10, 11]}
    ),
    "DaemonSet strategy": Group(
        "DaemonSet",
        "spec/updateStrategy/",
        {"type": ["Recreate", "OnDelete"], "rollingUpdate/maxSurge": AMOUNTS, "rollingUpdate/maxUnavailable": AMOUNTS},
    ),
    "StatefulSet strategy": Group(
        "StatefulSet",
        "spec/updateStrategy/",
        {"type": ["Recreate", "OnDelete"], "rollingUpdate/partition": [-1, 9], "rollingUpdate/maxUnavailable": AMOUNTS},
    ),
    "StatefulSet claims": Group(
        "StatefulSet",
        "spec/",
        {
            "volumeClaimTemplates/0/metadata/name": ["", "a.b", "w"],
            "template/spec/volumes": [VOLUMES, [{"name": "v", "secret": {}}], [{"name": "a", "secret": {}}]],
            "template/spec/containers/0/volumeMounts": [[{"name": "v", "mountPath": "/v"}]],
            "template/spec/containers/0/volumeDevices": [[{"name": "v", "devicePath": "/w"}]],
            "template/spec/hostname": ["A"],
            "serviceName": ["", "a.b"],
        },
    ),
    "Job selector": Group(
        "Job",
        "spec/",
        {
            "selector": [SELECTOR, {}, {"matchLabels": {"job-name": "x"}}],
            "manualSelector": [True],
            "template/metadata/labels": [LABELS, {"job-name": "x"}, {"job-name": "y"}, {"controller-uid": "a"}],
        },
    ),
    "indexed Job": Group(
        "Job",
        "",
        {
            "metadata/name": ["a.b", "a" * 61, "a" * 62],
            "spec/completionMode": ["NonIndexed"],
            "spec/completions": [0, 11, 100_001],
            "spec/parallelism": [10_001, 100_001],
            "spec/backoffLimitPerIndex": [1],
            "spec/maxFailedIndexes": [5, 6, 10_001],
            "spec/managedBy": ["a.b/" + "c" * 60],
        },
        INDEXED,
    ),
    "many indexes": Group(
        "Job",
        "spec/",
        {"parallelism": [10_000, 10_001], "maxFailedIndexes": [10_000, 10_001]},
        {**INDEXED, "spec/completions": 100_001, "spec/backoffLimitPerIndex": 1, "spec/maxFailedIndexes": 1},
    ),
    "success policy": Group(
        "Job",
        "spec/successPolicy/rules/0/",
        {"succeededIndexes": ["", "0,2-4", "5", "1,1", "2-1", "1-1", "1-2-3", "a"], "succeededCount": [0, 4, 5, 6]},
        {**INDEXED, "spec/successPolicy/rules": [{"succeededCount": 1}]},
    ),
    "failure policy": Group(
        "Job",
        "spec/",
        {
            "podFailurePolicy/rules/0/action": ["FailIndex"],
            "podFailurePolicy/rules/0/onExitCodes/operator": ["NotIn"],
            "podFailurePolicy/rules/0/onExitCodes/values": [[0], [2, 1], [1, 1], list(range(1, 257))],
            "podFailurePolicy/rules/0/onExitCodes/containerName": ["c", "d"],
            "podFailurePolicy/rules/0/onPodConditions": [[{"type": "A"}], [{"type": "A", "status": "true"}]],
            "backoffLimitPerIndex": [1],
            "podReplacementPolicy": ["TerminatingOrFailed"],
            "template/spec/restartPolicy": ["OnFailure"],
            "template/spec/initContainers": [[SIDE]],
        },
        {**INDEXED, "spec/podFailurePolicy/rules": [{"action": "FailJob", "onExitCodes": ON_EXIT}]},
    ),
    "CronJob": each(
        "CronJob",
        "spec/",
        {
            "timeZone": [
                "UTC",
                "utc",
                "Etc/GMT+1",
                "GMT+1",
                "UTC+1",
                "CET",
                "CEST",
                "PST",
                "EST5EDT",
                "US/Eastern",
                "Asia/Calcutta",
                "Europe/Kyiv",
                "America/Port-au-Prince",
                "Europe/Munich",
                "europe/berlin",
                "Europe",
                "America/New York",
                "Local",
                "",
                "+01:00",
                "../UTC",
            ],
            "schedule": [
                "@daily",
                "@reboot",
                "@every 1h30m",
                "@every 1d",
                "@every",
                "0 0 * * 7",
                "0 24 * * *",
                "0 0 0 * *",
                "0 0 L * *",
                "*/0 * * * *",
                "*/90 * * * *",
                "5-1 * * * *",
                "1,,2 * * * *",
                "0 0 ? JAN mon-FRI",
                "0 0 * * sat-sun",
                "0 0 30 2 *",
                "* * * * * *",
                "TZ=UTC * * * * *",
            ],
            "jobTemplate/spec/selector": [SELECTOR],
            "jobTemplate/spec/completionMode": ["Indexed"],
            "jobTemplate/spec/backoffLimitPerIndex": [1],
            "jobTemplate/spec/template/metadata/labels": [{"job-name": "y"}],
        },
    ),
    "Service type": Group(
        "Service",
        "spec/",
        {
            "type": ["NodePort", "LoadBalancer", "ExternalName"],
            "clusterIP": ["None", "none"],
            "externalName": ["a.b.", "https://a.b"],
            "externalIPs": [["192.0.2.1"]],
            "externalTrafficPolicy": ["Local"],
            "healthCheckNodePort": [31999],
            "loadBalancerClass": ["a.b/c"],
            "loadBalancerSourceRanges": [["192.0.2.0/24"]],
            "allocateLoadBalancerNodePorts": [False],
            "ports": [[], [{"port": 80, "nodePort": 80}], [{"port": 80, "nodePort": 31998}]],
            "sessionAffinity": ["ClientIP"],
            "sessionAffinityConfig/clientIP/timeoutSeconds": [0, 86400, 86401],
        },
    ),
    "headless Service": Group(
        "Service",
        "spec/",
        {
            "selector": [None],
            "clusterIPs": [["None"], ["None", "192.0.2.1"]],
            "ipFamilies": [["IPv4"], ["IPv4", "IPv6"]],
            "ipFamilyPolicy": ["SingleStack", "PreferDualStack"],
        },
        {"spec/clusterIP": "None", "spec/selector": None},
    ),
    "Service addresses": each(
        "Service",
        "",
        {
            "spec/externalIPs": listed(*ADDRESSES),
            "spec/loadBalancerSourceRanges": listed(*NETWORKS),
            "spec/clusterIPs": [["10.0.0.200"]],
            "spec/clusterIP": ["192.0.2.1"],
            "spec/ipFamilies": [["IPv4", "IPv6"], ["IPv6"]],
            "spec/ports": [
                [{"name": "a", "port": 80}, {"name": name, "port": 80, "protocol": protocol}]
                for name in "ab"
                for protocol in ("TCP", "UDP")
            ],
            "spec/ports/0/targetPort": [0, 65536, "80", "http", "a" * 16],
            "metadata/annotations": [
                *(
                    {"service.beta.kubernetes.io/load-balancer-source-ranges": text}
                    for text in ("192.0.2.0/24, ::/0", "a", " ")
                ),
                *(
                    {"service.kubernetes.io/topology-mode": "Auto", "service.kubernetes.io/topology-aware-hints": hints}
                    for hints in ("Auto", "Disabled")
                ),
            ],
        },
        {"spec/type": "LoadBalancer"},
    ),
    "Ingress fields": each(
        "Ingress",
        "spec/",
        {
            "rules/0/host": HOSTS,
            "tls/0/hosts": listed(*HOSTS),
            "tls/0/secretName": ["", "a/b"],
            "defaultBackend/service/name": ["1a", "a.b"],
            "defaultBackend": [
                {"resource": {"kind": "A", "name": "a", **fields}}
                for fields in ({}, {"apiGroup": ""}, {"apiGroup": "a/v1"}, {"name": "a/b"}, {"kind": ""})
            ]
            + [{**BACKEND, "resource": {"kind": "A", "name": "a"}}],
        },
    ),
    "Ingress path": Group(
        "Ingress",
        "spec/rules/0/http/paths/0/",
        {"path": ["", "a", "/a//b", "/a/..", "/(.*)"], "pathType": [None, "Exact", "ImplementationSpecific", "Regex"]},
    ),
    "Ingress class": Group(
        "Ingress",
        "",
        {
            "spec/ingressClassName": ["a", "b", ""],
            "metadata/annotations": [{"kubernetes.io/ingress.class": name} for name in ("a", "")],
        },
    ),
    "IP block": Group(
        "NetworkPolicy",
        "spec/egress/0/to/0/ipBlock/",
        {
            "cidr": NETWORKS,
            "except": listed(
                "192.0.2.128/25", "192.0.2.0/24", "192.0.0.0/16", "198.51.100.0/25", "2001:db8::/65", "192.0.2.1"
            ),
        },
        {"spec/egress/0/to/0/ipBlock": {"cidr": "192.0.2.0/24"}},
    ),
    "NetworkPolicy": Group(
        "NetworkPolicy",
        "spec/",
        {
            "ingress/0/ports/0/port": [None, "http", 91],
            "ingress/0/ports/0/endPort": [None, 65536],
            "policyTypes": [["Egress"], ["Ingress"] * 3, ["ingress"]],
        },
    ),
    "claim sources": Group("PersistentVolumeClaim", "spec/", CLAIM_VALUES),
    "claim template sources": Group("StatefulSet", "spec/volumeClaimTemplates/0/spec/", CLAIM_VALUES),
    "claim": each(
        "PersistentVolumeClaim",
        "spec/",
        {
            "accessModes": [["RWO"], ["ReadWriteOncePod"], ["ReadWriteOncePod", "ReadOnlyMany"]],
            "resources/requests/storage": ["0", "1m"],
            "resources/limits/storage": ["1"],
            "selector": SELECTORS,
            "volumeName": ["A b"],
            "storageClassName": ["", "A"],
        },
    ),
    "budget": Group("PodDisruptionBudget", "spec/", {"minAvailable": [None, *AMOUNTS], "maxUnavailable": AMOUNTS}),
    "limits": Group(
        "LimitRange",
        "spec/limits/0/",
        {
            "type": ["Pod", "PersistentVolumeClaim", "a.b/c"],
            **{
                field: [*CPUS, {"a.b/gpu": amount}, {"storage": amount}]
                for field, amount in (
                    ("min", "1"),
                    ("max", "4"),
                    ("default", "3"),
                    ("defaultRequest", "2"),
                    ("maxLimitRequestRatio", "5"),
                )
            },
        },
        {"spec/limits/0/max": {"cpu": "2"}},
    ),
    "quota": Group(
        "ResourceQuota",
        "spec/",
        {
            "hard": [
                {"pods": "500m"},
                {"limits.cpu": "1"},
                {"limits.storage": "1"},
                {"storage": "1"},
                {"requests.storage": "1"},
                {"requests.gpu": "1"},
                {"services": "1"},
                {"count/jobs.batch": "500m"},
                {"requests.a.b/gpu": "500m"},
            ],
            "scopes": [["BestEffort"], ["Terminating", "NotTerminating"], ["VolumeAttributesClass"], ["a"]],
            "scopeSelector/matchExpressions": [
                [{"scopeName": scope, "operator": operator, "values": values}]
                for scope, operator, values in (
                    ("PriorityClass", "In", ["a"]),
                    ("PriorityClass", "In", []),
                    ("PriorityClass", "Exists", ["a"]),
                    ("BestEffort", "DoesNotExist", []),
                    ("a", "a", []),
                )
            ],
        },
    ),
    "autoscaler": Group(
        "HorizontalPodAutoscaler",
        "spec/",
        {
            "minReplicas": [0, 3, 4],
            "metrics/0/type": ["Resource", "External"],
            "metrics/0/resource": [
                UTILIZATION,
                {**UTILIZATION, "target": {**UTILIZATION["target"], "averageValue": "1"}},
            ],
            "metrics/0/external": [METRIC],
            "metrics/0/pods": [None],
        },
    ),
    "autoscaler fields": each(
        "HorizontalPodAutoscaler",
        "spec/",
        {
            "scaleTargetRef/apiVersion": ["", "v1", "/v1", "a/b/c"],
            "behavior/scaleUp/policies": [[]],
            "behavior/scaleDown/stabilizationWindowSeconds": [-1, 3600, 3601],
            "behavior/scaleUp/policies/0/periodSeconds": [0, 1800, 1801],
            "metrics/0/pods/metric/selector": SELECTORS,
            "metrics": [
                [
                    {
                        "type": "ContainerResource",
                        "containerResource": {**UTILIZATION, "name": name, "container": container},
                    }
                ]
                for name, container in (("cpu", "c"), ("gpu", "c"), ("cpu", "C"))
            ],
        },
    ),
}
"""The groups whose changes are sent as new objects."""

PLACEMENT = {
    "nodeSelector": [{"c": "d"}, {**LABELS, "c": "d"}],
    "tolerations": [[{"operator": "Exists"}]],
    "schedulingGates": [None, [{"name": "b"}]],
    "affinity": [
        {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [{"matchExpressions": REQUIREMENTS[:1]}]}}},
        {"podAffinity": {REQUIRED: [{"topologyKey": "a"}]}},
    ],
    "containers/0/image": ["j", " j"],
    "containers/0/resources": [{"limits": {"cpu": "1"}}],
    "containers/0/args": [["a"]],
}

UPDATED = {
    "gated Pod": Group(
        "Pod", "spec/", PLACEMENT, {"spec/schedulingGates": [{"name": "a"}], "spec/nodeSelector": LABELS}
    ),
    "Pod": each("Pod", "spec/", PLACEMENT),
    "suspended Job": Group("Job", POD, PLACEMENT, {"spec/suspend": True}),
    "running Job": each("Job", POD, PLACEMENT),
    "elastic Job": Group(
        "Job", "spec/", {"completions": [4, 11], "parallelism": [4, 11]}, {**INDEXED, "metadata/name": "a" * 61}
    ),
    "CronJob": CREATED["CronJob"],
    "Deployment strategy": CREATED["Deployment strategy"],
    "StatefulSet claims": CREATED["StatefulSet claims"],
    "Ingress class": CREATED["Ingress class"],
    "Service type": CREATED["Service type"],
    "Service families": each("Service", "spec/", {"ipFamilies": [["IPv6"]], "ipFamilyPolicy": ["PreferDualStack"]}),
    "claim": each(
        "PersistentVolumeClaim",
        "spec/",
        {
            "resources/requests/storage": ["2Gi", "1Mi"],
            "volumeMode": ["Block"],
            "volumeName": ["a"],
            "storageClassName": ["a"],
            "volumeAttributesClassName": ["a"],
        },
    ),
    "quota": each(
        "ResourceQuota",
        "spec/",
        {"scopes": [["Terminating", "BestEffort"], ["BestEffort"]]},
        {"spec/scopes": ["BestEffort", "Terminating"]},
    ),
}
"""The groups whose changes are sent as updates of a valid object."""
