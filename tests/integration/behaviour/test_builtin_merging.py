"""Test how patches and server-side applies merge into built-in kinds."""

import pytest

from tests.support.client import APPLY, STRATEGIC

from .builtin_bodies import TARGET, body, deployment, service

pytestmark = pytest.mark.kube_version("==1.37")

TCP, UDP = (
    {"name": "tcp", "port": 53, "protocol": "TCP"},
    {"name": "udp", "port": 53, "protocol": "UDP", "targetPort": 5353},
)
DNS = [{"containerPort": 53, "protocol": protocol} for protocol in ("TCP", "UDP")]
SPREAD = [
    {"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": way} for way in ("DoNotSchedule", "ScheduleAnyway")
]


class Objects:
    """Apply and patch one Deployment or Service."""

    def __init__(self, api, path):
        self.api = api
        self.path = f"{path}/x"

    def apply(self, body, manager="m", **query):
        return self.api.patch(self.path, body, type=APPLY, fieldManager=manager, **query)

    def patch(self, patch, **query):
        return self.api.patch(self.path, patch, type=STRATEGIC, **query).ok(200)


@pytest.fixture
def deployments(api, namespace):
    return Objects(api, f"/apis/apps/v1/namespaces/{namespace}/deployments")


@pytest.fixture
def services(api, namespace):
    return Objects(api, f"/api/v1/namespaces/{namespace}/services")


def test_ports_are_keyed_by_number_and_protocol(services, deployments):
    services.apply(service(ports=[TCP, UDP])).ok(201)
    assert services.apply(service(ports=[TCP])).ok(200)["spec"]["ports"] == [{**TCP, "targetPort": 53}]
    deployments.apply(deployment({"ports": DNS})).ok(201)
    applied = deployments.apply(deployment({"ports": DNS[:1]})).ok(200)
    assert applied["spec"]["template"]["spec"]["containers"][0]["ports"] == DNS[:1]


def test_omitted_list_key_uses_its_default(deployments):
    deployments.apply(deployment({"ports": [{"containerPort": 53}]})).ok(201)
    applied = deployments.apply(deployment({"ports": DNS}), manager="other", force="true").ok(200)
    assert applied["spec"]["template"]["spec"]["containers"][0]["ports"] == DNS


def test_topology_spread_constraints_are_keyed_by_two_fields(deployments):
    deployments.apply(deployment(pod={"topologySpreadConstraints": SPREAD})).ok(201)
    applied = deployments.apply(deployment(pod={"topologySpreadConstraints": SPREAD[:1]})).ok(200)
    assert applied["spec"]["template"]["spec"]["topologySpreadConstraints"] == SPREAD[:1]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        pytest.param(
            {"livenessProbe": {"httpGet": {"port": 80}}}, {"livenessProbe": {"tcpSocket": {"port": 80}}}, id="probe"
        ),
        pytest.param({"lifecycle": {"preStop": {"httpGet": {"port": 80}}}}, {}, id="hook"),
        pytest.param({"lifecycle": {"preStop": {"httpGet": {"port": 80}}}}, {"lifecycle": {"preStop": {}}}, id="empty"),
    ],
)
def test_defaults_are_removed_with_their_parent_field(deployments, before, after):
    """They have no manager, and a leftover probe handler would conflict with the new one."""
    deployments.apply(deployment(before)).ok(201)
    container = deployments.apply(deployment(after)).ok(200)["spec"]["template"]["spec"]["containers"][0]
    assert not {"livenessProbe", "lifecycle"} & (container.keys() - after.keys())
    assert "httpGet" not in container.get("livenessProbe", {}) and not container.get("lifecycle")


NOTHING = [
    pytest.param({"env": None}, id="items-with-keys"),
    pytest.param({"resources": None}, id="object"),
    pytest.param({"resources": {"limits": None}}, id="map"),
]


@pytest.mark.parametrize("nothing", NOTHING)
def test_null_does_not_remove_merged_fields_of_another_manager(deployments, nothing):
    given = {"env": [{"name": "A", "value": "1"}], "resources": {"limits": {"cpu": "1"}}}
    before = deployments.apply(deployment(given)).ok(201)
    assert deployments.apply(deployment(nothing), manager="other").ok(200)["spec"] == before["spec"]


def test_forced_null_removes_an_atomic_field(deployments):
    deployments.apply(deployment({"command": ["a"]})).ok(201)
    applied = deployments.apply(deployment({"command": None}), manager="other", force="true").ok(200)
    assert "command" not in applied["spec"]["template"]["spec"]["containers"][0]


