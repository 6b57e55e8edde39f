"""Test Python's Kubernetes clients against the embedded server."""

import asyncio
import subprocess
import sys

import kubernetes
import pykube
import pytest

from tests.support.client import eventually

from . import programs

GROUP = ("example.com", "v1", "default", "shops")
SHOPS = "/apis/example.com/v1/namespaces/default/shops"


def shop(name):
    return {"apiVersion": "example.com/v1", "kind": "Shop", "metadata": {"name": name}, "spec": {"size": 1}}


def test_official_client_can_read_write_and_watch(server):
    with kubernetes.config.new_client_from_config(str(server.kubeconfig)) as client:
        assert kubernetes.client.VersionApi(client).get_code().major == "1"
        api = kubernetes.client.CustomObjectsApi(client)
        made = api.create_namespaced_custom_object(*GROUP, shop("a"))
        made["spec"]["size"] = 2
        assert api.replace_namespaced_custom_object(*GROUP, "a", made)["metadata"]["generation"] == 2
        status = api.patch_namespaced_custom_object_status(*GROUP, "a", {"status": {"ok": True}})
        assert status["status"] == {"ok": True}
        watch = kubernetes.watch.Watch()
        stream = watch.stream(api.list_namespaced_custom_object, *GROUP, timeout_seconds=10)
        assert next(stream)["type"] == "ADDED"
        api.delete_namespaced_custom_object(*GROUP, "a")
        assert next(stream)["type"] == "DELETED"
        stream.close()
        assert api.list_namespaced_custom_object(*GROUP)["items"] == []
        core = kubernetes.client.CoreV1Api(client)
        config_map = kubernetes.client.V1ConfigMap(metadata={"name": "m"}, data={"k": "v"})
        assert core.create_namespaced_config_map("default", config_map).metadata.uid
        with pytest.raises(kubernetes.client.ApiException) as caught:
            core.read_namespaced_config_map("nope", "default")
        assert caught.value.status == 404


def test_kubernetes_asyncio_can_read_write_and_watch(server):
    import kubernetes_asyncio

    async def main():
        client = await kubernetes_asyncio.config.new_client_from_config(str(server.kubeconfig))
        async with client:
            api = kubernetes_asyncio.client.CustomObjectsApi(client)
            made = await api.create_namespaced_custom_object(*GROUP, shop("a"))
            made["spec"]["size"] = 2
            assert (await api.replace_namespaced_custom_object(*GROUP, "a", made))["metadata"]["generation"] == 2
            async with kubernetes_asyncio.watch.Watch() as watch:
                stream = watch.stream(api.list_namespaced_custom_object, *GROUP, timeout_seconds=10)
                assert (await anext(stream))["type"] == "ADDED"
                status = {"status": {"ok": True}}
                type = "application/merge-patch+json"
                await api.patch_namespaced_custom_object_status(*GROUP, "a", status, _content_type=type)
                event = await anext(stream)
                assert (event["type"], event["object"]["status"]) == ("MODIFIED", {"ok": True})
            await api.delete_namespaced_custom_object(*GROUP, "a")
            assert (await api.list_namespaced_custom_object(*GROUP))["items"] == []
            core = kubernetes_asyncio.client.CoreV1Api(client)
            config_map = kubernetes_asyncio.client.V1ConfigMap(metadata={"name": "m"}, data={"k": "v"})
            assert (await core.create_namespaced_config_map("default", config_map)).metadata.uid

    asyncio.run(main())


def test_pykube_can_read_write_and_watch(server):
    """pykube requests discovery with a trailing slash."""
    api = pykube.HTTPClient(pykube.KubeConfig.from_file(str(server.kubeconfig)))
    try:
        kind = pykube.object_factory(api, "example.com/v1", "Shop")
        made = kind(api, {**shop("a"), "metadata": {"name": "a", "namespace": "default"}})
        made.create()
        made.obj["spec"]["size"] = 3
        made.update()
        made.patch({"spec": {"color": "red"}})
        made.patch({"status": {"ok": True}}, subresource="status")
        assert kind.objects(api).get_by_name("a").obj["spec"] == {"size": 3, "color": "red"}
        watch = kind.objects(api).watch()
        stream = iter(watch)
        event = next(stream)
        assert (event.type, event.object.name, event.object.obj["status"]) == ("ADDED", "a", {"ok": True})
        made.delete()
        assert next(stream).type == "DELETED"
        watch.response.close()
        assert [item.name for item in kind.objects(api)] == []
    finally:
        api.session.close()


