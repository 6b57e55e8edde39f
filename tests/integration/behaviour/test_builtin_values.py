"""Test decoding, validation and normalization of the values in built-in kinds."""

import pytest

from tests.support.client import JSON_PATCH, MERGE, STRATEGIC

from .builtin_bodies import CLAIM, JOB, LABELS, SELECTOR, TARGET, WEBHOOK, body, claimed, deployment, path_of, service

pytestmark = pytest.mark.kube_version("==1.37")


def try_out(api, given):
    """Create the object as a dry run and return the response."""
    return api.post(path_of(given), given, dryRun="All")


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        pytest.param(
            deployment(replicas="x"),
            "cannot unmarshal string into Go struct field DeploymentSpec.spec.replicas of type int32",
            id="text-for-a-number",
        ),
        pytest.param(
            {"apiVersion": "autoscaling/v1", "kind": "HorizontalPodAutoscaler", "metadata": {"name": "a"}, "spec": [1]},
            "cannot unmarshal array into Go struct field HorizontalPodAutoscaler.spec",
            id="list-for-a-converted-spec",
        ),
        pytest.param(
            deployment(replicas=1.0),
            "cannot unmarshal number 1.0 into Go struct field DeploymentSpec.spec.replicas of type int32",
            id="fraction",
        ),
        pytest.param(
            deployment(replicas=1 << 40),
            "cannot unmarshal number 1099511627776 into Go struct field DeploymentSpec.spec.replicas of type int32",
            id="too-large-a-number",
        ),
        pytest.param(
            deployment({"env": [{"name": "A", "value": 1}]}),
            "number into Go struct field EnvVar.spec.template.spec.containers.env.value of type string",
            id="number-in-a-list",
        ),
        pytest.param(
            deployment(pod={"nodeSelector": ["x"]}),
            "array into Go struct field PodSpec.spec.template.spec.nodeSelector of type map[string]string",
            id="list-for-a-map",
        ),
        pytest.param(
            deployment(pod={"volumes": [{"name": "a", "secret": "x"}]}),
            "Go struct field Volume.spec.template.spec.volumes.VolumeSource.secret of type v1.SecretVolumeSource",
            id="embedded-type",
        ),
        pytest.param(
            deployment({"imagePullPolicy": 1}),
            "Container.spec.template.spec.containers.imagePullPolicy of type v1.PullPolicy",
            id="named-type",
        ),
        pytest.param(
            deployment({"resources": {"limits": {"cpu": "abc"}}}),
            "quantities must match the regular expression",
            id="no-quantity",
        ),
        pytest.param(
            service(ports=[{"port": "80"}]), "ServicePort.spec.ports.port of type int32", id="text-for-a-port"
        ),
        pytest.param(
            body("v1", "ConfigMap", binaryData={"a": "b c"}), "illegal base64 data at input byte 1", id="base64"
        ),
        pytest.param(
            body("coordination.k8s.io/v1", "Lease", spec={"renewTime": "2020-01-01T00:00:00Z"}),
            'parsing time "2020-01-01T00:00:00Z" as "2006-01-02T15:04:05.000000Z07:00": cannot parse "Z" as ".000000"',
            id="time-without-microseconds",
        ),
    ],
)
def test_wrong_type_is_400_with_gos_message(api, given, expected):
    refusal = try_out(api, given).refused(400, reason="BadRequest")
    kind, version = given["kind"], given["apiVersion"].rpartition("/")[2]
    assert refusal["message"].startswith(f'{kind} in version "{version}" cannot be handled as a {kind}: ')
    assert expected in refusal["message"]


def required(*fields):
    return [("FieldValueRequired", field) for field in fields]


def invalid(*fields):
    return [("FieldValueInvalid", field) for field in fields]