def test_secret_string_data_conflicts_with_another_manager(api, namespace):
    """stringData is stored as data, so every apply counts as a change."""
    path = f"/api/v1/namespaces/{namespace}/secrets/x"
    given = body("v1", "Secret", stringData={"a": "b"})
    api.patch(path, given, type=APPLY, fieldManager="m").ok(201)
    api.patch(path, given, type=APPLY, fieldManager="m").ok(200)
    refusal = api.patch(path, given, type=APPLY, fieldManager="other").refused(409)
    assert [cause["field"] for cause in refusal["details"]["causes"]] == [".stringData.a"]


@pytest.mark.parametrize(
    ("applied", "expected"),
    [
        pytest.param({"replicas": 3}, '1 conflict: conflict with "hand" using apps/v1: .spec.replicas', id="one"),
        pytest.param(
            {"replicas": 3, "paused": False},
            '2 conflicts: conflicts with "hand" using apps/v1:\n- .spec.paused\n- .spec.replicas',
            id="several",
        ),
    ],
)
def test_conflict_message_names_the_manager_and_fields(api, deployments, applied, expected):
    deployments.apply(deployment(**applied)).ok(201)
    other = {"spec": {"replicas": 5, "paused": True}}
    api.patch(deployments.path, other, fieldManager="hand").ok(200)
    refusal = deployments.apply(deployment(**applied)).refused(409)
    assert refusal["message"] == f"Apply failed with {expected}"


def test_no_op_apply_keeps_the_resource_version(deployments):
    deployments.apply(deployment()).ok(201)
    annotated = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "x", "annotations": {"a": "b"}}}
    between = deployments.apply(annotated, manager="a").ok(200)
    again = deployments.apply(deployment()).ok(200)
    assert again["metadata"]["resourceVersion"] == between["metadata"]["resourceVersion"]


def test_two_managers_can_own_fields_of_one_container(deployments):
    deployments.apply(deployment({"resources": {"requests": {"cpu": "1"}}})).ok(201)
    container = {"name": "c", "resources": {"limits": {"memory": "1Gi"}}}
    limits = {"spec": {"template": {"spec": {"containers": [container]}}}}
    body = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "x"}, **limits}
    applied = deployments.apply(body, manager="scaler").ok(200)
    assert applied["spec"]["template"]["spec"]["containers"][0]["resources"] == {
        "limits": {"memory": "1Gi"},
        "requests": {"cpu": "1"},
    }


@pytest.mark.parametrize(
    ("given", "problem"),
    [
        pytest.param(deployment(foo=1), ".spec.foo: field not declared in schema", id="unknown-field"),
        pytest.param(
            deployment({"foo": 1}),
            '.spec.template.spec.containers[name="c"].foo: field not declared in schema',
            id="unknown-field-in-a-list",
        ),
        pytest.param(deployment(replicas="x"), ".spec.replicas: expected numeric", id="wrong-type"),
        pytest.param(
            deployment(pod={"containers": [{"name": "c", "image": "i"}] * 2}),
            '.spec.template.spec.containers: duplicate entries for key [name="c"]',
            id="one-key-twice",
        ),
    ],
)
def test_apply_that_does_not_match_the_schema_is_500(deployments, given, problem):
    answer = deployments.apply(given)
    assert answer.status == 500 and f"apps/v1, Kind=Deployment): {problem}" in answer.body["message"]


CONTAINERS = [{"name": "a", "image": "a"}, {"name": "b", "image": "b"}]
ORDER = "$setElementOrder/containers"


