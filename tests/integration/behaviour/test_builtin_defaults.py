"""Test the defaults of built-in kinds. Operators that compare desired and actual state must see them in tests too."""

import pytest

from .builtin_bodies import (
    CLAIM,
    JOB,
    LABELS,
    POD,
    SELECTOR,
    TARGET,
    TEMPLATE,
    body,
    claimed,
    deployment,
    path_of,
    service,
)

pytestmark = pytest.mark.kube_version("==1.37")

CONTAINER = {
    "name": "c",
    "image": "i",
    "imagePullPolicy": "Always",
    "resources": {},
    "terminationMessagePath": "/dev/termination-log",
    "terminationMessagePolicy": "File",
}
SPEC = {
    "containers": [CONTAINER],
    "dnsPolicy": "ClusterFirst",
    "restartPolicy": "Always",
    "schedulerName": "default-scheduler",
    "securityContext": {},
    "terminationGracePeriodSeconds": 30,
}
FILLED = {"metadata": {"labels": LABELS}, "spec": SPEC}
ROLLING = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": "25%", "maxUnavailable": "25%"}}
CLAIMED = {**CLAIM, "volumeMode": "Filesystem"}
ENDING = {"spec": {**SPEC, "restartPolicy": "Never"}}


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        pytest.param(
            deployment(),
            {
                "replicas": 1,
                "selector": SELECTOR,
                "template": FILLED,
                "strategy": ROLLING,
                "revisionHistoryLimit": 10,
                "progressDeadlineSeconds": 600,
            },
            id="Deployment",
        ),
        pytest.param(
            body("apps/v1", "DaemonSet", spec={"selector": SELECTOR, "template": TEMPLATE}),
            {
                "selector": SELECTOR,
                "template": FILLED,
                "updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}},
                "revisionHistoryLimit": 10,
            },
            id="DaemonSet",
        ),
        pytest.param(
            claimed(),
            {
                "replicas": 1,
                "selector": SELECTOR,
                "template": FILLED,
                "serviceName": "s",
                "podManagementPolicy": "OrderedReady",
                "updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 1, "partition": 0}},
                "revisionHistoryLimit": 10,
                "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Retain", "whenScaled": "Retain"},
                "volumeClaimTemplates": [
                    {
                        "apiVersion": "v1",
                        "kind": "PersistentVolumeClaim",
                        "metadata": {"name": "v"},
                        "spec": CLAIMED,
                        "status": {"phase": "Pending"},
                    }
                ],
            },
            id="StatefulSet",
        ),
        pytest.param(
            body("batch/v1", "CronJob", spec={"schedule": "@daily", "jobTemplate": {"spec": JOB}}),
            {
                "schedule": "@daily",
                "jobTemplate": {"metadata": {}, "spec": {"template": {"metadata": {}, **ENDING}}},
                "concurrencyPolicy": "Allow",
                "suspend": False,
                "successfulJobsHistoryLimit": 3,
                "failedJobsHistoryLimit": 1,
            },
            id="CronJob",
        ),
        pytest.param(body("v1", "PersistentVolumeClaim", spec=CLAIM), CLAIMED, id="PersistentVolumeClaim"),
        pytest.param(
            body(
                "networking.k8s.io/v1", "NetworkPolicy", spec={"podSelector": {}, "egress": [{"ports": [{"port": 1}]}]}
            ),
            {
                "podSelector": {},
                "egress": [{"ports": [{"port": 1, "protocol": "TCP"}]}],
                "policyTypes": ["Ingress", "Egress"],
            },
            id="NetworkPolicy",
        ),
        pytest.param(
            body("autoscaling/v2", "HorizontalPodAutoscaler", spec={"maxReplicas": 3, "scaleTargetRef": TARGET}),
            {
                "minReplicas": 1,
                "maxReplicas": 3,
                "scaleTargetRef": TARGET,
                "metrics": [
                    {
                        "type": "Resource",
                        "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 80}},
                    }
                ],
            },
            id="HorizontalPodAutoscaler",
        ),
    ],
)
def test_minimal_spec_gets_defaults(api, given, expected):
    assert api.post(path_of(given), given, dryRun="All").ok(201)["spec"] == expected