POD, CONTAINER = "spec.template.spec", "spec.template.spec.containers[0]"
TWICE = [{"name": "c", "image": "i"}] * 2
UNMOUNTED = {"volumeMounts": [{"name": "nope", "mountPath": "/x"}]}


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        pytest.param(deployment(replicas=-1), invalid("spec.replicas"), id="negative-replicas"),
        pytest.param(deployment({"name": "C_x"}), invalid(f"{CONTAINER}.name"), id="container-name"),
        pytest.param(deployment({"name": ""}), required(f"{CONTAINER}.name"), id="no-container-name"),
        pytest.param(deployment({"image": None}), required(f"{CONTAINER}.image"), id="no-image"),
        pytest.param(
            deployment(pod={"containers": TWICE}),
            [("FieldValueDuplicate", f"{POD}.containers[1].name")],
            id="two-containers-of-one-name",
        ),
        pytest.param(
            deployment(UNMOUNTED),
            [("FieldValueNotFound", f"{CONTAINER}.volumeMounts[0].name")],
            id="mount-of-no-volume",
        ),
        pytest.param(
            deployment({"imagePullPolicy": "x"}),
            [("FieldValueNotSupported", f"{CONTAINER}.imagePullPolicy")],
            id="closed-list",
        ),
        pytest.param(
            deployment({"ports": [{"containerPort": 70000}]}), invalid(f"{CONTAINER}.ports[0].containerPort"), id="port"
        ),
        pytest.param(
            deployment({"ports": [{"containerPort": 1, "name": "A"}]}),
            invalid(f"{CONTAINER}.ports[0].name", f"{CONTAINER}.ports[0].name"),
            id="port-name",
        ),
        pytest.param(
            deployment({"resources": {"requests": {"cpu": "2"}, "limits": {"cpu": "1"}}}),
            invalid(f"{CONTAINER}.resources.requests"),
            id="more-asked-for-than-allowed",
        ),
        pytest.param(
            deployment({"resources": {"limits": {"gpu": "1"}}}),
            invalid(*[f"{CONTAINER}.resources.limits[gpu]"] * 2),
            id="unknown-resource",
        ),
        pytest.param(deployment({"livenessProbe": {}}), required(f"{CONTAINER}.livenessProbe"), id="probe-of-nothing"),
        pytest.param(
            deployment(pod={"restartPolicy": "Never"}),
            [("FieldValueNotSupported", f"{POD}.restartPolicy")],
            id="deployment-that-ends",
        ),
        pytest.param(
            deployment(selector={"matchLabels": {"x": "y"}}),
            invalid("spec.template.metadata.labels"),
            id="selector-of-others",
        ),
        pytest.param(
            deployment(strategy={"type": "Recreate", "rollingUpdate": {}}),
            [("FieldValueForbidden", "spec.strategy.rollingUpdate")],
            id="strategy-that-contradicts-itself",
        ),
        pytest.param(
            body("batch/v1", "Job", spec={"template": {"spec": {"containers": TWICE[:1]}}}),
            required(f"{POD}.restartPolicy"),
            id="job-that-never-ends",
        ),
        pytest.param(
            body("batch/v1", "CronJob", spec={"schedule": "* * *", "jobTemplate": {"spec": JOB}}),
            invalid("spec.schedule"),
            id="schedule",
        ),
        pytest.param(claimed(serviceName="A_b"), invalid("spec.serviceName"), id="service-name"),
        pytest.param(service(ports=[]), required("spec.ports"), id="service-without-ports"),
        pytest.param(
            service(ports=[{"port": 80}, {"port": 81}]),
            required("spec.ports[0].name", "spec.ports[1].name"),
            id="two-ports-without-names",
        ),
        pytest.param(body("v1", "ConfigMap", data={"a b": "x"}), invalid("data[a b]"), id="key-with-a-space"),
        pytest.param(
            body("v1", "ConfigMap", data={"a": "x" * 1_100_000}),
            [("FieldValueTooLong", "[]")],
            id="more-than-a-megabyte",
        ),
        pytest.param(
            body("v1", "Secret", type="kubernetes.io/tls"), required("data[tls.crt]", "data[tls.key]"), id="tls-secret"
        ),
        pytest.param(
            body("v1", "PersistentVolumeClaim", spec={**CLAIM, "accessModes": []}),
            required("spec.accessModes"),
            id="claim",
        ),
        pytest.param(
            body(
                "policy/v1", "PodDisruptionBudget", spec={"minAvailable": 1, "maxUnavailable": 1, "selector": SELECTOR}
            ),
            invalid("spec"),
            id="budget-with-two-bounds",
        ),
        pytest.param(
            body("networking.k8s.io/v1", "Ingress", spec={"rules": [{"host": "A_b"}]}),
            invalid("spec.rules[0].host"),
            id="host",
        ),
        pytest.param(
            body(
                "admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", webhooks=[{**WEBHOOK, "name": "a"}]
            ),
            invalid("webhooks[0].name"),
            id="webhook-name",
        ),
    ],
)
def test_invalid_value_is_422_with_a_cause_per_field(api, given, expected):
    refusal = try_out(api, given).refused(422, reason="Invalid")
    causes = [(cause["reason"], cause.get("field", "")) for cause in refusal["details"]["causes"]]
    assert sorted(causes) == sorted(expected)


