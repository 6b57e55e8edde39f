"""Test `missing_ok`, subresources, logs and library objects in the `cluster` argument."""

import asyncio
import contextlib
import datetime

import pydantic
import pykube
import pytest
from kubernetes import client

import opkit
from opkit.testing._requests.usage import REQUESTS

POD = {"containers": [{"name": "main", "image": "app:1"}]}
WORKLOAD = {
    "replicas": 3,
    "selector": {"matchLabels": {"app": "web"}},
    "template": {"metadata": {"labels": {"app": "web"}}, "spec": POD},
}
DEPLOYMENT = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": WORKLOAD}
EVICTION = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "web"}}
BINDING = {"apiVersion": "v1", "kind": "Binding", "metadata": {"name": "web"}, "target": {"name": "node-1"}}
ZERO = {"spec": {"replicas": 0}}


def add_objects(op):
    op.add("deployments", "web", spec=WORKLOAD)
    op.set_log(op.add("pods", "web", spec=POD), b"one\ntwo \xff\n")


@pytest.fixture(params=["async", "plain"])
def run(request, webapps):
    """Return a function that makes one `cluster` call in a handler, and returns the injector and the outcome."""

    def run(call, prepare=lambda op: None):
        results = []

        async def asynchronous(cluster):
            try:
                results.append(await call(cluster))
            except (opkit.ApiError, TypeError, ValueError) as error:
                results.append(error)

        def plain(cluster):
            try:
                results.append(call(cluster))
            except (opkit.ApiError, TypeError, ValueError) as error:
                results.append(error)

        op = webapps(asynchronous if request.param == "async" else plain)
        add_objects(op)
        prepare(op)
        op.add("webapps", "shop")
        op.settle()
        return op, results[0]

    return run


@pytest.mark.parametrize("verb", ["get", "delete"])
@pytest.mark.parametrize(
    ("resource", "error"),
    [
        ("configmaps", None),
        ("certificates.cert-manager.io", None),
        ("configmapz", opkit.NotFound),
        (("apps", "v1", "deploymentz"), opkit.ApiError),
        ("secrets", opkit.Forbidden),
    ],
)
@pytest.mark.full(keep=3)
def test_missing_ok_hides_only_a_missing_object(run, verb, resource, error):
    _, result = run(
        lambda cluster: getattr(cluster, verb)(resource, "absent", missing_ok=True),
        lambda op: op.fail(verb, "secrets").once(status=403),
    )
    assert type(result) is (error or type(None))


def test_missing_ok_returns_an_existing_object(run):
    assert run(lambda cluster: cluster.get("pods", "web", missing_ok=True))[1].name == "web"


@pytest.mark.parametrize(("uid", "remains"), [(None, False), ("another", True)])
def test_missing_ok_deletes_only_the_intended_object(run, uid, remains):
    op, result = run(lambda cluster: cluster.delete("pods", "web", uid=uid, missing_ok=True))
    assert result is None and op.exists("pods", "web") == remains


def test_missing_ok_does_not_hide_other_conflicts(run):
    _, error = run(
        lambda cluster: cluster.delete("pods", "web", missing_ok=True), lambda op: op.fail("delete").once(status=409)
    )
    assert isinstance(error, opkit.Conflict)


def test_a_scale_patch_is_sent_and_recorded(run, monkeypatch):
    monkeypatch.setattr(REQUESTS, "is_on", True)
    monkeypatch.setattr(REQUESTS, "seen", set())
    op, scale = run(lambda cluster: cluster.patch("deployments", "web", None, ZERO, subresource="scale"))
    assert scale["kind"] == "Scale" and op.get("deployments", "web").spec["replicas"] == 0
    assert [(one.verb, one.resource.plural, one.subresource) for one in op.writes()] == [
        ("patch", "deployments", "scale")
    ]
    assert {one for one in REQUESTS.seen if one[0] == "apps"} == {("apps", "deployments/scale", "patch")}


def test_a_fault_can_be_injected_into_a_subresource(run):
    _, error = run(
        lambda cluster: cluster.get("deployments", "web", subresource="scale"),
        lambda op: op.fail("get", "deployments", "scale").once(status=403),
    )
    assert isinstance(error, opkit.Forbidden)