PROBE = {"failureThreshold": 3, "periodSeconds": 10, "successThreshold": 1, "timeoutSeconds": 1}


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        pytest.param({"image": "a/b:1"}, {"imagePullPolicy": "IfNotPresent"}, id="tag"),
        pytest.param({"image": "host:5000/b"}, {"imagePullPolicy": "Always"}, id="port-and-no-tag"),
        pytest.param({"image": "b:latest"}, {"imagePullPolicy": "Always"}, id="latest"),
        pytest.param({"image": f"b@sha256:{'0' * 64}"}, {"imagePullPolicy": "IfNotPresent"}, id="digest"),
        pytest.param(
            {"ports": [{"containerPort": 80}]}, {"ports": [{"containerPort": 80, "protocol": "TCP"}]}, id="port"
        ),
        pytest.param(
            {"env": [{"name": "A", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}]},
            {"env": [{"name": "A", "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.name"}}}]},
            id="field",
        ),
        pytest.param(
            {"livenessProbe": {"httpGet": {"port": 80}}},
            {"livenessProbe": {**PROBE, "httpGet": {"path": "/", "port": 80, "scheme": "HTTP"}}},
            id="http-probe",
        ),
        pytest.param(
            {"readinessProbe": {"grpc": {"port": 80}, "periodSeconds": 5}},
            {"readinessProbe": {**PROBE, "grpc": {"port": 80, "service": ""}, "periodSeconds": 5}},
            id="grpc-probe",
        ),
    ],
)
def test_container_fields_get_defaults(api, given, expected):
    made = api.post(path_of(deployment()), deployment(given), dryRun="All").ok(201)
    assert made["spec"]["template"]["spec"]["containers"] == [{**CONTAINER, **given, **expected}]


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        pytest.param({}, {"emptyDir": {}}, id="nothing"),
        pytest.param({"configMap": {"name": "x"}}, {"configMap": {"name": "x", "defaultMode": 420}}, id="configMap"),
        pytest.param({"secret": {"secretName": "x"}}, {"secret": {"secretName": "x", "defaultMode": 420}}, id="secret"),
        pytest.param({"hostPath": {"path": "/x"}}, {"hostPath": {"path": "/x", "type": ""}}, id="hostPath"),
        pytest.param(
            {"projected": {"sources": [{"configMap": {"name": "x"}}]}},
            {"projected": {"sources": [{"configMap": {"name": "x"}}], "defaultMode": 420}},
            id="projected",
        ),
    ],
)
def test_volumes_get_defaults(api, given, expected):
    made = api.post(path_of(deployment()), deployment(pod={"volumes": [{"name": "v", **given}]}), dryRun="All").ok(201)
    assert made["spec"]["template"]["spec"]["volumes"] == [{"name": "v", **expected}]


def test_requests_default_to_limits_in_pods_but_not_in_templates(api):
    container = {"name": "c", "image": "i", "resources": {"limits": {"cpu": "1", "memory": "1Gi"}}}
    pod = body("v1", "Pod", spec={"containers": [container]})
    made = api.post(path_of(pod), pod, dryRun="All").ok(201)
    resources = made["spec"]["containers"][0]["resources"]
    assert resources["requests"] == resources["limits"] and made["status"]["qosClass"] == "Guaranteed"
    template = deployment(container)
    made = api.post(path_of(template), template, dryRun="All").ok(201)
    assert "requests" not in made["spec"]["template"]["spec"]["containers"][0]["resources"]


def test_new_pod_is_pending_with_default_tolerations_and_priority(api):
    pod = body("v1", "Pod", spec=POD)
    made = api.post(path_of(pod), pod, dryRun="All").ok(201)
    assert made["status"] == {"phase": "Pending", "qosClass": "BestEffort"}
    assert made["spec"]["priority"] == 0 and made["spec"]["enableServiceLinks"] is True
    assert [toleration["tolerationSeconds"] for toleration in made["spec"]["tolerations"]] == [300, 300]