def autoscaler(**source):
    metric = {"metric": {"name": "m"}, "target": {"type": "Value", "value": "1"}, **source}
    spec = {"maxReplicas": 2, "scaleTargetRef": TARGET, "metrics": [{"type": "Object", "object": metric}]}
    return body("autoscaling/v2", "HorizontalPodAutoscaler", spec=spec)


@pytest.mark.parametrize(
    "given",
    [
        pytest.param(
            deployment({"livenessProbe": {"httpGet": {"port": 80, "httpHeaders": [{"name": "A", "value": ""}]}}}),
            id="header-without-a-value",
        ),
        pytest.param(
            autoscaler(describedObject={"kind": "Service", "name": "x"}), id="autoscaler-by-an-object-of-the-core-group"
        ),
    ],
)
def test_unusual_but_valid_values_are_accepted(api, given):
    try_out(api, given).ok(201)


REPORTED = {
    "regarding": {"kind": "Web", "name": "w", "namespace": "elsewhere"},
    "eventTime": "2024-01-01T00:00:00.000000Z",
    "reportingController": "example.com/operator",
    "reportingInstance": "a",
    "action": "Create",
    "reason": "Created",
    "type": "Normal",
}


@pytest.mark.parametrize(
    ("change", "fields"),
    [
        pytest.param({"reportingController": "a b"}, ["reportingController"], id="reporter"),
        pytest.param({"note": "x" * 1025}, ["message"], id="note"),
        pytest.param({"series": {}}, ["series.count", "series.lastObservedTime"], id="series"),
    ],
)
def test_events_api_validates_fields_and_allows_series_updates(api, namespace, change, fields):
    path = f"/apis/events.k8s.io/v1/namespaces/{namespace}/events"
    given = body("events.k8s.io/v1", "Event", **REPORTED)
    refusal = api.post(path, {**given, **change}).refused(422)
    assert [cause["field"] for cause in refusal["details"]["causes"]] == fields
    api.post(path, given).ok(201)
    series = {"count": 2, "lastObservedTime": "2024-01-01T00:00:00.000000Z"}
    assert api.patch(f"{path}/x", {"series": series}).ok(200)["series"] == series
    refusal = api.patch(f"{path}/x", {"reason": "Other"}).refused(422)
    assert [cause["field"] for cause in refusal["details"]["causes"]] == ["reason"]


def test_unknown_fields_are_dropped(api):
    made = try_out(api, deployment({"Image": "x"}, {"nodeSelectorr": LABELS}, foo=1)).ok(201)
    spec = made["spec"]["template"]["spec"]
    assert "foo" not in made["spec"] and "nodeSelectorr" not in spec and "Image" not in spec["containers"][0]


def test_quantities_are_canonicalized(api):
    limits = {"cpu": "1000m", "memory": "2048Mi", "ephemeral-storage": "1.5Gi", "example.com/gpu": "1e3"}
    made = try_out(api, deployment({"resources": {"limits": limits}})).ok(201)
    expected = {"cpu": "1", "memory": "2Gi", "ephemeral-storage": "1536Mi", "example.com/gpu": "1e3"}
    assert made["spec"]["template"]["spec"]["containers"][0]["resources"]["limits"] == expected


def test_zero_values_are_omitted_but_empty_structs_are_kept(api):
    given = deployment(
        {"args": [], "stdin": False, "securityContext": {}}, {"volumes": [{"name": "a", "emptyDir": {}}]}
    )
    spec = try_out(api, given).ok(201)["spec"]["template"]["spec"]
    assert not {"args", "stdin"} & spec["containers"][0].keys()
    assert spec["containers"][0]["securityContext"] == {} and spec["volumes"] == [{"name": "a", "emptyDir": {}}]


@pytest.mark.parametrize("type", [MERGE, STRATEGIC, JSON_PATCH])
def test_patch_with_an_equivalent_quantity_is_a_no_op(api, namespace, type):
    path = f"/apis/apps/v1/namespaces/{namespace}/deployments"
    made = api.post(path, deployment({"resources": {"limits": {"cpu": "1"}}})).ok(201)
    container = {"name": "c", "image": "i", "resources": {"limits": {"cpu": "1000m"}}}
    patch = {"spec": {"template": {"spec": {"containers": [container]}}}}
    if type == JSON_PATCH:
        place = "/spec/template/spec/containers/0/resources/limits/cpu"
        patch = [{"op": "replace", "path": place, "value": "1000m"}]
    patched = api.patch(f"{path}/x", patch, type=type).ok(200)
    assert patched["metadata"]["resourceVersion"] == made["metadata"]["resourceVersion"]