def test_a_scale_stays_out_of_the_cache_and_does_not_hide_a_later_patch(webapps):
    seen = []

    async def reconcile(body, cluster, secondary):
        if not seen:
            await cluster.apply(DEPLOYMENT, owner=body)
            await cluster.patch("deployments", "web", None, {"spec": {"replicas": 3}}, subresource="scale")
            await cluster.patch("deployments", "web", None, ZERO, subresource="scale")
            seen.extend(one["kind"] for one in secondary("deployments"))
            await cluster.patch("deployments", "web", None, {"spec": {"replicas": 3}})

    op = webapps(reconcile, owns=["deployments"])
    op.drain()
    with op.burst():  # the cache does not see the writes
        op.add("webapps", "shop")
    op.settle()
    assert seen == ["Deployment"] and not any(call.error for call in op.calls())
    assert op.skipped_writes() == [] and op.get("deployments", "web").spec["replicas"] == 3


@pytest.mark.parametrize(
    ("resource", "spec", "call"),
    [
        ("deployments", WORKLOAD, lambda cluster: cluster.patch("deployments", "web", None, ZERO, subresource="scale")),
        ("pods", POD, lambda cluster: cluster.create(BINDING, subresource="binding")),
    ],
)
def test_a_subresource_write_spares_a_recreated_object(webapps, resource, spec, call):
    def reconcile(labels, cluster):
        if labels:
            call(cluster)

    op = webapps(reconcile, resource=(resource,))
    with op.pause("reconcile"):
        old = op.add(resource, "web", labels={"write": "yes"}, spec=spec)
        op.drain()
        op.delete(old)
        before = op.get(op.add(resource, "web", spec=spec))
    op.drain()
    assert op.calls()[0].error.status in (404, 409) and op.get(resource, "web") == before


def test_a_former_leader_sends_no_subresource_write(webapps):
    errors = []

    async def reconcile(cluster):
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(10)
        for write in (
            cluster.patch("deployments", "web", None, ZERO, subresource="scale"),
            cluster.create(BINDING, subresource="binding"),
        ):
            try:
                await write
            except opkit.ApiError as error:
                errors.append(error)

    op = webapps(reconcile)
    add_objects(op)
    op.add("webapps", "shop")
    op.drain()
    op.lose_leadership()
    op.advance(1)
    assert len(errors) == 2 and op.writes() == []


def test_a_typed_class_returns_its_scale_as_a_body(registry, event_injector):
    class Replicas(pydantic.BaseModel):
        replicas: int = 0

    @opkit.resource("example.com", "v1", "pools", scale=opkit.scale(".spec.replicas", ".status.replicas"))
    class Pool(opkit.Object):
        spec: Replicas
        status: Replicas | None = None

    scales = []

    @opkit.reconcile(Pool, registry=registry)
    def reconcile(name, cluster):
        cluster.patch(Pool, name, None, {"spec": {"replicas": 2}}, subresource="scale")
        scales.append(cluster.get(Pool, name, subresource="scale"))

    op = event_injector(registry)
    op.add("pools", "a", spec={"replicas": 1})
    op.settle()
    assert type(scales[0]) is opkit.Body and scales[0].spec == {"replicas": 2}


def test_subresources_and_logs_work_with_replicas(registry, replicas):
    logs = []

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile(cluster):
        await cluster.patch("deployments", "web", None, ZERO, subresource="scale")
        logs.append(await cluster.logs("web", limit_bytes=3))
        await cluster.create(EVICTION, subresource="eviction")

    group = replicas(registry, n=2)
    add_objects(group)
    group.add("webapps", "shop")
    group.settle()
    assert logs == ["one"] and not group.exists("pods", "web")
    assert group.get("deployments", "web").spec["replicas"] == 0