def test_job_gets_a_selector_and_labels_from_its_uid(api, namespace):
    made = api.post(f"/apis/batch/v1/namespaces/{namespace}/jobs", body("batch/v1", "Job", spec=JOB)).ok(201)
    uid, spec = made["metadata"]["uid"], made["spec"]
    assert spec["selector"] == {"matchLabels": {"batch.kubernetes.io/controller-uid": uid}}
    labels = {"controller-uid": uid, "job-name": "x"}
    labels |= {f"batch.kubernetes.io/{key}": value for key, value in labels.items()}
    assert spec["template"]["metadata"]["labels"] == labels == made["metadata"]["labels"]
    names = ("completions", "parallelism", "backoffLimit", "completionMode", "suspend", "podReplacementPolicy")
    assert [spec[name] for name in names] == [1, 1, 6, "NonIndexed", False, "TerminatingOrFailed"]


class Services:
    """Create and replace a Service in one namespace."""

    def __init__(self, api, namespace):
        self.api = api
        self.path = f"/api/v1/namespaces/{namespace}/services"

    def create(self, **spec):
        return self.api.post(self.path, service(**spec)).ok(201)["spec"]

    def replace(self, **spec):
        return self.api.put(f"{self.path}/x", service(**spec)).ok(200)["spec"]


@pytest.fixture
def services(api, namespace):
    return Services(api, namespace)


def test_service_gets_a_cluster_ip_and_keeps_it_on_replace(services):
    made = services.create()
    address = made["clusterIP"]
    assert address.startswith("10.") and made == {
        "clusterIP": address,
        "clusterIPs": [address],
        "internalTrafficPolicy": "Cluster",
        "ipFamilies": ["IPv4"],
        "ipFamilyPolicy": "SingleStack",
        "ports": [{"port": 80, "protocol": "TCP", "targetPort": 80}],
        "selector": LABELS,
        "sessionAffinity": "None",
        "type": "ClusterIP",
    }
    assert services.replace(selector={"c": "d"}) == {**made, "selector": {"c": "d"}}


def test_node_port_is_kept_until_the_type_no_longer_needs_it(services):
    made = services.create(type="NodePort")
    port = made["ports"][0]["nodePort"]
    assert 30000 <= port <= 32767 and made["externalTrafficPolicy"] == "Cluster"
    assert services.replace(type="LoadBalancer")["ports"][0]["nodePort"] == port
    assert "nodePort" not in services.replace(type="ClusterIP")["ports"][0]


def test_headless_service_has_no_cluster_ip(services):
    made = services.create(clusterIP="None")
    assert made["clusterIPs"] == ["None"] and made["ipFamilyPolicy"] == "SingleStack"


SOURCE = {"kind": "PersistentVolumeClaim", "name": "y", "apiGroup": None}
POPULATOR = {"kind": "Import", "name": "y", "apiGroup": "example.com"}


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        pytest.param({"dataSource": SOURCE}, {"dataSource": SOURCE, "dataSourceRef": SOURCE}, id="another-claim"),
        pytest.param(
            {"dataSourceRef": POPULATOR}, {"dataSource": POPULATOR, "dataSourceRef": POPULATOR}, id="any-kind"
        ),
        pytest.param({"dataSource": POPULATOR}, {}, id="any-kind-in-the-old-field"),
        pytest.param({"dataSourceRef": {**SOURCE, "namespace": "z"}}, {}, id="another-namespace"),
    ],
)
def test_claim_data_source_and_data_source_ref_are_synchronized(api, namespace, given, expected):
    path = f"/api/v1/namespaces/{namespace}/persistentvolumeclaims"
    claim = body("v1", "PersistentVolumeClaim", spec={**CLAIM, **given})
    api.post(path, claim).ok(201)
    spec = api.put(f"{path}/x", claim).ok(200)["spec"]
    assert {key: value for key, value in spec.items() if key.startswith("dataSource")} == expected