def test_lightkube_can_read_write_apply_and_watch(server):
    import lightkube

    with lightkube.Client(lightkube.KubeConfig.from_file(server.kubeconfig).get()) as client:
        use_lightkube(client)


def use_lightkube(client):
    from lightkube.generic_resource import create_namespaced_resource
    from lightkube.models.meta_v1 import ObjectMeta
    from lightkube.resources.core_v1 import ConfigMap
    from lightkube.types import PatchType

    kind = create_namespaced_resource("example.com", "v1", "Shop", "shops")
    made = client.create(kind(metadata=ObjectMeta(name="a", namespace="default"), spec={"size": 1}))
    made["spec"]["size"] = 2
    assert client.replace(made).metadata.generation == 2
    client.patch(kind.Status, "a", {"status": {"ok": True}}, patch_type=PatchType.MERGE)
    assert client.get(kind, "a")["status"] == {"ok": True}
    stream = client.watch(kind, server_timeout=10)
    assert next(stream)[0] == "ADDED"
    client.delete(kind, "a")
    assert next(stream)[0] == "DELETED"
    stream.close()
    assert list(client.list(kind)) == []
    config_map = ConfigMap(metadata=ObjectMeta(name="m", namespace="default"), data={"k": "v"})
    assert client.apply(config_map, field_manager="me").data == {"k": "v"}


@pytest.mark.filterwarnings("ignore:Kubernetes version .* is not supported")
def test_kr8s_can_read_write_wait_and_watch(server):

    import kr8s.asyncio as kr8s
    from kr8s.asyncio import objects

    async def main():
        api = await kr8s.api(kubeconfig=str(server.kubeconfig))
        kind = objects.new_class("Shop", "example.com/v1", namespaced=True, plural="shops")
        made = await kind({**shop("a"), "metadata": {"name": "a", "namespace": "default"}}, api=api)
        await made.create()
        await made.patch({"spec": {"size": 2}})
        await made.patch({"status": {"conditions": [{"type": "Ready", "status": "True"}]}}, subresource="status")
        await made.wait("condition=Ready", timeout=10)
        assert [item.name async for item in api.get(kind, namespace="default")] == ["a"]
        stream = api.watch(kind, namespace="default")
        event, found = await anext(stream)
        assert (event, found.spec.size) == ("ADDED", 2)
        await made.delete()
        assert (await anext(stream))[0] == "DELETED"
        await stream.aclose()
        config_map = await objects.ConfigMap(
            {"metadata": {"name": "m", "namespace": "default"}, "data": {"k": "v"}}, api=api
        )
        await config_map.create()
        assert await config_map.exists()
        await api._session.aclose()  # kr8s has no public way to close it

    asyncio.run(main())


def test_kopf_operator_handles_create_update_and_delete(api, environment):
    command = [sys.executable, "-m", "kopf", "run", "--standalone", "--all-namespaces", programs.KOPF]
    operator = subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    try:
        api.post(SHOPS, shop("a")).ok(201)
        eventually(lambda: api.get(f"{SHOPS}/a").ok().get("status", {}).get("made"), 30)
        api.patch(f"{SHOPS}/a", {"spec": {"size": 2}}).ok()
        eventually(lambda: api.get(f"{SHOPS}/a").ok()["status"].get("size") == 2)
        api.delete(f"{SHOPS}/a").ok()
        eventually(lambda: api.get(f"{SHOPS}/a").status == 404)
        events = api.get("/api/v1/namespaces/default/events").ok()["items"]
        assert "Made" in {event["reason"] for event in events}
    finally:
        operator.terminate()
        text, _ = operator.communicate(timeout=30)
    assert operator.returncode == 0 and "Traceback" not in text, text