@pytest.mark.parametrize(
    ("patch", "expected"),
    [
        pytest.param({"containers": [{"name": "c", "image": "c"}]}, ["c:c", "a:a", "b:b"], id="new-ones-come-first"),
        pytest.param(
            {"containers": [{"name": "b", "image": "2"}, {"name": "c", "image": "c"}]},
            ["a:a", "b:2", "c:c"],
            id="but-for-those-after-one-that-is-known",
        ),
        pytest.param({"containers": [{"name": "a", "$patch": "delete"}]}, ["b:b"], id="delete"),
        pytest.param({"containers": [{"$patch": "replace"}, {"name": "d", "image": "d"}]}, ["d:d"], id="replace"),
        pytest.param(
            {"containers": [{"name": "a", "image": "2"}], ORDER: [{"name": "b"}, {"name": "a"}]},
            ["b:b", "a:2"],
            id="order",
        ),
        pytest.param(
            {"containers": [{"name": "x", "image": "x"}], ORDER: [{"name": "a"}, {"name": "x"}, {"name": "b"}]},
            ["a:a", "x:x", "b:b"],
            id="order-of-a-new-one",
        ),
        pytest.param({ORDER: [{"name": "b"}, {"name": "a"}]}, ["b:b", "a:a"], id="order-alone"),
    ],
)
def test_strategic_patch_merges_lists_by_name_and_follows_directives(api, namespace, deployments, patch, expected):
    path = f"/apis/apps/v1/namespaces/{namespace}/deployments"
    api.post(path, deployment(pod={"containers": CONTAINERS})).ok(201)
    patched = deployments.patch({"spec": {"template": {"spec": patch}}})
    containers = patched["spec"]["template"]["spec"]["containers"]
    assert [f"{container['name']}:{container['image']}" for container in containers] == expected


def test_retain_keys_drops_fields_of_the_old_strategy(api, namespace, deployments):
    api.post(f"/apis/apps/v1/namespaces/{namespace}/deployments", deployment()).ok(201)
    patch = {"spec": {"strategy": {"$retainKeys": ["type"], "type": "Recreate"}}}
    assert deployments.patch(patch)["spec"]["strategy"] == {"type": "Recreate"}


def test_finalizers_merge_as_a_set(api, namespace, deployments):
    api.post(f"/apis/apps/v1/namespaces/{namespace}/deployments", deployment()).ok(201)
    assert deployments.patch({"metadata": {"finalizers": ["a.b/c", "a.b/d"]}})["metadata"]["finalizers"] == [
        "a.b/c",
        "a.b/d",
    ]
    assert deployments.patch({"metadata": {"finalizers": ["a.b/e"]}})["metadata"]["finalizers"] == [
        "a.b/e",
        "a.b/c",
        "a.b/d",
    ]
    left = deployments.patch({"metadata": {"$deleteFromPrimitiveList/finalizers": ["a.b/c", "a.b/e"]}})
    assert left["metadata"]["finalizers"] == ["a.b/d"]


def test_write_in_an_older_api_version_keeps_newer_fields(api, namespace):
    old, new = (
        f"/apis/autoscaling/{version}/namespaces/{namespace}/horizontalpodautoscalers" for version in ("v1", "v2")
    )
    target = {"type": "Utilization", "averageUtilization": 50}
    metrics = [{"type": "Resource", "resource": {"name": name, "target": target}} for name in ("cpu", "memory")]
    spec = {"maxReplicas": 3, "scaleTargetRef": TARGET, "metrics": metrics}
    api.post(new, body("autoscaling/v2", "HorizontalPodAutoscaler", spec=spec)).ok(201)
    shown = api.get(f"{old}/x").ok(200)
    assert shown["spec"]["targetCPUUtilizationPercentage"] == 50
    api.put(f"{old}/x", {**shown, "spec": {**shown["spec"], "maxReplicas": 4}}).ok(200)
    stored = api.get(f"{new}/x").ok(200)["spec"]
    assert stored["maxReplicas"] == 4
    assert sorted(metric["resource"]["name"] for metric in stored["metrics"]) == ["cpu", "memory"]


def test_an_apply_owns_an_empty_list_only_if_it_is_atomic(deployments):
    (entry,) = deployments.apply(deployment({"ports": [], "args": []})).ok(201)["metadata"]["managedFields"]
    (container,) = entry["fieldsV1"]["f:spec"]["f:template"]["f:spec"]["f:containers"].values()
    assert "f:args" in container and "f:ports" not in container


@pytest.mark.parametrize("empty", [{}, None])
def test_an_apply_owns_empty_annotations_and_keeps_those_of_others(deployments, empty):
    plain = deployment()
    manifest = {**plain, "metadata": {**plain["metadata"], "annotations": empty}}
    created = deployments.apply(manifest).ok(201)["metadata"]
    assert "annotations" not in created
    assert created["managedFields"][0]["fieldsV1"]["f:metadata"]["f:annotations"] == {}
    deployments.patch({"metadata": {"annotations": {"a": "1"}}})
    for applied in (manifest, plain):
        assert deployments.apply(applied).ok(200)["metadata"]["annotations"] == {"a": "1"}
