"""Check that subresources, logs and library objects work alike on a real server, the embedded one and the injector."""

import asyncio
import contextlib

import pykube
import pytest
from kubernetes import client

import opkit
from opkit._client.remote import RemoteCluster
from opkit.testing import EmbeddedCluster
from tests.integration.client.test_metadata_only import check_life, life_of_a_config_map
from tests.support.client import Api, eventually

from .conftest import CRDS, GROUP, Running, Things, definition

pytestmark = pytest.mark.smoke

THINGS = (GROUP, "v1", "things")
WEB = client.V1ObjectMeta(name="web")
POD = client.V1PodSpec(
    containers=[
        client.V1Container(name=name, image="app:1", resources=client.V1ResourceRequirements(requests={"cpu": "1"}))
        for name in ("main", "proxy")
    ],
    automount_service_account_token=False,
)


@pytest.fixture(params=["real", "embedded", "injector"])
def in_handler(request, registry):
    """Return a function that calls `function(cluster, body)` in a handler, and raises its error."""

    def run(function):
        errors = []

        @opkit.reconcile(*THINGS, registry=registry)
        def reconcile(cluster, body):
            try:
                function(cluster, body)
            except BaseException as error:
                errors.append(error)
            else:
                errors.append(None)

        if request.param == "injector":
            op = request.getfixturevalue("event_injector")(registry)
            op.add("things", "a")
            op.drain()
        elif request.param == "real":
            request.getfixturevalue("things").create("a")
            with request.getfixturevalue("running")(registry):
                eventually(lambda: errors)
        else:
            with EmbeddedCluster() as server, contextlib.closing(Api(server.url, server.token)) as api:
                api.post(CRDS, definition("things", "Thing")).ok(201)
                Things(api, "default").create("a")
                with Running(registry, server.kubeconfig):
                    eventually(lambda: errors)
        if errors[0] is not None:
            raise errors[0]

    return run


def add_pod(cluster):
    cluster.apply(client.V1ServiceAccount(metadata=client.V1ObjectMeta(name="default")))
    return cluster.create(client.V1Pod(metadata=WEB, spec=POD))


def test_scale(in_handler):
    def check(cluster, body):
        labels = {"app": "web"}
        template = client.V1PodTemplateSpec(metadata=client.V1ObjectMeta(labels=labels), spec=POD)
        selector = client.V1LabelSelector(match_labels=labels)
        spec = client.V1StatefulSetSpec(replicas=2, service_name="web", selector=selector, template=template)
        cluster.apply(client.V1StatefulSet(metadata=WEB, spec=spec), owner=body)
        scale = cluster.get("statefulsets", "web", subresource="scale")
        assert (scale.spec, scale.status) == ({"replicas": 2}, {"replicas": 0, "selector": "app=web"})
        assert cluster.patch("statefulsets", "web", None, {"spec": {"replicas": 0}}, subresource="scale").spec == {}
        assert cluster.get("statefulsets", "web").spec["replicas"] == 0
        stale = {"metadata": {"resourceVersion": scale.meta["resourceVersion"]}, "spec": {"replicas": 1}}
        with pytest.raises(opkit.Conflict):
            cluster.patch("statefulsets", "web", None, stale, subresource="scale")
        assert cluster.get("statefulsets", "absent", subresource="scale", missing_ok=True) is None
        with pytest.raises(opkit.ApiError, match="does not serve the subresource"):
            cluster.get(THINGS, "a", subresource="scale", missing_ok=True)
        assert cluster.patch(THINGS, "a", None, {"status": {"n": 1}}, subresource="status").status == {"n": 1}

    in_handler(check)


def test_logs_binding_and_eviction(in_handler):
    def check(cluster, body):
        add_pod(cluster)
        assert cluster.logs("web", container="main", tail_lines=5) == ""
        with pytest.raises(opkit.ApiError, match=r"400.*must be specified for pod web, choose one of: \[main proxy\]"):
            cluster.logs("web")
        with pytest.raises(opkit.ApiError, match=r"400.*container other is not valid for pod web"):
            cluster.logs("web", container="other")
        with pytest.raises(opkit.NotFound, match='pods "absent" not found'):
            cluster.logs("absent")
        cluster.delete("pods", "web", uid="another", missing_ok=True)
        binding = client.V1Binding(metadata=WEB, target=client.V1ObjectReference(name="node-1"))
        cluster.create(binding, subresource="binding")
        assert cluster.get("pods", "web").spec["nodeName"] == "node-1"
        with pytest.raises(opkit.Conflict, match="already assigned"):
            cluster.create(binding, subresource="binding", resource="pods")
        now = client.V1DeleteOptions(grace_period_seconds=0)
        cluster.create(client.V1Eviction(metadata=WEB, delete_options=now), subresource="eviction")
        assert cluster.get("pods", "web", missing_ok=True) is None

    in_handler(check)


def test_token(in_handler):
    def check(cluster, body):
        cluster.create(pykube.ServiceAccount(None, {"metadata": {"name": "web"}}))
        cluster.delete("serviceaccounts", "web", uid="another", missing_ok=True)
        spec = client.V1TokenRequestSpec(audiences=["vault"], expiration_seconds=600)
        issued = cluster.create(client.AuthenticationV1TokenRequest(metadata=WEB, spec=spec), subresource="token")
        assert issued.status["token"] and issued.spec["audiences"] == ["vault"]

    in_handler(check)


@pytest.mark.kube_version(">=1.33")
def test_resize_and_ephemeral_containers(in_handler):
    def check(cluster, body):
        add_pod(cluster)
        larger = {"spec": {"containers": [{"name": "main", "resources": {"requests": {"cpu": "2"}}}]}}
        pod = cluster.patch("pods", "web", None, larger, "strategic", subresource="resize")
        assert [one["resources"]["requests"]["cpu"] for one in pod.spec["containers"]] == ["2", "1"]
        debug = {"spec": {"ephemeralContainers": [client.V1EphemeralContainer(name="debug", image="busybox")]}}
        pod = cluster.patch("pods", "web", None, debug, "strategic", subresource="ephemeralcontainers")
        assert [one["name"] for one in pod.spec["ephemeralContainers"]] == ["debug"]

    in_handler(check)


def test_a_handler_scales_its_own_custom_object(api, namespace, registry, running):
    crd = definition("pools", "Pool")
    paths = {"specReplicasPath": ".spec.size", "statusReplicasPath": ".status.size"}
    crd["spec"]["versions"][0]["subresources"]["scale"] = paths
    api.post(CRDS, crd).ok(201)
    pools = Things(api, namespace, "pools", "Pool")
    eventually(lambda: api.get(pools.path).status == 200)

    @opkit.reconcile(GROUP, "v1", "pools", registry=registry)
    async def reconcile(name, spec, resource, cluster, patch):
        if spec["size"] == 3:
            return
        # The second patch starts from an outdated resource version.
        for size in (2, 3):
            scale = await cluster.patch(resource, name, None, {"spec": {"replicas": size}}, subresource="scale")
        patch.status["size"] = scale.spec["replicas"]

    pools.create("a", {"size": 1})
    with running(registry):
        eventually(lambda: pools.get("a").get("status") == {"size": 3})


def test_metadata_only_watch(kube):
    async def main():
        cluster = RemoteCluster(kubeconfig=kube.kubeconfig)
        await cluster.open()
        try:
            return await life_of_a_config_map(cluster)
        finally:
            await cluster.close()

    check_life(asyncio.run(main()))