@pytest.mark.parametrize(
    ("call", "error", "text"),
    [
        (lambda c: c.get("pods", "web", subresource="../../secrets/a"), ValueError, "not a subresource"),
        (lambda c: c.patch("pods", "web", None, {}, subresource="status?dryRun=All"), ValueError, "not a subresource"),
        (lambda c: c.create(EVICTION, subresource=""), ValueError, "not a subresource"),
        (lambda c: c.get("pods", "web", subresource="log"), ValueError, "cluster.logs()"),
        (lambda c: c.get("pods", "web", subresource="scale", missing_ok=True), opkit.ApiError, "subresource 'scale'"),
        (lambda c: c.get("webapps", "shop", subresource="scale", missing_ok=True), opkit.ApiError, "serves: status"),
        (lambda c: c.get("deployments", "absent", subresource="scale"), opkit.NotFound, "absent"),
        (lambda c: c.get("pods", "web", subresource="eviction"), opkit.ApiError, "405"),
        (lambda c: c.patch("pods/eviction", "web", None, {}), TypeError, "subresource='eviction'"),
        (lambda c: c.get("deployments.apps/scale", "web"), TypeError, "subresource='scale'"),
        (lambda c: c.create(DEPLOYMENT, subresource="rollback"), ValueError, "resource="),
        (lambda c: c.create(DEPLOYMENT, resource="pods"), ValueError, "add subresource="),
        (lambda c: c.create({**BINDING, "metadata": {}}, subresource="binding"), ValueError, "metadata.name"),
        (lambda c: c.logs("absent"), opkit.NotFound, "absent"),
        (lambda c: c.logs("web", container="other"), opkit.ApiError, "container other is not valid for pod web"),
        (lambda c: c.logs("web", tail_lines=-1), ValueError, "tail_lines"),
        (lambda c: c.logs("web", limit_bytes=None), ValueError, "limit_bytes"),
        (lambda c: c.create(client.V1Container(name="a")), TypeError, "kind of a V1Container"),
    ],
)
@pytest.mark.full(keep=5)
def test_a_wrong_request_gets_a_clear_error(run, call, error, text):
    _, caught = run(call)
    assert type(caught) is error and text in str(caught)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({}, "one\ntwo \ufffd\n"),
        ({"tail_lines": 1}, "two \ufffd\n"),
        ({"tail_lines": 0}, ""),
        ({"limit_bytes": 5}, "one\nt"),
        ({"previous": True}, ""),
        ({"since_seconds": 10}, ""),
        ({"since_seconds": 100, "container": "main"}, "one\ntwo \ufffd\n"),
        ({"timestamps": True, "limit_bytes": 2}, "20"),
    ],
)
@pytest.mark.full(keep=4)
def test_logs_returns_the_selected_part(run, options, expected):
    assert run(lambda cluster: cluster.logs("web", **options), lambda op: op.advance(60))[1] == expected


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("verb", ["create", "apply"])
@pytest.mark.parametrize(
    "make",
    [
        lambda: client.V1ConfigMap(metadata=client.V1ObjectMeta(name="a"), binary_data={"key": "eA=="}),
        lambda: pykube.ConfigMap(None, {"metadata": {"name": "a"}, "binaryData": {"key": "eA=="}}),
    ],
    ids=["kubernetes", "pykube"],
)
def test_a_library_object_is_sent_and_left_unchanged(run, verb, make):
    body = make()
    op, _ = run(lambda cluster: getattr(cluster, verb)(body))
    assert op.writes()[0].body == {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "a", "namespace": "default"},
        "binaryData": {"key": "eA=="},
    }
    assert op.exists("configmaps", "a") and repr(getattr(body, "obj", body)) == repr(getattr(make(), "obj", make()))


def test_a_nested_model_and_a_model_as_owner(run):
    def create(cluster):
        container = client.V1Container(name="a", image="b", image_pull_policy="Never")
        owner = client.V1Deployment(metadata=client.V1ObjectMeta(name="web", uid=uids[0]), spec=WORKLOAD)
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": {"containers": [container]}}
        return cluster.create(pod, owner=owner)

    uids = []
    _, pod = run(create, lambda op: uids.append(op.get("deployments", "web").meta["uid"]))
    assert pod.spec["containers"][0]["imagePullPolicy"] == "Never"
    assert [(one["apiVersion"], one["kind"]) for one in pod.meta["ownerReferences"]] == [("apps/v1", "Deployment")]


def test_unset_fields_of_a_model_do_not_remove_anything_in_a_patch(run):
    status = client.V1PodStatus(start_time=datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC))
    _, pod = run(lambda cluster: cluster.patch_status("pods", "web", None, status))
    assert pod.status["startTime"].startswith("2030-01-01T00:00:00") and pod.status["phase"] == "Pending"


def test_a_namespace_in_a_cluster_scoped_manifest_does_not_permit_a_namespaced_owner(run):
    role = {
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "ClusterRole",
        "metadata": {"name": "a", "namespace": "default"},
    }
    owner = {**DEPLOYMENT, "metadata": {"name": "web", "namespace": "default", "uid": "1"}}
    _, error = run(lambda cluster: cluster.apply(role, owner=owner))
    assert "can't own a cluster-scoped object" in str(error)
